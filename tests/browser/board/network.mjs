// The network of one browser: a SOCKS5 proxy that the test can switch off. Chromium's own offline mode leaves WebSockets open.

import { once } from "node:events";
import { connect, createServer } from "node:net";

const LOOPBACK = "127.0.0.1";
const NO_AUTHENTICATION = Buffer.from([5, 0]);
const CONNECTED = Buffer.from([5, 0, 0, 1, 0, 0, 0, 0, 0, 0]);

export class Network {
    #server = createServer((socket) => this.#forward(socket).catch(() => socket.destroy()));
    #sockets = new Set();
    #isOnline = true;

    /** Returns the address of the proxy. */
    async start() {
        await once(this.#server.listen(0, LOOPBACK), "listening");
        return `socks5://${LOOPBACK}:${this.#server.address().port}`;
    }

    goOffline() {
        this.#isOnline = false;
        for (const socket of this.#sockets) socket.destroy();
    }

    goOnline() {
        this.#isOnline = true;
    }

    close() {
        this.goOffline();
        this.#server.close();
    }

    /** @param {import("node:net").Socket} browser */
    async #forward(browser) {
        this.#track(browser);
        if (!this.#isOnline) return browser.destroy();
        await once(browser, "data");
        browser.write(NO_AUTHENTICATION);
        // Chromium sends each host as a name, after 5 bytes, and then the port.
        const [request] = await once(browser, "data");
        if (request.subarray(5, -2).toString() !== LOOPBACK) return browser.destroy();
        const server = this.#track(connect({ host: LOOPBACK, port: request.readUInt16BE(request.length - 2), noDelay: true }));
        await once(server, "connect");
        browser.setNoDelay().write(CONNECTED);
        browser.pipe(server).pipe(browser);
        browser.on("close", () => server.destroy());
        server.on("error", () => browser.destroy());
    }

    /** @param {import("node:net").Socket} socket */
    #track(socket) {
        this.#sockets.add(socket);
        return socket.on("error", () => {}).on("close", () => this.#sockets.delete(socket));
    }
}
