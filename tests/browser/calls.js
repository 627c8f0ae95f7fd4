// Each function checks some calls. The test runs all of them with a copy, and without one.

import { account, equal, fails, post, range, task, until } from "./helpers.js";

export * from "./lists.js";
export * from "./positions.js";

export async function aConditionThatIsNotUnderstoodSelectsNothing(db) {
    await db.putAll("task", range(3).map((id) => task(id, { list: id })));
    for (const value of [NaN, undefined, null, () => 1, new Date("soon"), [undefined]]) {
        for (const name of ["equals", "leading", "from", "above", "below", "through"]) {
            const query = { index: "list", [name]: value };
            await fails(() => db.removeAll("task", query), /^InvalidCall/);
            await fails(() => db.query("task", { and: [query] }), /^InvalidCall/);
        }
    }
    await fails(() => db.removeAll("task", { index: "list", equal: 1 }), /^InvalidCall.*`equal`/);
    await fails(() => db.removeAll("task", { index: "list", missing: undefined }), /^InvalidCall.*`missing`/);
    await fails(() => db.removeAll("task", Object.create({ equals: 1 })), /^InvalidCall.*`equals`/);
    await fails(() => db.removeAll("task", 1), /^InvalidCall.*an object/);
    equal(await db.count("task", { index: "list", above: 0, through: 2 }), 2);
    equal(await db.removeAll("task", {}), 3);
}

export async function aRecordThatLeavesAWatchArrivesWithoutItsValue(db) {
    await db.put("task", task(1, { list: 7 }));
    const changes = db.watch("task", { index: "list", equals: 7 });
    equal((await changes.next()).value.key, 1);

    await db.put("task", task(1, { list: 8 }));
    const { record, previous, has_left } = (await changes.next()).value;
    equal([record, previous.list, has_left], [null, 7, true]);
    await changes.return();
    await db.remove("task", 1);
}

export async function aWatchContinuesAfterTheCursorOfACurrentRecord(db) {
    await db.putAll("task", range(3).map((id) => task(id, { list: 7 })));
    const query = { index: "list", equals: 7 };
    let cursor = null;
    for (const id of range(3)) {
        const changes = db.watch("task", query, cursor);
        const { value } = await changes.next();
        equal(value.key, id);
        cursor = value.cursor;
        await changes.return();
    }
    await fails(() => db.watch("task", { ...query, limit: 1 }).next(), /^InvalidCall.*`live`/);
    equal(await db.removeAll("task", query), 3);
}

export async function aValueIsStoredExactlyOrRefusedWithItsField(db) {
    const stored = async (field, value) => {
        await db.put("account", account(1, { [field]: value }));
        return (await db.get("account", 1))[field];
    };
    equal(await stored("limits", new Map([["a", 1]])), { a: 1 });
    equal(await stored("balance", 5n), 5);
    equal(await stored("balance", 2n ** 60n), "1152921504606846976");
    equal(await stored("avatar", new Uint8Array([1, 2])), await stored("avatar", [1, 2]));
    equal(await stored("score", "inf"), "inf");
    equal(await stored("score", 1e300), 1e300);

    const wrong = { score: Infinity, balance: 2 ** 60, owner: "😀".slice(0, 1), limits: Promise.resolve(), avatar: new Date("soon") };
    for (const [field, value] of Object.entries(wrong)) await fails(() => stored(field, value), new RegExp(`^Invalid.*\`${field}\``));

    await fails(() => db.put("account", account(0)), /^InvalidCall.*placeholder.*`create`/);
    await fails(() => db.create("message", { extra: new Error() }), /^InvalidCall.*`extra`/);

    await db.put("post", post(1, { likes: 41, tags: new Set(["a"]) }));
    await fails(() => db.saveChanges("post", post(1, { likes: 41 }), post(1, { likes: NaN })), /`likes`/);
    await fails(() => db.update("post", 1, { likes: { add: 2n ** 63n } }), /`likes`/);
    equal(await db.get("post", 1), post(1, { likes: 41, tags: ["a"] }));
}

export async function aChangeKeepsTheOtherFieldsAndARemoval(db) {
    await db.put("post", post(2));
    const seen = await db.get("post", 2);
    const like = () => db.saveChanges("post", seen, { ...seen, likes: seen.likes + 1 });
    equal(await db.update("post", 2, { title: "new" }), true);
    await like();
    equal(await db.get("post", 2), post(2, { title: "new", likes: 1 }));

    await db.remove("post", 2);
    await fails(like, /^InvalidCall.*was removed/);
    equal(await db.update("post", 2, { title: "newer" }), false);
    equal(await db.get("post", 2), null);
}

export async function anEditAnUndoAndAnImportKeepTheChangesOfOthers(db) {
    await db.put("post", post(70, { body: "tea" }));
    const read = await db.get("post", 70);
    await db.update("post", 70, { title: "new", body: { append: ", milk" } });
    const saved = { ...read, tags: ["a"] };
    await Promise.all([db.saveChanges("post", read, saved), db.saveChanges("post", saved, { ...saved, likes: 1 })]);
    const edited = post(70, { title: "new", likes: 1, tags: ["a"], body: "tea, milk" });

    const removed = await db.take("post", 70);
    equal(removed.record, edited);
    equal(await db.take("post", 70), null);
    for (const wrong of [null, edited, { ...removed, token: "x" }, { ...removed, type: "task" }]) {
        await fails(() => db.restore(wrong), /^InvalidCall.*`take`/);
    }
    await db.restore(new Proxy(removed, {}));
    await fails(() => db.restore(removed), /^AlreadyExists.*or `update` to change it/);

    equal(await db.importAll("post", [read, post(71)]), 1);
    equal(await db.get("post", 70), edited);
    await db.removeAll("post", { from: 70, through: 71 });
}

export async function theTrashListsAndRestoresRemovedRecords(db) {
    const posts = [post(72, { likes: 2, body: "tea" }), post(73, { tags: ["a"] })];
    const both = { from: 72, through: 73 };
    await db.putAll("post", posts);
    await db.removeAll("post", both);

    const [trashed, ...others] = await db.trash("post", { equals: 72 });
    equal([trashed.record, others], [posts[0], []]);
    equal(Math.abs(Date.now() - trashed.removedAt) < 3_600_000, true);
    await fails(() => db.trash("post", { limit: 1 }), /^InvalidCall.*limit/);

    await db.restore(trashed);
    equal([await db.restoreFromTrash("post", 73), await db.restoreFromTrash("post", 73)], [true, false]);
    equal([await db.query("post", both), await db.trash("post", both)], [posts, []]);
    await db.removeAll("post", both);
}

export async function anUndoTakesBackOnlyItsStep(db, { offline }) {
    const first = post(74, { body: "tea" });
    await db.putAll("post", [first, post(75)]);
    const step = db.undoStep();
    await fails(() => step.remove("account", 74), /^InvalidCall.*without a step/);

    if (offline) {
        await step.update("post", 74, { title: "new", likes: { add: 1 }, body: { replace: "tea", with: "rum" } });
        await step.move("post", 75, { id: 76 });
        await step.put("post", post(77));
        await db.update("post", 74, { likes: { add: 2 } });
        await step.removeAll("post", { equals: 74 });
        equal([await step.undo(), await step.undo()], [true, false]);
        equal(await db.query("post", { from: 74, through: 77 }), [{ ...first, likes: 2 }, post(75)]);
    } else {
        await fails(() => step.remove("post", 74), /^InvalidCall.*a copy/);
        equal(await step.undo(), false);
    }
    await db.removeAll("post", { from: 74, through: 77 });
}

export async function separateChangesFromOneReadAllCount(db) {
    await db.put("post", post(12));
    const read = await db.get("post", 12);
    const changes = [{ likes: 1 }, { likes: 1 }, { title: "new" }, { tags: ["a"] }, { tags: ["b"] }];
    await Promise.all(changes.map((change) => db.saveChanges("post", read, { ...read, ...change })));
    equal(await db.get("post", 12), post(12, { likes: 2, title: "new", tags: ["a", "b"] }));
}

export async function aMergedFieldTakesOperationsAndNoValue(db) {
    const read = post(13, { likes: 2, tags: ["a"], body: "tea" });
    await db.put("post", read);
    for (const [field, value] of Object.entries({ likes: 1, tags: ["b"], body: "x" })) {
        await fails(() => db.put("post", { ...read, [field]: value }), /cannot replace merged fields/);
        await fails(() => db.update("post", 13, { [field]: value }), RegExp(`${field}.*takes no value`));
    }
    await fails(() => db.put("post", read, read), /^InvalidCall.*saveChanges/);
    await fails(() => db.saveChanges("post", read, { ...read, body: "x" }), /^InvalidCall.*body/);
    equal(await db.get("post", 13), read);

    await db.update("post", 13, { likes: { add: 3 }, tags: { insert: ["b"], remove: ["a"] }, body: { replace: "t", with: "p" } });
    equal(await db.get("post", 13), post(13, { likes: 5, tags: ["b"], body: "pea" }));
}

export async function aMoveKeepsAllFields(db) {
    const fields = { likes: 2, tags: ["a"], body: "tea" };
    await db.put("post", post(80, fields));
    equal([await db.move("post", 80, { id: 81 }), await db.move("post", 80, { id: 82 })], [true, false]);
    equal(await db.query("post", { from: 80, through: 82 }), [post(81, fields)]);
    await db.remove("post", 81);
}

export async function createReturnsWhatAReadReturns(db) {
    const records = {
        account: { owner: "created", balance: "5", avatar: new Uint8Array([1, 2]) },
        message: {},
        reply: { likes: "2", tags: ["b", "a", "b"], body: "hello" },
    };
    for (const [type, record] of Object.entries(records)) {
        const created = await db.create(type, record);
        equal(created, await db.get(type, created.id));
    }
}

export async function noCallOvertakesACreate(db) {
    await db.removeAll("message", {});
    const create = () => db.create("message", {}).then(() => "created");
    const refused = () => db.create("message", 1).catch(() => "refused");
    const calls = [create(), db.count("message"), refused(), create(), db.removeAll("message", {}), create(), db.count("message")];
    equal(await Promise.all(calls), ["created", 1, "refused", "created", 2, "created", 1]);
}

export async function aPatchChangesOnlyWhatItNames(db) {
    await db.put("account", account(2, { score: 1, limits: { a: 1, b: 2 } }));
    await db.update("account", 2, { score: null, limits: { a: null, c: 3 } });
    const { owner, score, limits } = await db.get("account", 2);
    equal([owner, score, limits], ["user 2", null, { b: 2, c: 3 }]);
    await fails(() => db.update("account", 2, { scor: 1 }), /`scor`/);
    await fails(() => db.put("account", account(3, { owner: "user 2" })), /^UniqueViolation/);
}

export async function callsTakeEffectInTheirOrder(db) {
    for (const [type, record] of Object.entries({ task, post, account })) {
        const field = type === "account" ? "owner" : "title";
        const calls = range(10).flatMap((turn) => [
            // A put only creates a post.
            ...(type === "post" ? [db.remove(type, 4)] : []),
            db.put(type, record(4, { [field]: `${turn}` })),
            db.update(type, 4, { [field]: `${turn}!` }),
        ]);
        const read = db.get(type, 4);
        const removed = db.remove(type, 4);
        await Promise.all(calls);
        equal([(await read)[field], await removed, await db.get(type, 4)], ["9!", true, null]);
    }
}

export async function generatedKeysAscend(db) {
    const messages = await Promise.all(range(50).map(() => db.create("message", {})));
    const ids = messages.map(({ id }) => id);
    equal(ids, [...new Set(ids)].sort());
}

export async function aBoundElementHasWhatWasTypedAndTheEditsOfOthers(db) {
    await db.put("post", post(5, { body: "|" }));
    const [left, right] = range(2).map(() => document.createElement("textarea"));
    const ends = [left, right].map((element) => db.bindText(element, "post", 5, "body"));
    await until(() => left.value === "|" && right.value === "|");

    const type = (element, value) => Object.assign(element, { value }).dispatchEvent(new Event("input"));
    for (const text of ["Hi", "Hi teh", "Hi te", "Hi t", "Hi the"]) {
        type(left, `${text}|`);
        type(right, `|${text.length}`);
    }
    await until(() => left.value === "Hi the|6" && right.value === left.value);
    equal((await db.get("post", 5)).body, "Hi the|6");

    await db.remove("post", 5);
    await until(() => left.readOnly);
    ends.forEach((end) => end());
    equal(left.readOnly, false);
}

export async function twoBoundElementsKeepEqualEdits(db) {
    await db.put("post", post(14, { body: "votes: " }));
    const areas = range(2).map(() => document.createElement("textarea"));
    const ends = areas.map((area) => db.bindText(area, "post", 14, "body"));
    await until(() => areas.every(({ value }) => value));

    for (const area of areas) Object.assign(area, { value: "votes: I" }).dispatchEvent(new Event("input"));
    ends.forEach((end) => end());
    equal((await db.get("post", 14)).body, "votes: II");
}

export async function aBoundElementHandsBackARefusedText(db) {
    await db.put("post", post(15));
    const element = document.createElement("input");
    const refused = [];
    const end = db.bindText(element, "post", 15, "title", { onError: ({ text }) => refused.push(text) });
    await until(() => element.value);

    for (const value of ["older", "older \ud83d"]) {
        Object.assign(element, { value }).dispatchEvent(new Event("input"));
        equal((await db.get("post", 15)).title, "older");
    }
    equal([refused, element.value], [["older \ud83d"], "older"]);
    end();
}

export async function aBoundElementKeepsTheLineBreaksThatItCannotShow(db) {
    for (const [id, tag] of [[6, "input"], [7, "textarea"]]) {
        await db.put("post", post(id, { body: "one\r\ntwo" }));
        const element = document.createElement(tag);
        const end = db.bindText(element, "post", id, "body");
        await until(() => element.value);
        element.value += "!";
        element.dispatchEvent(new Event("input"));
        equal((await db.get("post", id)).body, "one\r\ntwo!");
        end();
    }
}

export async function aWaitingLiveQueryEndsAtOnce(db) {
    // A member serves 256 of them.
    for (const id of range(300)) {
        const component = new AbortController();
        const live = db.live("account", { equals: 100 + id }, { signal: component.signal });
        equal((await live.next()).value, []);
        const waiting = live.next();
        if (id % 2) component.abort();
        else await live.return();
        equal((await waiting).done, true);
    }
}

export async function anInterruptedWriteIsRepeatedOnlyIfItCountsOnce(db, { offline }) {
    // A copy in memory belongs to one tab, so it never gets another owner.
    if (offline && (await db.syncStatus()).isInMemory) return;

    // The test plays an owner that gets the calls, and ends before it answers.
    const tabs = new BroadcastChannel("netabase/netabase");
    const methods = [];
    tabs.onmessage = ({ data }) => methods.push(...(data.calls ?? []).map(({ method }) => method));
    await db.put("task", task(7_001, { list: 77 }));
    tabs.postMessage({ newOwner: "silent" });
    await until(() => methods.includes("open"));

    const removal = fails(() => db.removeAll("task", { index: "list", equals: 77 }), /may still take effect/);
    const put = db.put("task", task(7_002, { list: 77 })).then(() => "stored", ({ name }) => name);
    const agreed = db.put("account", account(7_003));
    await until(() => methods.includes("put"));
    tabs.postMessage({ isQuestion: true });
    await Promise.all([removal, agreed]);
    equal(await put, offline ? "stored" : "TimeoutError");
    equal(await db.removeAll("task", { index: "list", equals: 77 }), offline ? 2 : 1);
    tabs.close();
}

export async function aProxyOfTheDatabaseWorks(db) {
    // Like the references of Vue, it is `this` in each call.
    equal(await new Proxy(db, {}).count("account", { equals: 99 }), 0);
}

export async function anErrorNamesTheWrongArgument(db) {
    await fails(() => db.put(task(1)), /^InvalidCall.*record type/);
    await fails(() => db.get("tsak", 1), /^InvalidCall.*`tsak`/);
    await fails(() => db.putAll("task", task(1)), /^InvalidCall.*array/);
    await fails(() => db.setToken(null), /^InvalidCall.*token/);
}

export async function aCopyReportsItsSync(db, { offline }) {
    if (!offline) return fails(() => db.syncStatus(), /^InvalidCall/);
    await db.synced();
    const statuses = db.liveSyncStatus();
    equal((await statuses.next()).value.isDownloaded, true);

    await db.pauseSync();
    equal((await statuses.next()).value.state, "Offline");
    const put = db.put("task", task(1));
    equal((await db.syncStatus()).unsent, 1);
    await Promise.all([put, statuses.return(), db.resumeSync(), db.synced()]);
    equal((await db.syncStatus()).unsent, 0);
    await db.remove("task", task(1).id);
}
