// What a user does and sees in a tab with the board.

import { writeFileSync } from "node:fs";
import { join } from "node:path";

import { eventually } from "./browser.mjs";

export class Tab {
    #call;

    /**
     * @param {import("./browser.mjs").Browser} browser
     * @param {string} url
     */
    static async open(browser, url) {
        const tab = new Tab();
        tab.#call = await browser.open(url);
        // Only one window can really have the focus.
        await tab.#call("Emulation.setFocusEmulationEnabled", { enabled: true });
        return tab;
    }

    /** Runs a function in the page, and returns its result. All values pass as JSON. */
    async run(action, ...values) {
        const expression = `(${action})(...${JSON.stringify(values)})`;
        const answer = await this.#call("Runtime.evaluate", { expression, returnByValue: true, awaitPromise: true });
        if (answer.exceptionDetails) throw new Error(answer.exceptionDetails.exception.description);
        return answer.result.value;
    }

    /** Like `run`, and the function first gets the database of the user of this tab. */
    async withDatabase(action, ...values) {
        await this.run(async () => {
            const [{ connect }, { currentLogin }] = await Promise.all([import("./index.js"), import("./login.js")]);
            const { user, token, invite } = currentLogin();
            globalThis.testDatabase ??= await connect(invite, { token, name: `board-${user}`, user, scoped: true });
        });
        return this.run(`(...values) => (${action})(testDatabase, ...values)`, ...values);
    }

    /** Returns the texts of the visible elements that a selector finds, sorted. */
    texts(selector) {
        const read = (selector) => [...document.querySelectorAll(selector)].filter((element) => element.checkVisibility());
        return this.run(`(selector) => (${read})(selector).map((element) => (element.matches("textarea") ? element.value : element.textContent)).sort()`, selector);
    }

    /** Waits until the visible elements that a selector finds have these texts, in any order. */
    shows(selector, ...texts) {
        return eventually(() => this.texts(selector), texts.sort());
    }

    /** Waits for the sync indicator. */
    hasState(state) {
        return eventually(() => this.run(() => document.querySelector("#sync").dataset.state), state);
    }

    /** Clicks an element as soon as it is visible. With a text, it is the element in the card or the link with that text. */
    click(selector, text = "") {
        const click = (selector, text) => {
            const textOf = (holder) => holder.querySelector("textarea")?.value ?? holder.textContent;
            const isIt = (element) => element.checkVisibility() && textOf(element.closest("li") ?? element).includes(text);
            const element = [...document.querySelectorAll(selector)].find(isIt);
            element?.click();
            return element !== undefined;
        };
        return eventually(() => this.run(click, selector, text), true);
    }

    /** Fills in a form as soon as it is visible, and submits it. */
    async submit(selector, fields) {
        const isReady = (selector) => document.readyState === "complete" && document.querySelector(selector).checkVisibility();
        await eventually(() => this.run(isReady, selector), true);
        const submit = (selector, fields) => {
            const form = document.querySelector(selector);
            for (const [name, value] of Object.entries(fields)) form[name].value = value;
            form.requestSubmit();
        };
        await this.run(submit, selector, fields);
    }

    async logIn(user) {
        await this.submit("#login", { user, password: `password of ${user}` });
        await this.shows("#user", user);
        await this.shows("#login h2");
        await this.hasState("Synced");
    }

    async openBoard(title) {
        await this.click("#boards a", title);
        await this.shows("#boards [aria-current=true]", title);
    }

    async addCard(text) {
        await this.submit("[data-column=Todo] form", { text });
        await eventually(async () => (await this.texts("section textarea")).includes(text), true);
    }

    /** Changes the text of a card, which keeps the focus. */
    type(from, to) {
        const type = (from, to) => {
            const area = [...document.querySelectorAll("section textarea")].find(({ value }) => value === from);
            area?.focus();
            return area !== undefined && Object.assign(area, { value: to }).dispatchEvent(new Event("input"));
        };
        return eventually(() => this.run(type, from, to), true);
    }

    async editCard(from, to) {
        await this.type(from, to);
        await this.run(() => document.activeElement.blur());
        await this.hasStored(to);
    }

    /** Waits until the copy has a card with this text. */
    hasStored(text) {
        const has = async (db, text) => (await db.query("card")).some((card) => card.text === text);
        return eventually(() => this.withDatabase(has, text), true);
    }

    async reload() {
        await this.run(() => (globalThis.isOldPage = true));
        await this.#call("Page.reload");
        await eventually(() => this.run(() => !globalThis.isOldPage && document.querySelector("main").checkVisibility()), true);
    }

    close() {
        return this.#call("Page.close");
    }

    /** Stores a picture in the folder `NETABASE_SCREENSHOTS`, if that variable is set. */
    async screenshot(name, width = 1100) {
        const folder = process.env.NETABASE_SCREENSHOTS;
        if (!folder) return;
        await this.#call("Emulation.setDeviceMetricsOverride", { width, height: 700, deviceScaleFactor: 1, mobile: false });
        const { data } = await this.#call("Page.captureScreenshot");
        writeFileSync(join(folder, `${name}.png`), data, "base64");
    }
}
