// @ts-check
// Writes the files of the guide and runs its commands, in the current folder. Then uses the page, also offline.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { lstatSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { dirname } from "node:path";
import { createInterface } from "node:readline";
import { chromium } from "playwright-core";

/** The longest step is a build of the member. */
const OUTPUT_TIMEOUT_MS = 30 * 60_000;
const PAGE_TIMEOUT_MS = 90_000;

const guide = readFileSync("netabase/netabase/docs/vite.md", "utf8");

/** A command of the guide that runs until it is stopped. */
class Program {
    /** @type {Set<Program>} */
    static running = new Set();
    #process;
    #lines;

    /**
     * @param {string} folder
     * @param {string} command
     * @param {Record<string, string>} variables
     */
    constructor(folder, command, variables = {}) {
        assert(guide.includes(`| \`${folder}\` | \`${command}\` |`), `the guide has the command ${command}`);
        const env = { ...process.env, NO_COLOR: "1", ...variables };
        // Its own process group lets one signal stop all its processes.
        this.#process = spawn(command, { cwd: folder, env, shell: true, detached: true, stdio: ["pipe", "pipe", "inherit"] });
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

    pressEnter() {
        this.#process.stdin.write("\n");
    }

    async stop() {
        if (!Program.running.delete(this)) return;
        process.kill(-Number(this.#process.pid), "SIGKILL");
        await once(this.#process, "close");
    }
}

function followGuide() {
    for (const [, language, code] of guide.matchAll(/^```(\w+)\n(.*?)^```$/gms)) {
        if (language === "sh") {
            execFileSync("bash", ["-euxc", code], { stdio: ["ignore", "inherit", "inherit"] });
            continue;
        }
        const path = code.match(/^(?:#|\/\/) (\S+)\n/)?.[1];
        assert(path, `this file begins with its path: ${code}`);
        mkdirSync(dirname(path), { recursive: true });
        writeFileSync(path, code);
    }
    const installed = "app/node_modules/netabase-records";
    assert(!lstatSync(installed).isSymbolicLink(), "Vite treats a linked package differently");
    assert.equal(readFileSync(`${installed}/LICENSE`, "utf8"), readFileSync("netabase/LICENSE", "utf8"));
}

async function freePort() {
    const server = createServer().listen(0, "127.0.0.1");
    await once(server, "listening");
    const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
    server.close();
    return String(port);
}

/** @param {string} port */
async function startMember(port) {
    const member = new Program("records", "cargo run", { PORT: port });
    await member.output(/Press Enter/);
    return member;
}

/**
 * Opens the page as a new user, and pastes an invite.
 *
 * @param {import("playwright-core").Browser} browser
 * @param {string} url
 * @param {Program} member
 */
async function visit(browser, url, member) {
    member.pressEnter();
    const invite = await member.output(/^\S+$/);
    const page = await browser.newPage();
    page.setDefaultTimeout(PAGE_TIMEOUT_MS);
    page.on("dialog", (dialog) => dialog.accept(invite));
    page.on("pageerror", (error) => console.error(error));
    await page.goto(url);
    await connected(page);
    return page;
}

/**
 * Chromium refuses persistent storage to a new site, so the page shows its notice when it has connected.
 *
 * @param {import("playwright-core").Page} page
 */
async function connected(page) {
    assert.match(await page.locator("p:not(:empty)").innerText(), /may delete tasks/);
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
    const port = await freePort();
    const member = await startMember(port);
    const address = /http:\/\/localhost:\d+\//;

    const devServer = new Program("app", "npm run dev");
    const developer = await visit(browser, await devServer.output(address), member);
    await add(developer, "from the dev server");
    console.log("the page works with the dev server");

    const server = new Program("app", "npm run build && npm run preview");
    const user = await visit(browser, await server.output(address), member);
    await user.getByText("from the dev server").waitFor();
    await user.evaluate("navigator.serviceWorker.ready.then(() => {})");
    console.log("the finished page works");

    await Promise.all([member.stop(), server.stop()]);
    // Otherwise the cache of the browser could take the place of the service worker.
    await (await user.context().newCDPSession(user)).send("Network.clearBrowserCache");
    await user.reload();
    await connected(user);
    await user.getByText("from the dev server").waitFor();
    await add(user, "from a train");
    await startMember(port);
    await developer.getByText("from a train").waitFor();
    console.log("the finished page works offline, and sends its task later");
}

followGuide();
// Playwright closes the browser at a signal. Then the next step fails, and the programs are stopped.
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--disable-quic"], handleSIGINT: false });
process.on("SIGINT", () => browser.close());
try {
    await usePage(browser);
} finally {
    await Promise.all([browser.close(), ...[...Program.running].map((program) => program.stop())]);
}
