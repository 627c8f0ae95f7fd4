// The login of this browser. All tabs share it, and it is stored so that the page also opens offline.

import { clearError, find, report } from "./elements.js";

/** @typedef {{name: string, user: string, token: string}} Login */

const STORAGE_KEY = "tasks/login";
const REQUEST_TIMEOUT_MS = 20_000;

export class Account {
    login = storedLogin();
    /** @type {HTMLFormElement} */
    #form = find("#login");
    #onChange;

    /** @param {() => void} onChange Called after a login or a logout in any tab. */
    constructor(onChange) {
        this.#onChange = onChange;
        this.#show();
        this.#form.onsubmit = (event) => {
            event.preventDefault();
            this.#submit(event.submitter?.getAttribute("value") ?? "log-in").catch(report);
        };
        addEventListener("storage", ({ key }) => key === STORAGE_KEY && this.#followOtherTabs());
        // A page gets no events while the browser keeps it for Back.
        addEventListener("pageshow", () => this.#followOtherTabs());
    }

    /** Whether a user is logged in, and the server has not refused that login. */
    get isActive() {
        return storedLogin() !== null && Boolean(this.#form.hidden);
    }

    /** A copy calls this at its first start, and while it cannot sync. So this also detects an expired login. */
    async fetchInvite() {
        const token = this.login?.token;
        const response = await post("invite", { token });
        if (response.status === 401 && token === this.login?.token) this.#show({ hasExpired: true });
        return textOf(response);
    }

    async logOut() {
        const token = this.login?.token;
        localStorage.removeItem(STORAGE_KEY);
        // The request may take long, and the user may leave the screen.
        find("main").hidden = true;

        // Without a connection, the token stays valid until it expires. This browser no longer has it.
        await post("log-out", { token }).catch(() => {});
        this.#use(null);
    }

    #followOtherTabs() {
        const stored = storedLogin();
        if (stored?.token !== this.login?.token) this.#use(stored);
    }

    /** @param {string} action */
    async #submit(action) {
        clearError();
        const login = await textOf(await post(action, Object.fromEntries(new FormData(this.#form))));
        localStorage.setItem(STORAGE_KEY, login);
        this.#form.reset();
        this.#use(JSON.parse(login));
    }

    /** @param {Login | null} login */
    #use(login) {
        this.login = login;
        this.#show();
        this.#onChange();
    }

    #show({ hasExpired = false } = {}) {
        this.#form.hidden = this.login !== null && !hasExpired;
        find("#expired").hidden = !hasExpired;
        find("#reason").hidden = hasExpired;
        find("#name").textContent = this.login?.name ?? "";
        find("#log-out").hidden = !this.login;
        find("main").hidden = !this.login;
    }
}

/** @returns {Login | null} */
function storedLogin() {
    try {
        return JSON.parse(localStorage.getItem(STORAGE_KEY) ?? "null");
    } catch {
        report(new Error("This browser cannot store a login: allow cookies and site data for this page."));
        return null;
    }
}

/**
 * @param {string} action
 * @param {object} fields
 */
async function post(action, fields) {
    const headers = { "Content-Type": "application/json" };
    const signal = AbortSignal.timeout(REQUEST_TIMEOUT_MS);
    try {
        return await fetch(`/api/${action}`, { method: "POST", headers, body: JSON.stringify(fields), signal });
    } catch (cause) {
        throw new Error("The server does not answer: check your connection, and try again.", { cause });
    }
}

/** @param {Response} response */
async function textOf(response) {
    // A proxy may answer with a whole page.
    if (response.status >= 500) throw new Error("The server has a problem: try again later.");
    if (!response.ok) throw new Error(await response.text());
    return response.text();
}
