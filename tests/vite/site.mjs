// A deployed release behind TLS. Each device has its own proxy on loopback, so it can go offline alone.

import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { cpSync, readFileSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { connect } from "node:net";
import { pipeline } from "node:stream";
import { TLSSocket } from "node:tls";
import { Program } from "./program.mjs";

export const PUBLIC_URL = "https://tasks.test";

export class Site {
    #folder;

    constructor(folder) {
        this.#folder = folder;
        const request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=tasks.test -keyout key.pem -out cert.pem";
        execFileSync("openssl", request.split(" "), { cwd: folder, stdio: "pipe" });
        this.identity = { key: readFileSync(`${folder}/key.pem`), cert: readFileSync(`${folder}/cert.pem`) };
    }

    /** Moves a release here, and starts it in the place of the last one. */
    async deploy(release) {
        await this.server?.stop("SIGTERM");
        rmSync(`${this.#folder}/release`, { recursive: true, force: true });
        cpSync(release, `${this.#folder}/release`, { recursive: true });
        rmSync(release, { recursive: true });

        // Without a PATH, it finds no Node.js.
        this.server = new Program([`${this.#folder}/release/tasks-server`], { PUBLIC_URL, DATA_DIR: `${this.#folder}/data`, PATH: "" });
        this.port = await this.server.printed(/(?<=listening on 127\.0\.0\.1:)\d+(?=\))/);
    }

    post(action, fields) {
        const request = { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(fields) };
        return fetch(`http://127.0.0.1:${this.port}/api/${action}`, request);
    }
}

export class Link {
    #sockets = new Set();
    #isOnline = true;

    /** Returns the address of the proxy. */
    async open(site) {
        const proxy = createServer().on("connect", (request, socket) => {
            if (!this.#isOnline || request.url !== "tasks.test:443") return socket.destroy();
            socket.write("HTTP/1.1 200 OK\r\n\r\n");
            const secure = new TLSSocket(socket, { isServer: true, ...site.identity });
            this.#sockets.add(secure);
            pipeline(secure, connect(site.port, "127.0.0.1"), secure, () => this.#sockets.delete(secure));
        });
        await once(proxy.listen(0, "127.0.0.1").unref(), "listening");
        return `http://127.0.0.1:${proxy.address().port}`;
    }

    setOnline(isOnline) {
        this.#isOnline = isOnline;
        for (const socket of this.#sockets) socket.destroy();
    }
}
