// @ts-check
// Makes the browser ask before the user leaves a page that has edits or writes which are not stored yet.
//
// The listener exists only during that time, since it can keep a page out of the cache for Back and Forward.

/** @type {Set<object>} */
const unstoredHolders = new Set();

/** @param {Event} event */
const askBeforeLeaving = (event) => event.preventDefault();

/**
 * @param {object} holder
 * @param {boolean} hasUnstored Whether it has something that would end with the page.
 */
export function guardLeaving(holder, hasUnstored) {
    if (hasUnstored) unstoredHolders.add(holder);
    else unstoredHolders.delete(holder);

    if (unstoredHolders.size > 0) addEventListener("beforeunload", askBeforeLeaving);
    else removeEventListener("beforeunload", askBeforeLeaving);
}

/** @typedef {Record<string, (...values: any[]) => Promise<unknown>>} WriteCalls */

/**
 * Guards each write from its call to its result, so also while it waits for its turn.
 *
 * @param {WriteCalls} writes
 * @returns {WriteCalls}
 */
export function withLeavingGuard(writes) {
    /** @type {WriteCalls} */
    const guarded = {};
    for (const [name, write] of Object.entries(writes)) {
        guarded[name] = (...values) => {
            const result = write(...values);
            guardLeaving(result, true);
            return result.finally(() => guardLeaving(result, false));
        };
    }
    return guarded;
}
