// @ts-check
// What `connect` returns. It has functions without `this`, so it also works through the proxies of Vue and MobX.

import { encode, encodeQuery } from "./encode.js";
import { failure } from "./errors.js";
import { stream } from "./stream.js";
import { bind } from "./text_binding.js";

/** @typedef {import("./stream.js").StreamOptions} StreamOptions */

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
 * @param {import("./calls.js").Calls} calls
 * @param {Promise<boolean>} persistent
 */
export function database(calls, persistent) {
    const { make } = calls;
    /** Identifies a write. So it counts once, although it may be sent to several owners. */
    let lastWrite = 0;
    const operation = () => ({ tab: calls.tab, number: ++lastWrite });

    // Fails only if the database is closed, which ends the watch, too.
    const end = (/** @type {string} */ id) => void make("endWatch", id).catch(() => {});
    /** @type {(next: (id: string) => Promise<unknown>, options?: StreamOptions) => ReturnType<typeof stream>} */
    const results = (next, options) => {
        const asList = (/** @type {unknown} */ result) => (result === undefined ? undefined : [result]);
        return stream({ next: async (id) => asList(await next(id)), end }, options);
    };

    /** @type {(type: unknown, key: unknown) => Promise<any>} */
    const get = async (type, key) => make("get", named(type), encode(key, "key"));

    /** @type {(type: unknown, query?: unknown, options?: StreamOptions) => ReturnType<typeof stream>} */
    const live = (type, query = {}, options) => results((id) => make("nextList", id, named(type), encodeQuery(query)), options);

    /** @type {Record<string, ((...values: any[]) => unknown) | Promise<boolean>>} */
    const members = {
        persistent,
        get,
        live,
        query: async (type, query = {}) => make("query", named(type), encodeQuery(query)),
        count: async (type, query = {}) => make("count", named(type), encodeQuery(query)),
        countBy: async (type, query, fields = 1) => make("countBy", named(type), encodeQuery(query), encode(fields, "fields")),

        put: async (type, record, before = null) =>
            make("put", operation(), named(type), encode(record, "record"), encode(before, "before")),
        putAll: async (type, records) => make("putAll", named(type), encode(records, "records")),
        update: async (type, key, patch) => make("update", operation(), named(type), encode(key, "key"), encode(patch, "patch")),
        remove: async (type, key) => make("remove", operation(), named(type), encode(key, "key")),

        async create(type, record) {
            const created = await make("withNewKey", named(type), encode(record, "record"));
            await make("insert", operation(), type, created);
            return created;
        },

        async removeAll(type, query) {
            const encoded = encodeQuery(query);
            // Another owner would apply a limit again.
            if (query.limit !== undefined) throw failure("InvalidCall", "`removeAll` takes no `limit`: select a range instead");
            if (query.offset !== undefined) throw failure("InvalidCall", "`removeAll` takes no `offset`: select a range instead");
            if ("after" in query && !query.after) throw failure("InvalidCall", "`removeAll` needs a value for `after`");
            return make("removeAll", named(type), encoded);
        },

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

        bindText(element, type, key, field, { onError = reportError } = {}) {
            const place = [named(type), encode(key, "key"), text(field, "the name of the field")];
            const binding = new AbortController();
            const { signal } = binding;
            const source = {
                read: () => make("getText", ...place).then((text) => text ?? undefined),
                edit: (/** @type {string[]} */ ...texts) => make("editText", operation(), ...place, encode(texts, field)),
                changes: live(type, { equals: key }, { signal }),
            };
            bind(element, source, signal, onError);
            return () => binding.abort();
        },

        syncProgress: () => make("syncProgress"),
        setToken: async (token) => void (await calls.setToken(text(token, "the token"))),
        setInvite: async (invite) => void (await calls.setInvite(text(invite, "the invite"))),
        subscribe: async (scope) => make("subscribe", encode(scope, "scope")),
        unsubscribe: async (scope) => make("unsubscribe", encode(scope, "scope")),
        scopes: () => make("scopes"),
        liveScopes: (options) => results((id) => make("nextResult", id, "scopes"), options),
        refusedWrites: async (type) => make("refusedWrites", named(type)),
        liveRefusedWrites: (type, options) => results((id) => make("nextResult", id, "refusedWrites", named(type)), options),
        retryRefusedWrite: async (id) => make("retryRefusedWrite", encode(id, "id")),
        dismissRefusedWrite: async (id) => make("dismissRefusedWrite", encode(id, "id")),
        close: () => calls.close(failure("Closed", "the page has closed the database")),
    };
    return members;
}
