// The worker of a tab. While the tab has the lock, it owns the database, and makes the calls of all tabs.

import load, { connect, typescript } from "./netabase.js";
import { openChannel } from "./parts/channel.js";
import { describe, failure } from "./parts/errors.js";
import { checkFile, FileWatch } from "./parts/file_watch.js";
import { LiveList } from "./parts/live_list.js";
import { LiveResult } from "./parts/live_result.js";
import { Login } from "./parts/login.js";
import { READS, SINGLE_WRITES, WRITES, writtenType } from "./parts/methods.js";
import { Order } from "./parts/order.js";
import { outdated, parseRelease, releaseMismatch } from "./parts/release.js";
import { WritesByType } from "./parts/running_writes.js";

/** After these errors, the copy has stopped. */
const FILE_FAILURES = ["Storage", "NotDurable", "ShutDown"];

// Every tab loads the module at once, since the network may be gone when it becomes the owner.
const loaded = load().then(() => parseRelease(typescript()));
loaded.then(
    (release) => postMessage(release),
    (error) => postMessage({ failure: { code: "Unavailable", message: `the WebAssembly module did not load: ${error.message}` } }),
);

/** @type {Promise<object> | undefined} The connection. It remains while another tab owns the database. */
let opened;
/** @type {string | undefined} */
let openedInvite;
/** @type {FileWatch | undefined} */
let fileWatch;
/** @type {AbortController | undefined} Ends the current ownership. */
let ownership;
/** @type {{owner: string, sessions: Map<string, Session>} | undefined} While this worker accepts calls. */
let service;

// The tab sends an id and a port for its own calls when it gets the lock, and `null` when it has released the lock.
onmessage = async ({ data: { owner, name, mustRetire, ...settings }, ports: [ownTab] }) => {
    if (mustRetire) return retire();
    service = undefined;
    ownership?.abort();
    if (!owner) return;
    const { signal } = (ownership = new AbortController());
    const requests = openChannel(name);
    signal.addEventListener("abort", () => [requests, ownTab].forEach((channel) => channel.close()));
    // The page cannot give this answer: Chromium delivers messages to a frozen page, but not to its worker.
    requests.addEventListener("message", ({ data }) => {
        if (data.isQuestion) requests.postMessage({ isRunning: true, serving: service?.owner ?? null });
    });
    try {
        const connection = await (opened ??= open(settings));
        // The invite and the token may have changed while another tab was the owner.
        if (settings.invite !== openedInvite) await connection.setInvite(settings.invite).catch(() => {});
        const current = { ...settings, ...(await loaded) };
        if (!signal.aborted) serve({ name, owner, requests, ownTab, signal }, connection, current);
    } catch (error) {
        postMessage({ failure: describe(error) });
    }
};

/** @param {import("./candidate.js").Settings} settings */
async function open({ invite, offered, secret, token, copy, isInMemory, scoped, user, acceptRestoredCluster, wasOpen, ...keys }) {
    openedInvite = invite;
    await loaded;
    if (copy !== undefined) {
        // A page in the cache has missed `eraseCopy`. Back must not download the records again after a logout.
        if (wasOpen) await checkFile(copy);
        // The previous worker ends a moment after its tab has released the database. Until then, it has the file, and this lock.
        await new Promise((granted, refused) => {
            navigator.locks.request(`netabase-file/${copy}`, () => new Promise(() => granted())).catch(refused);
        });
    }

    const { encryptionKey, previousKey } = keys;
    const connection = await connect(invite, token, copy, scoped, user, acceptRestoredCluster, offered, secret, isInMemory, encryptionKey, previousKey);
    if (copy !== undefined) fileWatch = new FileWatch(copy);
    return connection;
}

/**
 * Answers the calls of all tabs, until the signal aborts.
 *
 * @param {{name: string, owner: string, requests: BroadcastChannel, ownTab: MessagePort, signal: AbortSignal}} ownership
 * @param {object} connection
 * @param {import("./candidate.js").Settings & import("./parts/release.js").Release} settings
 */
function serve({ name, owner, requests, ownTab, signal }, connection, settings) {
    const sessions = new Map();
    const login = new Login(connection, settings, signal);
    const onCall = ({ data: call, target }) => {
        // A call to an earlier owner is sent again after the announcement.
        if (!service || call.owner !== owner) return;
        const tabName = `${name}/${call.tab}`;
        if (!call.calls) return refuseOldTab(tabName, owner, call.number);
        if (!sessions.has(tabName)) {
            const session = new Session(connection, login, owner, target === ownTab ? ownTab : new BroadcastChannel(tabName), settings);
            sessions.set(tabName, session);
            const end = () => {
                session.end();
                sessions.delete(tabName);
            };
            // The tab has this lock until it ends.
            if (settings.isAlone) signal.addEventListener("abort", end);
            else navigator.locks.request(tabName, { signal }, () => {}).then(end, end);
        }
        fileWatch?.onMessage();
        for (const each of call.calls) sessions.get(tabName).answer(each);
    };
    requests.onmessage = ownTab.onmessage = onCall;
    service = { owner, sessions };
    postMessage({ serving: owner });
}

/**
 * Tells a tab of Netabase 0.1 why it cannot use this worker. Such a tab sends one call per message, and expects its answer likewise.
 *
 * @param {string} tabName
 * @param {string} owner
 * @param {number} number
 */
function refuseOldTab(tabName, owner, number) {
    const { code, message } = describe(outdated());
    const answers = new BroadcastChannel(tabName);
    answers.postMessage({ owner, number, code, error: message });
    answers.close();
}

/** Prepares the end of this worker. Without it, the writes of other tabs could have an unknown outcome. */
async function retire() {
    const { sessions } = service;
    service = undefined;
    await Promise.all([...sessions.values()].map((session) => session.retire()));
    postMessage({ hasRetired: true });
}

/** Makes the calls of one tab. */
class Session {
    #connection;
    #login;
    #owner;
    /** Those of the tab that owns the database. */
    #settings;
    /** @type {Error | undefined} Why this tab cannot use the connection. */
    #mismatch;
    /** @type {Map<string, Order>} By record type. */
    #orders = new Map();
    #unsent = [];
    /** The highest number of a call so far. */
    #lastReceived = 0;
    /** @type {Set<Promise<void>>} Each one resolves when a write has its answer. */
    #writes = new Set();
    /** The same by record type. */
    #typeWrites = new WritesByType();
    /** `null` after the end. */
    #answers;
    /** The watches by id. Each one is a promise of an object with `next` and `end`. */
    #watches = new Map();

    constructor(connection, login, owner, answers, settings) {
        this.#login = login;
        this.#settings = settings;
        this.#connection = connection;
        this.#owner = owner;
        this.#answers = answers;
    }

    answer(call) {
        this.#lastReceived = Math.max(this.#lastReceived, call.number);
        const values = JSON.parse(call.values);
        const answered = this.#answer({ ...call, values });
        if (!WRITES.includes(call.method)) return;
        this.#typeWrites.of(writtenType(call.method, values)).add(answered);
        this.#writes.add(answered);
        answered.finally(() => this.#writes.delete(answered));
    }

    async retire() {
        await Promise.all(this.#writes);
        this.#answers?.postMessage({ owner: this.#owner, answers: this.#unsent.splice(0), lastReceived: this.#lastReceived });
    }

    async #answer({ number, method, values, isRepeated }) {
        const answer = { number };
        try {
            if (this.#mismatch) throw this.#mismatch;
            answer.value = await this.#makeAsUser(method, values, isRepeated);
        } catch (error) {
            ({ message: answer.error, code: answer.code } = describe(error));
        }

        if (this.#settings.copy !== undefined && FILE_FAILURES.includes(answer.code)) {
            // After the tabs have got the errors, they send their other calls to a new worker.
            setTimeout(() => postMessage({ mustReopen: true }), 100);
            if (answer.code === "ShutDown") return;
        }
        if (this.#unsent.push(answer) === 1) queueMicrotask(() => this.#sendAnswers());
    }

    #sendAnswers() {
        this.#answers?.postMessage({ owner: this.#owner, answers: this.#unsent.splice(0) });
    }

    end() {
        this.#login.remove(this);
        this.#answers.close();
        this.#answers = null;
        for (const id of this.#watches.keys()) this.#endWatch(id);
    }

    /** Makes a call only with the rights of the user of this tab. */
    async #makeAsUser(method, values, isRepeated) {
        if (method === "open") return this.#compare(...values);
        this.#checkRights();

        const token = this.#login.token;
        const make = async () => this.#make(method, values, isRepeated);
        const value = await make().catch((error) => {
            if (error.code !== "LoginRefused") throw error;
            this.#login.onRefused();
            // A watch starts again by itself, and a bulk write may have changed some records.
            if (this.#login.token === token || ![...READS, ...SINGLE_WRITES].includes(method)) throw error;
            this.#checkRights();
            return make();
        });

        // Another tab may have logged in while a read or a watch was waiting.
        if (READS.includes(method) || method.startsWith("next")) this.#checkRights();
        return value;
    }

    #checkRights() {
        if (this.#login.excludes(this)) {
            // No page gets this error: its tab moves to another connection.
            throw (this.#mismatch = failure("OtherToken", "another tab has this database open with another token: reload this tab"));
        }
    }

    #make(method, values, isRepeated) {
        if (isRepeated && SINGLE_WRITES.includes(method) && !this.#connection.detectsRepetitions(values[1])) {
            throw failure("NotRepeated", "the tab with the connection has ended during this call");
        }

        switch (method) {
            case "setToken":
                return this.#login.replace(this, values[0]);
            case "put":
            case "insert":
            case "saveChanges":
                return this.#write(method, values, values[1], () => this.#connection.keyOf(values[1], values[2]));
            case "update":
            case "editText":
            case "remove":
                return this.#write(method, values, values[1], () => values[2]);
            case "putAll":
            case "removeAll":
            case "restore":
            case "restoreFromTrash":
            case "move":
            case "importAll":
            case "undo":
                return this.#write(method, values, values[0]);
            case "scopes":
            case "synced":
                return this.#afterWrites().then(() => this.#connection[method]());
            case "syncStatus":
                return this.#afterWrites().then(() => this.#connection.nextSyncStatus(null));
            case "nextChanges":
                return this.#nextChanges(...values);
            case "nextList":
                return this.#nextList(...values);
            case "nextResult":
                return this.#nextResult(...values);
            case "endWatch":
                return this.#endWatch(...values);
            default: // the other methods of `Connection`
                if (!READS.includes(method)) return this.#connection[method](...values);
                return this.#order(values[0]).run("read", undefined, () => this.#connection[method](...values));
        }
    }

    /** Fails unless another tab can share this connection. Returns whether it has another token. */
    #compare(user, theirs) {
        const ours = this.#settings;
        let reason;
        if ((user ?? null) !== (ours.user ?? null)) {
            reason = "for another user: use another `name` for each user";
        } else if ((theirs.hasCopy && ours.copy === undefined) || theirs.scoped !== ours.scoped) {
            reason = "with another value of `offline` or `scoped`: use the same one, or another `name`";
        } else if (ours.keyHash !== undefined && theirs.keyHash !== ours.keyHash) {
            const advice = "check `encryptionKey`. To change it, close the other tabs first";
            throw (this.#mismatch = failure("WrongKey", `another tab has this database open with another key: ${advice}`));
        } else if (theirs.keyHash !== undefined && ours.keyHash === undefined) {
            reason = "without `encryptionKey`: close that tab";
        } else {
            this.#mismatch = releaseMismatch(ours, theirs);
            if (this.#mismatch) throw this.#mismatch;

            const current = this.#login.token;
            this.#login.add(this, theirs.token);
            this.#checkRights();
            return theirs.token !== current;
        }
        throw (this.#mismatch = failure("OtherTab", `another tab has this database open ${reason}`));
    }

    #write(method, values, type, keyOf) {
        // A key has several spellings. Treating two keys as one only makes their writes wait.
        const nameOf = keyOf && (() => JSON.stringify(keyOf()).replace(/[^\p{L}\p{N},]/gu, "").toLowerCase());
        // The check runs in parallel with the write, and delays only its result.
        const checked = fileWatch?.check();
        const write = () => this.#connection[method](...values);
        return this.#order(type).run(keyOf && "write", nameOf, write).finally(() => checked);
    }

    #afterWrites() {
        return Promise.all([...this.#orders.values()].map((order) => order.ended()));
    }

    #order(type) {
        if (!this.#orders.has(type)) this.#orders.set(type, new Order());
        return this.#orders.get(type);
    }

    /** Returns the next changes. Starts the watch if this owner does not have it: after the last change that the tab has. */
    async #nextChanges(id, type, query, last) {
        if (!this.#watches.has(id)) {
            const watch = this.#connection.watch(type, { ...query, after: last ? last.record : query.after }, last?.cursor);
            this.#watches.set(id, watch);
            // The changes after `last` may be discarded, or unknown to the member that is used now.
            if (last && (await watch.then(() => false, ({ code }) => !["Unavailable", "LoginRefused"].includes(code)))) {
                this.#watches.delete(id);
                return [{ missed: true }];
            }
        }
        return (await this.#watches.get(id)).next();
    }

    async #nextList(id, type, query, request) {
        if (!this.#watches.has(id)) {
            this.#watches.set(id, this.#connection.live(type, query).then((live) => new LiveList(live, this.#typeWrites.of(type))));
        }
        const list = await this.#watches.get(id);
        return request ? list.nextEdits(request) : list.nextRecords();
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
