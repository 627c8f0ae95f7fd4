// @ts-check
// The channels between a tab and the owner of one connection.

import { openChannel } from "./channel.js";

export class Line {
    /** The owner keeps a session for this id. A tab that returns gets a new one, since its old session may still be ending. */
    id = crypto.randomUUID();
    /** @type {ReturnType<typeof openChannel> | undefined} Reaches the tabs and the owner. */
    #requests;
    #left = new AbortController();

    /**
     * @param {import("../candidate.js").Settings} settings
     * @param {object} listener
     * @param {() => void} listener.onOpen
     * @param {(message: any) => void} listener.onRequest
     * @param {(message: any) => void} listener.onAnswers
     */
    constructor(settings, { onOpen, onRequest, onAnswers }) {
        const { signal } = this.#left;
        const ownName = `${settings.name}/${this.id}`;
        const open = () => {
            if (signal.aborted) return;
            const answers = openChannel(ownName);
            answers.onmessage = ({ data }) => onAnswers(data);
            this.#requests = openChannel(settings.name);
            this.#requests.onmessage = ({ data }) => onRequest(data);
            signal.addEventListener("abort", () => answers.close());

            const left = new Promise((release) => signal.addEventListener("abort", release));
            onOpen();
            return left;
        };

        // When the lock is free, the owner ends the watches of this tab.
        navigator.locks.request(ownName, open).catch(() => {
            // A request also fails if the browser takes the lock away later.
            if (signal.aborted || this.isOpen) return;
            // The user blocks the data of this site. Without locks, tabs cannot agree on an owner.
            Object.assign(settings, { isAlone: true, name: `alone/${this.id}` });
            open();
        });
    }

    get isOpen() {
        return this.#requests !== undefined;
    }

    /** @param {object} message */
    postMessage(message) {
        this.#requests?.postMessage(message);
    }

    close() {
        this.#requests?.close();
        this.#requests = undefined;
        this.#left.abort();
    }
}
