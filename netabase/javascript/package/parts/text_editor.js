// @ts-check
// Connects an element to the result of `openText`: keys, input methods, undo and the selection.
//
// A browser drops its own undo history, and ends a composition, when a script changes the text. So the draft has the history, and the
// edits of others wait for the end of a composition.

import { guardLeaving } from "./leaving.js";
import { differences } from "./text_difference.js";
import { editAtCaret, moveSelection } from "./text_edits.js";

/** @typedef {import("./text_edits.js").Span} Span */

/** One undo reverts a series of one of these inputs, up to a word. */
const SERIAL_INPUTS = ["insertText", "deleteContentBackward", "deleteContentForward"];

export class TextEditor {
    #element;
    #text;
    #wasReadOnly;
    #closed = new AbortController();
    #hasRecord = false;
    #isComposing = false;
    /** @type {Span | undefined} The selection before the current input or composition. */
    #replaced;
    /** @type {{inputType: string, caret: Span} | undefined} The input that the next one can continue. */
    #series;

    /**
     * @param {HTMLTextAreaElement | HTMLInputElement} element
     * @param {(options: Partial<import("./text_binding.js").TextOptions>) => import("./text_handle.js").TextHandle} openText
     */
    constructor(element, openText) {
        this.#element = element;
        this.#wasReadOnly = element.readOnly;
        this.#text = openText({ singleLine: element.type !== "textarea", onChange: (change) => this.#show(change) });
        // Until the text is there, the user would type into the wrong one.
        element.readOnly = true;

        const { signal } = this.#closed;
        /** @type {(type: string, listener: (event: any) => void) => void} */
        const on = (type, listener) => element.addEventListener(type, (event) => this.#hasRecord && listener(event), { signal });
        // With an empty history of its own, a browser sends no `beforeinput` for these keys.
        on("keydown", (event) => this.#onCommand(event, commandOf(event)));
        on("beforeinput", (event) => {
            if (!this.#isComposing) this.#replaced = this.#selection();
            this.#onCommand(event, event.inputType);
        });
        on("input", ({ inputType }) => this.#onInput(inputType));
        on("compositionstart", () => {
            this.#replaced = this.#selection();
            this.#setComposing(true);
            this.#text.pause();
        });
        on("compositionend", () => this.#endComposition());
    }

    /** Releases the element. */
    close() {
        if (this.#closed.signal.aborted) return;
        this.#closed.abort();
        if (this.#isComposing) this.#endComposition();
        this.#text.close();
        this.#element.readOnly = this.#wasReadOnly;
    }

    get #shown() {
        return this.#text.value ?? "";
    }

    /** @param {import("./text_binding.js").TextChange} change */
    #show({ value, edits }) {
        if (value === null) return this.#clear();
        if (!this.#hasRecord) {
            this.#hasRecord = true;
            this.#element.readOnly = this.#wasReadOnly;
            // The element may have a text and a selection already, for example from an earlier binding.
            edits = differences(this.#element.value, value);
        }

        if (this.#series) this.#series.caret = moveSelection(this.#series.caret, edits);
        this.#render(moveSelection(this.#selection(), edits));
    }

    #clear() {
        this.#hasRecord = false;
        this.#setComposing(false);
        this.#series = undefined;
        this.#text.resume();
        Object.assign(this.#element, { value: "", readOnly: true });
    }

    /** @param {boolean} isComposing Until the end of a composition, only the element has its text. */
    #setComposing(isComposing) {
        this.#isComposing = isComposing;
        guardLeaving(this, isComposing);
    }

    #endComposition() {
        this.#setComposing(false);
        this.#onInput("insertCompositionText");
        this.#text.resume();
    }

    /** @param {string} inputType */
    #onInput(inputType) {
        if (this.#isComposing) return;
        const old = this.#shown;
        const { value } = this.#element;
        const replaced = this.#replaced;
        this.#replaced = undefined;

        if (value !== old) {
            const caret = this.#selection();
            const typed = replaced && editAtCaret(old, replaced, value, caret.end);
            const last = this.#series?.inputType === inputType ? this.#series?.caret : undefined;
            const continuesStep = typed && last?.start === replaced.start && last.end === replaced.end && typed.text !== " ";
            this.#text.edit(typed ? [typed] : differences(old, value), { continuesStep: Boolean(continuesStep) });
            this.#series = SERIAL_INPUTS.includes(inputType) ? { inputType, caret } : undefined;
        }
    }

    /**
     * @param {Event} event
     * @param {string | undefined} inputType
     */
    #onCommand(event, inputType) {
        if (inputType !== "historyUndo" && inputType !== "historyRedo") return;
        if (event.defaultPrevented || this.#isComposing || this.#element.readOnly) return;
        event.preventDefault();
        this.#series = undefined;

        const oldLength = this.#shown.length;
        const last = (inputType === "historyUndo" ? this.#text.undo() : this.#text.redo()).at(-1);
        if (!last) return;

        const caret = this.#shown.length - (oldLength - last.end);
        this.#render({ start: caret, end: caret });
        // The listeners of the page get this event after an undo of the browser, too.
        this.#element.dispatchEvent(new InputEvent("input", { inputType, bubbles: true, composed: true }));
    }

    #selection() {
        return { start: this.#element.selectionStart ?? 0, end: this.#element.selectionEnd ?? 0 };
    }

    /** @param {Span} selection */
    #render({ start, end }) {
        const element = this.#element;
        const shown = this.#shown;
        if (element.value === shown) return;

        const { selectionDirection, scrollTop, scrollLeft } = element;
        element.setRangeText(shown, 0, element.value.length);
        element.setSelectionRange(start, end, selectionDirection ?? undefined);
        Object.assign(element, { scrollTop, scrollLeft });
    }
}

/** @param {KeyboardEvent} event Returns the `inputType` of a shortcut for undo or redo. */
function commandOf({ key, code, ctrlKey, metaKey, shiftKey, altKey }) {
    const isApple = /^(Mac|iP)/.test(navigator.platform);
    if (altKey || !(isApple ? metaKey : ctrlKey)) return undefined;

    // On a Cyrillic or Greek keyboard, the place of the key counts.
    const letter = (/^[ -~]$/.test(key) ? key : code.replace("Key", "")).toLowerCase();
    if (letter === "z") return shiftKey ? "historyRedo" : "historyUndo";
    return letter === "y" && !isApple && !shiftKey ? "historyRedo" : undefined;
}
