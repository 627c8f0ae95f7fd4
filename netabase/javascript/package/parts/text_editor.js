// @ts-check
// Connects an element to a draft: keys, input methods, undo and the selection.
//
// A browser drops its own undo history, and ends a composition, when a script changes the text. So the draft has the history, and the
// edits of others wait for the end of a composition.

import { differences } from "./text_difference.js";
import { editAtCaret, moveSelection } from "./text_edits.js";

/** @typedef {import("./text_edits.js").Span} Span */

/** One undo reverts a series of one of these inputs, up to a word. */
const SERIAL_INPUTS = ["insertText", "deleteContentBackward", "deleteContentForward"];

export class TextEditor {
    #element;
    #draft;
    #onEdit;
    #isComposing = false;
    /** @type {Span | undefined} The selection before the current input or composition. */
    #replaced;
    /** @type {{inputType: string, caret: Span} | undefined} The input that the next one can continue. */
    #series;

    /**
     * @param {HTMLTextAreaElement | HTMLInputElement} element
     * @param {import("./text_draft.js").TextDraft} draft
     * @param {AbortSignal} signal
     * @param {() => void} onEdit Called after each input outside a composition, and at the end of one.
     */
    constructor(element, draft, signal, onEdit) {
        this.#element = element;
        this.#draft = draft;
        this.#onEdit = onEdit;

        /** @type {(type: string, listener: (event: any) => void) => void} */
        const on = (type, listener) => element.addEventListener(type, listener, { signal });
        // With an empty history of its own, a browser sends no `beforeinput` for these keys.
        on("keydown", (event) => this.#onCommand(event, commandOf(event)));
        on("beforeinput", (event) => {
            if (!this.#isComposing) this.#replaced = this.#selection();
            this.#onCommand(event, event.inputType);
        });
        on("input", ({ inputType }) => this.#onInput(inputType));
        on("compositionstart", () => {
            this.#replaced = this.#selection();
            this.#isComposing = true;
        });
        on("compositionend", () => this.#endComposition());
        signal.addEventListener("abort", () => this.#isComposing && this.#endComposition());
    }

    get isComposing() {
        return this.#isComposing;
    }

    /** @param {import("./text_edits.js").Edit[]} edits Shows the draft, in which others have made these. */
    show(edits) {
        if (this.#series) this.#series.caret = moveSelection(this.#series.caret, edits);
        this.#render(moveSelection(this.#selection(), edits));
    }

    #endComposition() {
        this.#isComposing = false;
        this.#onInput("insertCompositionText");
    }

    /** @param {string} inputType */
    #onInput(inputType) {
        if (this.#isComposing) return;
        const old = this.#draft.shown;
        const { value } = this.#element;
        const replaced = this.#replaced;
        this.#replaced = undefined;

        if (value !== old) {
            const caret = this.#selection();
            const typed = replaced && editAtCaret(old, replaced, value, caret.end);
            const last = this.#series?.inputType === inputType ? this.#series?.caret : undefined;
            const continuesStep = typed && last?.start === replaced.start && last.end === replaced.end && typed.text !== " ";
            this.#draft.edit(typed ? [typed] : differences(old, value), Boolean(continuesStep));
            this.#series = SERIAL_INPUTS.includes(inputType) ? { inputType, caret } : undefined;
        }
        this.#onEdit();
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

        const oldLength = this.#draft.shown.length;
        const last = (inputType === "historyUndo" ? this.#draft.undo() : this.#draft.redo()).at(-1);
        if (!last) return;

        const caret = this.#draft.shown.length - (oldLength - last.end);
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
        const { shown } = this.#draft;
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
