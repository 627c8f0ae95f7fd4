// Uses a cluster through the npm package, without Rust code for it.

import { connect } from "./index.js";

function check(holds, condition) {
    if (!holds) throw new Error(`violated: ${condition}`);
}

const ownInvite = await invite();
const db = await connect(ownInvite);
const note = { id: 7, writer: "page", text: "one" };
await db.put("note", note);
check((await db.get("note", 7)).text === "one", "a page reads its own write");
check((await db.get("note", 8)) === null, "a missing record is null");
check((await db.query("note", { from: 7, below: 8 })).length === 1, "a query finds the note");
check((await db.query("note", { index: "writer", equals: "page", limit: 5 })).length === 1, "an index finds it, too");

const live = db.live("note", { equals: 7 });
check((await live.next()).value[0].text === "one", "a live list starts with the current records");
await db.put("note", { ...note, text: "two" });
let notes;
do notes = (await live.next()).value;
while (notes[0].text !== "two");

for await (const change of db.watch("note", { equals: 7 })) {
    if (change.record) await db.remove("note", 7);
    else {
        check(change.key === 7 && change.previous.text === "two", "a watch reports the removal");
        break;
    }
}
for (const id of [20, 21, 22, 23]) await db.put("note", { id, writer: id < 23 ? "page" : "other", text: "" });
const newest = db.live("note", { from: 20, below: 30, and: [{ index: "writer", equals: "page" }], reverse: true, limit: 2 });
const ids = async () => (await newest.next()).value.map(({ id }) => id).join();
check((await ids()) === "22,21", "a live list has conditions and a limit");
await db.remove("note", 22);
check((await ids()) === "21,20", "the next record moves up");
const groups = await db.countBy("note", { index: "writer", and: [{ from: 20, below: 30 }] });
check(groups.join() === "other,1,page,2", "counts are grouped by an index");

const twenties = { from: 20, below: 30 };
const idsOf = async (query) => (await db.query("note", query)).map(({ id }) => id).join();
const messageOf = (call) => call.then(() => "", (error) => error.message);
const totals = await db.totals("note", twenties, "writer");
check(totals.count === 3 && totals.min === "other" && totals.max === "page" && totals.sum === null, "texts have totals, but no sum");
const byWriter = await db.totalsBy("note", twenties, "writer", "writer");
check(byWriter.map(([writer, { count }]) => [writer, count]).join() === "other,1,page,2", "totals are grouped");
const busiest = await db.totalsBy("note", { ...twenties, order_groups_by: "count", reverse: true, limit: 1 }, "writer", "writer");
check(busiest.map(([writer]) => writer).join() === "page", "groups are sorted by a total");
check((await idsOf({ or: [{ equals: 20 }, { equals: 23 }] })) === "20,23", "`or` alone selects its entries");
check((await idsOf({ ...twenties, order_by: "writer", then_by: ["-writer"] })) === "23,20,21", "`then_by` only decides ties");
check((await idsOf({ ...twenties, order_by: "Writer" })) === "23,20,21", "an index has the spellings of `rename_all`");
check((await messageOf(db.query("Note"))).startsWith("`query` failed"), "an error names the call");
check((await messageOf(db.totalsBy("note", {}, "nothing", "writer"))).startsWith("`totalsBy` failed"), "with its name in JavaScript");
for (const [query, reason] of [
    [{ index: "writer", or: [{ equals: "page" }, { equals: "nobody" }] }, "use `any_of`"],
    [{ or: undefined }, "needs a value for `or`"],
    [{ referred_by: undefined }, "needs a value for `referred_by`"],
    [{ referred_by: { type: "note", index: "writer", query: { equals: undefined } } }, "needs a value for `equals`"],
    [{ referred_by: { type: "note", index: "writer" } }, "does not refer to"],
]) {
    check((await messageOf(db.removeAll("note", query))).includes(reason), `a removal is refused: ${reason}`);
}

const vague = await db.removeAll("note", { index: "writer", equals: undefined }).catch((error) => error);
check(vague.message.includes("needs a value for `equals`"), "a missing value removes nothing");
check((await db.removeAll("note", { from: 20, below: 30 })) === 3, "a query removes records");
check((await db.count("note", { from: 20, below: 30 })) === 0, "they are gone");
const notGenerated = await db.create("note", { writer: "", text: "" }).catch((error) => error);
check(notGenerated.message.includes("is not generated"), "only generated keys are created");
await newest.return();

const error = await db.put("note", { id: "x", writer: "", text: "" }).catch((error) => error);
check(error.message.includes("`id`: expected an integer"), "an error names the wrong field");

// All tabs together can have 256 watches at once. So those of a closed database must end.
for (let opened = 0; opened < 2; opened++) {
    const other = await connect("an invite that is not needed while another tab is connected");
    for (let count = 0; count < 150; count++) await other.live("note", { equals: 8 }).next();
    other.close();
}

const refusal = await connect("no invite", { name: "another" }).catch((error) => error);
check(refusal instanceof Error, "a database that cannot be opened is an error, also if another one is open");
const noCopy = await connect(ownInvite, { name: "not/a/file name", offline: true }).catch((error) => error);
check(noCopy.message.includes("cannot open the file"), `a copy that the browser refuses is an error: ${noCopy.message}`);

localStorage.setItem("netabase/deleted", "the used invite of a copy that the browser has deleted");
const copy = await connect(invite, { name: "deleted", offline: true });
check((await copy.get("note", 7)) === null, "a deleted copy is created again with a new invite");
copy.close();

const waiting = db.live("note", { equals: 8 });
check((await waiting.next()).value.length === 0, "a live list can be empty");
const next = waiting.next().catch((error) => error);
db.close();
check((await next).message.includes("closed"), "a call ends when the page closes the database");
await report("done 0");
