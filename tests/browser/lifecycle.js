// @ts-check
// A tab that does nothing by itself. The test calls the functions below.

import { connect } from "./index.js";

/** How many increments a tab has on their way, so that a freeze interrupts some. */
const WRITERS = 2;

/** @type {import("./index.js").Database} */
let db;
const increments = { acknowledged: 0, uncertain: 0 };
/** @type {Promise<void>[]} */
let writers = [];
let isWriting = false;
/** @type {unknown} */
let failure;
/** @type {Set<unknown>} The keys that the watch has reported. */
const watched = new Set();

const freezes = new BroadcastChannel("freezes");
const nextFreeze = () => new Promise((frozen) => (freezes.onmessage = frozen));
let otherFrozen = nextFreeze();

/** How often a timer ticks in each interval. Hidden tabs get no shorter intervals than one second. */
let ticks = 1;
const startTimer = setInterval.bind(globalThis);

/** @param {() => boolean} holds */
async function until(holds) {
    while (!failure && !holds()) await new Promise((end) => setTimeout(end, 20));
    if (failure) throw failure;
}

async function write() {
    while (isWriting) {
        try {
            await db.update("tally", 0, { count: { add: 1 } });
            increments.acknowledged++;
        } catch (error) {
            if (!(error instanceof Error) || error.name !== "TimeoutError") throw error;
            increments.uncertain++;
        }
    }
}

async function watch() {
    for await (const change of db.watch("note")) {
        if ("missed" in change || watched.has(change.key)) throw new Error(`unexpected: ${JSON.stringify(change)}`);
        watched.add(change.key);
    }
    throw new Error("the watch has ended");
}

/** @param {unknown} error */
function fail(error) {
    failure = error;
}

Object.assign(globalThis, {
    /** @param {boolean} offline */
    async connectTo(offline) {
        // As text, so that a tab cannot ask for a second invite.
        db = await connect(await (await fetch("/invite")).text(), { offline });
        await db.importAll("tally", [{ tab: 0, count: 0 }]);
        return db.persistent;
    },
    start() {
        document.addEventListener("freeze", () => freezes.postMessage(null));
        isWriting = true;
        writers = Array.from({ length: WRITERS }, () => write().catch(fail));
        watch().catch(fail);
    },
    /** @param {number} id Writes this note, and waits for further increments, and for all notes up to this one. */
    async advance(id) {
        // A freeze takes a moment. Without a copy, it would interrupt the write.
        if (id >= 2 && id % 2 === 0) {
            await otherFrozen;
            otherFrozen = nextFreeze();
        }
        await db.get("tally", 0);
        const goal = increments.acknowledged + WRITERS;
        await db.put("note", { id, writer: "", text: "" });
        await until(() => increments.acknowledged > goal && watched.size === id + 1);
    },
    async finish() {
        isWriting = false;
        await Promise.all(writers);
        await until(() => true);
        return increments;
    },
    /** @type {(tick: () => void, ms: number) => unknown} */
    setInterval: (tick, ms) => startTimer(() => Array.from({ length: ticks }, () => tick()), ms),
    /** @param {() => Promise<unknown>} call Returns the name of its error. The time until its timeout passes faster. */
    async errorOf(call) {
        ticks = 10;
        const name = await call().then(() => null, (error) => error.name);
        ticks = 1;
        return name;
    },
    read: () => db.get("tally", 0),
});
await fetch("/report", { method: "POST", body: "loaded" });
