// @ts-check
// Decides which tabs may use a connection, and with which token. Only the members can tell the user of a token. So tabs count as one
// user if they have the same token, or if the page says so: with the option `user`. A copy has a token only with that option.

import { failure } from "./errors.js";

/** For this long after a change of the token, a refusal may still be about the previous one. */
const TRIAL_MS = 3000;
const TRIAL_MAX_MS = 30_000;

/** @param {import("../candidate.js").Settings} settings Returns whether tabs with different tokens count as one user. */
export function namesUser({ user }) {
    return user !== undefined;
}

/**
 * Fails if the next user could open a copy that this token fills.
 *
 * @param {{user?: string, copy?: string}} settings
 * @param {string | undefined} token
 */
export function checkUserOfCopy({ user, copy }, token) {
    if (token && copy !== undefined && user === undefined) {
        const advice = "connect with the option `user`, such as the id of the account";
        throw failure("InvalidCall", `a copy with a token must name its user, or the next one would read its records: ${advice}`);
    }
}

/** The token of a connection, and those of its tabs. An empty token means no login. */
export class Login {
    #connection;
    #settings;
    /** @type {Map<object, string>} The own token of each tab. */
    #tabs = new Map();
    /** The token that a tab has brought last. It remains when that tab ends. */
    #newest = "";
    #current = "";
    #changedAtMs = 0;
    #trialMs = TRIAL_MS;

    /**
     * @param {{setToken: (token: string) => void, isLoginRefused: () => boolean}} connection
     * @param {import("../candidate.js").Settings} settings
     * @param {AbortSignal} signal Aborts at the end of the ownership.
     */
    constructor(connection, settings, signal) {
        this.#connection = connection;
        this.#settings = settings;
        this.#renew(settings.token ?? "");

        if (!settings.scoped) return;
        // A copy syncs without any call that could fail.
        const timer = setInterval(() => this.#checkRefusal(), TRIAL_MS / 3);
        signal.addEventListener("abort", () => clearInterval(timer));
    }

    get token() {
        return this.#current;
    }

    /**
     * @param {object} tab
     * @param {string} token
     */
    add(tab, token) {
        this.#tabs.set(tab, token);
        if (namesUser(this.#settings) && this.#current === "") this.#renew(token);
    }

    /** @param {object} tab */
    remove(tab) {
        this.#tabs.delete(tab);
    }

    /** @param {object} tab Returns whether it needs another connection, since this one may have the rights of another user. */
    excludes(tab) {
        return !namesUser(this.#settings) && (this.#tabs.get(tab) ?? "") !== this.#current;
    }

    /**
     * @param {object} caller
     * @param {string} token
     */
    replace(caller, token) {
        const replaced = this.#tabs.get(caller);
        for (const [tab, own] of this.#tabs) {
            if (tab === caller || followsToken(this.#settings, own, replaced, token)) this.#tabs.set(tab, token);
        }
        this.#renew(token);
    }

    /** Tries the next token of this user. None is ruled out, since a refusal does not say which token it is about. */
    onRefused() {
        const tokens = this.#usableTokens();
        if (tokens.length < 2 || performance.now() - this.#changedAtMs < this.#trialMs) return;
        this.#trialMs = Math.min(2 * this.#trialMs, TRIAL_MAX_MS);
        this.#use(tokens[(tokens.indexOf(this.#current) + 1) % tokens.length]);
    }

    #usableTokens() {
        if (!namesUser(this.#settings)) return [];
        return [...new Set([this.#newest, ...this.#tabs.values(), this.#current])].filter(Boolean);
    }

    #checkRefusal() {
        if (this.#usableTokens().length >= 2 && this.#connection.isLoginRefused()) this.onRefused();
    }

    /** @param {string} token */
    #renew(token) {
        this.#newest = token;
        this.#trialMs = TRIAL_MS;
        this.#use(token);
    }

    /** @param {string} token */
    #use(token) {
        this.#current = token;
        this.#changedAtMs = performance.now();
        this.#connection.setToken(token);
    }
}

/**
 * Returns whether a tab replaces its own token when another tab does. The tabs of a named user keep theirs until a logout, in case
 * the members refuse the new one.
 *
 * @param {import("../candidate.js").Settings} settings
 * @param {string} own
 * @param {string | undefined} replaced
 * @param {string} token
 */
export function followsToken(settings, own, replaced, token) {
    return namesUser(settings) ? token === "" : own !== "" && own === replaced;
}
