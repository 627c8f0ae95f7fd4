// @ts-check
// Orders the releases of an app by the versions of their record types. The order does not depend on which tab asks, or when. So two
// releases never take a copy from each other in turns.

import { failure } from "./errors.js";

/**
 * @typedef {Record<string, number>} Versions The newest version of each record type.
 * @typedef {{schema: string, versions?: Versions}} Release A tab of 0.1.4 has no versions.
 */

/** The owners of all releases have this text in their refusal. */
export const OTHER_RELEASE = "with another release of the app";

/**
 * @param {string} declarations What `typescript` in `src/lib.rs` returns.
 * @returns {Release}
 */
export function parseRelease(declarations) {
    const [schema, versions] = declarations.split("\n// Versions: ");
    return { schema, versions: versions && JSON.parse(versions) };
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
    const isOwnerNewer = isNewerRelease(owner.versions, tab.versions);
    const isTabNewer = isNewerRelease(tab.versions, owner.versions);
    if (owner.schema === tab.schema && !isOwnerNewer && !isTabNewer) return undefined;
    if (tab.hasCopy && isOwnerNewer) return outdated();

    // No page gets the code `OlderOwner`: its tab asks for the copy, and waits.
    const code = tab.hasCopy && isTabNewer ? "OlderOwner" : "OtherTab";
    return failure(code, `another tab has this database open ${OTHER_RELEASE}: reload or close the older tab`);
}
