// A tab that writes until the test stops it. Other tabs do the same, and the test ends the tab that owns the database.

import { connect } from "./index.js";

/** How many notes the tab writes at the same time. */
const NOTES_AT_ONCE = 5;
/** The greatest number of notes of a tab. */
const NOTES_MAX = 1_000_000;

function check(holds, condition) {
    if (!holds) throw new Error(`violated: ${condition}`);
}

/** Returns the note that the test expects under this id, like `Note::of`. */
const note = (id) => ({ id, writer: `writer ${id % 16}`, text: `${id.toString(16)}-`.repeat(id % 40) });

// The address ends with the number of the tab.
const tab = Number(location.hash.split("/")[1]);
const db = await connect(invite, { offline: true });
await db.importAll("tally", [{ tab, count: 0 }]);

let tabs = 0;
async function countTabs() {
    for await (const tallies of db.live("tally")) tabs = tallies.length;
}
countTabs();

const changes = db.watch("note");
const changed = new Set();
async function readChanges(ids) {
    while (!ids.every((id) => changed.has(id))) {
        const { value: change } = await changes.next();
        check(!change.missed, "no change is missed when another tab owns the database");
        check(!changed.has(change.key), `note ${change.key} is written once, and reported once`);
        changed.add(change.key);
    }
}

for (let count = 0, isStopped = false; !isStopped; count += NOTES_AT_ONCE) {
    const ids = Array.from({ length: NOTES_AT_ONCE }, (_, index) => tab * NOTES_MAX + count + index);
    const increment = () => db.update("tally", tab, { count: { add: 1 } });
    await Promise.all(ids.flatMap((id) => [db.put("note", note(id)), increment()]));
    const tally = await db.get("tally", tab);
    check(tally.count === count + NOTES_AT_ONCE, `each increment counts once, and the sum is ${tally.count}`);
    await readChanges(ids);
    isStopped = (await report(`stored ${tab} ${tally.count} ${tabs}`)) === "stop";
}
const notes = await db.query("note");
await readChanges(notes.map(({ id }) => id));
await report(`done ${notes.length}`);
