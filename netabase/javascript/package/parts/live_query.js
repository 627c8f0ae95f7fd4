// @ts-check
// The part of a live query in the page. It applies the edits of the worker (live_list.js) to the previous result.
//
// Invariants:
// - An unchanged record stays the same object, unless the page has modified that object.
// - A result has each write to its record type that the page has begun. A user ticks A and then B, and the result for A arrives: it
//   would clear B again, so the page gets only the next one.
// - Writes without a pause do not stop the results. An overdue result lacks those that were running during its read.

import { Hold } from "./running_writes.js";

/** @typedef {{json: string, record: unknown}} Entry */

/**
 * @typedef {object} LiveSource
 * @property {(id: string, request: import("./live_list.js").ListRequest) => Promise<import("./live_list.js").ListAnswer | undefined>} ask
 * @property {import("./running_writes.js").RunningWrites} calls The calls of the page that write, each from its beginning.
 * @property {import("./running_writes.js").RunningWrites} sent The writes that they have sent to the worker.
 */

export class LiveQuery {
    #source;
    #known = 0;
    /** @type {Entry[]} The last result of the worker. */
    #entries = [];
    /** @type {Entry[]} The last one that the page has got. */
    #shown = [];
    /** The page gets a result without a change after a start, also one after an error. */
    #mustShow = false;

    /** @param {LiveSource} source */
    constructor(source) {
        this.#source = source;
    }

    /** @param {string} id Returns `undefined` after the end. */
    async next(id) {
        while (await this.#read(id)) {
            if (this.#mustShow || this.#hasChanged()) return this.#show();
        }
    }

    /**
     * Reads until a result has all writes of the page, or is overdue. Returns `false` after the end.
     *
     * @param {string} id
     */
    async #read(id) {
        const { ask, calls, sent } = this.#source;
        /** @type {Hold | undefined} */
        let hold;
        for (;;) {
            const answer = await ask(id, { known: this.#known, isDue: hold !== undefined });
            if (answer === undefined) return false;

            this.#apply(answer.parts);
            this.#known = answer.number;
            this.#mustShow ||= answer.isWhole;
            hold ??= new Hold(calls);
            if (hold.isOverdue && (calls.isRunning || !answer.isCurrent)) return true;

            // The result stays current if these calls send no write.
            const finished = sent.finished;
            await hold.wait();
            if (answer.isCurrent && !calls.isRunning && sent.finished === finished) return true;
        }
    }

    /** @param {import("./live_list.js").Part[]} parts */
    #apply(parts) {
        /** @type {Map<string, Entry> | undefined} */
        let shown;
        const previous = this.#entries;
        this.#entries = parts.flatMap((part) => {
            if (!("record" in part)) return previous.slice(part.start, part.end);

            // A new owner sends all records again, and a stored value can change while its fields stay.
            const json = JSON.stringify(part.record);
            shown ??= new Map(this.#shown.map((entry) => [entry.json, entry]));
            return [shown.get(json) ?? { json, record: part.record }];
        });
    }

    #hasChanged() {
        return this.#entries.length !== this.#shown.length || this.#entries.some((entry, at) => entry !== this.#shown[at]);
    }

    #show() {
        for (const entry of this.#entries) {
            if (isModified(entry)) entry.record = JSON.parse(entry.json);
        }
        this.#shown = this.#entries;
        this.#mustShow = false;
        return this.#entries.map(({ record }) => record);
    }
}

/** @param {Entry} entry A page may edit a record in place, and never store that. */
function isModified({ json, record }) {
    try {
        return JSON.stringify(record) !== json;
    } catch {
        return true;
    }
}
