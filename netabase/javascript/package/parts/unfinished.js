// @ts-check
// The calls of a tab that have no answer yet.

import { failure, timeout, withCallName } from "./errors.js";
import { WATCHES, WRITES } from "./methods.js";

export const MAY_TAKE_EFFECT = ". The write may still take effect: read the record before you repeat it";

/**
 * @typedef {{number: number, method: string, values: string, isRepeated?: boolean}} Call
 * @typedef {{number: number, value?: unknown, error?: string, code?: string}} Answer
 * @typedef {{call: Call, resolve: (value: any) => void, reject: (error: unknown) => void}} Caller
 */

export class Unfinished {
    /** @type {Map<number, Caller>} By number. */
    #callers = new Map();

    /** @param {Caller} caller */
    add(caller) {
        this.#callers.set(caller.call.number, caller);
    }

    all() {
        return [...this.#callers.values()].map(({ call }) => call);
    }

    /** @param {string[]} methods */
    of(methods) {
        return this.all().filter(({ method }) => methods.includes(method));
    }

    exceptWatches() {
        return this.all().filter(({ method }) => !WATCHES.includes(method));
    }

    /** @param {Answer} answer */
    answer({ number, value, error, code = "Failed" }) {
        const caller = this.#take(number);
        if (error === undefined) caller?.resolve(value);
        else caller?.reject(failure(code, withCallName(error, caller.call)));
    }

    /**
     * @param {Call[]} calls
     * @param {unknown} error
     */
    fail(calls, error) {
        for (const { number } of calls) this.#take(number)?.reject(error);
    }

    /**
     * @param {{number: number}[]} calls
     * @param {string} reason
     */
    timeOut(calls, reason) {
        for (const { number } of calls) {
            const caller = this.#take(number);
            caller?.reject(timeout(WRITES.includes(caller.call.method) ? reason + MAY_TAKE_EFFECT : reason));
        }
    }

    /** @param {number} number */
    #take(number) {
        const caller = this.#callers.get(number);
        this.#callers.delete(number);
        return caller;
    }
}
