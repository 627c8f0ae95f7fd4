// @ts-check
// Sends the calls for each record type in the order in which the page has made them, although some are not ready at once: `create`
// first gets its key, for example. The worker keeps the order in which they arrive (order.js).

export class Turns {
    /** @type {Map<string, Promise<unknown>>} By record type: resolves when the last delayed call is ready, and all before it. */
    #delays = new Map();

    get hasDelays() {
        return this.#delays.size > 0;
    }

    /**
     * Sends a call after the earlier ones. It does not wait for their results.
     *
     * @template T
     * @param {string} type
     * @param {() => Promise<T>} send
     */
    send(type, send) {
        return this.#delays.get(type)?.then(send) ?? send();
    }

    /**
     * Sends a call after the earlier ones for all record types.
     *
     * @template T
     * @param {() => Promise<T>} send
     */
    sendLast(send) {
        return Promise.all(this.#delays.values()).then(send);
    }

    /**
     * Like `send`, but this call and all later ones also wait for a value.
     *
     * @template V, T
     * @param {string} type
     * @param {Promise<V>} needed
     * @param {(value: V) => Promise<T>} send
     */
    sendWith(type, needed, send) {
        return this.delay(type, needed).then(([result]) => {
            if (result.status === "rejected") throw result.reason;
            return send(result.value);
        });
    }

    /**
     * Lets all later calls wait until the promise has settled.
     *
     * @template V
     * @param {string} type
     * @param {Promise<V>} needed
     */
    delay(type, needed) {
        const delay = Promise.allSettled([needed, this.#delays.get(type)?.then(() => {})]);
        this.#delays.set(type, delay);
        delay.then(() => this.#delays.get(type) === delay && this.#delays.delete(type));
        return delay;
    }
}
