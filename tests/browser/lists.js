// Checks of live queries, which `calls.js` includes.

import { equal, errorOf, range, task, until } from "./helpers.js";

/** Collects the results of a live query, and passes each one to `onList` at once. */
function follow(db, query, onList = () => {}) {
    const lists = db.live("task", query);
    const seen = [];
    const ended = (async () => {
        for await (const list of lists) {
            onList(list);
            seen.push(list);
        }
    })();
    const stop = () => lists.return().then(() => ended).then(() => db.removeAll("task", {}));
    return { seen, stop, reaches: (holds) => Promise.race([ended, until(() => seen.length > 0 && holds(seen.at(-1)))]) };
}

export async function anUnchangedRecordOfALiveQueryStaysTheSameObject(db) {
    await db.putAll("task", range(6).map((id) => task(id, { list: id })));
    const query = { order_by: "list", limit: 5 };
    const { seen, stop, reaches } = follow(db, query);
    await reaches((list) => list.length === 5);

    const changes = [
        [() => db.update("task", 2, { title: "new" }), [2]],
        [() => db.update("task", 4, { list: 0 }), [4]],
        [() => db.remove("task", 1), [5]],
        [() => db.put("task", task(9, { list: 2 })), [9]],
    ];
    for (const [change, newIds] of changes) {
        const previous = seen.at(-1);
        await change();
        await reaches((list) => list !== previous);
        equal(seen.at(-1), await db.query("task", query));
        equal(seen.at(-1).filter((record) => !previous.includes(record)).map(({ id }) => id), newIds);
    }
    await stop();
}

export async function aLiveQueryDoesNotShowWhatThePageHasDoneToItsResult(db) {
    await db.putAll("task", range(3).map((id) => task(id)));
    const { seen, stop, reaches } = follow(db, {});
    await reaches((list) => list.length === 3);

    const [first, second] = seen.at(-1);
    first.title = "never stored";
    second.cycle = second;
    seen.at(-1).reverse();
    await db.put("task", task(3));
    await reaches((list) => list.length === 4);
    equal(seen.at(-1), await db.query("task"));
    await stop();
}

/** The result of one tick cleared the boxes that the user had ticked since. */
export async function aLiveQueryNeverShowsAStateFromBeforeABegunWrite(db) {
    const count = 30;
    await db.putAll("task", range(count).map((id) => task(id)));
    let ticked = 0;
    const jumps = [];
    const { stop, reaches } = follow(db, {}, (list) => jumps.push(...list.filter(({ id, title }) => id < ticked && !title)));
    await reaches((list) => list.length === count);

    const writes = [];
    while (ticked < count) {
        const id = ticked++;
        // The second call first waits for a read.
        const read = task(id);
        writes.push(id % 2 ? db.update("task", id, { title: "x" }) : db.saveChanges("task", read, { ...read, title: "x" }));
        // Ticks without any pause would let an overdue result pass.
        if (ticked % 3 === 0) await reaches((list) => list[id].title === "x");
        else await (id % 4 ? new Promise((next) => setTimeout(next, id % 7)) : writes.at(-1));
    }
    await Promise.all(writes);
    await reaches((list) => list.every(({ title }) => title === "x"));
    equal(jumps, []);
    await stop();
}

export async function aWriteWithoutAnEffectDoesNotHoldALiveQueryBack(db) {
    const { stop, reaches } = follow(db, {});
    await reaches((list) => list.length === 0);

    const idleWrites = [() => db.update("task", 99, { title: "x" }), () => errorOf(() => db.put("task", { id: "none" }))];
    for (const [id, idleWrite] of idleWrites.entries()) {
        await db.put("task", task(id)).then(idleWrite);
        await reaches((list) => list.length === id + 1);
    }
    await stop();
}

/** Another write had always begun, so no result passed. */
export async function aLiveQueryFollowsWritesWithoutAPause(db) {
    const { seen, stop, reaches } = follow(db, {});
    await reaches((list) => list.length === 0);

    let isWriting = true;
    let begun = 0;
    const loops = range(2).map(async () => {
        while (isWriting) await db.put("task", task(0, { title: `${++begun}` }));
    });
    await reaches(() => seen.length >= 3).finally(() => (isWriting = false));

    await Promise.all(loops);
    await reaches(([{ title }]) => title === `${begun}`);
    await stop();
}
