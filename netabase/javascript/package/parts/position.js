// @ts-check
// The positions of items in a list. `schema/position/digits.rs` explains the steps.
//
// The Rust code runs only in the worker of one tab, while a page needs a position at once, also before it has connected.

import { failure } from "./errors.js";

const POSITION_LENGTH_MAX = 1024;
const DIGIT_MAX = 35;
const HALF = 18;
const RANDOM_DIGITS = 8;

/**
 * @param {string | null} [previous]
 * @param {string | null} [next]
 */
export function positionBetween(previous, next) {
    for (const position of [previous, next]) {
        if (position !== undefined && position !== null) checkPosition(position);
    }
    if (previous && next && previous >= next) {
        const advice = "pass the earlier position first, or use `Position.place` if they are equal";
        throw failure("InvalidCall", `\`${previous}\` is not before \`${next}\`: ${advice}`);
    }

    let stem = [HALF];
    if (previous && next) stem = stemBetween(previous, next);
    else if (previous) stem = countTowards(DIGIT_MAX, digitsOf(previous));
    else if (next) stem = countTowards(0, digitsOf(next));

    const random = crypto.getRandomValues(new Uint8Array(RANDOM_DIGITS)).map((byte) => 2 + (byte % 32));
    const position = [...stem, ...random].map((digit) => digit.toString(DIGIT_MAX + 1)).join("");
    if (position.length > POSITION_LENGTH_MAX) {
        const advice = "give all items new positions, as if you appended them to an empty list";
        throw failure("InvalidCall", `the position would exceed 1,024 characters: ${advice}`);
    }
    return position;
}

/**
 * @param {readonly string[]} list
 * @param {number} index
 */
export function placeInList(list, index) {
    if (!Array.isArray(list)) throw failure("InvalidCall", "the list must be an array of positions");
    for (const position of list) checkPosition(position);
    if (list.some((position, at) => at > 0 && list[at - 1] > position)) {
        throw failure("InvalidCall", "the list is not sorted: pass its positions in ascending order");
    }
    if (!Number.isInteger(index) || index < 0 || index > list.length) {
        throw failure("InvalidCall", `the index ${index} is outside the list: pass a number from 0 to ${list.length}`);
    }

    const previous = list[index - 1];
    const afterTied = list.lastIndexOf(previous) + 1;
    let position = positionBetween(previous, list[afterTied]);
    const moves = [];
    for (let moved = afterTied - 1; moved >= index; moved--) {
        moves.push([moved, position]);
        position = positionBetween(previous, position);
    }
    return { position, moves };
}

/** @param {unknown} position */
function checkPosition(position) {
    if (typeof position !== "string" || position.length > POSITION_LENGTH_MAX || !/^[0-9a-z]*[1-9a-z]$/.test(position)) {
        throw failure("InvalidCall", "a position must be a string with 1 to 1,024 of the characters 0-9 and a-z, without a 0 at the end");
    }
}

/** @param {string} position */
function digitsOf(position) {
    return Array.from(position, (character) => parseInt(character, DIGIT_MAX + 1));
}

/**
 * @param {string} previous
 * @param {string} next
 */
function stemBetween(previous, next) {
    const lower = digitsOf(previous.padEnd(next.length, "0"));
    const upper = digitsOf(next);
    const shared = lower.findIndex((digit, at) => digit !== upper[at]);
    if (upper[shared] - lower[shared] > 1) return [...lower.slice(0, shared), Math.floor((lower[shared] + upper[shared]) / 2)];

    const rest = shared + 1;
    if (next.length > previous.length && next.length > rest) return [...upper.slice(0, rest), ...countTowards(0, upper.slice(rest))];
    return [...lower.slice(0, rest), ...countTowards(DIGIT_MAX, lower.slice(rest))];
}

/**
 * @param {number} end
 * @param {number[]} digits
 */
function countTowards(end, digits) {
    let exhausted = 0;
    while (digits[exhausted] === end) exhausted++;
    const stem = Array.from({ length: 2 * exhausted + 1 }, (_, at) => digits[at] ?? 0);

    const counted = stem.findLastIndex((digit) => digit !== end);
    stem[counted] += end === 0 ? -1 : 1;
    return stem.fill(DIGIT_MAX - end, counted + 1);
}
