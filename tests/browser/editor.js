// A text area that is bound to the body of post 1. The test presses its keys.

import { equal, until } from "./helpers.js";

export const area = document.createElement("textarea");
/** @type {string[]} The character before the caret at each Backspace. */
export const removed = [];
/** @type {string[]} */
export const errors = [];

/** @param {import("./index.js").Database} db */
export async function open(db) {
    // Drawing the text would take much of the time of a test.
    Object.assign(area, { spellcheck: false, style: "opacity: 0" });
    document.body.append(area);
    area.addEventListener("beforeinput", ({ inputType }) => {
        if (inputType === "deleteContentBackward") removed.push(area.value.charAt(area.selectionEnd - 1));
    });
    db.bindText(area, "post", 1, "body", { onError: ({ code }) => errors.push(code) });
    await until(() => !area.readOnly);
    area.focus();
}

/** @param {string} expected A text with brackets around the selection. Waits for that text, and then checks the selection. */
export async function shows(expected) {
    // After a timeout, the comparison has the better message.
    await until(() => area.value === expected.replace(/[[\]]/g, "")).catch(() => {});
    const { value, selectionStart: start, selectionEnd: end } = area;
    equal(`${value.slice(0, start)}[${value.slice(start, end)}]${value.slice(end)}`, expected);
}

/** @param {number} percent Puts the caret after this share of the text. */
export function click(percent) {
    const position = Math.round((area.value.length * percent) / 100);
    area.setSelectionRange(position, position);
}
