// The types of the package accept the examples of the manual, and refuse wrong calls.

import { connect, eraseCopy, type NetabaseError } from "./index.js";

// The records have a struct `Options`, too.
const db = await connect(async () => "invite", { token: "token", name: "user-1", user: "1", scoped: true });

const post = (await db.get("post", 1))!;
await db.put("post", { ...post, id: 2, tags: new Set(["a"]) });
await db.update("post", 1, { likes: { add: 1 }, tags: { insert: ["a"] }, body: { append: "!" } });
(await db.move("post", 2, { id: 3 })) satisfies boolean;
await db.saveChanges("post", post, { ...post, title: "new" });
const removed = await db.take("post", 1);
if (removed?.record.body.length) await db.restore(removed);
(await db.trash("post", { from: 1 })).map(({ record, removedAt }) => [record.title.length, new Date(removedAt)]);
(await db.restoreFromTrash("post", 1)) satisfies boolean;
const step = db.undoStep();
await step.update("post", 1, { title: "new" });
(await step.undo()) satisfies boolean;
(await db.importAll("post", [post])).toFixed();
await db.update("post", 1n, { title: post.body.slice(0, 10) });
await db.putAll("task", [{ id: 1, title: "", list: 1 }]);
await db.create("account", { owner: "", balance: 5n, avatar: new Uint8Array(2), limits: new Map([["a", 1]]) });
await db.query("card", { equals: [1] });
await db.query("task", { index: "list", above: 1, limit: 10 });
await db.query("task", { or: [{ equals: 1 }, { index: "list", equals: 2 }], order_by: "list", then_by: ["-list"] });
(await db.totals("task", { index: "list", above: 1 }, "list")).count.toFixed();
(await db.totalsBy("task", {}, "list", "list")).map(([list, { max }]) => list === max);
await db.subscribe(1);

const end: () => void = db.bindText(document.createElement("textarea"), "post", 1, "body");
const onError = (error: NetabaseError) => error.code === "LoginRefused" && end();
for await (const tasks of db.live("task", {}, { signal: AbortSignal.timeout(1), onError })) tasks.map(({ title }) => title.length);
// React has such a type for the clean-up of an effect.
const cleanUp: () => void | { isVoid: never } = () => db.close();
db.closed.then(({ code }) => code === "Outdated" && cleanUp());
await db.close().then(() => eraseCopy("user-1"));

// @ts-expect-error: the owner and the balance are missing
await db.create("account", {});
// @ts-expect-error: there is no such field
await db.update("task", 1, { titel: "" });
// @ts-expect-error: there is no such index
await db.query("task", { index: "title" });
// @ts-expect-error: totals need an index or a filter
await db.totals("task", {}, "title");
// @ts-expect-error: a record is no token
await db.restore(post);
// @ts-expect-error: a title is a text
await db.put("task", { id: 1, title: 1, list: 1 });
// @ts-expect-error: an edit has a start, an end and a text
body.edit([{ from: 0, insert: "" }]);
