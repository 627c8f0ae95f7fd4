// The columns and the cards of one board. They show the records of the copy, also after the user's own changes.

import { attempt, find, instantiate, onSubmit, showError } from "./elements.js";

/** @typedef {{board: string, id: string, column: string, text: string, likes: number, trashed_on: number | null}} Card */

/**
 * @typedef {object} Writes
 * @property {(type: "card", card: Card) => Promise<unknown>} put
 * @property {(type: "card", before: Card, after: Card) => Promise<unknown>} saveChanges
 * @property {(element: HTMLTextAreaElement, type: "card", key: [string, string], field: "text", options: {onError: (error: Error) => void}) => () => void} bindText
 */

export const COLUMNS = { Todo: "To do", Doing: "In progress", Done: "Done" };
const NAMES = Object.keys(COLUMNS);
const DAY_MILLISECONDS = 86_400_000;

export class Cards {
    #db;
    #columns = /** @type {HTMLFieldSetElement} */ (find("#columns"));
    #undo = find("#undo");
    #board = "";
    /** @type {Map<string, {item: HTMLElement, record: Card, unbind: () => void}>} By id. */
    #shown = new Map();

    /** @param {Writes} db */
    constructor(db) {
        this.#db = db;
        for (const [name, title] of Object.entries(COLUMNS)) this.#addColumn(name, title);
    }

    /**
     * @param {string} board
     * @param {Card[]} records The cards of this board, except those in the trash.
     * @param {boolean} mayEdit
     */
    show(board, records, mayEdit) {
        const kept = new Set(board === this.#board ? records.map(({ id }) => id) : []);
        for (const [id, { item, unbind }] of this.#shown) {
            if (kept.has(id)) continue;
            unbind();
            this.#shown.delete(id);
            item.remove();
        }
        if (board !== this.#board || !mayEdit) this.#undo.hidden = true;
        this.#board = board;
        this.#columns.disabled = !mayEdit;
        for (const record of records) {
            const card = this.#shown.get(record.id) ?? this.#addCard(record);
            card.record = record;
            card.item.draggable = mayEdit;
            find(".like", card.item).textContent = `♥ ${record.likes}`;
            const list = find(`[data-column="${record.column}"] ul`);
            if (card.item.parentElement !== list) list.append(card.item);
        }
    }

    /**
     * Changes some fields of a card. If others change its text or its likes at the same time, all changes count.
     *
     * @param {Card} card
     * @param {Partial<Card>} fields
     */
    #store(card, fields) {
        attempt(() => this.#db.saveChanges("card", card, { ...card, ...fields }));
    }

    /**
     * The card stays in the database, so its undo keeps what others have changed meanwhile.
     *
     * @param {Card} card
     */
    async #trash(card) {
        const trashed = { ...card, trashed_on: Math.floor(Date.now() / DAY_MILLISECONDS) };
        await this.#db.saveChanges("card", card, trashed);

        this.#undo.hidden = false;
        this.#undo.onclick = () =>
            attempt(async () => {
                await this.#db.saveChanges("card", trashed, card);
                this.#undo.hidden = true;
            });
    }

    /**
     * @param {string} name
     * @param {string} title
     */
    #addColumn(name, title) {
        const column = instantiate("#column");
        column.dataset.column = name;
        find("h2", column).textContent = title;
        onSubmit(find("form", column), ({ text }) =>
            this.#db.put("card", { board: this.#board, id: crypto.randomUUID(), column: name, text, likes: 0, trashed_on: null }),
        );
        column.addEventListener("dragover", (event) => {
            event.preventDefault();
            column.classList.add("target");
        });
        column.addEventListener("dragleave", () => column.classList.remove("target"));
        column.addEventListener("drop", (event) => {
            event.preventDefault();
            column.classList.remove("target");
            const card = this.#shown.get(event.dataTransfer?.getData("text/plain") ?? "");
            if (card) this.#store(card.record, { column: name });
        });
        this.#columns.append(column);
    }

    /** @param {Card} record */
    #addCard(record) {
        const { id } = record;
        const item = instantiate("#card");
        const text = /** @type {HTMLTextAreaElement} */ (find("textarea", item));
        const card = { item, record, unbind: this.#db.bindText(text, "card", [record.board, id], "text", { onError: showError }) };
        /** @param {number} by */
        const move = (by) => {
            const column = NAMES[NAMES.indexOf(card.record.column) + by];
            if (column) this.#store(card.record, { column });
        };
        find(".left", item).onclick = () => move(-1);
        find(".right", item).onclick = () => move(1);
        find(".like", item).onclick = () => this.#store(card.record, { likes: card.record.likes + 1 });
        find(".remove", item).onclick = () => attempt(() => this.#trash(card.record));
        item.ondragstart = (event) => event.dataTransfer?.setData("text/plain", id);
        this.#shown.set(id, card);
        return card;
    }
}
