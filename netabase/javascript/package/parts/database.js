// @ts-check
// What `connect` returns. It has functions without `this`, so it also works through the proxies of Vue and MobX.

import { withPageAdvice, withPageReason } from "./advice.js";
import { Closing } from "./closing.js";
import { encode, encodeQuery } from "./encode.js";
import { failure } from "./errors.js";
import { withLeavingGuard } from "./leaving.js";
import { LiveQuery } from "./live_query.js";
import { WRITES, writtenType } from "./methods.js";
import { WritesByType } from "./running_writes.js";
import { stream } from "./stream.js";
import { TextEditor } from "./text_editor.js";
import { textHandle } from "./text_handle.js";
import { Turns } from "./turns.js";
import { undoStep } from "./undo_step.js";

/** @typedef {import("./leaving.js").WriteCalls} WriteCalls */
/** @typedef {import("./stream.js").StreamOptions} StreamOptions */
/** @typedef {import("./closing.js").Closable & Pick<import("./calls.js").Calls, "tab" | "setToken" | "setInvite"> & {isInMemory?: true}} Backend */

/**
 * @param {unknown} value
 * @param {string} what
 */
export function text(value, what) {
    if (typeof value === "string") return /** @type {string} */ (encode(value, what));
    throw failure("InvalidCall", `${what} must be a string, and not ${value === null ? "null" : typeof value}`);
}

/** @param {unknown} type */
const named = (type) => text(type, "the first argument, the name of a record type,");

/**
 * @param {Backend} calls
 * @param {Promise<boolean>} persistent
 */
export function database(calls, persistent) {
    const turns = new Turns();
    const closing = new Closing(calls, turns);

    // Live queries wait for the calls that write, and need to know what those have sent.
    const writingCalls = new WritesByType();
    const sentWrites = new WritesByType();
    /** @type {typeof closing.make} */
    const make = (method, ...values) => {
        const result = closing.make(method, ...values);
        return WRITES.includes(method) ? sentWrites.of(writtenType(method, values)).add(result) : result;
    };

    /** Identifies a write. So it counts once, although it may be sent to several owners. */
    let lastWrite = 0;
    const operation = (/** @type {string | undefined} */ step = undefined) => ({ tab: calls.tab, number: ++lastWrite, step });

    /** @type {(method: string, type: string, ...values: unknown[]) => Promise<any>} */
    const inTurn = (method, type, ...values) => turns.send(type, () => make(method, type, ...values));
    /** @type {(step: string | undefined, method: string, type: string, ...values: unknown[]) => Promise<any>} */
    const writeNow = (step, method, type, ...values) => make(method, operation(step), type, ...values);
    /** @type {typeof writeNow} */
    const write = (step, method, type, ...values) => turns.send(type, () => writeNow(step, method, type, ...values));

    const shownStatus = (/** @type {object} */ status) => ({ ...withPageReason(status), isInMemory: calls.isInMemory ?? false });
    const withReasons = (/** @type {object[] | undefined} */ list) => list?.map(withPageReason);
    const withMessages = (/** @type {{message: string}[] | undefined} */ writes) =>
        writes?.map((write) => ({ ...write, message: withPageAdvice(write.message) }));

    // Fails only if the database is closed, which ends the watch, too.
    const end = (/** @type {string} */ id) => void make("endWatch", id).catch(() => {});
    /** @type {(next: (id: string) => Promise<unknown>, options?: StreamOptions) => ReturnType<typeof stream>} */
    const results = (next, options) => {
        const asList = (/** @type {unknown} */ result) => (result === undefined ? undefined : [result]);
        return stream({ next: async (id) => asList(await next(id)), end }, options);
    };

    /** @type {(type: unknown, query?: unknown, options?: StreamOptions) => ReturnType<typeof stream>} */
    const live = (type, query = {}, options) => {
        /** @type {import("./live_query.js").LiveSource["ask"]} */
        const ask = (id, request) => make("nextList", id, named(type), encodeQuery(query), request);
        const list = new LiveQuery({ ask, calls: writingCalls.of(type), sent: sentWrites.of(type) });
        return results((id) => list.next(id), options);
    };

    /** @type {(type: string, key: unknown, field: string, options: Parameters<typeof textHandle>[1]) => ReturnType<typeof textHandle>} */
    const openText = (type, key, field, options) => {
        const place = [named(type), encode(key, "key"), text(field, "the name of the field")];
        /** @type {import("./text_binding.js").TextField} */
        const source = {
            read: (characters) => make("getText", ...place, characters),
            write: ({ before, after, ...save }) =>
                make("editText", operation(), ...place, encode([before, after], field), save),
            delayCalls: (written) => turns.delay(type, writingCalls.of(type).add(written)),
            // An editor shows the edits of others also while its user types, so this waits for no write.
            changes: (signal) => results((id) => make("nextList", id, type, encodeQuery({ equals: key })), { signal }),
        };
        return textHandle(source, options);
    };

    /** @type {(step?: string) => WriteCalls} Returns the writes that an undo step can have. */
    const undoableWrites = (step) => ({
        async put(type, record, before) {
            if (before) throw failure("InvalidCall", "`put` takes no earlier version: call `saveChanges(type, before, after)`");
            return write(step, "put", named(type), encode(record, "record"));
        },

        update: async (type, key, patch) => write(step, "update", named(type), encode(key, "key"), encode(patch, "patch")),
        remove: async (type, key) => write(step, "remove", named(type), encode(key, "key")),
        saveChanges: async (type, before, after) => write(step, "saveChanges", named(type), encode(before, "before"), encode(after, "after")),
        move: async (type, key, patch) => inTurn("move", named(type), encode(key, "key"), encode(patch, "patch"), step),
        restoreFromTrash: async (type, key) => inTurn("restoreFromTrash", named(type), encode(key, "key"), step),

        async create(type, record) {
            // With two calls, the next owner repeats the write with the same key.
            const withKey = make("withNewKey", named(type), encode(record, "record"));
            return turns.sendWith(type, withKey, (record) => writeNow(step, "insert", type, record));
        },

        async removeAll(type, query) {
            const encoded = encodeQuery(query);
            // Another owner would apply a limit again.
            if (query.limit !== undefined) throw failure("InvalidCall", "`removeAll` takes no `limit`: select a range instead");
            if (query.offset !== undefined) throw failure("InvalidCall", "`removeAll` takes no `offset`: select a range instead");
            if ("after" in query && !query.after) throw failure("InvalidCall", "`removeAll` needs a value for `after`");
            return inTurn("removeAll", named(type), encoded, step);
        },
    });

    /** @type {WriteCalls} */
    const otherWrites = {
        putAll: async (type, records) => inTurn("putAll", named(type), encode(records, "records")),
        importAll: async (type, records) => inTurn("importAll", named(type), encode(records, "records")),

        async take(type, key) {
            // With two calls, this tab has the token, and the next owner can repeat the removal.
            const encoded = encode(key, "key");
            const read = inTurn("getWithToken", named(type), encoded);
            return turns.sendWith(type, read, async (found) => (found && (await writeNow(undefined, "remove", type, encoded)) ? found : null));
        },

        async restore(removed) {
            if (typeof removed?.token !== "string") throw failure("InvalidCall", "`restore` needs the object that `take` or `trash` has returned");
            return inTurn("restore", named(removed.type), removed.token);
        },
    };

    /** @type {(writes: WriteCalls) => WriteCalls} Lets live queries and the end of the page wait for these calls. */
    const awaited = (writes) => {
        for (const [name, write] of Object.entries(writes)) {
            writes[name] = (first, ...values) => writingCalls.of(name === "restore" ? first?.type : first).add(write(first, ...values));
        }
        return withLeavingGuard(writes);
    };

    let lastStep = 0;
    const newUndoStep = () => {
        const step = `${calls.tab}/${++lastStep}`;
        const undo = async (/** @type {string} */ type) => inTurn("undo", type, step);
        return undoStep(closing.whileOpen(awaited({ ...undoableWrites(step), undo })));
    };

    const requests = closing.whileOpen({
        ...awaited({ ...undoableWrites(), ...otherWrites }),
        get: async (type, key) => inTurn("get", named(type), encode(key, "key")),
        query: async (type, query = {}) => inTurn("query", named(type), encodeQuery(query)),
        trash: async (type, query = {}) => inTurn("trash", named(type), encodeQuery(query)),
        count: async (type, query = {}) => inTurn("count", named(type), encodeQuery(query)),
        countBy: async (type, query, fields = 1) => inTurn("countBy", named(type), encodeQuery(query), encode(fields, "fields")),
        totals: async (type, query, of) => inTurn("totals", named(type), encodeQuery(query), text(of, "`of`")),
        totalsBy: async (type, query, by, of) => inTurn("totalsBy", named(type), encodeQuery(query), text(by, "`by`"), text(of, "`of`")),

        syncStatus: () => turns.sendLast(() => make("syncStatus")).then(shownStatus),
        synced: () => turns.sendLast(() => make("synced")),
        pauseSync: () => make("setSyncPaused", true),
        resumeSync: () => make("setSyncPaused", false),
        syncProgress: () => make("syncProgress"),
        setToken: async (token) => void (await calls.setToken(text(token, "the token"))),
        setInvite: async (invite) => void (await calls.setInvite(text(invite, "the invite"))),
        subscribe: async (scope) => make("subscribe", encode(scope, "scope")),
        unsubscribe: async (scope) => make("unsubscribe", encode(scope, "scope")),
        scopes: () => turns.sendLast(() => make("scopes")).then(withReasons),
        refusedWrites: async (type) => make("refusedWrites", named(type)).then(withMessages),
        retryRefusedWrite: async (id) => make("retryRefusedWrite", encode(id, "id")),
        dismissRefusedWrite: async (id) => make("dismissRefusedWrite", encode(id, "id")),
    });

    /** @type {Record<string, ((...values: any[]) => unknown) | Promise<unknown>>} */
    const members = {
        ...requests,
        persistent,
        live,
        openText,
        undoStep: newUndoStep,
        liveScopes: (options) => results((id) => make("nextResult", id, "scopes").then(withReasons), options),
        liveRefusedWrites: (type, options) => results((id) => make("nextResult", id, "refusedWrites", named(type)).then(withMessages), options),

        watch(type, query = {}, after = null, options) {
            // Another owner continues after this change. If it cannot, it reports that changes were missed, and starts again.
            let last = after && { cursor: after };
            const next = async (/** @type {string} */ id) => {
                const changes = await make("nextChanges", id, named(type), encodeQuery(query), last);
                if (changes) last = changes.at(-1).missed ? null : changes.at(-1);
                return changes;
            };
            return stream({ next, end }, options);
        },

        bindText(element, type, key, field, { onError } = {}) {
            const editor = new TextEditor(element, (options) => openText(type, key, field, { ...options, onError }));
            return () => editor.close();
        },

        liveSyncStatus(options) {
            /** @type {unknown} */
            let last = null;
            return results(async () => shownStatus((last = await make("nextSyncStatus", last))), options);
        },

        close: () => closing.close(failure("Closed", "the page has closed the database: call `connect` again")),
        closed: closing.closed,
    };
    return members;
}
