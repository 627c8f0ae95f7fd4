// `Position` of the npm package. `tests/tests/model/lists/positions.rs` has the same cases.

import { equal, fails, range } from "./helpers.js";
import { Position } from "./index.js";

function insert(list, index) {
    const position = Position.between(list[index - 1], list[index]);
    equal(list[index - 1] >= position || position >= list[index], false);
    list.splice(index, 0, position);
}

export function aPositionHasTheSameStemAsInRust() {
    const cases = [
        [null, null, "i"], ["y", null, "z"], ["z0z", null, "z10"], [null, "01", "00z"], ["a", "e", "c"], ["a", "b", "a1"], ["a", "b5", "b4"],
    ];
    for (const [previous, next, stem] of cases) equal(Position.between(previous, next).slice(0, -8), stem);
    equal(new Set(range(100).map(() => Position.between("a", "b"))).size, 100);
}

export async function positionsStayShortOrFail() {
    for (const indexIn of [() => 0, () => 1, (list) => list.length - 1, (list) => list.length]) {
        const list = ["a", "b"];
        range(10_000).forEach(() => insert(list, indexIn(list)));
        equal(list.every((position) => position.length <= 20), true);
    }

    const list = [];
    await fails(() => range(10_000).forEach(() => insert(list, Math.floor(list.length / 2))), /^InvalidCall.*new positions/);
}

export function anItemFitsBetweenEqualPositions() {
    for (const index of range(6)) {
        const list = ["a", "i", "i", "i", "j"];
        const { position, moves } = Position.place(list, index);
        equal(moves.length, [0, 0, 2, 1, 0, 0][index]);
        for (const [moved, to] of moves) {
            list[moved] = to;
            equal(list, list.toSorted());
        }
        equal(list[index - 1] >= position || position >= list[index], false);
    }
}

export async function aWrongPositionIsRefused() {
    for (const wrong of ["", "a0", "A", "a\n", 1, {}, "a".repeat(1025)]) {
        await fails(() => Position.between(wrong), /^InvalidCall.*0-9/);
        await fails(() => Position.place([wrong], 0), /^InvalidCall.*0-9/);
    }
    for (const previous of ["a", "b"]) await fails(() => Position.between(previous, "a"), /^InvalidCall.*not before/);
    for (const index of [-1, 2, 0.5, "1"]) await fails(() => Position.place(["a"], index), /^InvalidCall.*outside/);
    await fails(() => Position.place(["b", "a"], 0), /^InvalidCall.*not sorted/);
}
