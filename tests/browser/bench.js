// Times the same writes in Dexie and in a copy, and reports the milliseconds. Netabase runs last, since it then still uploads.

import { Dexie } from "./dexie.js";
import { fileBytes, range, task } from "./helpers.js";
import { connect } from "./index.js";

const single = range(500).map((id) => task(id, { title: `task ${id} `.padEnd(100, "of the list "), list: id % 10 }));
const bulk = range(10_000).map((id) => ({ ...single[id % single.length], id: single.length + id }));

async function time(work) {
    const start = performance.now();
    await work();
    return Math.round(performance.now() - start);
}

async function measure(put, putAll) {
    const singleMs = await time(async () => {
        for (const record of single) await put(record);
    });
    return { singleMs, bulkMs: await time(() => putAll(bulk)) };
}

const dexie = new Dexie("dexie");
dexie.version(1).stores({ tasks: "id, list" });
await dexie.open();
const results = { dexie: await measure((record) => dexie.tasks.put(record), (records) => dexie.tasks.bulkPut(records)) };

const db = await connect(await (await fetch("/invite")).text(), { offline: true });
results.netabase = await measure((record) => db.put("task", record), (records) => db.putAll("task", records));
results.bytes = { json: JSON.stringify([...single, ...bulk]).length, file: await fileBytes() };
await fetch("/report", { method: "POST", body: `done ${JSON.stringify(results)}` });
