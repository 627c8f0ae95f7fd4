// The worker of a tab. While the tab has the lock, it owns the database, and makes the calls of all tabs.

import load, { connect } from "./netabase.js";

/** @type {Promise<object> | undefined} The connection. It remains while another tab owns the database. */
let opened;
/** @type {string | undefined} */
let openedInvite;
/** @type {AbortController | undefined} Ends the current ownership. */
let ownership;

// The tab sends an id when it gets the lock, and `null` when it has released the lock.
onmessage = async ({ data: { owner, name, ...settings } }) => {
    ownership?.abort();
    if (!owner) return;
    const { signal } = (ownership = new AbortController());
    const requests = new BroadcastChannel(name);
    signal.addEventListener("abort", () => requests.close());
    // The page cannot give this answer: Chromium delivers messages to a frozen page, but not to its worker.
    requests.addEventListener("message", ({ data }) => data.isQuestion && requests.postMessage({ isRunning: true }));
    try {
        const connection = await (opened ??= open(settings));
        // The invite and the token may have changed while another tab was the owner.
        if (settings.invite !== openedInvite) await connection.setInvite(settings.invite).catch(() => {});
        if (!signal.aborted) connection.setToken(settings.token ?? "");
        if (!signal.aborted) serve({ name, owner, requests, signal }, connection, settings.user);
    } catch (error) {
        postMessage({ failure: error.message });
    }
};

/** @param {{invite: string, token?: string, copy?: string, scoped?: boolean, user?: string, acceptRestoredCluster?: boolean}} settings */
async function open({ invite, token, copy, scoped, user, acceptRestoredCluster }) {
    openedInvite = invite;
    await load();
    if (copy !== undefined) {
        // The previous worker ends a moment after its tab has released the database. Until then, it has the file, and this lock.
        await new Promise((granted, refused) => {
            navigator.locks.request(`netabase-file/${copy}`, () => new Promise(() => granted())).catch(refused);
        });
    }
    return connect(invite, token, copy, scoped, user, acceptRestoredCluster);
}

/**
 * Answers the calls of all tabs, until the signal aborts.
 *
 * @param {{name: string, owner: string, requests: BroadcastChannel, signal: AbortSignal}} ownership
 * @param {object} connection
 * @param {string | undefined} user
 */
function serve({ name, owner, requests, signal }, connection, user) {
    const sessions = new Map();
    requests.onmessage = ({ data: call }) => {
        // A call to an earlier owner is sent again after the announcement.
        if (call.owner !== owner) return;
        const tabName = `${name}/${call.tab}`;
        if (!sessions.has(tabName)) {
            const session = new Session(connection, owner, new BroadcastChannel(tabName), user);
            sessions.set(tabName, session);
            const end = () => {
                session.end();
                sessions.delete(tabName);
            };
            // The tab has this lock until it ends.
            navigator.locks.request(tabName, { signal }, () => {}).then(end, end);
        }
        sessions.get(tabName).answer(call);
    };
    postMessage({ serving: owner });
}

/** Makes the calls of one tab. */
class Session {
    #connection;
    #owner;
    /** The user to whom the copy belongs, or `null`. */
    #user;
    /** `null` after the end. */
    #answers;
    /** The watches by id. Each one is a promise of an object with `next` and `end`. */
    #watches = new Map();

    constructor(connection, owner, answers, user = null) {
        this.#user = user;
        this.#connection = connection;
        this.#owner = owner;
        this.#answers = answers;
    }

    async answer({ number, method, values }) {
        try {
            const value = await this.#make(method, JSON.parse(values));
            this.#answers?.postMessage({ owner: this.#owner, number, value });
        } catch (error) {
            this.#answers?.postMessage({ owner: this.#owner, number, error: error.message });
        }
    }

    end() {
        this.#answers.close();
        this.#answers = null;
        for (const id of this.#watches.keys()) this.#endWatch(id);
    }

    #make(method, values) {
        switch (method) {
            case "open":
                // The copy itself checks only the user of the tab that has opened it.
                if ((values[0] ?? null) === this.#user) return null;
                throw new Error("another tab has this database open for another user: use another `name` for each user");
            case "nextChanges":
                return this.#nextChanges(...values);
            case "nextList":
                return this.#nextList(...values);
            case "nextResult":
                return this.#nextResult(...values);
            case "endWatch":
                return this.#endWatch(...values);
            default: // the other methods of `Connection`
                return this.#connection[method](...values);
        }
    }

    /** Returns the next changes. Starts the watch if this owner does not have it: after the last change that the tab has. */
    async #nextChanges(id, type, query, last) {
        if (!this.#watches.has(id)) {
            const watch = this.#connection.watch(type, { ...query, after: last?.record }, last?.cursor);
            this.#watches.set(id, watch);
            // The changes after `last` may be discarded, or unknown to the member that is used now.
            if (last && (await watch.catch(() => null)) === null) {
                this.#watches.delete(id);
                return [{ missed: true }];
            }
        }
        return (await this.#watches.get(id)).next();
    }

    async #nextList(id, type, query) {
        if (!this.#watches.has(id)) this.#watches.set(id, this.#connection.live(type, query));
        return (await this.#watches.get(id)).next();
    }

    /**
     * @param {string} id
     * @param {"scopes" | "refusedWrites"} method
     * @param {unknown[]} values
     */
    async #nextResult(id, method, ...values) {
        if (!this.#watches.has(id)) {
            const read = () => this.#connection[method](...values);
            this.#watches.set(id, Promise.resolve(new LiveResult(this.#connection.scopeEvents(), read)));
        }
        return (await this.#watches.get(id)).next();
    }

    #endWatch(id) {
        // Without a start, there is nothing to end.
        this.#watches.get(id)?.then((watch) => watch.end(), () => {});
        this.#watches.delete(id);
    }
}

/** Repeats a read after each event, and returns the results that differ from the previous one. */
class LiveResult {
    #events;
    #read;
    /** @type {string | undefined} The previous result, as JSON. */
    #previous;

    /**
     * @param {{next: () => Promise<true | undefined>, end: () => void}} events They start before the first read.
     * @param {() => Promise<unknown>} read
     */
    constructor(events, read) {
        this.#events = events;
        this.#read = read;
    }

    /** Returns `undefined` after the end. */
    async next() {
        while (this.#previous === undefined || (await this.#events.next())) {
            const result = await this.#read();
            const json = JSON.stringify(result);
            if (json === this.#previous) continue;
            this.#previous = json;
            return result;
        }
    }

    end() {
        this.#events.end();
    }
}
