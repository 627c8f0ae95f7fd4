// @ts-check
// Turns the arguments of a call into JSON. `JSON.stringify` alone would silently change or drop some values, and refuse others.

import { failure } from "./errors.js";

/** As in the records. It also ends the descent into an object that contains itself. */
const DEPTH_MAX = 128;
/** Without a value, each of these would select more records. */
const SELECTIONS = [
    "index", "leading", "equals", "starts_with", "from", "above", "below", "through", "missing", "any_of", "matching", "and", "and_not",
    "referred_by",
];

/**
 * Returns a copy that `JSON.stringify` writes exactly.
 *
 * @param {unknown} value
 * @param {string} name What the value is, for an error about all of it.
 */
export function encode(value, name) {
    /** @type {(string | number)[]} */
    const path = [];
    /** @param {string} reason */
    const refuse = (reason) => failure("InvalidCall", `\`${path.slice(0, 8).join(".") || name}\`: ${reason}`);

    /** @type {(value: unknown, step: string | number) => unknown} */
    function part(value, step) {
        if (path.push(step) > DEPTH_MAX) throw refuse("the value is nested too deeply, or contains itself");
        const json = whole(value);
        path.pop();
        return json;
    }

    /** @type {(value: unknown) => unknown} */
    function whole(value) {
        switch (typeof value) {
            case "boolean":
                return value;
            case "string":
                if (/\p{Surrogate}/u.test(value)) throw refuse("the text has half a character: cut it with `Array.from`");
                return value;
            case "number":
                if (Number.isFinite(value)) return value;
                throw refuse(`${value} is no number of JSON: for a float, write "NaN", "inf" or "-inf"`);
            case "bigint":
                return Number.isSafeInteger(Number(value)) ? Number(value) : String(value);
            case "object":
                return value && object(value);
            default:
                throw refuse(`expected a value, and not ${value === undefined ? "undefined" : `a ${typeof value}`}`);
        }
    }

    /** @type {(value: any) => unknown} */
    function object(value) {
        if (value instanceof Date && Number.isNaN(value.getTime())) throw refuse("the date is invalid");
        if (typeof value.toJSON === "function") return whole(value.toJSON());
        if (value instanceof ArrayBuffer) return Array.from(new Uint8Array(value));
        if (value instanceof Map) return map([...value]);
        if (Symbol.iterator in value) return Array.from(value, (element, position) => part(element ?? null, position));

        // A promise, a blob or an error would become an empty object.
        const kind = kindOf(value);
        if (kind !== "Object") throw refuse(`expected a value, and not a ${kind}`);
        const members = Object.entries(value).filter(([, member]) => member !== undefined);
        return Object.fromEntries(members.map(([name, member]) => [whole(name), part(member, name)]));
    }

    /** @param {[unknown, unknown][]} entries */
    function map(entries) {
        const pairs = entries.map(([key, value]) => [whole(key), part(value, String(key))]);
        if (pairs.some(([key]) => typeof key === "object")) return pairs;

        const members = Object.fromEntries(pairs);
        if (Object.keys(members).length < pairs.length) throw refuse("two keys of the map have the same text");
        return members;
    }

    return whole(value);
}

/** @param {unknown} value */
const kindOf = (value) => Object.prototype.toString.call(value).slice("[object ".length, -1);

/** @param {unknown} query */
export function encodeQuery(query) {
    checkSelections(query);
    return encode(query, "query");
}

/** @param {any} query */
function checkSelections(query) {
    if (kindOf(query) !== "Object") throw failure("InvalidCall", "a query must be an object, such as `{ equals: 7 }`");
    for (const name of SELECTIONS.filter((name) => name in query)) {
        // An inherited one would be left out.
        const value = Object.hasOwn(query, name) ? query[name] : undefined;
        if (value === undefined || value === null || (Array.isArray(value) && value.includes(undefined))) {
            const advice = "leave it out to select all records, or use `missing: true` for those without a value";
            throw failure("InvalidCall", `the query needs a value for \`${name}\`: ${advice}`);
        }
    }
    [query.and ?? [], query.and_not ?? [], query.or ?? [], query.matching ?? []].flat().forEach(checkSelections);
    if ("query" in Object(query.referred_by)) checkSelections(query.referred_by.query);

    // After a condition, an `or` without a value adds nothing. Alone, it would select all records.
    const hasOnlyOr = "or" in query && !SELECTIONS.some((name) => name in query);
    if (hasOnlyOr && !(Object.hasOwn(query, "or") && query.or)) {
        throw failure("InvalidCall", "the query needs a value for `or`: leave it out to select all records");
    }
}
