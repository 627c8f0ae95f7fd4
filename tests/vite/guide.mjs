// Runs the commands of the guide in the current folder, deploys the result, and uses it.

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { cpSync, mkdirSync, readdirSync, readFileSync, realpathSync, rmSync, statSync, unlinkSync, writeFileSync } from "node:fs";
import { chromium } from "playwright-core";
import { DESKTOP, Device, PHONE } from "./device.mjs";
import * as editing from "./editing.mjs";
import * as months from "./months.mjs";
import { Program } from "./program.mjs";
import { Site } from "./site.mjs";
import * as users from "./users.mjs";

const BUILD_TIMEOUT_MS = 3_600_000;

const pages = ["netabase/netabase/docs/clients/browser.md", "netabase/examples/tasks/README.md"];
const guide = pages.map((page) => readFileSync(page, "utf8")).join("\n");

async function follow(command) {
    assert(guide.includes(command), `the guide has the command ${command}`);
    assert.equal(await new Program(command.split(" ")).exitCode, 0);
}

async function copyProject() {
    await follow("netabase/examples/tasks/run copy my-app");
    const search = ["-rlF", "--exclude-dir=vendor", "-e", `${realpathSync("netabase")}/`, "-e", process.cwd(), "my-app"];
    assert.equal(spawnSync("grep", search, { stdio: "inherit" }).status, 1, "the copy has no absolute path");
    assert.doesNotMatch(readFileSync("my-app/Cargo.toml", "utf8"), /path = "[./]/);
    assert.equal(execFileSync("find", ["my-app", "-type", "l"], { encoding: "utf8" }), "");
    // A colleague has no clone.
    unlinkSync("netabase");
}

function edit(file, text, replacement) {
    const source = readFileSync(`my-app/${file}`, "utf8");
    assert(source.includes(text), `${file} has ${text}`);
    writeFileSync(`my-app/${file}`, source.replace(text, replacement));
}

async function release(site) {
    await follow("my-app/run build");
    assert.match(readFileSync("my-app/release/dist/LICENSE.txt", "utf8"), /GNU GENERAL PUBLIC LICENSE/);
    await site.deploy("my-app/release");
    rmSync("my-app/release", { recursive: true });
}

function addField() {
    edit("src/lib.rs", "pub done: bool,", "$& #[netabase(since = 2)] pub note: Option<String>,");
    edit("page/tasks.js", "{ [field]: value", '$&, note: "ticked"');
    edit("src/old_tasks.rs", "is_trashed: false,", "$& note: None,");
    edit("page/row.js", "#render() {", "$& this.inList.dataset.note = this.#task.note;");
    edit("index.html", "<h1>Tasks", "$& 2");
}

/** Builds the example of 0.1.6 with its own script, and returns the folder with its server and its page. */
async function buildOldRelease() {
    assert.equal(await new Program(["old/source/examples/tasks/run", "copy", "old/app"]).exitCode, 0);
    const target = `${process.env.CARGO_TARGET_DIR}/old`;
    const app = new Program(["old/app/run", "preview"], { CARGO_TARGET_DIR: target });
    await Promise.race([app.exitCode, app.printed(/Tasks is at/, BUILD_TIMEOUT_MS)]);
    await app.stop("SIGTERM");

    cpSync("old/app/dist", "old/release/dist", { recursive: true });
    cpSync(`${target}/debug/tasks-server`, "old/release/tasks-server");
    return "old/release";
}

async function useForMonths(browser, release) {
    const site = new Site(`${import.meta.dirname}/months`);
    await site.deploy(await buildOldRelease());
    const phone = await Device.visit(browser, site, PHONE);
    const laptop = await Device.visit(browser, site, DESKTOP);
    for (const step of months.steps) {
        await step({ site, release, phone, laptop });
        console.log(`ok: ${step.name}`);
    }

    await Promise.all([phone.close(), laptop.close()]);
    await site.server.stop("SIGTERM");
}

async function useInProduction(browser) {
    const site = new Site(import.meta.dirname);
    await release(site);
    for (const step of editing.steps) {
        await editing.withNewUser(browser, site, step);
        console.log(`ok: ${step.name}`);
    }
    await useForMonths(browser, site.release);

    const scene = {
        site,
        phone: await Device.visit(browser, site, PHONE),
        laptop: await Device.visit(browser, site, DESKTOP),
        other: await Device.visit(browser, site, DESKTOP),
        async releaseNewField() {
            addField();
            await release(site);
        },
    };
    for (const step of [
        users.accountsCheckTheirInput,
        users.thePageFitsBothScreens,
        users.eachChangeSyncsAndCanBeUndone,
        users.aTitleWithTheCaretFollowsAnotherDevice,
        users.usersSeeOnlyTheirOwnTasks,
        users.anExpiredLoginLosesNothing,
        users.aLogoutAsksBeforeItErasesChanges,
        users.tasksOutlastTheLossOfTheirAccount,
        users.aNewTaskScrollsIntoView,
        users.aPhoneWorksOfflineThroughARelease,
    ]) {
        await step(scene);
        console.log(`ok: ${step.name}`);
    }

    await site.server.stop("SIGINT");
    await Promise.all(browser.contexts().map((context) => context.close()));
}

function buildTimes() {
    const files = ["my-app/records", "my-app/dist"].flatMap((folder) => readdirSync(folder).map((name) => `${folder}/${name}`));
    return [...files, "my-app/node_modules/.package-lock.json"].map((file) => [file, statSync(file).mtimeMs]);
}

/** With `--release`, these starts find everything built. */
async function useInDevelopment(browser) {
    const built = buildTimes();
    const titles = [];
    mkdirSync("my-app/netabase-data");
    for (const [mode, signal] of [["preview", "SIGTERM"], ["dev", "SIGTERM"], ["dev", "SIGINT"]]) {
        const app = new Program(["my-app/run", mode, "--release"]);
        const url = await app.printed(/http:\/\/localhost:\d+\//);
        await app.printed(/the tasks in `netabase-data` have no owner/);
        assert.doesNotMatch(app.output, /Compiling|up to date/);
        assert.deepEqual(buildTimes(), built);

        const device = await Device.open(browser, url, DESKTOP);
        await device.enter(titles.length === 0 ? "Sign up" : "Log in", "demo");
        await device.shows(...titles);
        titles.push(`${mode} ${signal}`);
        await device.add(titles.at(-1));
        await device.shows(...titles);
        // The sign of a new page cannot be older than the write.
        await device.page.reload();
        await device.says(/Synced\s/);
        assert.equal((await fetch(`${url}tasks-data/store.redb`)).status, mode === "dev" ? 403 : 404);

        await app.stop(signal);
        await assert.rejects(fetch(url));
        await device.page.context().close();
        console.log(`ok: ${mode} rebuilds nothing, and stops at ${signal}`);
    }
}

process.on("exit", Program.killAll);
process.on("SIGTERM", () => process.exit(1));
await copyProject();
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--disable-quic", "--ignore-certificate-errors"] });
try {
    await useInProduction(browser);
    await useInDevelopment(browser);
    assert.deepEqual(Device.uncaughtErrors, []);
} catch (error) {
    for (const page of browser.contexts().flatMap((context) => context.pages())) console.error([await page.innerText("body")]);
    throw error;
} finally {
    await browser.close();
}
