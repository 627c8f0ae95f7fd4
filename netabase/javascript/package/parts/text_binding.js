// @ts-check
// Keeps an editor and a field of the type `Text` equal, while this user and others type.
//
//     editor ◀─▶ textHandle ◀─▶ TextDraft ◀─▶ TextBinding ◀─▶ field
//
// One exchange runs at a time: it writes the unsent edits, and then reads the field. The keys that the user types meanwhile share the
// next write. Each call passes on the `characters` of the last one, which identify each character of its text. With those, the worker
// places the edits and finds those of others, as the editor in Rust does.
//
// A `String` has no characters. The binding then compares the texts, and a write replaces the edits of others.

import { failure, isPassing, RETRY_MS } from "./errors.js";
import { guardLeaving } from "./leaving.js";
import { differences } from "./text_difference.js";
import { TextDraft } from "./text_draft.js";
import { applyEdits, editsOfShown, editsOfStored, withLineBreaks } from "./text_edits.js";

/**
 * @typedef {object} Read
 * @property {string | null} stored `null` if there is no record.
 * @property {string | null} characters
 * @property {import("./text_edits.js").Edit[] | null} edits Those of others since the characters that were sent, if the record is the same.
 */

/**
 * @typedef {object} TextWrite
 * @property {string} before
 * @property {string} after
 * @property {import("./text_edits.js").Edit[]} edits
 * @property {import("./text_draft.js").DeletedText[]} returning The texts of the edits, if an undo brings them back.
 * @property {string | null} characters Those of `before`.
 * @property {number} doubts How often the same write has had an unknown outcome.
 */

/**
 * @typedef {object} Editing
 * @property {TextDraft} draft
 * @property {string} stored The text without the unsent edits.
 * @property {string | null} characters Those of `stored`.
 * @property {boolean} mustRead Whether the last write has failed or has changed several places, and no read has followed.
 * @property {TextWrite} [inDoubt] The last write, if it must be retried.
 */

/**
 * @typedef {object} Written
 * @property {string} characters Those of `after`.
 * @property {import("./text_draft.js").DeletedText[]} deleted
 */

/**
 * @typedef {object} TextField
 * @property {(characters: string | null) => Promise<Read>} read
 * @property {(write: TextWrite) => Promise<Written | null>} write Returns `null` for a `String`.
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

const DOUBTS_MAX = 255;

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
    /** @type {{read: Read, since: string | null} | undefined} The result of the last read, if it waits for the end of a pause. */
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
        this.#receive(this.#deferred.read, this.#deferred.since);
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
            const since = this.#editing?.characters ?? null;
            const isNeeded = !this.#isClosed || this.#isExchangeQueued || this.#editing?.draft.hasUnsentEdits;
            if (isNeeded) this.#receive(await this.#field.read(since), since);
        } catch (error) {
            if (isPassing(error)) this.#retry = setTimeout(() => this.#queueExchange(), RETRY_MS);
            this.#onError(error);
        }
    }

    /** @returns {Promise<void>} */
    async #write() {
        const editing = this.#editing;
        // Only a read shows where the next keys belong.
        if (!editing || this.#deferred !== undefined || editing.mustRead) return;

        if (editing.inDoubt) {
            await this.#send(editing, editing.inDoubt);
            return this.#write();
        }

        const { draft, stored, characters } = editing;
        const { edits: unsent, returning } = draft.beginWrite();
        if (unsent.length === 0) return;

        const edits = editsOfStored(stored, this.#lineBreak, unsent);
        const after = applyEdits(stored, edits);
        await this.#send(editing, { before: stored, after, edits, returning, characters, doubts: 0 });
        // New text may have waited for this write.
        if (returning.length > 0) await this.#write();
    }

    /**
     * @param {Editing} editing
     * @param {TextWrite} write
     */
    async #send(editing, write) {
        const { draft } = editing;
        /** @type {Written | null} */
        let written = null;
        this.#isWriting = true;
        try {
            written = await this.#field.write(write);
            editing.mustRead = write.edits.length > 1;
        } catch (/** @type {any} */ error) {
            const doubts = Math.min(write.doubts + 1, DOUBTS_MAX);
            if (error.code === "OutcomeUnknown" && write.characters !== null) editing.inDoubt = { ...write, doubts };
            if (isPassing(error) && (error.code !== "OutcomeUnknown" || editing.inDoubt)) throw error;
            // A second write would fail again, or might count twice. If the field lacks the edits, the next read reverts them.
            this.#onError(Object.assign(error, { text: draft.shown }));
            // The key may have another record, which must get neither the later keys nor an undo.
            if (error.code === "InvalidCall") return this.#dropDraft();
            editing.mustRead = true;
        } finally {
            this.#isWriting = false;
        }
        draft.finishWrite(written?.deleted ?? []);
        editing.characters = written?.characters ?? null;
        editing.stored = write.after;
        editing.inDoubt = undefined;
    }

    /**
     * @param {Read} read
     * @param {string | null} since The characters with which it has begun.
     */
    #receive(read, since) {
        const { stored, characters } = read;
        // The end of a pause has overtaken this read, and has queued another one.
        if (since !== (this.#editing?.characters ?? null)) return;
        this.#deferred = undefined;

        const hasOtherRecord = since !== null && characters !== null && read.edits === null;
        if (stored === null || hasOtherRecord) this.#loseRecord();
        if (stored === null) return;
        if (this.#isPaused) {
            const isOutdated = stored !== this.#editing?.stored || this.#editing.mustRead;
            if (isOutdated) this.#deferred = { read, since: this.#editing?.characters ?? null };
            return;
        }

        const isNew = !this.#editing;
        const editing = (this.#editing ??= { draft: new TextDraft(), stored: "", characters, mustRead: false });
        const { mustRead } = editing;
        const edits = editing.draft.receive(this.#editsOfOthers(editing.stored, stored, read.edits));
        Object.assign(editing, { stored, characters, mustRead: false });
        this.#guardUnsentEdits();
        if (mustRead && editing.draft.hasUnsentEdits) this.#field.delayCalls(this.#queueExchange());
        if (isNew || edits.length > 0) this.#report(edits);
    }

    /**
     * @param {string} old
     * @param {string} stored
     * @param {Read["edits"]} edits
     */
    #editsOfOthers(old, stored, edits) {
        const [before, after] = [old, stored].map((text) => withLineBreaks(text, this.#lineBreak));
        const shown = edits && editsOfShown(old, this.#lineBreak, edits);
        // An edit can split or form a "\r\n".
        return shown && applyEdits(before, shown) === after ? shown : differences(before, after);
    }

    #loseRecord() {
        const draft = this.#editing?.draft;
        if (draft?.hasUnsentEdits) {
            const error = failure("InvalidCall", "the record was removed before the last edits were saved: store `error.text` in a new one");
            this.#onError(Object.assign(error, { text: draft.shown }));
        }
        this.#dropDraft();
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
