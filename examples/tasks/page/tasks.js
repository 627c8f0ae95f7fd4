// The changes that a user can make to the list, and how to undo each one. None of them needs a connection.

import { Position } from "#records";

/** @import { Database, Task } from "#records" */
/** @typedef {() => Promise<unknown>} Undo */

const UNDO_STEPS_MAX = 100;

export class Tasks {
    lastAddedId = "";
    #db;
    #owner;
    /** @type {Undo[]} */
    #history = [];
    /** @type {Promise<unknown>} */
    #lastChange = Promise.resolve();
    /** @type {{id: string, title: string} | undefined} */
    #lastRename;

    /**
     * @param {Database} db
     * @param {string} owner
     */
    constructor(db, owner) {
        this.#db = db;
        this.#owner = owner;
    }

    get canUndo() {
        return this.#history.length > 0;
    }

    /** @returns {AsyncIterable<Task[]>} */
    live() {
        return this.#db.live("task", { order_by: "position" });
    }

    /** Waits for the changes so far. */
    async settled() {
        await this.#lastChange;
    }

    /**
     * @param {string} id
     * @returns {Promise<Task | null | undefined>} The task after the changes so far.
     */
    async get(id) {
        await this.settled();
        return this.#db.get("task", [this.#owner, id]);
    }

    /** @param {string} title */
    add(title) {
        return this.#change(async () => {
            const [last] = await this.#db.query("task", { order_by: "position", reverse: true, limit: 1 });
            const id = crypto.randomUUID();
            this.lastAddedId = id;
            await this.#db.put("task", { owner: this.#owner, id, position: Position.between(last?.position), title, done: false });
            return () => this.#db.remove("task", [this.#owner, id]);
        });
    }

    /**
     * @param {string} id
     * @param {Partial<Task>} fields
     * @param {Partial<Task>} previous What an undo stores.
     */
    edit(id, fields, previous) {
        return this.#change(async () => {
            await this.#update(id, fields);
            return () => this.#update(id, previous);
        });
    }

    /**
     * @param {string} id
     * @param {string} title
     * @param {string} [previous] What an undo stores. Without it, this change continues the last one.
     */
    rename(id, title, previous) {
        this.#lastRename = { id, title };
        return this.#change(async () => {
            // On a slow device, one write for each key would fall behind.
            const isOutdated = this.#lastRename?.id === id && this.#lastRename.title !== title;
            if (!isOutdated) await this.#update(id, { title });
            if (previous !== undefined) return () => this.#update(id, { title: previous });
        });
    }

    /**
     * @param {string} id
     * @param {number} rows How far down, or up if negative.
     */
    move(id, rows) {
        return this.#change(async () => {
            /** @type {Task[]} */
            const tasks = await this.#db.query("task", { order_by: "position" });
            const from = tasks.findIndex((task) => task.id === id);
            if (from < 0 || !tasks[from + rows]) return;

            const others = tasks.toSpliced(from, 1);
            const { position, moves } = Position.place(others.map((task) => task.position), from + rows);
            for (const [other, position] of moves) await this.#update(others[other].id, { position });
            await this.#update(id, { position });
            return () => this.#update(id, { position: tasks[from].position });
        });
    }

    /** @param {string} id */
    remove(id) {
        return this.#change(async () => {
            const removed = await this.#db.take("task", [this.#owner, id]);
            if (removed) return () => this.#db.restore(removed);
        });
    }

    undo() {
        return this.#change(async () => {
            await this.#history.pop()?.();
        });
    }

    /**
     * @param {string} id
     * @param {Partial<Task>} fields
     */
    #update(id, fields) {
        return this.#db.update("task", [this.#owner, id], fields);
    }

    /**
     * Makes one change after the other, since some read the list first.
     *
     * @param {() => Promise<Undo | void>} make
     */
    #change(make) {
        const made = this.#lastChange.then(make).then((undo) => {
            if (undo) this.#history = [...this.#history, undo].slice(-UNDO_STEPS_MAX);
        });
        // The caller gets the error.
        this.#lastChange = made.catch(() => {});
        return made;
    }
}
