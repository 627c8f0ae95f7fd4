// Shows the tasks, and turns clicks and keys into changes.

import { clearError, find, fromTemplate, report } from "./elements.js";
import { makeMovable } from "./reorder.js";

/** @import { Task } from "#records" */
/** @import { Tasks } from "./tasks.js" */

/**
 * @param {Tasks} tasks
 * @param {string} user
 */
export async function showList(tasks, user) {
    enableAdding(tasks, `tasks/draft/${user}`);
    enableUndo(tasks);

    /** @type {Map<string, Row>} */
    let rows = new Map();
    for await (const records of tasks.live()) {
        const awaitedId = rows.has(tasks.lastAddedId) ? "" : tasks.lastAddedId;
        rows = new Map(records.map((task) => [task.id, rows.get(task.id) ?? new Row(tasks, task)]));
        for (const task of records) rows.get(task.id)?.show(task);
        arrange([...rows.values()].map((row) => row.element));
        rows.get(awaitedId)?.element.scrollIntoView({ block: "nearest" });

        const done = records.filter((task) => task.done).length;
        find("#count").textContent = records.length > 0 ? `${done} of ${records.length} done` : "No tasks";
    }
}

class Row {
    element = fromTemplate("#task");
    /** @type {HTMLInputElement} */
    #done = find("input", this.element);
    /** @type {HTMLTextAreaElement} */
    #title = find("textarea", this.element);
    #tasks;
    #task;
    /** How often the user has changed the title. */
    #edits = 0;
    #isTyping = false;

    /**
     * @param {Tasks} tasks
     * @param {Task} task
     */
    constructor(tasks, task) {
        const { id } = task;
        this.#tasks = tasks;
        this.#task = task;
        makeMovable(this.element, find(".move", this.element), (rows) => track(tasks, tasks.move(id, rows)));
        find(".delete", this.element).onclick = () => track(tasks, tasks.remove(id));
        this.#done.onchange = () => track(tasks, tasks.edit(id, { done: this.#done.checked }, { done: !this.#done.checked }));

        // Each key is stored at once. One undo covers all of them.
        this.#title.oninput = () => {
            const title = this.#title.value;
            track(tasks, tasks.rename(id, title, this.#isTyping ? undefined : this.#task.title));
            this.#edits += 1;
            this.#isTyping = true;
            this.#showTitle(title);
        };
        this.#title.onkeydown = (event) => {
            if (event.key !== "Enter" || event.isComposing) return;
            event.preventDefault();
            this.#title.blur();
        };
        this.#title.onblur = () => {
            this.#isTyping = false;
            this.show(this.#task);
        };
    }

    /** @param {Task} task */
    show(task) {
        this.#task = task;
        this.#done.checked = task.done;
        this.#done.ariaLabel = task.title;
        if (this.#edits === 0) this.#showTitle(task.title);
        else if (task.title !== this.#title.value) this.#reloadTitle().catch(report);
    }

    /** The list may lack the last keys of this user, or have the change of another device. A read after those keys tells which. */
    async #reloadTitle() {
        const edits = this.#edits;
        const stored = await this.#tasks.get(this.#task.id);
        if (stored && edits === this.#edits) this.#showTitle(stored.title);
    }

    /** @param {string} title */
    #showTitle(title) {
        if (title !== this.#title.value) {
            this.#title.value = title;
            this.#isTyping = false;
        }
        find(".title", this.element).dataset.text = title;
    }
}

/** @param {Element[]} rows */
function arrange(rows) {
    const list = find("ul");
    const wanted = new Set(rows);
    for (const row of [...list.children]) {
        if (!wanted.has(row)) row.remove();
    }

    // A row that is inserted again loses the focus, so the others move around it.
    let next = null;
    for (const row of rows.toReversed()) {
        const isInPlace = row.isConnected && row.nextElementSibling === next;
        if (!isInPlace && !row.contains(document.activeElement)) list.insertBefore(row, next);
        next = row;
    }
}

/**
 * @param {Tasks} tasks
 * @param {string} draftKey
 */
function enableAdding(tasks, draftKey) {
    const form = find("#new");
    /** @type {HTMLInputElement} */
    const input = find("input", form);
    // The draft survives the reload for a new release, but not a logout.
    input.value = sessionStorage.getItem(draftKey) ?? "";
    addEventListener("pagehide", () => sessionStorage.setItem(draftKey, find("main").hidden ? "" : input.value));

    form.inert = false;
    form.onsubmit = (event) => {
        event.preventDefault();
        const title = input.value.trim();
        input.value = "";
        if (!title) return;

        const added = tasks.add(title);
        added.catch(() => (input.value = `${title} ${input.value}`.trim()));
        track(tasks, added);
    };
}

/** @param {Tasks} tasks */
function enableUndo(tasks) {
    find("#undo").onclick = () => track(tasks, tasks.undo());
    addEventListener("keydown", (event) => {
        const isUndo = (event.ctrlKey || event.metaKey) && !event.shiftKey && event.key === "z";
        // A text field has its own undo.
        if (!isUndo || document.activeElement?.matches(":read-write")) return;
        event.preventDefault();
        track(tasks, tasks.undo());
    });
}

/**
 * Shows the outcome of a change.
 *
 * @param {Tasks} tasks
 * @param {Promise<void>} change
 */
async function track(tasks, change) {
    await change.then(clearError, report);
    find("#undo").toggleAttribute("disabled", !tasks.canUndo);
}
