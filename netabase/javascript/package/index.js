// The npm package. Each tab has a worker, and one of these workers owns the database for all tabs:
//
//     Database ─▶ Calls ── call ──▶ BroadcastChannel ──▶ worker of the tab with the lock (netabase_worker.js) ─▶ members
//                       ◀── answer ──                    the other tabs wait for the lock
//
// If the owner ends or is frozen, another tab gets the lock (candidate.js). Then each tab sends its unfinished calls again.

import { Candidate } from "./candidate.js";
import { SILENCE_MAX_S, Watchdog } from "./watchdog.js";

const WRITES = ["put", "insert", "remove", "removeAll"];
/** The calls that wait for a change, for any time. */
const WATCHES = ["nextChanges", "nextList", "nextResult", "endWatch"];

/** Connects to a cluster with an invite for a client. All tabs that use the same `name` share one connection. */
export async function connect(invite, options = {}) {
    const { token, name = "netabase", scoped = false, offline = scoped, user, acceptRestoredCluster = false } = options;
    if (globalThis.isSecureContext === undefined) {
        throw new Error("this package runs only in browsers, not in Node.js: call `connect` in the page, not on the server");
    }
    if (!globalThis.isSecureContext) {
        throw new Error("browsers allow a database only on secure pages: use HTTPS, or localhost");
    }
    if (scoped && !offline) throw new Error("`scoped` needs a copy in the browser: remove `offline: false`");
    if (user !== undefined && typeof user !== "string") throw new Error("`user` needs a string");
    const database = `netabase/${name}`;
    // Without a network, a page gets no new invite. The copy of the records accepts the one with which it was created.
    // A scoped copy may depend on a shared invite, which expires. So the page can replace it.
    const isReplaced = scoped && typeof invite === "string";
    const kept = offline && !isReplaced && localStorage.getItem(database);
    const used = kept || (typeof invite === "function" ? await invite() : invite);
    const copy = offline ? name : undefined;
    const calls = new Calls(database, { invite: used, token, copy, scoped, user, acceptRestoredCluster });
    try {
        await calls.make("open", user);
    } catch (error) {
        calls.close(error.message);
        if (!kept || !navigator.onLine || error.name === "TimeoutError") throw error;
        // The browser may have deleted the copy. Then a new invite is needed.
        localStorage.removeItem(database);
        return connect(invite, options);
    }
    if (offline) localStorage.setItem(database, used);
    return new Database(calls, offline ? persist() : Promise.resolve(false));
}

/**
 * Deletes the copy with this name, and closes its database in all tabs.
 *
 * @param {string} name
 * @returns {Promise<void>}
 */
export async function eraseCopy(name = "netabase") {
    const database = `netabase/${name}`;
    const requests = new BroadcastChannel(database);
    requests.postMessage({ isErased: true });
    requests.close();

    const signal = AbortSignal.timeout(SILENCE_MAX_S * 1000);
    const erase = async () => {
        const directory = await navigator.storage.getDirectory();
        for (;;) {
            try {
                await directory.removeEntry(name);
                break;
            } catch (error) {
                if (error.name === "NotFoundError") break;
                // The browser may close the file of an ended worker a moment after it has released its lock.
                if (error.name !== "NoModificationAllowedError") throw error;
                signal.throwIfAborted();
                await new Promise((resolve) => setTimeout(resolve, 20));
            }
        }
        localStorage.removeItem(database);
    };
    await navigator.locks.request(`netabase-file/${name}`, { signal }, erase).catch((error) => {
        throw signal.aborted ? new DOMException("another tab has the copy open: close that tab", "TimeoutError") : error;
    });
}

/**
 * Asks the browser not to delete the files of this origin. Some browsers ask the user, who may never answer.
 *
 * @returns {Promise<boolean>} Whether the browser has agreed.
 */
async function persist() {
    try {
        return await navigator.storage.persist();
    } catch {
        return false;
    }
}

class Database {
    #calls;
    #lastWrite = 0;

    constructor(calls, persistent) {
        this.#calls = calls;
        this.persistent = persistent;
    }

    get(type, key) {
        return this.#calls.make("get", type, key);
    }

    put(type, record, before = null) {
        return this.#calls.make("put", this.#newOperation(), type, record, before);
    }

    remove(type, key) {
        return this.#calls.make("remove", this.#newOperation(), type, key);
    }

    /**
     * @param {string} type
     * @param {object} record
     */
    async create(type, record) {
        const created = await this.#calls.make("withNewKey", type, record);
        await this.#calls.make("insert", this.#newOperation(), type, created);
        return created;
    }

    /**
     * @param {string} type
     * @param {object} query
     */
    async removeAll(type, query) {
        // A missing value would widen the selection, and another owner would apply a limit again.
        JSON.stringify(query, (name, value) => {
            if (value === undefined || value === null) throw new Error(`\`removeAll\` needs a value for \`${name || "query"}\``);
            if (name === "limit") throw new Error("`removeAll` takes no `limit`: select a range instead");
            return value;
        });
        return this.#calls.make("removeAll", type, query);
    }

    /**
     * @param {string} type
     * @param {object} query
     */
    count(type, query = {}) {
        return this.#calls.make("count", type, query);
    }

    /**
     * @param {string} type
     * @param {object} query
     * @param {number} fields
     */
    countBy(type, query, fields = 1) {
        return this.#calls.make("countBy", type, query, fields);
    }

    query(type, query = {}) {
        return this.#calls.make("query", type, query);
    }

    syncProgress() {
        return this.#calls.make("syncProgress");
    }

    async *watch(type, query = {}, after = null) {
        // Another owner continues after this change. If it cannot, it reports that changes were missed, and starts again.
        let last = after && { cursor: after };
        const next = (id) => this.#calls.make("nextChanges", id, type, query, last);
        for await (const changes of this.#values(next)) {
            const newest = changes.at(-1);
            last = newest.missed ? null : newest;
            yield* changes;
        }
    }

    live(type, query = {}) {
        return this.#values((id) => this.#calls.make("nextList", id, type, query));
    }

    /** @param {string} token */
    async setToken(token) {
        if (typeof token !== "string") throw new Error("`setToken` needs a string");
        await this.#calls.setToken(token);
    }

    /** @param {string} invite */
    async setInvite(invite) {
        if (typeof invite !== "string") throw new Error("`setInvite` needs a string");
        await this.#calls.setInvite(invite);
    }

    /** @param {unknown} scope */
    subscribe(scope) {
        return this.#calls.make("subscribe", scope);
    }

    /** @param {unknown} scope */
    unsubscribe(scope) {
        return this.#calls.make("unsubscribe", scope);
    }

    scopes() {
        return this.#calls.make("scopes");
    }

    liveScopes() {
        return this.#values((id) => this.#calls.make("nextResult", id, "scopes"));
    }

    /** @param {string} type */
    refusedWrites(type) {
        return this.#calls.make("refusedWrites", type);
    }

    /** @param {string} type */
    liveRefusedWrites(type) {
        return this.#values((id) => this.#calls.make("nextResult", id, "refusedWrites", type));
    }

    /** @param {number} id */
    retryRefusedWrite(id) {
        return this.#calls.make("retryRefusedWrite", id);
    }

    /** @param {number} id */
    dismissRefusedWrite(id) {
        return this.#calls.make("dismissRefusedWrite", id);
    }

    close() {
        this.#calls.close("the page has closed the database");
    }

    /** Identifies a write. So it counts once, although it may be sent to several owners. */
    #newOperation() {
        return { tab: this.#calls.tab, number: ++this.#lastWrite };
    }

    /** Yields the values of a watch, which `next` requests one by one. */
    async *#values(next) {
        const id = crypto.randomUUID();
        try {
            for (let value = await next(id); value !== undefined; value = await next(id)) yield value;
        } finally {
            // Fails only if the database is closed, which ends the watch, too.
            this.#calls.make("endWatch", id).catch(() => {});
        }
    }
}

/** The calls of this tab to the owner of the database. */
class Calls {
    tab = crypto.randomUUID();
    #candidate;
    #watchdog;
    #hasCopy;
    #requests;
    #answers;
    /** The id of the worker that owns the database. */
    #owner = null;
    /** The unfinished calls by number. */
    #unfinished = new Map();
    #lastNumber = 0;
    /** Releases the lock of this tab, and removes its listeners. */
    #closing = new AbortController();
    #closedBecause = null;

    constructor(name, options) {
        const ownName = `${name}/${this.tab}`;
        this.#requests = new BroadcastChannel(name);
        this.#requests.onmessage = ({ data }) => this.#onRequest(data);
        this.#answers = new BroadcastChannel(ownName);
        this.#answers.onmessage = ({ data }) => this.#onAnswer(data);
        this.#hasCopy = options.copy !== undefined;
        this.#candidate = new Candidate({ name, ...options }, () => this.#announce(), (reason) => this.close(reason));
        this.#watchdog = new Watchdog(name, {
            // The worker of this tab may take long to load, and is frozen only together with the tab.
            isWaiting: () => !this.#candidate.hasLock && this.#waiting().length > 0,
            ask: () => this.#requests.postMessage({ isQuestion: true }),
            onSilence: () => this.#onSilence(),
        });

        // When the lock is free, the owner ends the watches of this tab.
        const { signal } = this.#closing;
        const closed = new Promise((release) => signal.addEventListener("abort", release));
        navigator.locks.request(ownName, () => {
            if (this.#closedBecause) return;
            globalThis.document?.addEventListener("freeze", () => this.#onFreeze(), { signal });
            globalThis.document?.addEventListener("resume", () => this.#join(), { signal });
            this.#join();
            return closed;
        });
    }

    /** Makes a call. If its owner ends before it answers, the next owner gets the call, too. */
    make(method, ...values) {
        return new Promise((resolve, reject) => {
            if (this.#closedBecause) throw new Error(this.#closedBecause);
            // As text, since the page may change the values before the call is sent again.
            const call = { tab: this.tab, number: ++this.#lastNumber, method, values: JSON.stringify(values) };
            this.#unfinished.set(call.number, { call, resolve, reject });
            if (this.#owner) this.#send(call);
        });
    }

    /** @param {string} token All tabs store it, since each one may be the next owner. */
    setToken(token) {
        if (!this.#closedBecause) this.#broadcast({ newToken: token });
        return this.make("setToken", token);
    }

    /** @param {string} invite All tabs store it, after the owner has accepted it. */
    async setInvite(invite) {
        await this.make("setInvite", invite);
        if (this.#closedBecause) return;
        if (this.#hasCopy) localStorage.setItem(this.#requests.name, invite);
        this.#broadcast({ newInvite: invite });
    }

    close(reason) {
        this.#closedBecause ??= reason;
        this.#candidate.close();
        this.#watchdog.stop();
        this.#requests.close();
        this.#answers.close();
        this.#closing.abort();
        for (const { reject } of this.#unfinished.values()) reject(new Error(this.#closedBecause));
        this.#unfinished.clear();
    }

    #join() {
        this.#candidate.compete();
        this.#requests.postMessage({ isQuestion: true });
    }

    /** Tells all tabs if this one is the owner. */
    #announce() {
        const newOwner = this.#candidate.servingOwner;
        if (newOwner) this.#broadcast({ newOwner });
    }

    /** @param {object} message A channel does not deliver it to its sender. */
    #broadcast(message) {
        this.#requests.postMessage(message);
        this.#onRequest(message);
    }

    #onFreeze() {
        const frozenOwner = this.#candidate.withdraw();
        if (frozenOwner) this.#broadcast({ frozenOwner });
    }

    /** @param {string} owner */
    #onFrozenOwner(owner) {
        if (owner !== this.#owner) return;
        this.#owner = null;
        if (this.#hasCopy) return;
        // The frozen worker may still send these writes. Only a copy detects each repeated write.
        const writes = this.#waiting().filter(({ method }) => WRITES.includes(method));
        this.#timeOut(writes, "the browser has frozen the tab with the connection");
    }

    #onSilence() {
        const reason = `the tab that has the database open has not responded for ${SILENCE_MAX_S} s: show or close that tab`;
        this.#timeOut(this.#waiting(), reason);
    }

    /** @returns {{number: number, method: string}[]} The unfinished calls, except for those of watches. */
    #waiting() {
        return [...this.#unfinished.values()].map(({ call }) => call).filter(({ method }) => !WATCHES.includes(method));
    }

    /**
     * @param {{number: number, method: string}[]} calls
     * @param {string} reason
     */
    #timeOut(calls, reason) {
        for (const { number, method } of calls) {
            const advice = WRITES.includes(method) ? ". The write may still take effect: read the record before you repeat it" : "";
            this.#unfinished.get(number).reject(new DOMException(reason + advice, "TimeoutError"));
            this.#unfinished.delete(number);
        }
    }

    #send(call) {
        this.#requests.postMessage({ ...call, owner: this.#owner });
    }

    /** Receives questions, tokens, invites and what owners announce, and ignores the calls of other tabs. */
    #onRequest({ isQuestion, isRunning, newOwner, frozenOwner, newToken, newInvite, isErased }) {
        if (isErased) return this.close("the page has erased the copy of this database");
        if (newInvite !== undefined) this.#candidate.setInvite(newInvite);
        if (newToken !== undefined) this.#candidate.setToken(newToken);
        if (isQuestion) this.#announce();
        if (isRunning) this.#watchdog.reset();
        if (frozenOwner) this.#onFrozenOwner(frozenOwner);
        if (!newOwner || newOwner === this.#owner) return;
        this.#owner = newOwner;
        for (const { call } of this.#unfinished.values()) this.#send(call);
    }

    /** The workers of earlier releases do not name the owner. */
    #onAnswer({ number, value, error, owner = this.#owner }) {
        const call = this.#unfinished.get(number);
        // A watch would repeat or skip changes if it took the answer of a former owner.
        if (!call || owner !== this.#owner) return;
        this.#watchdog.reset();
        this.#unfinished.delete(number);
        if (error === undefined) call.resolve(value);
        else call.reject(new Error(error));
    }
}
