// @ts-check
// Keeps a text area and a field of the type `Text` equal, while this user and others type.
//
// Each edit is sent as the difference to the previous content of the element. The edits of others are shown only while no own one is
// under way, so that the element never returns to an earlier text.

/**
 * @typedef {object} TextField
 * @property {() => Promise<string | undefined>} read `undefined` if there is no record.
 * @property {(before: string, after: string) => Promise<unknown>} edit
 * @property {AsyncIterable<unknown>} changes Has a value at the start and after each change. It ends with the signal.
 */

/**
 * @param {HTMLTextAreaElement | HTMLInputElement} element
 * @param {TextField} field
 * @param {AbortSignal} signal
 * @param {(error: unknown) => void} onError
 */
export function bind(element, { read, edit, changes }, signal, onError) {
    /** The text that the field has, as far as the element shows it. `undefined` until it has shown the record. */
    let shown = /** @type {string | undefined} */ (undefined);
    let edits = 0;
    let unfinished = 0;
    let isComposing = false;
    const wasReadOnly = element.readOnly;

    async function refresh() {
        const editsBefore = edits;
        if (unfinished > 0 || isComposing) return;
        const text = await read();
        if (signal.aborted || edits !== editsBefore || isComposing) return;

        element.readOnly = wasReadOnly || text === undefined;
        // An element cannot show each kind of line break. Those stay in the field, since only the edits are sent.
        replace(element, (text ?? "").replace(/\r\n?|\n/g, element.type === "textarea" ? "\n" : ""));
        shown = text === undefined ? text : element.value;
    }

    async function send() {
        const before = shown;
        if (before === undefined || isComposing || element.value === before) return refresh();

        shown = element.value;
        edits++;
        unfinished++;
        await edit(before, shown).catch(onError);
        unfinished--;
        await refresh();
    }

    /** @type {(type: string, listener: () => void) => void} */
    const on = (type, listener) => element.addEventListener(type, listener, { signal });
    on("input", () => send().catch(onError));
    on("compositionstart", () => (isComposing = true));
    on("compositionend", () => {
        isComposing = false;
        send().catch(onError);
    });

    // Until the text is there, the user would type into the wrong one.
    element.readOnly = true;
    signal.addEventListener("abort", () => (element.readOnly = wasReadOnly));
    (async () => {
        const iterator = changes[Symbol.asyncIterator]();
        while (!(await iterator.next()).done) await refresh().catch(onError);
    })().catch(onError);
}

/**
 * Replaces only the part that differs, so that the caret stays at its place in the text.
 *
 * @param {HTMLTextAreaElement | HTMLInputElement} element
 * @param {string} text
 */
function replace(element, text) {
    const old = element.value;
    if (old === text) return;

    const common = Math.min(old.length, text.length);
    let start = 0;
    while (start < common && old[start] === text[start]) start++;
    let end = 0;
    while (end < common - start && old.at(-1 - end) === text.at(-1 - end)) end++;
    element.setRangeText(text.slice(start, text.length - end), start, old.length - end, "preserve");
}
