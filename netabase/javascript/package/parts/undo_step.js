// @ts-check
// What `undoStep` returns. The worker keeps the writes of a step by their record type.

/**
 * @param {import("./leaving.js").WriteCalls} calls Each one takes a record type first. `undo` withdraws the writes to that type.
 * @returns {import("./leaving.js").WriteCalls}
 */
export function undoStep({ undo, ...writes }) {
    /** @type {Set<string>} */
    const types = new Set();

    for (const [name, write] of Object.entries(writes)) {
        writes[name] = (type, ...values) => {
            if (typeof type === "string") types.add(type);
            return write(type, ...values);
        };
    }
    return { ...writes, undo: async () => (await Promise.all([...types].map((type) => undo(type)))).includes(true) };
}
