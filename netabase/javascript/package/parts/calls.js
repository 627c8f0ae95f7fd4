// @ts-check
// The calls of this tab to the worker that owns the database.

import { Candidate, isCurrentOwner } from "../candidate.js";
import { SILENCE_MAX_S, Watchdog } from "../watchdog.js";
import { openChannel } from "./channel.js";
import { earlierCloses } from "./closing.js";
import { erased, failure } from "./errors.js";
import { Line } from "./line.js";
import { checkUserOfCopy, followsToken, namesUser } from "./login.js";
import { BULK_WRITES, WRITES } from "./methods.js";
import { isNewerRelease, outdated } from "./release.js";
import { keepInvite } from "./site_data.js";
import { TokenHistory } from "./token_history.js";
import { Unfinished } from "./unfinished.js";

/**
 * @typedef {import("./unfinished.js").Call} Call
 * @typedef {import("./unfinished.js").Answer} Answer
 * @typedef {import("../candidate.js").Settings} Settings
 */

/** @type {Set<Settings>} Those of the open databases of this page. */
const openSettings = new Set();

export class Calls {
    tab = crypto.randomUUID();
    /** That of the database. The settings have the name of the current connection. */
    name;
    /** @type {(reason: Error) => void} */
    #onReplaced = () => {};
    /** @type {Promise<Error>} Resolves when a newer release asks for the copy. */
    replaced = new Promise((resolve) => (this.#onReplaced = resolve));
    /** Called after each login that this tab takes part in. */
    onLogin = () => {};
    #settings;
    #candidate;
    #watchdog;
    /** Reaches all tabs with this `name`, whichever connection they use. */
    #allTabs;
    #line;
    /** How often this tab has moved to another connection. */
    #moves = 0;
    /** The token of this tab. The settings have the newest one of its user. */
    #token;
    #history;
    /** @type {string | null} The id of the worker that owns the database. */
    #owner = null;
    /** @type {string | undefined} The refusal of an owner with an older release, while this tab waits for it to close. */
    #olderOwner;
    #unfinished = new Unfinished();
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
        this.name = settings.name;
        this.#settings = settings;
        this.#token = settings.token ?? "";
        this.#history = new TokenHistory(settings);
        openSettings.add(settings);
        this.#allTabs = openChannel(settings.name);
        this.#allTabs.onmessage = ({ data }) => this.#onNotice(data);
        this.#candidate = new Candidate(settings, page, {
            onServing: () => this.#announce(),
            onAnswers: ({ data }) => this.#onAnswers(data),
            onFailure: ({ code, message }) => this.#onFailure(failure(code, message)),
            onWithdrawn: (frozenOwner) => this.#broadcast({ frozenOwner }),
        });
        this.#watchdog = new Watchdog(() => settings.name, {
            // The worker of this tab may take long to load, and is frozen only together with the tab.
            isWaiting: () => !settings.isAlone && !this.#candidate.hasLock && this.#unfinished.exceptWatches().length > 0,
            ask: () => this.#line.postMessage({ isQuestion: true }),
            onSilence: () => this.#onSilence(),
        });

        const { signal } = this.#closing;
        globalThis.document?.addEventListener("freeze", () => this.#candidate.withdraw(), { signal });
        globalThis.document?.addEventListener("resume", () => this.#join(), { signal });
        // Only Chromium has those events for a page that it keeps for Back and Forward.
        globalThis.addEventListener("pagehide", ({ persisted }) => persisted && this.#onCached(), { signal });
        globalThis.addEventListener("pageshow", ({ persisted }) => persisted && this.#reenter(), { signal });
        this.#line = this.#enter();
    }

    /** Aborts when the database is closed. */
    get signal() {
        return this.#closing.signal;
    }

    /** Waits for an owner whose user, options and schema are those of this tab. */
    async open() {
        const closed = new Promise((_, reject) => this.signal.addEventListener("abort", () => reject(this.signal.reason)));
        await Promise.race([Promise.all([this.#candidate.loaded, earlierCloses(this.name)]), closed]);
        const usesOtherToken = await this.#compare();
        this.#settings.wasOpen = true;
        if (usesOtherToken && this.#token !== "") await this.setToken(this.#token);
    }

    /** Returns whether the owner uses another token. */
    #compare() {
        return this.make("open", ...this.#description());
    }

    #description() {
        const { user, copy, scoped, keyHash } = this.#settings;
        return [user, { hasCopy: copy !== undefined, scoped, keyHash, ...this.#candidate.release, token: this.#token }];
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
            const call = { number: ++this.#lastNumber, method, values: JSON.stringify(values) };
            this.#unfinished.add({ call, resolve, reject });
            if (this.#unsent.push(call) === 1) queueMicrotask(() => this.#send());
        });

    /** @param {string} token The other tabs of this user store it, since each one may be the next owner. */
    setToken(token) {
        this.signal.throwIfAborted();
        checkUserOfCopy(this.#settings, token);
        const replaced = this.#token;
        if (token === "" && (replaced !== "" || namesUser(this.#settings))) this.#history.onLogout();
        this.#takeToken(token);

        // Tabs without a token take no part in a login. The owner keeps the connection, and the other side moves.
        const mustMove = replaced === "" && token !== "" && !namesUser(this.#settings) && !this.#candidate.hasLock;
        if (mustMove) this.#move();
        else this.#allTabs.postMessage({ renewal: this.#renewalOf(replaced) });
        return this.make("setToken", token);
    }

    /** @param {string} token */
    #takeToken(token) {
        this.#token = token;
        this.#history.replace(token);
        if (token !== "") this.onLogin();
    }

    /** @param {string} replaced */
    #renewalOf(replaced) {
        const { token, user, name } = this.#settings;
        return { token, replaced, user, name };
    }

    /** @param {string} invite All tabs store it, after the owner has accepted it. */
    async setInvite(invite) {
        await this.make("setInvite", invite);
        this.shareInvite(invite, false);
    }

    /** @type {(invite: string, isOtherCluster: boolean) => void} Gives all tabs the invite for the next start. */
    shareInvite(invite, isOtherCluster) {
        if (this.signal.aborted) return;
        if (this.#settings.copy !== undefined) keepInvite(this.#settings.copy, invite);
        this.#allTabs.postMessage({ newInvite: invite, isOtherCluster, name: this.#settings.name });
        this.#candidate.takeInvite(invite, isOtherCluster);
    }

    /** Resolves when the worker of this tab can end without interrupting a write of another one. */
    retire() {
        return this.#candidate.retire();
    }

    /** @param {unknown} error Ends all calls at once. */
    close(error) {
        if (this.signal.aborted) return;
        this.#candidate.close();
        this.#watchdog.stop();
        this.#allTabs.close();
        this.#leave();
        openSettings.delete(this.#settings);
        this.#closing.abort(error);
        this.#unfinished.fail(this.#unfinished.all(), this.signal.reason);
    }

    /** Starts to use the connection that the settings name. */
    #enter() {
        return new Line(this.#settings, {
            onOpen: () => this.#join(),
            onRequest: (message) => this.#onRequest(message),
            onAnswers: (message) => this.#onAnswers(message),
        });
    }

    #leave() {
        this.#owner = null;
        this.#candidate.withdraw();
        this.#line.close();
    }

    #onCached() {
        this.#history.markCurrent();
        this.#candidate.withdraw();
    }

    /** A page in the cache may have lost its locks, its session and any message. So it sends its unfinished calls again. */
    #reenter() {
        if (this.#history.hasMissedLogout) this.#takeToken("");
        this.#allTabs.postMessage({ lastUse: this.#history.lastUse, cachedTab: this.tab });

        this.#leave();
        this.#line = this.#enter();
    }

    /** Leaves a connection with another token or release. This tab shares the next one, owns it, or moves again. */
    #move() {
        // The owner continues, and may still send these writes.
        const reason = "this tab has moved to another connection, since another tab has another token or release";
        this.#unfinished.timeOut(this.#sent(WRITES), reason);
        this.#leave();

        // Two connections with one key would be one client for the members.
        const settings = this.#settings;
        const sharesKey = [...openSettings].some((other) => other !== settings && other.secret === settings.secret);
        if (sharesKey) settings.secret = crypto.getRandomValues(new Uint8Array(32));

        settings.name = `${++this.#moves}/${this.name}`;
        this.#line = this.#enter();
    }

    #join() {
        if (!this.#line.isOpen) return;
        this.#candidate.compete();
        this.#line.postMessage({ isQuestion: true });
    }

    /** Tells all tabs if this one is the owner. */
    #announce() {
        const newOwner = this.#candidate.servingOwner;
        if (newOwner) this.#broadcast({ newOwner });
    }

    /** @param {object} message A channel does not deliver it to its sender. */
    #broadcast(message) {
        this.#line.postMessage(message);
        this.#onRequest(message);
    }

    /** @param {Error} error Why the worker of this tab cannot own the database now. The candidate tries again. */
    #onFailure(error) {
        if (!this.#settings.wasOpen) return this.close(error);
        if (this.#settings.isInMemory) {
            return this.close(failure("Closed", `${error.message}. The copy in memory is lost with its unsent writes: call \`connect\` again`));
        }
        // An earlier owner may have made these writes.
        this.#unfinished.timeOut(this.#unfinished.of(WRITES), error.message);
        this.#unfinished.fail(this.#unfinished.exceptWatches(), error);
    }

    /** @param {string} owner */
    #onFrozenOwner(owner) {
        if (owner !== this.#owner) return;
        this.#owner = null;
        if (this.#settings.copy !== undefined) return;
        // The frozen worker may still send these writes. Only a copy detects each repeated write.
        this.#unfinished.timeOut(this.#unfinished.of(WRITES), "the browser has frozen the tab with the connection");
    }

    #onSilence() {
        if (this.#olderOwner) return this.close(failure("OtherTab", this.#olderOwner));
        const reason = `the tab that has the database open has not responded for ${SILENCE_MAX_S} s: show or close that tab`;
        this.#unfinished.timeOut(this.#unfinished.exceptWatches(), reason);
    }

    /** @param {string[]} methods Returns their unfinished calls that an owner may have received. */
    #sent(methods) {
        return this.#unfinished.of(methods).filter(({ number }) => number <= this.#lastSent);
    }

    #send() {
        const calls = this.#unsent.splice(0);
        const owner = this.#owner;
        if (!owner || calls.length === 0 || this.signal.aborted) return;
        this.#lastSent = this.#lastNumber;
        (this.#candidate.portTo(owner) ?? this.#line).postMessage({ owner, tab: this.#line.id, calls });
    }

    /** @param {any} message What applies to all tabs with this `name`. */
    #onNotice(message) {
        const { newInvite, isOtherCluster, name = this.name, isErased, isDeleted, newVersions } = message;
        if (isErased) return this.close(erased());
        if (isDeleted) return this.close(failure("Closed", "the browser has deleted the copy of this database: load the page again"));
        this.#onTokenNotice(message);
        if (isNewerRelease(newVersions, this.#candidate.release?.versions)) this.#onNewerRelease();

        if (newInvite === undefined) return;
        this.#candidate.takeInvite(newInvite, isOtherCluster);
        if (name !== this.#settings.name) this.#forward("setInvite", newInvite);
    }

    /** @param {any} message */
    #onTokenNotice({ renewal, lastUse, missedRenewal, cachedTab }) {
        if (renewal) this.#onRenewal(renewal);
        if (lastUse && this.#history.isReplacedSince(lastUse)) {
            this.#allTabs.postMessage({ missedRenewal: this.#renewalOf(lastUse.token), cachedTab });
        }
        if (cachedTab === this.tab && missedRenewal.replaced === this.#settings.token) this.#onRenewal(missedRenewal);
    }

    /** The older tabs have queued for the lock before the newer one. So each of them can still finish its writes. */
    #onNewerRelease() {
        if (this.#settings.copy === undefined) return;
        if (this.#settings.wasOpen) this.#onReplaced(outdated());
        else this.close(outdated());
    }

    /** @param {{token: string, replaced: string, user?: string, name: string}} renewal From another tab. */
    #onRenewal({ token, replaced, user, name }) {
        const settings = this.#settings;
        if (user !== settings.user) return;
        const isNamed = namesUser(settings);
        if (isNamed) this.#history.replace(token);

        if (followsToken(settings, this.#token, replaced, token)) {
            this.#takeToken(token);
            if (name !== settings.name) this.#forward("setToken", token);
        } else if (isNamed && name !== settings.name) {
            this.#forward("setToken", token);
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
    #onRequest({ isQuestion, isRunning, serving, newOwner, frozenOwner }) {
        if (isQuestion) this.#announce();
        if (isRunning) this.#onRunning(serving);
        if (frozenOwner) this.#onFrozenOwner(frozenOwner);
        if (newOwner && newOwner !== this.#owner) this.#onOwner(newOwner);
    }

    /** @param {string | null} serving The id of the worker, if it accepts calls. */
    async #onRunning(serving) {
        const known = this.#owner;
        if (!this.#olderOwner) this.#watchdog.reset();

        // A page that shows a dialog cannot announce its worker.
        if (!serving || serving === known) return;
        const line = this.#line;
        if ((await isCurrentOwner(serving)) && this.#owner === known && this.#line === line) this.#onOwner(serving);
    }

    /** @param {string} owner */
    #onOwner(owner) {
        const interrupted = this.#sent(BULK_WRITES);
        this.#unfinished.timeOut(interrupted, "the database was opened again during this call, which may have changed only some records");

        // The token may have changed since the first attempt.
        for (const call of this.#unfinished.of(["open"])) call.values = JSON.stringify(this.#description());
        const unfinished = this.#unfinished.all().map((call) => ({ ...call, isRepeated: call.number <= this.#lastSent }));
        this.#owner = owner;
        this.#olderOwner = undefined;
        this.#unsent = [];
        // While this tab was frozen, one with another release of the app may have become the owner. It then refuses all later calls.
        if (this.#settings.wasOpen) this.#compare().catch((error) => ["OtherTab", "Outdated", "WrongKey"].includes(error.code) && this.close(error));
        this.#unsent = this.#unsent.concat(unfinished);
        this.#send();
    }

    /** @param {{answers: Answer[], owner: string, lastReceived?: number}} message */
    #onAnswers({ answers, owner, lastReceived }) {
        // A watch would repeat or skip changes if it took the answer of a former owner.
        if (owner !== this.#owner) return;
        if (!this.#olderOwner) this.#watchdog.reset();
        for (const answer of answers) {
            const { code, error = "" } = answer;
            if (code === "OtherToken" || code === "OtherRelease") return this.#move();

            if (code === "OlderOwner") this.#askForCopy(error);
            else if (code === "NotRepeated") this.#unfinished.timeOut([answer], error);
            else this.#unfinished.answer(answer);
        }

        // The owner has retired. The calls that it has ignored are new to the next one.
        if (lastReceived === undefined) return;
        this.#lastSent = lastReceived;
        this.#owner = null;
    }

    /** @param {string} refusal The calls remain unfinished, so the next owner gets them. */
    #askForCopy(refusal) {
        this.#olderOwner = refusal;
        this.#allTabs.postMessage({ newVersions: this.#candidate.release?.versions });
    }
}
