// @ts-check

/** Repeats a read after each event, and returns the results that differ from the previous one. */
export class LiveResult {
    #events;
    #read;
    /** @type {string | undefined} The previous result, as JSON. */
    #previous;

    /**
     * @param {{next: () => Promise<true | undefined>, end: () => void}} events They start before the first read.
     * @param {() => Promise<unknown>} read
     */
    constructor(events, read) {
        this.#events = events;
        this.#read = read;
    }

    /** Returns `undefined` after the end. */
    async next() {
        while (this.#previous === undefined || (await this.#events.next())) {
            const result = await this.#read();
            const json = JSON.stringify(result);
            if (json === this.#previous) continue;
            this.#previous = json;
            return result;
        }
    }

    end() {
        this.#events.end();
    }
}
