// @ts-check
// The part of a tab that competes for the database. The page has the lock, not its worker: a browser freezes both together, and
// tells only the page.

/**
 * @typedef {object} Settings
 * @property {string} name The name of the lock, and of the channel for calls.
 * @property {string} invite
 * @property {string} [token]
 * @property {string} [copy] The name of the file with the copy, if there is one.
 * @property {boolean} [scoped] Whether the copy stores only the subscribed scopes.
 * @property {string} [user] The user to whom the copy belongs.
 * @property {boolean} [acceptRestoredCluster]
 */

/** Waits for the lock. Then the worker of this tab owns the database, until the tab withdraws. */
export class Candidate {
    #settings;
    #onServing;
    #onFailure;
    /** @type {Worker | null} */
    #worker = null;
    /** @type {AbortController | null} Ends the request for the lock, or releases the lock. */
    #request = null;
    /** @type {string | null} The id under which the worker owns the database. It is new each time. */
    #owner = null;
    #isServing = false;

    /**
     * @param {Settings} settings
     * @param {() => void} onServing Called when the worker accepts calls.
     * @param {(reason: string) => void} onFailure Called if the worker cannot open the database.
     */
    constructor(settings, onServing, onFailure) {
        this.#settings = settings;
        this.#onServing = onServing;
        this.#onFailure = onFailure;
    }

    get hasLock() {
        return this.#owner !== null;
    }

    /**
     * The id of the owner, if that is the worker of this tab and it accepts calls. The worker must not announce the id itself:
     * after it was frozen, it may receive a question before it learns that it has lost the lock.
     */
    get servingOwner() {
        return this.#isServing ? this.#owner : null;
    }

    /** @param {string} token The worker uses it the next time that it becomes the owner. */
    setToken(token) {
        this.#settings.token = token;
    }

    /** @param {string} invite The worker uses it the next time that it becomes the owner. */
    setInvite(invite) {
        this.#settings.invite = invite;
    }

    /** Requests the lock, unless this tab has done that already. */
    compete() {
        if (this.#request) return;
        const { signal } = (this.#request = new AbortController());
        const worker = (this.#worker ??= this.#startWorker());
        const withdrawn = new Promise((release) => signal.addEventListener("abort", release));
        const own = () => {
            if (signal.aborted) return;
            this.#owner = crypto.randomUUID();
            this.#isServing = false;
            worker.postMessage({ ...this.#settings, owner: this.#owner });
            return withdrawn;
        };
        navigator.locks.request(this.#settings.name, { signal }, own).catch((error) => {
            if (!signal.aborted) this.#onFailure(`the browser refuses the lock of the database: ${error.message}`);
        });
    }

    /**
     * Leaves the database to other tabs.
     *
     * @returns {string | null} The id of the owner, if that was the worker of this tab.
     */
    withdraw() {
        const owner = this.#owner;
        if (owner && this.#settings.copy !== undefined) {
            // A frozen worker cannot close the file of the copy.
            this.#endWorker();
        } else if (owner) {
            // Only this worker has the identity to which the invite belongs, so it must remain.
            this.#worker?.postMessage({ owner: null });
        }
        this.#request?.abort();
        this.#request = this.#owner = null;
        return owner;
    }

    close() {
        this.#endWorker();
        this.withdraw();
    }

    #startWorker() {
        const worker = new Worker(new URL("./netabase_worker.js", import.meta.url), { type: "module" });
        worker.onmessage = ({ data }) => {
            if ("failure" in data) return this.#onFailure(data.failure);
            if (data.serving !== this.#owner) return;
            this.#isServing = true;
            this.#onServing();
        };
        worker.onerror = ({ message = "its script did not load" }) => this.#onFailure(`the database has failed: ${message}`);
        return worker;
    }

    #endWorker() {
        this.#worker?.terminate();
        this.#worker = null;
    }
}
