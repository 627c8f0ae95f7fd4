// @ts-check
// Edits of a string. Positions count UTF-16 units, as in an element. A list of edits ascends, and has the positions of the old string.

/** @typedef {{start: number, end: number}} Span */
/** @typedef {Span & {text: string}} Edit Replaces the span. */

/**
 * Appends an edit to a list. Edits that touch each other become one.
 *
 * @param {Edit[]} edits
 * @param {Edit} edit
 */
export function pushEdit(edits, { start, end, text }) {
    const last = edits.at(-1);
    if (last?.end === start) Object.assign(last, { end, text: last.text + text });
    else if (start < end || text) edits.push({ start, end, text });
}

/**
 * @param {string} old
 * @param {Edit[]} edits
 */
export function applyEdits(old, edits) {
    const parts = edits.map(({ start, text }, index) => old.slice(edits[index - 1]?.end ?? 0, start) + text);
    return parts.join("") + old.slice(edits.at(-1)?.end ?? 0);
}

/** @type {(text: string, position: number) => boolean} */
export const splitsCharacter = (text, position) => (text.codePointAt(position - 1) ?? 0) > 0xffff;

/**
 * Widens the edits that start or end within a surrogate pair. From 😀 to 😁, an editor may replace only the second unit.
 *
 * @param {string} old
 * @param {Edit[]} edits No two of them touch each other.
 */
export function withWholeCharacters(old, edits) {
    /** @type {Edit[]} */
    const widened = [];
    for (const { start, end, text } of edits) {
        const before = splitsCharacter(old, start) ? old[start - 1] : "";
        const after = splitsCharacter(old, end) ? old[end] : "";
        pushEdit(widened, { start: start - before.length, end: end + after.length, text: before + text + after });
    }
    return widened;
}

/**
 * Returns where a selection is after the edits. New text at its borders stays outside, since the next key would delete it. A caret
 * stays before new text, so that the words of two users at one place do not mix.
 *
 * @param {Span} selection
 * @param {Edit[]} edits
 * @returns {Span}
 */
export function moveSelection({ start, end }, edits) {
    for (const edit of edits.toReversed()) {
        const growth = edit.text.length - (edit.end - edit.start);
        if (start >= edit.start) start = Math.max(start, edit.end) + growth;
        if (end > edit.start) end = end < edit.end ? edit.start : end + growth;
    }
    return { start: Math.min(start, end), end };
}

/**
 * Returns the edit of a key or a paste, or `undefined` if the text has changed elsewhere. The strings alone do not show which "l" of
 * "hello" is new.
 *
 * @param {string} old
 * @param {Span} selection That in the old text.
 * @param {string} value
 * @param {number} caret That in the new text.
 * @returns {Edit | undefined}
 */
export function editAtCaret(old, selection, value, caret) {
    const start = Math.min(selection.start, caret);
    const edit = { start, end: old.length - (value.length - caret), text: value.slice(start, caret) };
    const isAtSelection = edit.text ? edit.end === selection.end : edit.end > start;
    return isAtSelection && applyEdits(old, [edit]) === value ? edit : undefined;
}

/**
 * Returns a stored text as an element shows it.
 *
 * @param {string} stored
 * @param {string} lineBreak What the element shows for each kind of line break.
 */
export function withLineBreaks(stored, lineBreak) {
    return stored.replace(/\r\n?|\n/g, lineBreak);
}

/**
 * Turns edits of the result of `withLineBreaks` into edits of the stored text, which keeps its own line breaks.
 *
 * @param {string} stored
 * @param {string} lineBreak
 * @param {Edit[]} edits
 * @returns {Edit[]}
 */
export function editsOfStored(stored, lineBreak, edits) {
    const breaks = [...stored.matchAll(/\r\n?|\n/g)].reverse();
    let hidden = 0;
    /** @type {(position: number, isBefore: (start: number) => boolean) => number} */
    const skipBreaks = (position, isBefore) => {
        for (let next; (next = breaks.at(-1)) && isBefore(next.index - hidden); breaks.pop()) hidden += next[0].length - lineBreak.length;
        return position + hidden;
    };

    // An invisible line break at a border of an edit stays outside.
    return edits.map(({ start, end, text }) => ({
        start: skipBreaks(start, (at) => at + lineBreak.length <= start),
        end: skipBreaks(end, (at) => at < end),
        text,
    }));
}

/**
 * The reverse of `editsOfStored`.
 *
 * @param {string} stored
 * @param {string} lineBreak
 * @param {Edit[]} edits
 */
export function editsOfShown(stored, lineBreak, edits) {
    let [passed, shown] = [0, 0];
    const advanceTo = (/** @type {number} */ position) => {
        shown += withLineBreaks(stored.slice(passed, position), lineBreak).length;
        passed = position;
        return shown;
    };

    /** @type {Edit[]} */
    const converted = [];
    for (const { start, end, text } of edits) {
        pushEdit(converted, { start: advanceTo(start), end: advanceTo(end), text: withLineBreaks(text, lineBreak) });
    }
    return converted;
}
