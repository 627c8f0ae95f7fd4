// @ts-check
// Closes a database in three steps, so that the page need not await its last writes:
//
//     refuse new calls, end the watches ─▶ finish the writes and typed keys of this tab ─▶ finish those of others in its worker

import { timeout } from "./errors.js";
import { BULK_WRITES, WATCHES, WRITES } from "./methods.js";
import { MAY_TAKE_EFFECT } from "./unfinished.js";

/** How long these steps may take. It is below `SILENCE_MAX_S`, for which the other tabs wait. */
const CLOSE_MAX_MS = 15_000;
/** The calls whose effect outlasts their tab. */
const LASTING_CALLS = [...WRITES, "subscribe", "unsubscribe", "retryRefusedWrite", "dismissRefusedWrite"];

/** @type {Set<{name: string, closed: Promise<unknown>}>} */
const closesOfPage = new Set();

/** @param {string} name Resolves when the databases with this name that the page is closing have finished their writes. */
export function earlierCloses(name) {
    return Promise.all([...closesOfPage].filter((close) => close.name === name).map(({ closed }) => closed));
}

/**
 * @typedef {Pick<import("./calls.js").Calls, "name" | "make" | "signal" | "close">} Closable
 * @typedef {Partial<Pick<import("./calls.js").Calls, "replaced" | "retire">>} Shared What applies only if other tabs share the worker.
 */

export class Closing {
    #calls;
    #turns;
    /** @type {Set<{method: string, reject: (error: unknown) => void, ended: Promise<unknown>}>} */
    #running = new Set();
    /** @type {Error | undefined} The error of new calls, from the first step on. */
    #reason;
    /** @type {Promise<Error>} Resolves after the last step, with the reason. */
    closed;

    /**
     * @param {Closable & Shared} calls
     * @param {import("./turns.js").Turns} turns
     */
    constructor(calls, turns) {
        this.#calls = calls;
        this.#turns = turns;
        const { signal } = calls;
        this.closed = new Promise((resolve) => {
            if (signal.aborted) resolve(signal.reason);
            else signal.addEventListener("abort", () => resolve(signal.reason));
        });
        calls.replaced?.then((reason) => this.close(reason));
    }

    /**
     * Makes a call to the worker. That still works during a close, since an earlier call of the page may need several ones.
     *
     * @type {Closable["make"]}
     */
    make = (method, ...values) =>
        new Promise((resolve, reject) => {
            if (this.#reason && WATCHES.includes(method) && method !== "endWatch") throw this.#reason;
            const call = { method, reject, ended: this.#calls.make(method, ...values).then(resolve, reject) };
            this.#running.add(call);
            call.ended.then(() => this.#running.delete(call));
        });

    /** @param {Record<string, (...values: any[]) => Promise<unknown>>} functions Returns ones that fail from the first step on. */
    whileOpen(functions) {
        /** @type {typeof functions} */
        const guarded = {};
        for (const [name, call] of Object.entries(functions)) {
            guarded[name] = (...values) => (this.#reason ? Promise.reject(this.#reason) : call(...values));
        }
        return guarded;
    }

    /** @param {Error} reason */
    async close(reason) {
        if (!this.#reason && !this.#calls.signal.aborted) {
            this.#reason = reason;
            const close = { name: this.#calls.name, closed: this.closed };
            closesOfPage.add(close);
            for (const { reject } of this.#runningOf(WATCHES)) reject(reason);

            await this.#finish();
            this.#calls.close(reason);
            closesOfPage.delete(close);
        }
        await this.closed;
    }

    async #finish() {
        let timer;
        const late = new Promise((end) => (timer = setTimeout(end, CLOSE_MAX_MS)));
        // An import may take longer, and fails by itself if it is stuck.
        const deadline = late.then(() => this.#ended(BULK_WRITES));
        const finished = this.#finishWrites().then(() => this.#calls.retire?.());
        await Promise.race([finished, deadline, this.closed]);
        clearTimeout(timer);

        for (const { reject } of this.#runningOf(WRITES)) reject(timeout(`the database has closed without an answer${MAY_TAKE_EFFECT}`));
    }

    async #finishWrites() {
        // If a newer release has caused the close, the user may still be typing.
        do await this.#turns.sendLast(() => this.#ended(LASTING_CALLS));
        while (this.#turns.hasDelays);
    }

    /** @param {string[]} methods */
    #ended(methods) {
        return Promise.all(this.#runningOf(methods).map(({ ended }) => ended));
    }

    /** @param {string[]} methods */
    #runningOf(methods) {
        return [...this.#running].filter(({ method }) => methods.includes(method));
    }
}
