// @ts-check
// Keeps the invite of a page usable.

import { text } from "./database.js";

/** A shared invite is replaced this long before it expires. */
const EARLY_MS = 60_000;
const CHECK_MIN_MS = 10_000;
const CHECK_MAX_MS = 3_600_000;

/** @typedef {string | Promise<string> | (() => string | Promise<string>)} InviteSource */

/** @type {Map<string, Uint8Array>} An invite admits one key. So a page that connects again with it must have the same one. */
const secrets = new Map();

/** @param {string} invite */
export function secretFor(invite) {
    if (!secrets.has(invite)) secrets.set(invite, crypto.getRandomValues(new Uint8Array(32)));
    return secrets.get(invite);
}

/** @param {InviteSource} source */
export async function newInvite(source) {
    return text(await (typeof source === "function" ? source() : source), "the invite");
}

/**
 * Replaces a shared invite before it expires, or as soon as possible afterwards. Runs until the database is closed.
 *
 * @param {import("./calls.js").Calls} calls
 * @param {InviteSource} source
 */
export async function renewSharedInvite(calls, source) {
    while (!calls.signal.aborted) {
        let leftMs = 0;
        try {
            const expiresAtMs = await calls.make("sharedInviteExpiry");
            if (expiresAtMs === null) return;
            leftMs = expiresAtMs - EARLY_MS - Date.now();
            if (leftMs <= 0) await calls.setInvite(await newInvite(source));
        } catch {
            // The page may be offline. The scopes report an expired invite.
        }
        await new Promise((next) => setTimeout(next, Math.min(Math.max(leftMs, CHECK_MIN_MS), CHECK_MAX_MS)));
    }
}
