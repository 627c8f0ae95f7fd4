// The steps of the tests in `page_life.rs`.

import * as editor from "./editor.js";
import { equal, fails, post, range, task, until } from "./helpers.js";
import { connect } from "./index.js";

/** The keys that the watch has reported. */
const watched = [];
let listed = 0;
export let typed = "";

const increment = async (db) => equal(await db.update("tally", 0, { count: { add: 1 } }), true);

function type(text) {
    const { area } = editor;
    typed += text;
    area.setRangeText(text, area.value.length, area.value.length, "end");
    area.dispatchEvent(new InputEvent("input", { inputType: "insertText", data: text }));
}

export async function bind(db) {
    if (!(await db.get("post", 1))) await db.put("post", post(1));
    await editor.open(db);
}

/** Starts a watch, a live query and a bound text. */
export async function follow(db) {
    await bind(db);
    const untilClosed = (loop) => loop().catch(({ code }) => equal(code, "Closed"));
    untilClosed(async () => {
        for await (const { key } of db.watch("note")) watched.push(key);
    });
    untilClosed(async () => {
        for await (const tasks of db.live("task")) listed = tasks.length;
    });
}

/** Changes all that `follow` shows. The steps count from 0. */
export async function change(db, step) {
    await db.put("note", { id: step, writer: "", text: "" });
    await db.put("task", task(step));
    await db.update("post", 1, { body: { append: ` saved${step}` } });
}

/** Waits for the changes up to this step, and types a word. */
export async function catchUp(db, step) {
    await until(() => listed === step + 1 && watched.includes(step) && editor.area.value.includes(`saved${step}`));
    equal(watched, range(step + 1));
    type(` typed${step}`);
    await until(async () => (await db.get("post", 1)).body.includes(`typed${step}`));
}

/** Does what React does at an unmount and the next mount: it awaits no clean-up. */
export async function closeAndConnect(invite, options) {
    const db = await connect(invite, options);
    await bind(db);
    const live = db.live("task");
    await live.next();
    const list = fails(() => live.next(), /^Closed/);

    type("one");
    await Promise.resolve();
    type(" two");
    const writes = [db.create("message", {}), db.putAll("task", range(20).map((id) => task(id))), db.take("task", 0)];
    const closes = [db.close(), db.close()];
    await fails(() => db.put("task", task(99)), /^Closed.*`connect`/);

    const next = await connect(invite, options);
    equal([await next.count("task"), await next.count("message"), (await next.get("post", 1)).body], [19, 1, "one two"]);
    await Promise.all([...writes, ...closes, list]);
    equal((await db.closed).code, "Closed");
}

/** Closes the owner again and again, while the next database writes through it. Returns the last one. */
export async function closeOwners(invite) {
    let owner = await connect(invite);
    await owner.put("tally", { tab: 0, count: 0 });
    let count = 0;
    for (let round = 0; round < 2; round++) {
        const next = await connect(invite);
        let isClosed = false;
        const write = async () => {
            for (; !isClosed; count++) await increment(next);
        };
        const writers = [write(), write(), write()];
        await owner.close();
        isClosed = true;
        await Promise.all(writers);
        owner = next;
    }
    equal((await owner.get("tally", 0)).count, count);
    return owner;
}

export async function closeWithoutAnswer(db) {
    // The test plays an owner that never answers.
    const tabs = new BroadcastChannel("netabase/netabase");
    const called = new Promise((resolve) => (tabs.onmessage = resolve));
    tabs.postMessage({ newOwner: "silent" });
    await called;
    const write = fails(() => db.put("task", task(1)), /^OutcomeUnknown.*may still take effect/);

    // The deadline passes faster.
    const { setTimeout } = globalThis;
    globalThis.setTimeout = (end, ms) => setTimeout(end, ms / 100);
    await Promise.all([db.close(), write]);
}

/** Counts and types until a newer release takes over. Returns how many increments were accepted. */
export async function workUntilOutdated(db) {
    let count = 0;
    await fails(async () => {
        for (; ; count++) {
            if (editor.area.isConnected) type("x");
            await increment(db);
        }
    }, /^Outdated.*reload this page/);
    equal((await db.closed).code, "Outdated");
    return count;
}

/** Runs no other task of this page until the test stops it, as during a dialog. */
export function block() {
    const request = new XMLHttpRequest();
    while (request.responseText !== "stop") {
        request.open("POST", "/report", false);
        request.send("blocked");
    }
}

/** The tokens that did not reach this page because of `imitateCache`. */
export const dropped = [];

/** Returns a function that enters or leaves the cache for Back. Channels that are opened from now on get no messages there. */
export function imitateCache() {
    let isCached = false;
    globalThis.BroadcastChannel = class extends BroadcastChannel {
        constructor(name) {
            super(name);
            this.addEventListener("message", (event) => {
                if (!isCached) return;
                event.stopImmediatePropagation();
                if (event.data.renewal) dropped.push(event.data.renewal.token);
            });
        }
    };
    return (enters) => {
        isCached = enters;
        dispatchEvent(new PageTransitionEvent(enters ? "pagehide" : "pageshow", { persisted: true }));
    };
}
