// @ts-check
// Checks the encryption keys of a copy.

import { failure } from "./errors.js";

const KEY_BYTES = 32;

/**
 * Returns the settings for these options.
 *
 * @param {{encryptionKey?: unknown, previousKey?: unknown}} options
 * @param {boolean} hasCopy
 * @returns {Promise<Pick<import("../candidate.js").Settings, "encryptionKey" | "previousKey" | "keyHash">>}
 */
export async function keySettings(options, hasCopy) {
    if (options.encryptionKey === undefined) {
        if (options.previousKey !== undefined) throw failure("InvalidCall", "`previousKey` needs the new `encryptionKey`");
        return {};
    }
    if (!hasCopy) throw failure("InvalidCall", "`encryptionKey` needs a copy: add `offline` or `scoped`");

    const encryptionKey = copyOf(options.encryptionKey, "encryptionKey");
    const previousKey = options.previousKey === undefined ? undefined : copyOf(options.previousKey, "previousKey");
    const hash = await crypto.subtle.digest("SHA-256", encryptionKey);
    return { encryptionKey, previousKey, keyHash: new Uint8Array(hash).join() };
}

/**
 * The page may overwrite its bytes after the call, and a later worker needs them again.
 *
 * @param {unknown} key
 * @param {string} option
 */
function copyOf(key, option) {
    const bytes = key instanceof ArrayBuffer ? new Uint8Array(key) : key;
    if (bytes instanceof Uint8Array && bytes.length === KEY_BYTES) return new Uint8Array(bytes);
    throw failure("InvalidCall", `\`${option}\` must be a Uint8Array of ${KEY_BYTES} random bytes: derive them from a password first`);
}
