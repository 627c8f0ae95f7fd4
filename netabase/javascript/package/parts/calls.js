// @ts-check
// The calls of this tab to the worker that owns the database.

import { Candidate } from "../candidate.js";
import { SILENCE_MAX_S, Watchdog } from "../watchdog.js";
import { failure, timeout, withCallName } from "./errors.js";
import { followsToken, namesUser } from "./login.js";

const WRITES = ["put", "putAll", "insert", "update", "editText", "saveChanges", "remove", "removeAll", "restore", "importAll"];
/** The writes that an owner cannot recognise as repeated. A second run would undo the writes that others have made since the first. */
const BULK_WRITES = ["putAll", "removeAll", "restore", "importAll"];
/** The calls that wait for a change, for any time. */
const WATCHES = ["nextChanges", "nextList", "nextResult", "nextSyncStatus", "endWatch"];

/**
 * @typedef {{tab: string, number: number, method: string, values: string, isRepeated?: boolean}} Call
 * @typedef {{number: number, value?: unknown, error?: string, code?: string}} Answer
 * @typedef {import("../candidate.js").Settings} Settings
 */

/** @type {Set<Settings>} Those of the open databases of this page. */
const openSettings = new Set();

export class Calls {
    tab = crypto.randomUUID();
    #settings;
    #candidate;
    #watchdog;
    /** Reaches all tabs with this `name`, whichever connection they use. */
    #allTabs;
    /** @type {BroadcastChannel | undefined} Reaches the tabs and the owner of one connection. */
    #requests;
    /** Ends the use of that connection. */
    #leave = () => {};
    /** How often this tab has moved to another connection. */
    #moves = 0;
    /** The token of this tab. The settings have the newest one of its user. */
    #token;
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
    /** Removes the listeners of this tab. Its reason is the error of all calls. */
    #closing = new AbortController();

    /**
     * @param {Settings} settings
     * @param {import("../candidate.js").Page} page
     */
    constructor(settings, page) {
        this.#settings = settings;
        this.#token = settings.token ?? "";
        openSettings.add(settings);
        this.#allTabs = new BroadcastChannel(settings.name);
        this.#allTabs.onmessage = ({ data }) => this.#onNotice(data);
        this.#candidate = new Candidate(settings, page, {
            onServing: () => this.#announce(),
            onAnswers: ({ data }) => this.#onAnswers(data),
            onFailure: ({ code, message }) => this.#onFailure(failure(code, message)),
            onWithdrawn: (frozenOwner) => this.#broadcast({ frozenOwner }),
        });
        this.#watchdog = new Watchdog(() => settings.name, {
            // The worker of this tab may take long to load, and is frozen only together with the tab.
            isWaiting: () => !this.#candidate.hasLock && this.#waiting().length > 0,
            ask: () => this.#requests?.postMessage({ isQuestion: true }),
            onSilence: () => this.#onSilence(),
        });

        const { signal } = this.#closing;
        globalThis.document?.addEventListener("freeze", () => this.#candidate.withdraw(), { signal });
        globalThis.document?.addEventListener("resume", () => this.#join(), { signal });
        this.#enter();
    }

    /** Aborts when the database is closed. */
    get signal() {
        return this.#closing.signal;
    }

    /** Waits for an owner whose user, options and schema are those of this tab. */
    async open() {
        const closed = new Promise((_, reject) => this.signal.addEventListener("abort", () => reject(this.signal.reason)));
        await Promise.race([this.#candidate.loaded, closed]);
        // An owner of 0.1.3 only reports another token, and does not refuse it.
        let usesOtherToken;
        while ((usesOtherToken = await this.#compare()) && !namesUser(this.#settings)) this.#move();
        this.#isOpen = true;
        if (usesOtherToken && this.#token !== "") await this.setToken(this.#token);
    }

    /** Returns whether the owner uses another token. */
    #compare() {
        return this.make("open", ...this.#description());
    }

    #description() {
        const { user, copy, scoped } = this.#settings;
        return [user, { hasCopy: copy !== undefined, scoped, schema: this.#candidate.schema, token: this.#token }];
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

    /** @param {string} token The other tabs of this user store it, since each one may be the next owner. */
    setToken(token) {
        this.signal.throwIfAborted();
        const { name, user } = this.#settings;
        const replaced = this.#token;
        this.#token = this.#settings.token = token;

        // Tabs without a token take no part in a login. The owner keeps the connection, and the other side moves.
        const mustMove = replaced === "" && token !== "" && !namesUser(this.#settings) && !this.#candidate.hasLock;
        if (mustMove) this.#move();
        else this.#allTabs.postMessage({ renewal: { token, replaced, user, name, isNamed: namesUser(this.#settings) } });
        // For the tabs of earlier releases.
        if (namesUser(this.#settings)) this.#allTabs.postMessage({ newToken: token, isDuplicate: true });
        return this.make("setToken", token);
    }

    /** @param {string} invite All tabs store it, after the owner has accepted it. */
    async setInvite(invite) {
        await this.make("setInvite", invite);
        if (this.signal.aborted) return;
        if (this.#settings.copy !== undefined) localStorage.setItem(this.#settings.name, invite);
        this.#settings.invite = invite;
        this.#allTabs.postMessage({ newInvite: invite, name: this.#settings.name });
    }

    /** @param {unknown} error */
    close(error) {
        if (this.signal.aborted) return;
        this.#candidate.close();
        this.#watchdog.stop();
        this.#allTabs.close();
        this.#leave();
        openSettings.delete(this.#settings);
        this.#closing.abort(error);
        this.#fail([...this.#unfinished.keys()], () => this.signal.reason);
    }

    /** Starts to use the connection that the settings name. */
    #enter() {
        const { name } = this.#settings;
        const ownName = `${name}/${this.tab}`;
        const left = new AbortController();
        this.#leave = () => left.abort();

        // When the lock is free, the owner ends the watches of this tab.
        navigator.locks.request(ownName, () => {
            if (left.signal.aborted) return;
            const answers = new BroadcastChannel(ownName);
            answers.onmessage = ({ data }) => this.#onAnswers(data);
            this.#requests = new BroadcastChannel(name);
            this.#requests.onmessage = ({ data }) => this.#onRequest(data);

            return new Promise((release) => {
                left.signal.addEventListener("abort", () => {
                    answers.close();
                    this.#requests?.close();
                    this.#requests = undefined;
                    release(undefined);
                });
                this.#join();
            });
        });
    }

    /** Leaves a connection with another token. This tab shares the next one, owns it, or moves again. */
    #move() {
        // The owner continues, and may still send these writes.
        const sent = this.#waiting((method) => WRITES.includes(method)).filter((number) => number <= this.#lastSent);
        this.#timeOut(sent, "this tab has moved to another connection, since another tab has another token");
        this.#owner = null;
        this.#candidate.withdraw();
        this.#leave();

        // Two connections with one key would be one client for the members.
        const settings = this.#settings;
        const sharesKey = [...openSettings].some((other) => other !== settings && other.secret === settings.secret);
        if (sharesKey) settings.secret = crypto.getRandomValues(new Uint8Array(32));

        settings.name = `${++this.#moves}/${this.#allTabs.name}`;
        this.#enter();
    }

    #join() {
        if (!this.#requests) return;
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
        this.#requests?.postMessage(message);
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
        if (this.#takesLists) (this.#candidate.portTo(owner) ?? this.#requests)?.postMessage({ owner, tab: this.tab, calls });
        else calls.forEach((call) => this.#requests?.postMessage({ ...call, owner }));
    }

    /** @param {any} message What applies to all tabs with this `name`. */
    #onNotice({ renewal, newToken, isDuplicate, newInvite, name = this.#allTabs.name, isErased, isDeleted }) {
        if (isErased) return this.close(failure("Closed", "the page has erased the copy of this database"));
        if (isDeleted) return this.close(failure("Closed", "the browser has deleted the copy of this database: load the page again"));
        if (renewal) this.#onRenewal(renewal);

        // A tab of an earlier release sends only the token.
        if (newToken !== undefined && !isDuplicate && namesUser(this.#settings)) this.#settings.token = newToken;

        if (newInvite === undefined) return;
        this.#settings.invite = newInvite;
        if (name !== this.#settings.name) this.#forward("setInvite", newInvite);
    }

    /** @param {{token: string, replaced: string, user?: string, name: string, isNamed: boolean}} renewal From another tab. */
    #onRenewal({ token, replaced, user, name, isNamed }) {
        const settings = this.#settings;
        if (user !== settings.user || isNamed !== namesUser(settings)) return;
        if (isNamed) settings.token = token;

        if (followsToken(settings, this.#token, replaced, token)) {
            this.#token = settings.token = token;
            if (name !== settings.name) this.#forward("setToken", token);
        } else if (!isNamed && name === settings.name && this.#token === "" && token !== "") {
            this.#move();
        }
    }

    /**
     * Repeats a call that another tab has made on another connection. If it fails, the next owner finds the value in the settings.
     *
     * @param {string} method
     * @param {string} value
     */
    #forward(method, value) {
        if (this.#candidate.hasLock) this.make(method, value).catch(() => {});
    }

    /** @param {any} message A question, or what an owner announces. The calls of other tabs are ignored. */
    #onRequest({ isQuestion, isRunning, newOwner, takesLists, frozenOwner }) {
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

        // The token may have changed since the first attempt.
        for (const { call } of this.#unfinished.values()) {
            if (call.method === "open") call.values = JSON.stringify(this.#description());
        }
        const unfinished = [...this.#unfinished.values()].map(({ call }) => ({ ...call, isRepeated: call.number <= this.#lastSent }));
        this.#owner = owner;
        this.#takesLists = takesLists;
        this.#unsent = [];
        // While this tab was frozen, one with another release of the app may have become the owner. It then refuses all later calls.
        if (this.#isOpen) this.#compare().catch((error) => error.code === "OtherTab" && this.close(error));
        this.#unsent = this.#unsent.concat(unfinished);
        this.#send();
    }

    /** @param {Answer & {answers?: Answer[], owner?: string}} message */
    #onAnswers(message) {
        // The workers of earlier releases send one answer, and the first ones do not name the owner.
        const { answers = [message], owner = this.#owner } = message;
        // A watch would repeat or skip changes if it took the answer of a former owner.
        if (owner !== this.#owner) return;
        this.#watchdog.reset();
        for (const { number, value, error, code = "Failed" } of answers) {
            if (code === "OtherToken") return this.#move();
            if (code === "NotRepeated") {
                this.#timeOut([number], String(error));
                continue;
            }
            const unfinished = this.#unfinished.get(number);
            this.#unfinished.delete(number);
            if (error === undefined) unfinished?.resolve(value);
            else unfinished?.reject(failure(code, withCallName(error, unfinished.call)));
        }
    }
}
