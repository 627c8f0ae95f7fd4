// node join_parts.mjs SOURCE TARGET: copies the scripts of the npm package, each with the files in `parts` that it imports.
//
// The service workers of pages list the files of the package. With a new file, those pages would no longer load offline.

import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";

const [source, target] = process.argv.slice(2);
const scripts = readdirSync(source).filter((name) => name.endsWith(".js"));

for (const script of scripts) {
    const copied = new Set();
    const imported = new Set();

    /** @type {(path: string) => string} */
    const joined = (path) =>
        readFileSync(path, "utf8").replace(/^import \{ (.+) \} from "(.+)";\n/gm, (_, names, address) => {
            const file = basename(address);
            if (scripts.includes(file)) {
                const missing = names.split(", ").filter((/** @type {string} */ name) => !imported.has(name) && imported.add(name));
                return `import { ${missing.join(", ")} } from "./${file}";\n`;
            }
            if (copied.has(file)) return "";
            copied.add(file);
            return `${joined(join(source, "parts", file)).replace(/^export /gm, "")}\n`;
        });

    writeFileSync(join(target, script), joined(join(source, script)));
}
