// What the scripts of the tests have in common.

const DEADLINE_MS = 40_000;

/** Adds `memoryFallback` to the options of a copy, if the address of the page asks for it. */
export function withFallback(options) {
    const isNeeded = (options?.offline || options?.scoped) && new URLSearchParams(location.search).has("memoryFallback");
    return isNeeded ? { memoryFallback: true, ...options } : options;
}

export const task = (id, fields) => ({ id, title: "", list: 1, ...fields });
export const post = (id, fields) => ({ id, title: "old", likes: 0, tags: [], body: "", ...fields });
export const account = (id, fields) => ({ id, owner: `user ${id}`, balance: 0, ...fields });
export const range = (length) => Array.from({ length }, (_, index) => index);

export function equal(actual, expected) {
    const sorted = (_, value) => (value?.constructor === Object ? Object.fromEntries(Object.entries(value).sort()) : value);
    const [got, wanted] = [actual, expected].map((value) => JSON.stringify(value, sorted));
    if (got !== wanted) throw new Error(`expected ${wanted}, and not ${got}`);
}

/** Returns the code and the message of the error of a call, or `null`. */
export async function errorOf(call) {
    try {
        await call();
        return null;
    } catch ({ code, message }) {
        return `${code}: ${message}`;
    }
}

export async function fails(call, pattern) {
    const error = await errorOf(call);
    if (!pattern.test(error)) throw new Error(`expected an error like ${pattern}, and not ${error}`);
}

/** Returns the first result that is not falsy. */
export async function until(read) {
    const deadline = Date.now() + DEADLINE_MS;
    while (Date.now() < deadline) {
        const result = await read();
        if (result) return result;
        await new Promise((next) => setTimeout(next, 20));
    }
    throw new Error(`never holds: ${read}`);
}

export async function fileBytes(name = "netabase") {
    const directory = await navigator.storage.getDirectory();
    return (await (await directory.getFileHandle(name)).getFile()).size;
}

/** Returns the names of all files of this origin. */
export async function fileNames() {
    const names = [];
    for await (const name of (await navigator.storage.getDirectory()).keys()) names.push(name);
    return names.sort();
}

/** Returns whether one of those files has this text. */
export async function filesInclude(text) {
    const directory = await navigator.storage.getDirectory();
    const read = async (name) => (await (await directory.getFileHandle(name)).getFile()).text();
    return (await Promise.all((await fileNames()).map(read))).some((contents) => contents.includes(text));
}

/** Cuts off the file of a closed copy. */
export async function damageFile(name = "netabase") {
    const directory = await navigator.storage.getDirectory();
    const file = await directory.getFileHandle(name);
    // The browser closes the file a moment after the end of its worker.
    const writer = await until(() => file.createWritable({ keepExistingData: true }).catch(() => null));
    await writer.truncate(5000);
    await writer.close();
}
