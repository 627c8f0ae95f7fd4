// @ts-check
// Keeps an element and a field of the type `Text` equal, while this user and others type.
//
//     element ◀─▶ TextEditor ◀─▶ TextDraft ◀─▶ TextBinding ◀─▶ field
//
// One exchange runs at a time: it writes the unsent edits, and then reads the field. So each write names a text that the field has
// really had, and the database finds the exact characters. The keys that the user types meanwhile share the next write.

import { isPassing, RETRY_MS } from "./errors.js";
import { TextDraft } from "./text_draft.js";
import { TextEditor } from "./text_editor.js";
import { applyEdits, editsOfStored, withLineBreaks } from "./text_edits.js";

/**
 * @typedef {object} Read
 * @property {string | null} stored `null` if there is no record.
 * @property {string | null} stamp Identifies the record, since its key may get another one.
 */

/**
 * @typedef {object} TextField
 * @property {() => Promise<Read>} read
 * @property {(before: string, after: string, edits: import("./text_edits.js").Edit[], stamp: string | null) => Promise<unknown>} write
 * @property {(written: Promise<void>) => void} delayCalls Lets the later calls of the page wait for an edit.
 * @property {AsyncIterable<unknown>} changes Has a value at the start and after each change. It ends with the signal.
 */

export class TextBinding {
    #element;
    #field;
    #signal;
    #onError;
    #lineBreak;
    #wasReadOnly;
    /** @type {{draft: TextDraft, editor: TextEditor, stored: string, end: AbortController} | undefined} While there is a record. */
    #editing;
    /** @type {string | null} That of the record into which the user has typed the unsent edits. */
    #stamp = null;
    /** @type {Read | undefined} The result of the last read, if it waits for the end of a composition. */
    #deferred;
    #lastExchange = Promise.resolve();
    #isExchangeQueued = false;
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    #retry;

    /**
     * @param {HTMLTextAreaElement | HTMLInputElement} element
     * @param {TextField} field
     * @param {AbortSignal} signal Releases the element. The unsent edits are still written.
     * @param {(error: unknown) => void} onError
     */
    constructor(element, field, signal, onError) {
        this.#element = element;
        this.#field = field;
        this.#signal = signal;
        // An exception in the callback must not end the exchanges.
        this.#onError = (/** @type {unknown} */ error) => queueMicrotask(() => onError(error));
        this.#lineBreak = element.type === "textarea" ? "\n" : "";
        this.#wasReadOnly = element.readOnly;

        // Until the text is there, the user would type into the wrong one.
        element.readOnly = true;
        signal.addEventListener("abort", () => {
            this.#editing?.end.abort();
            element.readOnly = this.#wasReadOnly;
        });
    }

    /** Shows the field and its changes, until the signal aborts. */
    async follow() {
        const changes = this.#field.changes[Symbol.asyncIterator]();
        while (!(await changes.next()).done) await this.#queueExchange();
    }

    #onEdit() {
        if (this.#deferred !== undefined) this.#receive(this.#deferred);
        this.#field.delayCalls(this.#queueExchange());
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
            await this.#write();
            if (!this.#signal.aborted || this.#isExchangeQueued) this.#receive(await this.#field.read());
        } catch (error) {
            if (isPassing(error)) this.#retry = setTimeout(() => this.#queueExchange(), RETRY_MS);
            this.#onError(error);
        }
    }

    async #write() {
        const editing = this.#editing;
        if (!editing || this.#deferred !== undefined) return;
        const { draft, stored } = editing;
        const unsent = draft.beginWrite();
        if (unsent.length === 0) return;

        const edits = editsOfStored(stored, this.#lineBreak, unsent);
        const edited = applyEdits(stored, edits);
        try {
            await this.#field.write(stored, edited, edits, this.#stamp);
        } catch (/** @type {any} */ error) {
            if (isPassing(error) && error.code !== "OutcomeUnknown") throw error;
            // A second write would fail again, or might count twice. If the field lacks the edits, the next read reverts them.
            this.#onError(Object.assign(error, { text: draft.shown }));
            // The key may have another record, which must get neither the later keys nor an undo.
            if (error.code === "InvalidCall") return this.#dropDraft();
        }
        draft.finishWrite();
        editing.stored = edited;
    }

    /** @param {Read} read */
    #receive(read) {
        const { stored, stamp } = read;
        this.#deferred = undefined;
        if (stored === null) return this.#endEditing();
        const editing = this.#editing ?? this.#beginEditing();
        if (!editing) return;
        if (editing.editor.isComposing) {
            if (stored !== editing.stored) this.#deferred = read;
            return;
        }

        if (!editing.draft.hasUnsentEdits) this.#stamp = stamp;
        editing.stored = stored;
        const edits = editing.draft.receive(withLineBreaks(stored, this.#lineBreak));
        if (!this.#signal.aborted) editing.editor.show(edits);
    }

    #beginEditing() {
        if (this.#signal.aborted) return undefined;
        const stored = this.#element.value;
        const draft = new TextDraft();
        draft.receive(stored);

        const end = new AbortController();
        const editor = new TextEditor(this.#element, draft, end.signal, () => this.#onEdit());
        this.#element.readOnly = this.#wasReadOnly;
        return (this.#editing = { draft, editor, stored, end });
    }

    #dropDraft() {
        this.#editing?.end.abort();
        this.#editing = undefined;
        if (!this.#signal.aborted) this.#element.readOnly = true;
    }

    #endEditing() {
        this.#dropDraft();
        if (!this.#signal.aborted) this.#element.value = "";
    }
}
