// @ts-check
// The calls of this tab to the worker that owns the database.

import { Candidate } from "../candidate.js";
import { SILENCE_MAX_S, Watchdog } from "../watchdog.js";
import { failure, timeout } from "./errors.js";

const WRITES = ["put", "putAll", "insert", "update", "editText", "remove", "removeAll"];
/** The writes that an owner cannot recognise as repeated. A second run would undo the writes that others have made since the first. */
const BULK_WRITES = ["putAll", "removeAll"];
/** The calls that wait for a change, for any time. */
const WATCHES = ["nextChanges", "nextList", "nextResult", "endWatch"];

/**
 * @typedef {{tab: string, number: number, method: string, values: string, isRepeated?: boolean}} Call
 * @typedef {{number: number, value?: unknown, error?: string, code?: string}} Answer
 * @typedef {import("../candidate.js").Settings} Settings
 */

export class Calls {
    tab = crypto.randomUUID();
    #settings;
    #candidate;
    #watchdog;
    #requests;
    #answers;
    /** @type {string | null} The id of the worker that owns the database. */
    #owner = null;
    /** The owners of 0.1.2 take one call per message. */
    #takesLists = false;
    #isOpen = false;
    /** @type {Map<number, {call: Call, resolve: (value: any) => void, reject: (error: Error) => void}>} By number. */
    #unfinished = new Map();
    /** @type {Call[]} They are sent together, so that their writes share a commit. */
    #unsent = [];
    #lastNumber = 0;
    /** The number of the last call that was sent to an owner. */
    #lastSent = 0;
    /** Releases the lock of this tab, and removes its listeners. Its reason is the error of all calls. */
    #closing = new AbortController();

    /**
     * @param {Settings} settings
     * @param {import("../candidate.js").Page} page
     */
    constructor(settings, page) {
        const { name } = settings;
        const ownName = `${name}/${this.tab}`;
        this.#settings = settings;
        this.#requests = new BroadcastChannel(name);
        this.#requests.onmessage = ({ data }) => this.#onRequest(data);
        this.#answers = new BroadcastChannel(ownName);
        // The workers of earlier releases send one answer, and the first ones do not name the owner.
        const onAnswers = (/** @type {MessageEvent} */ { data }) => this.#onAnswers(data.answers ?? [data], data.owner ?? this.#owner);
        this.#answers.onmessage = onAnswers;
        this.#candidate = new Candidate(settings, page, {
            onServing: () => this.#announce(),
            onAnswers,
            onFailure: ({ code, message }) => this.#onFailure(failure(code, message)),
            onWithdrawn: (frozenOwner) => this.#broadcast({ frozenOwner }),
        });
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
            if (signal.aborted) return;
            globalThis.document?.addEventListener("freeze", () => this.#candidate.withdraw(), { signal });
            globalThis.document?.addEventListener("resume", () => this.#join(), { signal });
            this.#join();
            return closed;
        });
    }

    /** Aborts when the database is closed. */
    get signal() {
        return this.#closing.signal;
    }

    /** Waits for an owner whose user, options and schema are those of this tab. The token of this tab is the newest one. */
    async open() {
        const closed = new Promise((_, reject) => this.signal.addEventListener("abort", () => reject(this.signal.reason)));
        await Promise.race([this.#candidate.loaded, closed]);
        const usesOtherToken = await this.#compare(this.#settings.token);
        this.#isOpen = true;
        if (usesOtherToken) await this.setToken(this.#settings.token ?? "");
    }

    /** @param {string} [token] Returns whether the owner uses another one. */
    #compare(token) {
        const { user, copy, scoped } = this.#settings;
        return this.make("open", user, { hasCopy: copy !== undefined, scoped, schema: this.#candidate.schema, token });
    }

    /**
     * Makes a call. If its owner ends before it answers, the next owner gets the call, too, unless it is a bulk write. That owner
     * refuses a write that could count twice.
     *
     * @type {(method: string, ...values: unknown[]) => Promise<any>}
     */
    make = (method, ...values) =>
        new Promise((resolve, reject) => {
            this.signal.throwIfAborted();
            // As text, since the page may change the values before the call is sent again.
            const call = { tab: this.tab, number: ++this.#lastNumber, method, values: JSON.stringify(values) };
            this.#unfinished.set(call.number, { call, resolve, reject });
            if (this.#unsent.push(call) === 1) queueMicrotask(() => this.#send());
        });

    /** @param {string} token All tabs store it, since each one may be the next owner. */
    setToken(token) {
        if (!this.signal.aborted) this.#broadcast({ newToken: token });
        return this.make("setToken", token);
    }

    /** @param {string} invite All tabs store it, after the owner has accepted it. */
    async setInvite(invite) {
        await this.make("setInvite", invite);
        if (this.signal.aborted) return;
        if (this.#settings.copy !== undefined) localStorage.setItem(this.#settings.name, invite);
        this.#broadcast({ newInvite: invite });
    }

    /** @param {unknown} error */
    close(error) {
        if (this.signal.aborted) return;
        this.#candidate.close();
        this.#watchdog.stop();
        this.#requests.close();
        this.#answers.close();
        this.#closing.abort(error);
        this.#fail([...this.#unfinished.keys()], () => this.signal.reason);
    }

    #join() {
        this.#candidate.compete();
        this.#requests.postMessage({ isQuestion: true });
    }

    /** Tells all tabs if this one is the owner. */
    #announce() {
        const newOwner = this.#candidate.servingOwner;
        if (newOwner) this.#broadcast({ newOwner, takesLists: true });
    }

    /** @param {object} message A channel does not deliver it to its sender. */
    #broadcast(message) {
        this.#requests.postMessage(message);
        this.#onRequest(message);
    }

    /** @param {Error} error Why the worker of this tab cannot own the database now. The candidate tries again. */
    #onFailure(error) {
        if (!this.#isOpen) return this.close(error);
        // An earlier owner may have made these writes.
        const unknown = `${error.message}. The write may still take effect: read the record before you repeat it`;
        this.#fail(this.#waiting(), (method) => (WRITES.includes(method) ? timeout(unknown) : error));
    }

    /** @param {string} owner */
    #onFrozenOwner(owner) {
        if (owner !== this.#owner) return;
        this.#owner = null;
        if (this.#settings.copy !== undefined) return;
        // The frozen worker may still send these writes. Only a copy detects each repeated write.
        const writes = this.#waiting((method) => WRITES.includes(method));
        this.#timeOut(writes, "the browser has frozen the tab with the connection");
    }

    #onSilence() {
        const reason = `the tab that has the database open has not responded for ${SILENCE_MAX_S} s: show or close that tab`;
        this.#timeOut(this.#waiting(), reason);
    }

    /** Returns the numbers of the unfinished calls, by default except for those of watches. */
    #waiting(isWanted = (/** @type {string} */ method) => !WATCHES.includes(method)) {
        return [...this.#unfinished.values()].filter(({ call }) => isWanted(call.method)).map(({ call }) => call.number);
    }

    /**
     * @param {number[]} numbers
     * @param {string} reason
     */
    #timeOut(numbers, reason) {
        const advice = ". The write may still take effect: read the record before you repeat it";
        this.#fail(numbers, (method) => timeout(WRITES.includes(method) ? reason + advice : reason));
    }

    /**
     * @param {number[]} numbers
     * @param {(method: string) => Error} error
     */
    #fail(numbers, error) {
        for (const number of numbers) {
            const unfinished = this.#unfinished.get(number);
            this.#unfinished.delete(number);
            unfinished?.reject(error(unfinished.call.method));
        }
    }

    #send() {
        const calls = this.#unsent.splice(0);
        const owner = this.#owner;
        if (!owner || calls.length === 0 || this.signal.aborted) return;
        this.#lastSent = this.#lastNumber;
        if (this.#takesLists) (this.#candidate.portTo(owner) ?? this.#requests).postMessage({ owner, tab: this.tab, calls });
        else calls.forEach((call) => this.#requests.postMessage({ ...call, owner }));
    }

    /** @param {any} message A question, a token, an invite or what an owner announces. The calls of other tabs are ignored. */
    #onRequest({ isQuestion, isRunning, newOwner, takesLists, frozenOwner, newToken, newInvite, isErased, isDeleted }) {
        if (isErased) return this.close(failure("Closed", "the page has erased the copy of this database"));
        if (isDeleted) return this.close(failure("Closed", "the browser has deleted the copy of this database: load the page again"));
        if (newInvite !== undefined) this.#settings.invite = newInvite;
        if (newToken !== undefined) this.#settings.token = newToken;
        if (isQuestion) this.#announce();
        if (isRunning) this.#watchdog.reset();
        if (frozenOwner) this.#onFrozenOwner(frozenOwner);
        if (newOwner && newOwner !== this.#owner) this.#onOwner(newOwner, Boolean(takesLists));
    }

    /**
     * @param {string} owner
     * @param {boolean} takesLists
     */
    #onOwner(owner, takesLists) {
        const interrupted = this.#waiting((method) => BULK_WRITES.includes(method)).filter((number) => number <= this.#lastSent);
        this.#timeOut(interrupted, "the database was opened again during this call, which may have changed only some records");

        const unfinished = [...this.#unfinished.values()].map(({ call }) => ({ ...call, isRepeated: call.number <= this.#lastSent }));
        this.#owner = owner;
        this.#takesLists = takesLists;
        this.#unsent = [];
        // While this tab was frozen, one with another release of the app may have become the owner. It then refuses all later calls.
        if (this.#isOpen) this.#compare().catch((error) => error.code === "OtherTab" && this.close(error));
        this.#unsent = this.#unsent.concat(unfinished);
        this.#send();
    }

    /**
     * @param {Answer[]} answers
     * @param {string | null} owner
     */
    #onAnswers(answers, owner) {
        // A watch would repeat or skip changes if it took the answer of a former owner.
        if (owner !== this.#owner) return;
        this.#watchdog.reset();
        for (const { number, value, error, code = "Failed" } of answers) {
            if (code === "NotRepeated") {
                this.#timeOut([number], String(error));
                continue;
            }
            const unfinished = this.#unfinished.get(number);
            this.#unfinished.delete(number);
            if (error === undefined) unfinished?.resolve(value);
            else unfinished?.reject(failure(code, error));
        }
    }
}
