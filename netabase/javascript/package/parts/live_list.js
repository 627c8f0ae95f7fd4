// @ts-check
// The part of a live query in the worker. It sends only what has changed, and says whether a write of its tab is missing (live_query.js).

/** @typedef {{start: number, end: number} | {record: unknown}} Part A range of the previous result, or a new record. */

/**
 * @typedef {object} ListRequest
 * @property {number} known The number of the last answer that the tab has.
 * @property {boolean} isDue Whether the tab needs an answer also without a change.
 *
 * @typedef {object} ListAnswer
 * @property {number} number
 * @property {Part[]} parts
 * @property {boolean} isWhole Whether it refers to no previous result.
 * @property {boolean} isCurrent Whether it has all writes that the tab has sent for this record type.
 */

export class LiveList {
    #query;
    #writes;
    #lastNumber = 0;

    /**
     * @param {object} query
     * @param {() => Promise<true | undefined>} query.stale
     * @param {(isWhole: boolean) => Promise<{hasChanged: boolean, parts: Part[]} | undefined>} query.read
     * @param {() => void} query.end
     * @param {import("./running_writes.js").RunningWrites} writes
     */
    constructor(query, writes) {
        this.#query = query;
        this.#writes = writes;
    }

    /**
     * @param {ListRequest} request
     * @returns {Promise<ListAnswer | undefined>} `undefined` after the end.
     */
    async nextEdits({ known, isDue }) {
        const isWhole = this.#lastNumber === 0 || known !== this.#lastNumber;
        const mustAnswer = isDue || isWhole;
        while (mustAnswer || (await this.#query.stale())) {
            if (this.#writes.isRunning) await this.#writes.waitBriefly();
            const finished = this.#writes.finished;

            const edits = await this.#query.read(isWhole);
            if (!edits) return;
            const isCurrent = this.#writes.begun === finished;
            if (edits.hasChanged || mustAnswer) return { number: ++this.#lastNumber, parts: edits.parts, isWhole, isCurrent };
        }
    }

    /** Returns all records after the next change, without waiting for the writes of the tab. An open text needs that. */
    async nextRecords() {
        while (await this.#query.stale()) {
            const edits = await this.#query.read(true);
            if (edits?.hasChanged) return edits.parts.flatMap((part) => ("record" in part ? [part.record] : []));
        }
    }

    end() {
        this.#query.end();
    }
}
