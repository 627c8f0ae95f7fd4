// @ts-check
// The text of one editor, as pieces. The stored text, the shown one and those after each undo are selections of the same pieces:
//
//     pieces    "Buy "   "oat "   "milk"   " now"
//     stored     Buy               milk      now
//     shown      Buy      oat      milk              step 1 has inserted "oat ", and step 2 has removed " now"
//
// So the edits of others need no adjustment of the unsent edits or of the history, and an undo cannot reach their pieces.

import { pushEdit } from "./text_edits.js";

/** @typedef {import("./text_edits.js").Edit} Edit */
/** @typedef {{isDone: boolean}} Step What one undo reverts. */

/**
 * @typedef {object} DeletedText With this, an undo brings the same characters back. So the deletion by someone else still applies to them.
 * @property {string} text
 * @property {string | null} deletion Only the worker reads it. `null` if the characters are unknown.
 * @property {number} skipped The characters of that deletion before this text.
 */

/**
 * @typedef {object} Piece
 * @property {string} text
 * @property {boolean} isStored
 * @property {boolean} isSent Whether it is stored after the write in progress.
 * @property {Step} insertion
 * @property {Step} removal
 * @property {string | null} [deletion] Only if a write of this editor has deleted it: see `DeletedText`.
 * @property {number} [skipped]
 */

/** @typedef {(piece: Piece) => boolean} Version Selects the pieces of a text. */

const UNDO_STEPS_MAX = 500;
/** These stand for the steps that are not in the history. */
const ALWAYS = { isDone: true };
const NEVER = { isDone: false };

/** @type {Version} */
const SHOWN = ({ insertion, removal }) => insertion.isDone && !removal.isDone;
/** @type {Version} */
const STORED = ({ isStored }) => isStored;
/** @type {Version} */
const SENT = ({ isSent }) => isSent;
/** @type {Version} */
const DELETED_NOW = ({ isStored, isSent }) => isStored && !isSent;

/** @param {string} text */
const charactersOf = (text) => [...text].length;

export class TextDraft {
    /** @type {Piece[]} */
    #pieces = [];
    /** @type {Step[]} The oldest one first. The undone ones are at the end. */
    #history = [];

    get shown() {
        return this.#text(SHOWN);
    }

    get hasUnsentEdits() {
        return this.#pieces.some((piece) => STORED(piece) !== SHOWN(piece));
    }

    /**
     * Makes edits of this user in the shown text.
     *
     * @param {Edit[]} edits
     * @param {boolean} continuesStep Whether one undo reverts them together with the previous ones.
     */
    edit(edits, continuesStep) {
        if (edits.length === 0) return;
        this.#history = this.#history.filter(({ isDone }) => isDone).slice(-UNDO_STEPS_MAX);
        if (!continuesStep || this.#history.length === 0) this.#history.push({ isDone: true });
        const step = this.#history[this.#history.length - 1];

        for (const { start, end, text } of edits.toReversed()) {
            const first = this.#cut(SHOWN, start);
            const next = this.#cut(SHOWN, end);
            for (const piece of this.#pieces.slice(first, next).filter(SHOWN)) piece.removal = step;
            // The field has new text before the deleted text at its place, too.
            const place = this.#stepBack(first, (piece) => !SHOWN(piece));
            this.#pieces.splice(place, 0, { text, isStored: false, isSent: false, insertion: step, removal: NEVER });
        }
        this.#compact();
    }

    /**
     * Returns the edits of the shown text.
     *
     * @param {boolean} isOneStep Whether it stops after a step that changes nothing.
     */
    undo(isOneStep) {
        const steps = this.#history.filter(({ isDone }) => isDone).reverse();
        return this.#toggleFirst(isOneStep ? steps.slice(0, 1) : steps);
    }

    /** Returns the edits of the shown text. */
    redo() {
        return this.#toggleFirst(this.#history.filter(({ isDone }) => !isDone));
    }

    /**
     * Returns the edits from the stored text to the shown one. Without `finishWrite`, the next call returns them again.
     * If deleted text returns, new text waits for the next write, since its place may depend on those characters.
     */
    beginWrite() {
        const returning = this.#pieces.filter((piece) => SHOWN(piece) && piece.deletion);
        for (const piece of this.#pieces) piece.isSent = SHOWN(piece) && (returning.length === 0 || piece.isStored || Boolean(piece.deletion));
        return {
            edits: this.#edits(STORED, SENT),
            returning: returning.map(({ text, deletion = null, skipped = 0 }) => ({ text, deletion, skipped })),
        };
    }

    /** @param {DeletedText[]} deleted What the write has deleted, as far as the worker could name it. */
    finishWrite(deleted) {
        // They differ if the field has other line breaks than the editor.
        if (deleted.map(({ text }) => text).join("") === this.#text(DELETED_NOW)) this.#noteDeletions(deleted);
        for (const piece of this.#pieces) {
            piece.isStored = piece.isSent;
            if (piece.isStored) piece.deletion = null;
        }
    }

    /** @param {DeletedText[]} deleted */
    #noteDeletions(deleted) {
        let position = 0;
        let start = 0;
        for (const { text, deletion } of deleted) {
            position += text.length;
            const end = this.#cut(DELETED_NOW, position);
            let skipped = 0;
            for (const piece of this.#pieces.slice(start, end).filter(DELETED_NOW)) {
                Object.assign(piece, { deletion, skipped });
                skipped += charactersOf(piece.text);
            }
            start = end;
        }
    }

    /**
     * Takes over the edits of others, while no write is in progress. Returns the edits of the shown text.
     *
     * @param {Edit[]} received Edits of the stored text.
     */
    receive(received) {
        const inserted = new Set();
        const removed = new Set();
        for (const { start, end, text } of received.toReversed()) {
            const first = this.#cut(STORED, start);
            const next = this.#cut(STORED, end);
            for (const piece of this.#pieces.slice(first, next).filter(STORED)) removed.add(piece);

            const piece = { text, isStored: true, isSent: true, insertion: ALWAYS, removal: NEVER };
            inserted.add(piece);
            this.#pieces.splice(this.#stepBack(first, ({ deletion }) => Boolean(deletion)), 0, piece);
        }

        const edits = this.#edits((piece) => SHOWN(piece) && !inserted.has(piece), (piece) => SHOWN(piece) && !removed.has(piece));
        this.#pieces = this.#pieces.filter((piece) => !removed.has(piece));
        this.#compact();
        return edits;
    }

    /** @param {Step[]} steps Toggles them until the text changes: others may have removed all that a step has inserted. */
    #toggleFirst(steps) {
        const shown = new Set(this.#pieces.filter(SHOWN));
        for (const step of steps) {
            step.isDone = !step.isDone;
            const edits = this.#edits((piece) => shown.has(piece), SHOWN);
            if (edits.length > 0) return edits;
        }
        return [];
    }

    /** @param {Version} version */
    #text(version) {
        return this.#pieces.filter(version).map(({ text }) => text).join("");
    }

    /**
     * @param {Version} from
     * @param {Version} to
     */
    #edits(from, to) {
        /** @type {Edit[]} */
        const edits = [];
        let start = 0;
        for (const piece of this.#pieces) {
            const end = from(piece) ? start + piece.text.length : start;
            if (from(piece) !== to(piece)) pushEdit(edits, { start, end, text: to(piece) ? piece.text : "" });
            start = end;
        }
        return edits;
    }

    /**
     * Makes a piece of this version start at the position, and returns its index.
     *
     * @param {Version} version
     * @param {number} position
     */
    #cut(version, position) {
        for (const [index, piece] of this.#pieces.entries()) {
            if (!version(piece)) continue;
            if (position === 0) return index;

            const { text } = piece;
            if (position < text.length) {
                const head = text.slice(0, position);
                const skipped = piece.deletion ? (piece.skipped ?? 0) + charactersOf(head) : 0;
                this.#pieces.splice(index, 1, { ...piece, text: head }, { ...piece, text: text.slice(position), skipped });
                return index + 1;
            }
            position -= text.length;
        }
        return this.#pieces.length;
    }

    /**
     * Returns the index before the pieces of this kind that precede one.
     *
     * @param {number} index
     * @param {Version} isPassed
     */
    #stepBack(index, isPassed) {
        while (index > 0 && isPassed(this.#pieces[index - 1])) index -= 1;
        return index;
    }

    /** Drops the pieces that no text can have again, and joins neighbours that are alike. */
    #compact() {
        const history = new Set(this.#history);
        const settled = (/** @type {Step} */ step) => (history.has(step) ? step : step.isDone ? ALWAYS : NEVER);
        const states = /** @type {const} */ (["isStored", "isSent", "insertion", "removal"]);

        for (const piece of this.#pieces.splice(0)) {
            piece.insertion = settled(piece.insertion);
            piece.removal = settled(piece.removal);
            const mayBeShown = piece.insertion !== NEVER && piece.removal !== ALWAYS;
            if (!piece.text || !(mayBeShown || piece.isStored || piece.isSent)) continue;

            const last = this.#pieces.at(-1);
            if (last && !last.deletion && !piece.deletion && states.every((state) => last[state] === piece[state])) last.text += piece.text;
            else this.#pieces.push(piece);
        }
    }
}
