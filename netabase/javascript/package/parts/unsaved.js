// @ts-check
// Guards the writes that only a copy in memory has: against the end of the page, and against a logout in another tab.

import { guardLeaving } from "./leaving.js";

const UNSAVED_CHECK_MS = 250;

/** @param {string} copy */
const unsavedLocks = (copy) => `netabase-unsaved/${copy}/`;

/**
 * Returns whether another tab has a copy with this name in memory, with writes that no node has accepted.
 *
 * @param {string} copy
 * @param {string} [ownTab]
 */
export async function isUnsavedElsewhere(copy, ownTab) {
    // With blocked site data, there are no locks.
    const { held = [] } = await navigator.locks.query().catch(() => ({ held: [] }));
    return held.some(({ name }) => name?.startsWith(unsavedLocks(copy)) && name !== unsavedLocks(copy) + ownTab);
}

export class UnsavedWrites {
    #calls;
    #lock;
    #writes = 0;
    /** @type {AbortController | null} Exists from a write until the nodes have accepted all. */
    #guard = null;

    /**
     * @param {import("./calls.js").Calls} calls
     * @param {string} copy
     */
    constructor(calls, copy) {
        this.#calls = calls;
        this.#lock = unsavedLocks(copy) + calls.tab;
        calls.signal.addEventListener("abort", () => this.#guard?.abort());
    }

    onWrite() {
        this.#writes++;
        if (this.#guard) return;

        const { signal } = (this.#guard = new AbortController());
        const saved = new Promise((release) => signal.addEventListener("abort", release));
        guardLeaving(this, true);
        signal.addEventListener("abort", () => guardLeaving(this, false));
        navigator.locks.request(this.#lock, () => saved).catch(() => {});
        this.#checkUntil(signal);
    }

    /** Ends the guard if the nodes have all writes. */
    async check() {
        if (!this.#guard) return;
        const writes = this.#writes;
        const status = await this.#calls.make("syncStatus").catch(() => null);
        if (status?.unsent !== 0 || status.refused > 0 || writes !== this.#writes) return;
        this.#guard?.abort();
        this.#guard = null;
    }

    /** @param {AbortSignal} signal */
    async #checkUntil(signal) {
        while (!signal.aborted) {
            await new Promise((next) => setTimeout(next, UNSAVED_CHECK_MS));
            await this.check();
        }
    }
}
