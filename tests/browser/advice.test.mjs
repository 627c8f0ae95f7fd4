// `parts/advice.js` replaces phrases of the library. If one of them changes, a page gets advice that only Rust programs can follow.

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { ADVICE } from "../../netabase/javascript/package/parts/advice.js";

const library = new URL("../../netabase/", import.meta.url);

/** @param {string} path Returns the string literals of a Rust file, except those in comments and in its module of tests. */
function textsOf(path) {
    const [source] = readFileSync(new URL(path, library), "utf8").split("\nmod tests {");
    const tokens = source.replace(/\\\n\s*/g, "").match(/\/\/.*|'\\?"'|"(?:[^"\\]|\\.)*"/g) ?? [];
    return tokens.filter((token) => token.startsWith('"'));
}

test("each row of the advice changes a text of the library", () => {
    const sources = readdirSync(library, { recursive: true }).filter((path) => /^(src|crates)\/.*\.rs$/.test(path));
    let texts = sources.filter((path) => !/tests|regressions|tools/.test(path)).flatMap(textsOf);

    const unused = [];
    for (const [forRust, forPage] of ADVICE) {
        const replaced = texts.map((text) => text.replace(forRust, forPage));
        if (replaced.every((text, index) => text === texts[index])) unused.push(forRust);
        texts = replaced;
    }
    assert.deepEqual(unused, []);
});
