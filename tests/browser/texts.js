// Checks of `openText` and `bindText`. Each one gets a database.

import { equal, fails, post, range, until } from "./helpers.js";

const insertion = (start, text) => ({ start, end: start, text });
const replacement = (start, end, text) => ({ start, end, text });
const storedBody = async (db, id) => (await db.get("post", id)).body;

/** Returns an editor whose text `shown` follows only from edits. */
async function open(db, id, field = "body") {
    const editor = {
        shown: "",
        reports: 0,
        errors: [],
        apply(edits) {
            for (const { start, end, text } of edits.toReversed()) editor.shown = editor.shown.slice(0, start) + text + editor.shown.slice(end);
        },
        edit(...edits) {
            editor.apply(edits);
            editor.text.edit(edits);
        },
        text: db.openText("post", id, field, {
            onChange({ value, edits }) {
                editor.reports++;
                editor.apply(edits);
                equal(editor.shown, value ?? "");
            },
            onError: (error) => editor.errors.push(error),
        }),
    };
    await until(() => editor.reports);
    return editor;
}

export async function editsHaveThePositionsOfTheShownText(db) {
    await db.put("post", post(1, { body: "😀\r\n😀😀\r\nend" }));
    const { text } = await open(db, 1);
    // The second edit changes half of an emoji.
    text.edit([insertion(8, "the "), { start: 4, end: 5, text: "😁"[1] }, insertion(2, "!")]);
    equal(text.value, "😀!\n😁😀\nthe end");
    text.close();
    equal(await storedBody(db, 1), "😀!\r\n😁😀\r\nthe end");
}

export async function aWrongCallChangesNothing(db) {
    await db.put("post", post(2, { body: "one" }));
    await fails(() => db.openText("post", 2, "body"), /InvalidCall.*onChange/);
    const { text } = await open(db, 2);
    await fails(() => text.edit(insertion(0, "x")), /InvalidCall.*an array/);
    await fails(() => text.edit([{ from: 0, to: 0, insert: "x" }]), /InvalidCall.*start, end, text/);
    await fails(() => text.edit([insertion(0, "x"), insertion(4, "x")]), /InvalidCall.*length 3/);
    await fails(() => text.edit([{ start: 0, end: 2, text: "" }, insertion(1, "x")]), /InvalidCall.*overlap/);
    text.close();
    await fails(() => text.edit([insertion(0, "x")]), /Closed/);

    const errors = [];
    const echo = db.openText("post", 2, "body", { onChange: ({ edits }) => echo.edit(edits), onError: (error) => errors.push(error) });
    await until(() => errors.some(({ message }) => message.includes("within its `onChange`")));
    equal([echo.value, await storedBody(db, 2)], [null, "one"]);
}

export async function aNewRecordGetsNoUndoOfTheRemovedOne(db) {
    const editor = await open(db, 3);
    await fails(() => editor.text.edit([insertion(0, "x")]), /InvalidCall.*read-only/);
    await db.put("post", post(3, { body: "old" }));
    await until(() => editor.shown === "old");
    editor.edit({ start: 0, end: 1, text: "" });

    await db.remove("post", 3);
    await until(() => editor.text.value === null);
    await db.put("post", post(3, { body: "new" }));
    await until(() => editor.shown === "new");
    equal([editor.text.undo(), editor.errors], [[], []]);
    editor.text.close();
}

export async function anUndoOfOneStepStopsAtAStepWithoutAnEffect(db) {
    await db.put("post", post(31, { body: "eggs" }));
    const editor = await open(db, 31);
    editor.edit(insertion(4, " one"));
    editor.text.edit([insertion(8, "x")]);
    editor.text.edit([{ start: 8, end: 9, text: "" }], { continuesStep: true });

    equal([editor.text.undo({ isOneStep: true }), editor.text.value], [[], "eggs one"]);
    editor.text.undo({ isOneStep: true });
    equal(await storedBody(db, 31), "eggs");
    editor.text.close();
}

export async function aRefusedEditIsHandedBack(db) {
    await db.put("post", post(4, { body: "one" }));
    const editor = await open(db, 4);
    editor.edit(insertion(3, " two \ud83d"));
    await until(() => editor.shown === "one");
    equal(editor.errors.map(({ text }) => text), ["one two \ud83d"]);

    editor.edit(insertion(3, "!"));
    editor.text.close();
    equal(await storedBody(db, 4), "one!");
}

export async function theEditsOfAPauseAreWrittenAtItsEnd(db) {
    for (const [id, end] of [[5, "resume"], [6, "close"]]) {
        await db.put("post", post(id, { body: "one" }));
        const editor = await open(db, id);
        editor.text.pause();
        await db.update("post", id, { body: { append: " two" } });
        // The read after this write finds the update.
        editor.edit(insertion(0, "A "));
        await storedBody(db, id);
        editor.edit(insertion(0, "B "));
        equal(editor.shown, "B A one");

        editor.text[end]();
        equal(editor.shown, end === "resume" ? "B A one two" : "B A one");
        equal(await storedBody(db, id), "B A one two");
        editor.text.close();
    }
}

/** Each insertion is a unique character of two units, and the model is the set of those that nobody has removed. */
export async function randomCallsKeepEachCharacterOnce(db, seed) {
    const below = (bound) => (seed = (seed * 48_271) % 0x7fff_ffff) % bound;
    await db.put("post", post(7));
    const editors = await Promise.all(range(3).map(() => open(db, 7)));
    const expected = new Set();
    let codePoint = 0x2_0000;

    for (const step of range(80)) {
        const editor = editors[below(editors.length)];
        const { shown, text } = editor;
        const starts = new Set(range(3).map(() => 2 * below(shown.length / 2 + 1)).sort((a, b) => a - b));
        const edits = [...starts].map((start) => {
            const end = below(2) === 0 ? Math.min(start + 2, shown.length) : start;
            return { start, end, text: String.fromCodePoint(codePoint++) };
        });
        editor.edit(...edits);
        if (below(5) === 0) {
            editor.apply(text.undo());
            equal(editor.shown, shown);
            if (below(2) === 0) continue;
            editor.apply(text.redo());
        }
        for (const edit of edits) expected.add(edit.text).delete(shown.slice(edit.start, edit.end));

        if (below(4) === 0) text.pause();
        else text.resume();
        await (step % 10 === 0 ? storedBody(db, 7) : new Promise((next) => setTimeout(next, below(10))));
    }

    for (const { text } of editors) text.resume();
    const body = await storedBody(db, 7);
    equal(editors.flatMap(({ errors }) => errors.map(String)), []);
    const surplus = [...body].filter((character) => !expected.delete(character));
    equal({ surplus, lost: [...expected] }, { surplus: [], lost: [] });
    await until(() => editors.every(({ shown }) => shown === body));
    for (const { text } of editors) text.close();
}

/** Two reads do not show whether the "-" of "c-d" is the old one. The page used to guess, so a removed character returned. */
export async function anUnsentRemovalReachesExactlyItsCharacters(db) {
    const cases = [
        { id: 8, others: [replacement(0, 1, "c"), replacement(2, 3, "d")], expected: "cd and so on!" },
        { id: 9, others: [replacement(0, 3, "c-d")], expected: "c-d and so on!" },
        { id: 10, others: [replacement(1, 2, "-+")], expected: "a-+b and so on!" },
        // The saved text equals the first version, but has another "-".
        { id: 11, others: [insertion(13, "?")], saved: replacement(1, 2, "-"), expected: "ab and so on?" },
    ];
    for (const { id, others, saved = insertion(13, "!"), expected } of cases) {
        await db.put("post", post(id, { body: "a-b and so on" }));
        const editor = await open(db, id);
        const other = await open(db, id);

        // Each editor writes before it reads. So the pause holds back a read with the edits of both.
        editor.text.pause();
        other.edit(...others);
        editor.edit(saved);
        await storedBody(db, id);

        editor.edit(replacement(1, 2, ""));
        editor.text.resume();
        equal(await storedBody(db, id), expected);
        await until(() => editor.shown === expected && other.shown === expected);
        editor.text.close();
        other.text.close();
    }
}

export async function anUnsentRemovalKeepsTheReceivedEditsOfAPlainString(db) {
    await db.put("post", post(12, { title: "one two" }));
    const editor = await open(db, 12, "title");
    editor.text.pause();
    await db.update("post", 12, { title: "one two three" });
    // An empty edit only starts a read.
    editor.edit();
    await storedBody(db, 12);

    editor.edit(replacement(0, 4, ""));
    editor.text.close();
    equal((await db.get("post", 12)).title, "two three");
}

/** Only a copy in memory used to ask, so a reload dropped the edits that waited for a connection. */
export async function leavingAsksUntilAllIsStored(db) {
    const asks = () => !dispatchEvent(new Event("beforeunload", { cancelable: true }));
    await until(() => !asks());
    const written = db.put("post", post(13, { body: "one" }));
    equal(asks(), true);
    await written;
    await fails(() => db.put(13), /InvalidCall/);
    const editor = await open(db, 13);
    await until(() => !asks());

    // After a read that the pause holds back, an edit waits without a call in progress.
    editor.text.pause();
    await db.update("post", 13, { body: { append: " two" } });
    editor.edit();
    await storedBody(db, 13);
    editor.edit(insertion(0, "A "));
    equal([await storedBody(db, 13), asks()], ["one two", true]);

    editor.text.close();
    await until(() => !asks());
    equal(await storedBody(db, 13), "A one two");
}

/** Both editors took the first of two line breaks for their own, which gave "List:\napplesbread\n". */
export async function twoUsersEachContinueAfterTheirOwnEqualKey(db) {
    for (const [id, key] of [[14, "\n"], [15, " "]]) {
        await db.put("post", post(id, { body: "List:" }));
        const areas = range(2).map(() => document.createElement("textarea"));
        const unbinds = areas.map((area) => db.bindText(area, "post", id, "body"));
        await until(() => areas.every(({ value }) => value === "List:"));
        for (const area of areas) area.setSelectionRange(5, 5);

        for (const keys of [key + key, "tt", "eo", "ay"]) {
            for (const [user, area] of areas.entries()) {
                area.dispatchEvent(new InputEvent("beforeinput", { inputType: "insertText" }));
                area.setRangeText(keys[user], area.selectionStart, area.selectionEnd, "end");
                area.dispatchEvent(new InputEvent("input", { inputType: "insertText" }));
            }
            const body = await storedBody(db, id);
            await until(() => areas.every(({ value }) => value === body));
        }
        equal(areas[0].value.split(key).sort(), ["List:", "tea", "toy"]);
        for (const unbind of unbinds) unbind();
    }
}
