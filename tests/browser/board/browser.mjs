// A Chromium without a window, with a profile and a network of its own. The test controls it with the DevTools protocol.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";

import { Network } from "./network.mjs";

const TIMEOUT_MS = 90_000;
const OPTIONS = [
    "--remote-debugging-pipe",
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--window-size=1100,760",
    // Without this, requests to 127.0.0.1 avoid the proxy.
    "--proxy-bypass-list=<-loopback>",
    // Chromium cannot use its sandbox as root, and refuses to start.
    ...(process.getuid?.() === 0 ? ["--no-sandbox"] : []),
];

/**
 * Waits until a read returns the expected value. A read may fail meanwhile, for example while a page loads.
 *
 * @param {() => unknown} read
 * @param {unknown} expected
 */
export async function eventually(read, expected) {
    const deadline = Date.now() + TIMEOUT_MS;
    for (;;) {
        const value = await Promise.resolve().then(read).catch((error) => error);
        if (isDeepStrictEqual(value, expected) || Date.now() > deadline) return assert.deepEqual(value, expected);
        await sleep(100);
    }
}

export class Browser {
    network = new Network();
    #profile;
    #process;
    /** The functions that receive the answers, by the id of the call. */
    #calls = new Map();
    #lastId = 0;

    /** @param {string} profile The folder for the files of the browser. */
    async start(profile) {
        this.#profile = profile;
        const options = [...OPTIONS, `--user-data-dir=${profile}`, `--proxy-server=${await this.network.start()}`];
        // Chromium reads commands from descriptor 3, and writes answers to descriptor 4. Each one ends with a zero byte.
        this.#process = spawn("chromium", options, { stdio: ["ignore", "ignore", "ignore", "pipe", "pipe"] });
        let rest = "";
        this.#process.stdio[4].setEncoding("utf8").on("data", (text) => {
            const messages = (rest + text).split("\0");
            rest = messages.pop();
            for (const message of messages.map((message) => JSON.parse(message))) this.#calls.get(message.id)?.(message);
        });
    }

    /** Opens a tab. Returns a function that makes a call of the DevTools protocol in it. */
    async open(url) {
        const { targetId } = await this.#call("Target.createTarget", { url, newWindow: true });
        const { sessionId } = await this.#call("Target.attachToTarget", { targetId, flatten: true });
        return (method, params) => this.#call(method, params, sessionId);
    }

    /** Returns whether a file that the pages have stored contains this text. */
    stores(text) {
        const folder = join(this.#profile, "Default", "File System");
        const files = readdirSync(folder, { recursive: true }).map((name) => join(folder, name));
        return files.some((file) => statSync(file).isFile() && readFileSync(file).includes(text));
    }

    async close() {
        this.network.close();
        if (this.#process?.kill()) await once(this.#process, "exit");
    }

    async #call(method, params, sessionId) {
        const id = ++this.#lastId;
        const answer = new Promise((answered) => this.#calls.set(id, answered));
        this.#process.stdio[3].write(`${JSON.stringify({ id, method, params, sessionId })}\0`);
        const silence = sleep(TIMEOUT_MS, { error: { message: "no answer" } }, { ref: false });
        const { result, error } = await Promise.race([answer, silence]);
        this.#calls.delete(id);
        if (error) throw new Error(`${method}: ${error.message}`);
        return result;
    }
}
