// @ts-check
// Keeps an editor and a field of the type `Text` equal, while this user and others type.
//
//     editor ◀─▶ textHandle ◀─▶ TextDraft ◀─▶ TextBinding ◀─▶ field
//
// One exchange runs at a time: it writes the unsent edits, and then reads the field. Each write names the text of the last read or
// save, and the database finds its exact characters. The keys that the user types meanwhile share the next write.
//
// A read has no identities: from "a-b" to "c-d", the "-" may be the old one or a new one. So an unsent removal never moves to a later
// read. It is written first, as an edit of the text in which the user has made it.
//
// Nor does a read show which line break is ours, if two users have pressed Enter at one place. So the next key is written as an edit of
// our last save, which has only one of them.

import { failure, isPassing, RETRY_MS } from "./errors.js";
import { guardLeaving } from "./leaving.js";
import { TextDraft } from "./text_draft.js";
import { applyEdits, editsOfStored, withLineBreaks } from "./text_edits.js";

/**
 * @typedef {object} Read
 * @property {string | null} stored `null` if there is no record.
 * @property {string | null} stamp Identifies the record, since its key may get another one.
 * @property {boolean} isMerged Whether a write is known to keep the edits of others. That to a `String` replaces them.
 */

/**
 * @typedef {object} TextWrite
 * @property {string} before
 * @property {string} after
 * @property {import("./text_edits.js").Edit[]} edits
 * @property {string | null} stamp
 * @property {boolean} followsSave Whether `before` is the `after` of the last write, and not a read.
 */

/**
 * @typedef {object} Editing
 * @property {TextDraft} draft
 * @property {string} stored The text without the unsent edits.
 * @property {"read" | "save" | "failedSave"} source Where `stored` comes from.
 * @property {string} [saved] The `after` of the last write, if that has succeeded.
 * @property {boolean} isMerged That of the last read.
 */

/**
 * @typedef {object} TextField
 * @property {() => Promise<Read>} read
 * @property {(write: TextWrite) => Promise<unknown>} write
 * @property {(written: Promise<void>) => void} delayCalls Lets the later calls of the page wait for an edit.
 * @property {(signal: AbortSignal) => AsyncIterable<unknown>} changes Has a value at the start and after each change.
 */

/** @typedef {{value: string | null, edits: import("./text_edits.js").Edit[]}} TextChange */

/**
 * @typedef {object} TextOptions
 * @property {(change: TextChange) => void} onChange
 * @property {(error: unknown) => void} onError
 * @property {boolean} singleLine
 */

export class TextBinding {
    #field;
    #onChange;
    #onError;
    #lineBreak;
    #closed = new AbortController();
    #isPaused = false;
    #isInOnChange = false;
    #isWriting = false;
    /** @type {Editing | null | undefined} `undefined` before the first read, and `null` without a record. */
    #editing;
    /** @type {string | null} That of the record into which the user has typed the unsent edits. */
    #stamp = null;
    /** @type {Read | undefined} The result of the last read, if it waits for the end of a pause. */
    #deferred;
    #lastExchange = Promise.resolve();
    #isExchangeQueued = false;
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    #retry;

    /**
     * @param {TextField} field
     * @param {TextOptions} options
     */
    constructor(field, { onChange, onError, singleLine }) {
        this.#field = field;
        this.#onChange = onChange;
        // An exception in the callback must not end the exchanges.
        this.#onError = (/** @type {unknown} */ error) => queueMicrotask(() => onError(error));
        this.#lineBreak = singleLine ? "" : "\n";
    }

    get value() {
        return this.#editing && !this.#isClosed ? this.#editing.draft.shown : null;
    }

    /** Reports the field and its changes, until `close`. */
    async follow() {
        const changes = this.#field.changes(this.#closed.signal)[Symbol.asyncIterator]();
        while (!(await changes.next()).done) await this.#queueExchange();
    }

    /**
     * Lets the user change the draft, and starts to write the result.
     *
     * @template T
     * @param {(draft: TextDraft) => T} change
     */
    change(change) {
        if (this.#isClosed) throw failure("Closed", "the text is closed: call `openText` again");
        // Two editors that sent the received edits back would repeat them forever.
        if (this.#isInOnChange) throw failure("InvalidCall", "a text cannot be edited within its `onChange`: send only the edits of the user");
        if (!this.#editing) {
            throw failure("InvalidCall", "the record is missing or not read yet: keep the editor read-only while `value` is null");
        }

        const result = change(this.#editing.draft);
        this.#guardUnsentEdits();
        this.#field.delayCalls(this.#queueExchange());
        return result;
    }

    pause() {
        this.#isPaused = !this.#isClosed;
    }

    resume() {
        this.#isPaused = false;
        if (this.#deferred === undefined) return;
        this.#receive(this.#deferred);
        this.#field.delayCalls(this.#queueExchange());
    }

    /** The unsent edits are still written. */
    close() {
        this.#closed.abort();
        this.resume();
    }

    get #isClosed() {
        return this.#closed.signal.aborted;
    }

    #guardUnsentEdits() {
        guardLeaving(this, this.#isWriting || Boolean(this.#editing?.draft.hasUnsentEdits));
    }

    #queueExchange() {
        if (!this.#isExchangeQueued) this.#lastExchange = this.#lastExchange.then(() => this.#exchange());
        this.#isExchangeQueued = true;
        return this.#lastExchange;
    }

    async #exchange() {
        this.#isExchangeQueued = false;
        clearTimeout(this.#retry);
        try {
            await this.#write().finally(() => this.#guardUnsentEdits());
            if (!this.#isClosed || this.#isExchangeQueued) this.#receive(await this.#field.read());
        } catch (error) {
            if (isPassing(error)) this.#retry = setTimeout(() => this.#queueExchange(), RETRY_MS);
            this.#onError(error);
        }
    }

    async #write() {
        const editing = this.#editing;
        if (!editing || this.#deferred !== undefined) return;
        this.#returnToSaveIfAmbiguous(editing);

        const { draft, stored } = editing;
        const unsent = draft.beginWrite();
        if (unsent.length === 0) return;

        const edits = editsOfStored(stored, this.#lineBreak, unsent);
        const edited = applyEdits(stored, edits);
        this.#isWriting = true;
        try {
            await this.#field.write({ before: stored, after: edited, edits, stamp: this.#stamp, followsSave: editing.source === "save" });
            editing.source = "save";
            editing.saved = edited;
        } catch (/** @type {any} */ error) {
            if (isPassing(error) && error.code !== "OutcomeUnknown") throw error;
            // A second write would fail again, or might count twice. If the field lacks the edits, the next read reverts them.
            this.#onError(Object.assign(error, { text: draft.shown }));
            // The key may have another record, which must get neither the later keys nor an undo.
            if (error.code === "InvalidCall") return this.#dropDraft();
            editing.source = "failedSave";
            editing.saved = undefined;
        } finally {
            this.#isWriting = false;
        }
        draft.finishWrite();
        editing.stored = edited;
    }

    /** @param {Editing} editing The read after the write shows the text of the others again, at its true place. */
    #returnToSaveIfAmbiguous(editing) {
        const { draft, saved, isMerged } = editing;
        if (saved === undefined || !isMerged || this.#isPaused || !draft.continuesAmbiguousInsertion) return;

        editing.stored = saved;
        editing.source = "save";
        this.#report(draft.dropReceived());
    }

    /** @param {Read} read */
    #receive(read) {
        const { stored, stamp, isMerged } = read;
        this.#deferred = undefined;
        if (stored === null) return this.#dropDraft();
        if (this.#isPaused) {
            if (stored !== this.#editing?.stored) this.#deferred = read;
            return;
        }

        const isNew = !this.#editing;
        const editing = (this.#editing ??= { draft: new TextDraft(), stored, source: "read", isMerged });
        // The exchange that writes the removal reads again. After a failed save, the database may have no characters for our text.
        if (isMerged && editing.draft.hasUnsentRemovals && editing.source !== "failedSave") return;

        if (!editing.draft.hasUnsentEdits) this.#stamp = stamp;
        editing.stored = stored;
        editing.source = "read";
        editing.isMerged = isMerged;
        const edits = editing.draft.receive(withLineBreaks(stored, this.#lineBreak));
        this.#guardUnsentEdits();
        if (isNew || edits.length > 0) this.#report(edits);
    }

    #dropDraft() {
        if (this.#editing === null) return;
        const { value } = this;
        this.#editing = null;
        this.#guardUnsentEdits();
        this.#report(value ? [{ start: 0, end: value.length, text: "" }] : []);
    }

    /** @param {TextChange["edits"]} edits */
    #report(edits) {
        if (this.#isClosed) return;
        this.#isInOnChange = true;
        try {
            this.#onChange({ value: this.value, edits });
        } catch (error) {
            // The editor may show another text now, so its next edits would change the wrong characters.
            this.close();
            this.#onError(error);
        } finally {
            this.#isInOnChange = false;
        }
    }
}
