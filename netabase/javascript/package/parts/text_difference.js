// @ts-check
// Finds the edits that have most likely turned one text into another. A read returns only the text, and not the edits of others.
//
// The fewest changed characters are not enough: from "two" to "ten two", inserting "en t" is as short as inserting "ten ", but splits
// the old word. So each run of changes has a cost, too (an alignment with affine gap costs). Long texts are first cut at common parts.

import { pushEdit, splitsCharacter } from "./text_edits.js";

/** @typedef {import("./text_edits.js").Edit} Edit */

const CHARACTER_COST = 4;
const RUN_COST = 6;
/** Added for a run that starts within a word. */
const SPLIT_COST = 1;
/** The product of the lengths of two texts that are aligned without a cut. */
const CELLS_MAX = 250_000;
/** The cells of all alignments in one comparison. Beyond them, a part counts as replaced, so that the page stays responsive. */
const ALL_CELLS_MAX = 20 * CELLS_MAX;
/** So much of the common start and end takes part in an alignment. */
const CONTEXT_LENGTH = 24;
const PROBE_LENGTHS = [32, 8];
const PROBES = 16;
/** Unrelated sentences have common parts of up to this length. */
const COINCIDENCE_LENGTH_MAX = 6;
const WHOLE_WORD = /\P{L}\p{L}+\P{L}/u;

/**
 * @param {string} old
 * @param {string} value
 * @returns {Edit[]}
 */
export function differences(old, value) {
    /** @type {Edit[]} */
    const edits = [];
    let cellsLeft = ALL_CELLS_MAX;
    const parts = [{ at: 0, from: old, to: value }];
    for (let part; (part = parts.pop()); ) {
        if (part.from === part.to) continue;
        const { at, from, to } = trimmed(part, CONTEXT_LENGTH);
        const cells = (from.length + 1) * (to.length + 1);
        if (cells <= Math.min(CELLS_MAX, cellsLeft)) {
            cellsLeft -= cells;
            align({ at, from, to }, edits);
            continue;
        }

        const rest = trimmed(part, 0);
        const halves = cutAtCommonPart(rest);
        if (halves) parts.push(...halves.reverse());
        else pushEdit(edits, { start: rest.at, end: rest.at + rest.from.length, text: rest.to });
    }
    return withoutCoincidences(old, edits);
}

/** @typedef {{at: number, from: string, to: string}} Part A part of the old text with its position, and what it has become. */

/**
 * @param {Part} part
 * @param {number} context How much of the common start and end remains.
 * @returns {Part}
 */
function trimmed({ at, from, to }, context) {
    const shorter = Math.min(from.length, to.length);
    let head = 0;
    while (head < shorter && from[head] === to[head]) head++;
    let tail = 0;
    while (tail < shorter - head && from[from.length - 1 - tail] === to[to.length - 1 - tail]) tail++;

    head = Math.max(0, head - context);
    tail = Math.max(0, tail - context);
    if (splitsCharacter(from, head)) head--;
    if (splitsCharacter(from, from.length - tail)) tail--;
    return { at: at + head, from: from.slice(head, from.length - tail), to: to.slice(head, to.length - tail) };
}

/**
 * Returns what comes before and after a string that both texts have, if it finds one.
 *
 * @param {Part} part
 * @returns {Part[] | undefined}
 */
function cutAtCommonPart({ at, from, to }) {
    const growth = to.length - from.length;
    for (const length of PROBE_LENGTHS) {
        const cuts = [];
        for (let number = 0; number < PROBES && from; number++) {
            let start = Math.floor((Math.max(0, from.length - length) * number) / (PROBES - 1));
            if (splitsCharacter(from, start)) start--;
            const probe = from.slice(start, start + length + Number(splitsCharacter(from, start + length)));
            const isUnique = to.indexOf(probe) === to.lastIndexOf(probe);
            for (const found of [to.indexOf(probe, start), to.lastIndexOf(probe, start)].filter((found) => found >= 0)) {
                // A cut at a moved or repeated paragraph would force more changes than others.
                const changes = Math.abs(found - start) + Math.abs(growth - (found - start));
                cuts.push({ start, found, probe, changes, isUnique, offCentre: Math.abs(number - PROBES / 2) });
            }
        }
        if (cuts.length === 0) continue;

        cuts.sort((a, b) => a.changes - b.changes || Number(b.isUnique) - Number(a.isUnique) || a.offCentre - b.offCentre);
        const [{ start, found, probe }] = cuts;
        const end = start + probe.length;
        return [
            { at, from: from.slice(0, start), to: to.slice(0, found) },
            { at: at + end, from: from.slice(end), to: to.slice(found + probe.length) },
        ];
    }
}

/**
 * Appends the cheapest edits for a part.
 *
 * @param {Part} part
 * @param {Edit[]} edits
 */
function align({ at, from, to }, edits) {
    const old = [...from];
    const value = [...to];
    const width = value.length + 2;
    const isLetter = old.map((character) => /[\p{L}\p{N}]/u.test(character));
    const runCost = (/** @type {number} */ row) => RUN_COST + (isLetter[row - 1] && isLetter[row] ? SPLIT_COST : 0);

    // The cost from `old[row]` and `value[column]` to the end: in any way, within a run of removals, and within one of insertions.
    const [best, removing, inserting] = Array.from({ length: 3 }, () => new Float32Array((old.length + 2) * width).fill(Infinity));
    for (let row = old.length; row >= 0; row--) {
        const run = runCost(row);
        for (let column = value.length; column >= 0; column--) {
            const cell = row * width + column;
            const keeping = old[row] === value[column] ? best[cell + width + 1] : Infinity;
            removing[cell] = CHARACTER_COST + Math.min(removing[cell + width], best[cell + width]);
            inserting[cell] = CHARACTER_COST + Math.min(inserting[cell + 1], best[cell + 1]);
            const isEnd = row === old.length && column === value.length;
            best[cell] = isEnd ? 0 : Math.min(keeping, run + removing[cell], run + inserting[cell]);
        }
    }

    let row = 0;
    let column = 0;
    const cell = () => row * width + column;
    while (best[cell()] > 0) {
        if (old[row] === value[column] && best[cell()] === best[cell() + width + 1]) {
            at += old[row++].length;
            column++;
        } else if (removing[cell()] <= inserting[cell()]) {
            const start = at;
            do at += old[row++].length;
            while (removing[cell()] < best[cell()]);
            pushEdit(edits, { start, end: at, text: "" });
        } else {
            do pushEdit(edits, { start: at, end: at, text: value[column++] });
            while (inserting[cell()] < best[cell()]);
        }
    }
}

/**
 * Joins the edits of a passage that was rewritten. Otherwise some letters of the new words would count as old ones, and an undo by
 * their first writer would remove them.
 *
 * @param {string} old
 * @param {Edit[]} edits
 */
function withoutCoincidences(old, edits) {
    /** @type {Edit[][]} */
    const passages = [];
    edits.forEach((edit, index) => {
        const common = old.slice(edits[index - 1]?.end, edit.start);
        if (index === 0 || common.length > COINCIDENCE_LENGTH_MAX || WHOLE_WORD.test(common)) passages.push([]);
        passages[passages.length - 1].push(edit);
    });

    return passages.flatMap((passage) => {
        const { start } = passage[0];
        const { end } = passage[passage.length - 1];
        const text = passage.map((edit, index) => edit.text + old.slice(edit.end, passage[index + 1]?.start ?? end)).join("");
        const removed = passage.reduce((sum, edit) => sum + edit.end - edit.start, 0);
        const kept = end - start - removed;
        const isRewritten = Math.min(removed, text.length - kept) > Math.max(kept, COINCIDENCE_LENGTH_MAX);
        return isRewritten ? [{ start, end, text }] : passage;
    });
}
