// @ts-check
// The kinds of calls that a tab makes to a worker.

export const READS = ["get", "getText", "getWithToken", "trash", "query", "count", "countBy", "totals", "totalsBy"];
/** Their first values are the id of the write and the record type. */
export const SINGLE_WRITES = ["put", "insert", "update", "editText", "saveChanges", "remove"];
/** The writes that an owner cannot recognise as repeated. A second run would undo the writes that others have made since the first. */
export const BULK_WRITES = ["putAll", "removeAll", "restore", "restoreFromTrash", "move", "importAll", "undo"];
export const WRITES = [...SINGLE_WRITES, ...BULK_WRITES];
/** The calls that wait for a change, for any time. */
export const WATCHES = ["nextChanges", "nextList", "nextResult", "nextSyncStatus", "endWatch"];

/** @type {(method: string, values: unknown[]) => unknown} Returns the record type of a write. */
export const writtenType = (method, values) => values[SINGLE_WRITES.includes(method) ? 1 : 0];
