// @ts-check
// A page gets no messages while the browser keeps it for Back, so `setToken` in another page does not reach it. When it returns:
//
// - It finds a logout in the local storage, since the page that has logged out may have ended.
// - It asks the open tabs for the successor of its token, since tokens are never stored.

import { lastLogout, noteLogout } from "./site_data.js";

const FORMER_TOKENS_MAX = 100;

/** @typedef {{token?: string, atMs: number}} LastUse When a tab has replaced a token, or has entered the cache with it. */

export class TokenHistory {
    #name;
    #settings;
    /** @type {LastUse[]} The earlier tokens of this login. */
    #former = [];
    /** @type {string | null} */
    #knownLogout = null;
    #currentAtMs = 0;

    /** @param {import("../candidate.js").Settings} settings */
    constructor(settings) {
        this.#name = settings.name;
        this.#settings = settings;
    }

    /** @returns {LastUse} */
    get lastUse() {
        return { token: this.#settings.token, atMs: this.#currentAtMs };
    }

    get hasMissedLogout() {
        return ![null, this.#knownLogout].includes(lastLogout(this.#name));
    }

    /** @param {LastUse} use Of another tab. */
    isReplacedSince({ token, atMs }) {
        return this.#former.some((former) => former.token === token && former.atMs >= atMs);
    }

    /** The logouts and renewals so far do not apply to the current token. */
    markCurrent() {
        this.#knownLogout = lastLogout(this.#name);
        this.#currentAtMs = Date.now();
    }

    /** @param {string} token Replaces that of the settings. */
    replace(token) {
        this.markCurrent();
        if (token === this.#settings.token) return;
        // The login after a logout may be that of another user.
        this.#former = this.#settings.token ? [...this.#former, this.lastUse].slice(-FORMER_TOKENS_MAX) : [];
        this.#settings.token = token;
    }

    onLogout() {
        // A copy in memory shares its login with no other page.
        if (!this.#settings.isInMemory) noteLogout(this.#name);
    }
}
