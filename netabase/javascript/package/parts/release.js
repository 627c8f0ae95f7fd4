// @ts-check
// Orders the releases of an app by the versions of their record types and of this package. The order does not depend on which tab
// asks, or when. So two releases never take a copy from each other in turns.

import { failure } from "./errors.js";

/**
 * @typedef {Record<string, number>} Versions The newest version of each record type, and that of this package as one number.
 * @typedef {{schema: string, versions: Versions}} Release
 */

/**
 * @param {string} declarations What `typescript` in `src/lib.rs` returns.
 * @returns {Release}
 */
export function parseRelease(declarations) {
    const [, versions] = declarations.split("\n// Versions: ");
    return { schema: declarations, versions: JSON.parse(versions) };
}

/**
 * Returns whether one release has later versions than another one, or the same versions and further record types.
 *
 * @param {Versions | undefined} one
 * @param {Versions | undefined} other
 */
export function isNewerRelease(one, other) {
    if (!one || !other) return false;
    const shared = Object.keys(other).filter((type) => Object.hasOwn(one, type));
    if (shared.some((type) => one[type] < other[type])) return false;
    if (shared.some((type) => one[type] > other[type])) return true;
    return shared.length === Object.keys(other).length && shared.length < Object.keys(one).length;
}

export function outdated() {
    return failure("Outdated", "a newer release of the app has opened this copy in another tab: reload this page");
}

/**
 * Returns why a tab cannot use the owner of another release, or `undefined` if both have the same one.
 *
 * @param {Release & {copy?: string}} owner
 * @param {Release & {hasCopy: boolean}} tab
 */
export function releaseMismatch(owner, tab) {
    if (owner.schema === tab.schema) return undefined;
    if (tab.hasCopy && isNewerRelease(owner.versions, tab.versions)) return outdated();

    const message = "another tab has this database open with another release of the app: reload or close the older tab";
    // No page gets these two codes: its tab moves to another connection, or asks for the copy and waits.
    if (!tab.hasCopy) return failure("OtherRelease", message);
    if (isNewerRelease(tab.versions, owner.versions)) return failure("OlderOwner", message);
    return failure("OtherTab", message);
}
