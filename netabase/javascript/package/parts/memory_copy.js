// @ts-check
// A copy in the memory of a worker, where the browser stores no files.
//
// Invariants:
// - Each page has its own copy and connection. A shared one would end with the tab that owns it, together with the unsent writes
//   and the subscriptions of all tabs.
// - The copy lasts until the end of the page, or until `eraseCopy`. After `close`, it still sends its writes, and `connect` finds it.

import { openChannel } from "./channel.js";
import { earlierCloses } from "./closing.js";
import { erased, failure } from "./errors.js";
import { newInvite } from "./invites.js";
import { WATCHES, WRITES } from "./methods.js";
import { openCalls } from "./opening.js";
import { lastErasure } from "./site_data.js";
import { isUnsavedElsewhere, UnsavedWrites } from "./unsaved.js";

/** @type {Map<string, Promise<MemoryCopy>>} By name. */
const memoryCopies = new Map();

/**
 * @param {string} name
 * @param {import("./opening.js").Opening} opening
 */
export async function openMemoryCopy(name, opening) {
    if (!memoryCopies.has(name)) {
        const forget = () => memoryCopies.delete(name);
        const created = MemoryCopy.create(name, opening);
        memoryCopies.set(name, created);
        created.then((copy) => copy.signal.addEventListener("abort", forget), forget);
    }
    const copy = await /** @type {Promise<MemoryCopy>} */ (memoryCopies.get(name));
    return copy.connect(opening.settings);
}

/** @param {string} name Fails if another tab would lose writes, since the status of this one does not count them. */
export async function eraseMemoryCopy(name) {
    const copy = await memoryCopies.get(name)?.catch(() => undefined);
    if (await isUnsavedElsewhere(name, copy?.tab)) {
        const advice = "let that tab sync, or close it, then call `eraseCopy` again";
        throw failure("OtherTab", `another tab has unsent or refused writes in memory, so nothing was erased: ${advice}`);
    }
    copy?.erase();
}

class MemoryCopy {
    #calls;
    #settings;
    #unsaved;
    #openHandles = 0;

    /**
     * @param {string} name
     * @param {import("./opening.js").Opening} opening
     */
    static async create(name, opening) {
        const erasure = lastErasure(name);
        const settings = { ...opening.settings, name: `netabase-memory/${crypto.randomUUID()}`, copy: undefined, isInMemory: true };
        const calls = await openCalls({ ...opening, settings }, await newInvite(opening.source));
        const copy = new MemoryCopy(name, calls, settings);

        const { signal } = calls;
        const allTabs = openChannel(opening.settings.name);
        allTabs.onmessage = ({ data }) => data.isErased && copy.erase();
        signal.addEventListener("abort", () => allTabs.close());
        // A page misses that message while the browser keeps it for Back.
        addEventListener("pageshow", () => ![null, erasure].includes(lastErasure(name)) && copy.erase(), { signal });
        return copy;
    }

    /**
     * @param {string} name
     * @param {import("./calls.js").Calls} calls
     * @param {import("./opening.js").Opening["settings"]} settings
     */
    constructor(name, calls, settings) {
        this.#calls = calls;
        this.#settings = settings;
        this.#unsaved = new UnsavedWrites(calls, name);
        this.signal = calls.signal;
        this.tab = calls.tab;
    }

    erase() {
        this.#calls.close(erased());
    }

    /** @param {import("./opening.js").Opening["settings"]} settings */
    async connect({ user, scoped, token, offered }) {
        if (user !== this.#settings.user || scoped !== this.#settings.scoped) {
            throw failure("Storage", "the copy belongs to another user, or has another value of `scoped`: use another `name`");
        }
        const calls = this.#calls;
        await earlierCloses(calls.name);

        // As with a file, the login and a pause end with the last handle.
        if (token || this.#openHandles === 0) await calls.setToken(token ?? "");
        if (this.#openHandles === 0 && (await calls.make("syncStatus")).isPaused) await calls.make("setSyncPaused", false);
        if (offered) await calls.setInvite(offered);
        return this.#handle();
    }

    /** @returns {import("./database.js").Backend} Closing it leaves the worker running. */
    #handle() {
        const calls = this.#calls;
        const closing = new AbortController();
        const { signal } = closing;
        calls.signal.addEventListener("abort", () => closing.abort(calls.signal.reason), { signal });

        /** @type {Set<unknown>} The ids of the watches of this handle. */
        const watches = new Set();
        this.#openHandles++;
        signal.addEventListener("abort", () => {
            this.#openHandles--;
            for (const id of watches) calls.make("endWatch", id).catch(() => {});
        });

        return {
            name: calls.name,
            // Each handle numbers its writes from 1.
            tab: crypto.randomUUID(),
            isInMemory: true,
            signal,
            close: (reason) => closing.abort(reason),
            setToken: (token) => calls.setToken(token),
            setInvite: (invite) => calls.setInvite(invite),
            make: async (method, ...values) => {
                signal.throwIfAborted();
                if (method === "endWatch") watches.delete(values[0]);
                else if (WATCHES.includes(method) && method !== "nextSyncStatus") watches.add(values[0]);
                if (WRITES.includes(method)) this.#unsaved.onWrite();

                const result = await calls.make(method, ...values);
                // A page that learns that all is saved may leave at once.
                if (method === "synced" || (["syncStatus", "nextSyncStatus"].includes(method) && result.unsent === 0)) await this.#unsaved.check();
                return result;
            },
        };
    }
}
