// @ts-check
// The values of a watch or a live query. An async generator would queue `return` behind a waiting `next`, and end at the first error.

import { isPassing, RETRY_MS } from "./errors.js";

/**
 * @typedef {object} StreamOptions
 * @property {AbortSignal} [signal] Ends the stream.
 * @property {(error: Error) => void} [onError] Gets each error after which the stream continues.
 */

/**
 * @template T
 * @param {object} source
 * @param {(id: string) => Promise<T[] | undefined>} source.next Returns the next values, or `undefined` at the end.
 * @param {(id: string) => void} source.end Ends the watch with this id. Another `next` starts it again.
 * @param {StreamOptions} options
 */
export function stream({ next, end }, { signal, onError } = {}) {
    const id = crypto.randomUUID();
    /** @type {T[]} In reverse order. */
    let arrived = [];
    let hasEnded = false;
    /** Lets the waiting call return. */
    let wake = () => {};
    /** @type {Promise<unknown>} */
    let lastTurn = Promise.resolve();

    function finish() {
        if (hasEnded) return;
        hasEnded = true;
        signal?.removeEventListener("abort", finish);
        end(id);
        wake();
    }

    /** @type {<V>(promise: Promise<V>) => Promise<V | undefined>} */
    const untilEnd = (promise) =>
        new Promise((resolve, reject) => {
            wake = () => resolve(undefined);
            promise.then(resolve, reject);
        });

    /** @returns {Promise<IteratorResult<T, undefined>>} */
    async function take() {
        while (!hasEnded && arrived.length === 0) {
            try {
                const values = await untilEnd(next(id));
                if (values) arrived = values.reverse();
                else finish();
            } catch (/** @type {any} */ error) {
                if (!isPassing(error)) {
                    finish();
                    throw error;
                }
                end(id);
                onError?.(error);
                if (!hasEnded) await untilEnd(new Promise((retry) => setTimeout(retry, RETRY_MS)));
            }
        }
        return hasEnded ? { done: true, value: undefined } : { done: false, value: /** @type {T} */ (arrived.pop()) };
    }

    if (signal?.aborted) finish();
    else signal?.addEventListener("abort", finish);

    const iterator = {
        next: () => (lastTurn = lastTurn.then(take, take)),
        return: async () => (finish(), { done: true, value: undefined }),
        throw: (/** @type {unknown} */ error) => (finish(), Promise.reject(error)),
        [Symbol.asyncIterator]: () => iterator,
    };
    return iterator;
}
