// @ts-check
// Runs the commands of the guide, in the current folder. Then uses the page, also offline.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:net";
import { createInterface } from "node:readline";
import { chromium } from "playwright-core";

/** The longest step is a build of the member. */
const OUTPUT_TIMEOUT_MS = 30 * 60_000;
const PAGE_TIMEOUT_MS = 90_000;

const guide = readFileSync("netabase/netabase/docs/clients/browser.md", "utf8");

/** A command of the guide that runs until it is stopped. */
class Program {
    /** @type {Set<Program>} */
    static running = new Set();
    #process;
    #lines;

    /**
     * @param {string} command
     * @param {Record<string, string>} variables
     */
    constructor(command, variables) {
        assert(guide.includes(command), `the guide has the command ${command}`);
        const env = { ...process.env, NO_COLOR: "1", ...variables };
        // Its own process group lets one signal stop all its processes.
        this.#process = spawn(command, { env, shell: true, detached: true, stdio: ["pipe", "pipe", "inherit"] });
        this.#lines = createInterface(this.#process.stdout)[Symbol.asyncIterator]();
        Program.running.add(this);
        this.#process.on("close", () => Program.running.delete(this));
    }

    /**
     * Waits for a line that matches, and returns the match.
     *
     * @param {RegExp} pattern
     */
    async output(pattern) {
        const timer = setTimeout(() => this.stop(), OUTPUT_TIMEOUT_MS).unref();
        for (;;) {
            const { value, done } = await this.#lines.next();
            assert(!done, `the program has ended without printing ${pattern}`);
            const match = value.match(pattern);
            if (!match) continue;
            clearTimeout(timer);
            return match[0];
        }
    }

    async stop() {
        if (!Program.running.delete(this)) return;
        process.kill(-Number(this.#process.pid), "SIGKILL");
        await once(this.#process, "close");
    }
}

function copyProject() {
    const command = guide.match(/^.* copy my-app$/m)?.[0];
    assert(command, "the guide copies the example");
    execFileSync("bash", ["-euxc", command], { stdio: "inherit" });
}

async function freePort() {
    const server = createServer().listen(0, "127.0.0.1");
    await once(server, "listening");
    const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
    server.close();
    return String(port);
}

/**
 * Opens the page as a new user.
 *
 * @param {import("playwright-core").Browser} browser
 * @param {Program} app
 */
async function visit(browser, app) {
    const url = await app.output(/http:\/\/localhost:\d+\//);
    const page = await browser.newPage();
    page.setDefaultTimeout(PAGE_TIMEOUT_MS);
    page.on("pageerror", (error) => console.error(error));
    await page.goto(url);
    await page.getByText("Synced").waitFor();
    return page;
}

/**
 * @param {import("playwright-core").Page} page
 * @param {string} title
 */
async function add(page, title) {
    await page.getByLabel("New task").fill(title);
    await page.keyboard.press("Enter");
    await page.getByText(title).waitFor();
}

/** @param {import("playwright-core").Browser} browser */
async function usePage(browser) {
    const variables = { NODE_PORT: await freePort() };
    const finished = new Program("my-app/run preview", variables);
    const user = await visit(browser, finished);
    await add(user, "from home");
    await user.evaluate("navigator.serviceWorker.ready.then(() => {})");
    assert.equal(readFileSync("my-app/records/LICENSE", "utf8"), readFileSync("netabase/LICENSE", "utf8"));
    console.log("the finished page works");

    await finished.stop();
    // Otherwise the cache of the browser could take the place of the service worker.
    await (await user.context().newCDPSession(user)).send("Network.clearBrowserCache");
    await user.reload();
    await user.getByText("Offline").waitFor();
    await user.getByLabel("from home").click();
    await add(user, "from a train");
    console.log("it works offline");

    const developer = await visit(browser, new Program("my-app/run", variables));
    await developer.getByText("from a train").waitFor();
    await developer.getByRole("checkbox", { name: "from home", checked: true }).waitFor();
    await add(developer, "from the dev server");
    await user.getByText("from the dev server").waitFor();
    assert.equal((await fetch(new URL("netabase-data/store.redb", developer.url()))).status, 403);
    console.log("it sends its tasks later, and the dev server works");
}

copyProject();
// Playwright closes the browser at a signal. Then the next step fails, and the programs are stopped.
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--disable-quic"], handleSIGINT: false });
process.on("SIGINT", () => browser.close());
try {
    await usePage(browser);
} finally {
    await Promise.all([browser.close(), ...[...Program.running].map((program) => program.stop())]);
}
