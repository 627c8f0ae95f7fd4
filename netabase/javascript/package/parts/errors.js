// @ts-check
// Each error of the package has a `code`. index.d.ts lists them.

import { withPageAdvice } from "./advice.js";

/** The pause after an error that passes. */
export const RETRY_MS = 500;

/** @param {any} error Returns whether it passes without a change to the page, or with a new token. */
export function isPassing({ code }) {
    return ["Unavailable", "OutcomeUnknown", "LoginRefused", "UpgradePending", "ShutDown"].includes(code);
}

/**
 * @param {string} code
 * @param {string} message
 * @returns {Error & {code: string}}
 */
export function failure(code, message) {
    return Object.assign(new Error(message), { code });
}

export const erased = () => failure("Closed", "the page has erased the copy of this database: `connect` creates a new one");

/** @type {Record<string, string>} The call of the page for each method of the worker that has another name. */
const CALLS = {
    withNewKey: "create", insert: "create", getText: "openText", editText: "openText",
    nextList: "live", nextChanges: "watch", open: "connect", nextSyncStatus: "liveSyncStatus", setSyncPaused: "pauseSync",
};

/**
 * Replaces the name of a Rust call in a message with that of the page's call.
 *
 * @param {string} message
 * @param {{method: string, values: string}} call
 */
export function withCallName(message, { method, values }) {
    let name = CALLS[method] ?? method;
    if (method === "nextResult") name = JSON.parse(values)[1] === "scopes" ? "liveScopes" : "liveRefusedWrites";
    return message.replace(/`\w+` failed: /, `\`${name}\` failed: `);
}

/** @param {string} message Such a call may still take effect. */
export function timeout(message) {
    // A `DOMException` has a numeric `code` of its own.
    return Object.defineProperty(new DOMException(message, "TimeoutError"), "code", { value: "OutcomeUnknown" });
}

/** @param {unknown} error Returns it as data, for a message. */
export function describe(error) {
    const { message = String(error), code } = Object(error);
    return { message: withPageAdvice(message), code: typeof code === "string" ? code : "Failed" };
}
