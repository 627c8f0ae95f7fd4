// Checks the pages in apis.json against their OpenAPI documents, and the records of the first API against records.d.ts.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";

import Ajv from "ajv/dist/2020.js";
import addFormats from "ajv-formats";

const apis = JSON.parse(readFileSync("apis.json", "utf8"));

for (const { document, pages } of apis) {
    const ajv = addFormats(new Ajv({ strict: false, formats: { decimal: /^-?\d+(\.\d+)?$/, "date-time-local": true } }));
    for (const [name, page] of Object.entries(pages)) {
        const { schema } = document.paths[`/records/${name}`].get.responses[200].content["application/json"];
        const validate = ajv.compile({ ...schema, components: document.components });
        assert.ok(page.records.length > 0, `${name} has records`);
        assert.ok(validate(page), `${name}: ${ajv.errorsText(validate.errors)} in ${JSON.stringify(page)}`);
        const acceptsNoFields = validate({ ...page, records: [{ ...page.records[0], record: {} }] });
        assert.ok(!acceptsNoFields, `${name} has required fields`);
    }
}

const constants = Object.entries(apis[0].pages).map(([name, page]) => {
    const records = JSON.stringify(page.records.map(({ record }) => record));
    return `export const all_${name}: Array<ReadRecords["${name}"]> = ${records};\n`;
});
writeFileSync("read.ts", `import type { ReadRecords } from "./records.js";\n${constants.join("")}`);
execFileSync("node_modules/.bin/tsc", ["--noEmit", "--strict", "read.ts"], { stdio: "inherit" });
