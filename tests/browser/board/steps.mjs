// node steps.mjs PROGRAM PAGE: starts the example `board`, and uses it as Ada and Bob, in two browsers. Each step builds on the last.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { Browser, eventually } from "./browser.mjs";
import { Tab } from "./tab.mjs";

const CARDS = "section textarea";
const REFUSED = "#refused li span";
const SECRETS = { ada: "Ada's secret: a gift for Bob", bob: "Bob's secret: a new job" };
/** The page must show this as text. */
const MARKUP = "<b>Rent</b> a car";
const MERGED = ["First book a hotel today", "Pack", MARKUP];

const browsers = { ada: new Browser(), bob: new Browser() };
/** @type {string} */
let url;
/** @type {Tab} */
let ada;
/** @type {Tab} */
let bob;

/** Returns the boards of which the copy has cards. */
const storedBoards = (tab) => tab.withDatabase(async (db) => [...new Set((await db.query("card")).map(({ board }) => board))]);
const refusedWrites = (tab) => tab.withDatabase((db) => db.refusedWrites("card"));
/** Returns the message of the error of a call, or `null`. */
const errorOf = (call) => call.then(() => null, ({ message }) => message);

async function goOffline(browser, tab) {
    browser.network.goOffline();
    await tab.hasState("Offline");
}

/** Runs in a page. It uses a second copy, since the page itself unsubscribes from a denied board. */
async function askForBoard(board) {
    const [{ connect }, { currentLogin }] = await Promise.all([import("./index.js"), import("./login.js")]);
    const { user, token, invite } = currentLogin();
    const db = await connect(invite, { token, name: "curious", user, scoped: true });
    await db.subscribe(board);
    for await (const [{ state }] of db.liveScopes()) {
        if (!["Denied", "Synced"].includes(state)) continue;
        const cards = await db.query("card");
        const cardError = await db.put("card", { board, id: "1", column: "Todo", text: "", likes: 0 }).catch(String);
        const rightError = await db.put("right", { user, board, may_edit: true }).catch(String);
        db.close();
        return { state, cards, cardError, rightError };
    }
}

/** Runs in a page. Returns the errors of the calls that must fail, and the scopes that the next user finds. */
async function bindAndErase() {
    const [{ connect, eraseCopy }, { currentLogin }] = await Promise.all([import("./index.js"), import("./login.js")]);
    const { token, invite } = currentLogin();
    const open = (user) => connect(invite, { token, name: "bound", scoped: true, user, acceptRestoredCluster: true });
    const errorOf = (call) => call.then(() => null, String);

    let db = await open("bob");
    await db.subscribe("bob/Private");
    await db.setInvite(invite);
    const badInvite = await errorOf(db.setInvite("none"));
    const inOtherTab = await errorOf(open("ada"));
    db.close();
    const afterClose = await errorOf(open("ada"));

    db = await open("bob");
    await eraseCopy("bound");
    const closed = await errorOf(db.scopes());
    db = await open("ada");
    const scopes = await db.scopes();
    db.close();
    return { inOtherTab, afterClose, closed, scopes, badInvite };
}

const steps = {
    async "a login needs the password, and the name is no token"() {
        [ada, bob] = [await Tab.open(browsers.ada, url), await Tab.open(browsers.bob, url)];
        await ada.logIn("ada");
        await bob.submit("#login", { user: "ada", password: "wrong" });
        await bob.shows("#error", "This name has another password: try again, or choose a new name.");
        await bob.screenshot("login");
        await bob.logIn("bob");
        const connectAsAda = async () => {
            const [{ connect }, { currentLogin }] = await Promise.all([import("./index.js"), import("./login.js")]);
            await connect(currentLogin().invite, { token: "ada", name: "guess", user: "ada", scoped: true });
        };
        assert.match(await errorOf(bob.run(connectAsAda)), /not authorized.*token/);
    },

    async "Ada shares a board with Bob"() {
        await ada.addCard(SECRETS.ada);
        await bob.addCard(SECRETS.bob);
        await ada.submit("#create", { board: "Trip" });
        await ada.shows("#boards [aria-current=true]", "Trip");
        await ada.addCard("a room");
        await ada.submit("#share", { user: "bob", access: "edit" });
        await bob.openBoard("ada/Trip");
        await bob.shows(CARDS, "a room");
    },

    async "a card shows the edits of others while its user types"() {
        await bob.type("a room", "book a room");
        await ada.editCard("book a room", "book a hotel");
        for (const tab of [ada, bob]) await tab.shows(CARDS, "book a hotel");
    },

    async "both edit it offline, also after a reload, and their changes merge"() {
        for (const [browser, tab] of [[browsers.ada, ada], [browsers.bob, bob]]) {
            await tab.shows("#sync", "Synced");
            await eventually(() => tab.run(() => navigator.serviceWorker.controller?.state), "activated");
            await goOffline(browser, tab);
            await tab.click(".like");
            await tab.shows(".like", "♥ 1");
        }
        await ada.editCard("book a hotel", "First book a hotel");
        await ada.addCard("Pack");
        await bob.reload();
        await bob.shows(CARDS, "book a hotel");
        await bob.editCard("book a hotel", "book a hotel today");
        await bob.addCard(MARKUP);
        await bob.shows("#sync", "Offline · your changes are not sent yet");
        await ada.shows(CARDS, "First book a hotel", "Pack");
        await bob.shows(CARDS, "book a hotel today", MARKUP);
        await bob.screenshot("offline");

        for (const browser of Object.values(browsers)) browser.network.goOnline();
        for (const tab of [ada, bob]) {
            await tab.shows(CARDS, ...MERGED);
            await tab.shows(".like", "♥ 2", "♥ 0", "♥ 0");
            await tab.shows("#sync", "Synced");
        }
        await ada.screenshot("merged");
        await ada.screenshot("narrow", 390);
    },

    async "neither gets the private board of the other, also if the page asks for it"() {
        await ada.shows("#boards a", "Private", "Trip");
        await bob.shows("#boards a", "Private", "ada/Trip");
        for (const [tab, user, other] of [[ada, "ada", "bob"], [bob, "bob", "ada"]]) {
            const { state, cards, cardError, rightError } = await tab.run(askForBoard, `${other}/Private`);
            assert.deepEqual({ state, cards }, { state: "Denied", cards: [] });
            assert.match(cardError, /scope/);
            assert.match(rightError, /not authorized/i);
            assert.match(await errorOf(tab.withDatabase((db) => db.subscribe(7))), /the scope: expected/);
            assert.deepEqual((await storedBoards(tab)).sort(), [`${user}/Private`, "ada/Trip"].sort());
            assert.ok(browsers[user].stores(SECRETS[user]), "the search finds the cards of a copy");
            assert.ok(!browsers[user].stores(SECRETS[other]), `the browser of ${user} has a card of ${other}`);
        }
    },

    async "a refused write is undone, blocks no other, and is shown until it is dismissed"() {
        await goOffline(browsers.bob, bob);
        const card = { board: "ada/Trip", id: "long", column: "Todo", text: "long ".repeat(50), likes: 0, trashed_on: null };
        await bob.withDatabase((db, card) => db.put("card", card), card);
        await bob.addCard("Buy a map");
        await bob.shows(CARDS, ...MERGED, card.text, "Buy a map");
        browsers.bob.network.goOnline();
        for (const tab of [ada, bob]) await tab.shows(CARDS, ...MERGED, "Buy a map");

        await bob.reload();
        const [{ key, record, reason, message }, ...others] = await refusedWrites(bob);
        assert.deepEqual({ key, record, reason, others }, { key: ["ada/Trip", "long"], record: card, reason: "NotAllowed", others: [] });
        assert.match(message, /rules/);
        await bob.shows(REFUSED, `“${card.text}” (To do, ♥ 0) on ada/Trip: a card can have at most 200 characters`);
        await bob.click("#refused button");
        await bob.shows(REFUSED);
        assert.deepEqual(await refusedWrites(bob), []);
    },

    async "an expired login loses no change, and all tabs get the new token"() {
        await goOffline(browsers.bob, bob);
        await bob.addCard("Call a taxi");
        const token = await bob.run(async () => (await import("./login.js")).currentLogin().token);
        await fetch(`${url}logout`, { method: "POST", body: token });
        const second = await Tab.open(browsers.bob, await bob.run(() => location.href));
        await second.shows(CARDS, ...MERGED, "Buy a map", "Call a taxi");
        browsers.bob.network.goOnline();
        await bob.shows("#login h2", "Log in again to sync your changes");
        await bob.hasState("Blocked");
        await bob.screenshot("expired");
        await ada.shows(CARDS, ...MERGED, "Buy a map");
        await bob.logIn("bob");
        await ada.shows(CARDS, ...MERGED, "Buy a map", "Call a taxi");

        // The second tab has connected with the expired token.
        await bob.close();
        bob = second;
        await bob.click(".remove", "Call a taxi");
        await ada.shows(CARDS, ...MERGED, "Buy a map");
        await bob.click("#undo");
        for (const tab of [ada, bob]) await tab.shows(CARDS, ...MERGED, "Buy a map", "Call a taxi");
        await bob.click(".remove", "Call a taxi");
        await ada.shows(CARDS, ...MERGED, "Buy a map");
        await bob.shows("#sync", "Synced");
    },

    async "the offline changes of a user who may now only read are refused"() {
        await goOffline(browsers.bob, bob);
        await ada.submit("#share", { user: "bob", access: "read" });
        await ada.shows("#people li", "bob (may read)×");
        await bob.click(".remove", "Buy a map");
        await bob.shows(CARDS, ...MERGED);
        browsers.bob.network.goOnline();
        await bob.shows("#access", "Shared by ada. You may only read it.");
        await eventually(async () => (await refusedWrites(bob)).map(({ record, reason }) => [record.text, reason]), [["Buy a map", "ReadOnly"]]);
        for (const tab of [ada, bob]) await tab.shows(CARDS, ...MERGED, "Buy a map");
        await bob.screenshot("refused");
        await bob.click("#refused button");
        await bob.shows(REFUSED);
    },

    async "a withdrawn board leaves the copy, and its unsent changes are shown"() {
        await ada.submit("#share", { user: "bob", access: "edit" });
        await bob.shows("#access", "Shared by ada.");
        await goOffline(browsers.bob, bob);
        await bob.addCard("Too late");
        await ada.click("#people button");
        await ada.shows("#people li");
        browsers.bob.network.goOnline();
        await bob.shows("#boards a", "Private");
        await bob.shows(REFUSED, "“Too late” (To do, ♥ 0) on ada/Trip: you have no access to this board");
        assert.deepEqual(await storedBoards(bob), ["bob/Private"]);
        await ada.shows(CARDS, ...MERGED, "Buy a map");
        await bob.screenshot("withdrawn");
    },

    async "each user of one browser has another copy"() {
        await ada.click("#logout");
        await ada.shows("#login h2", "Log in");
        await ada.logIn("bob");
        await ada.shows("#boards a", "Private");
        await eventually(async () => (await ada.texts(CARDS)).includes(SECRETS.bob), true);
        assert.deepEqual(await storedBoards(ada), ["bob/Private"]);
    },

    async "a copy belongs to its user until it is erased"() {
        const { inOtherTab, afterClose, closed, scopes, badInvite } = await ada.run(bindAndErase);
        assert.match(inOtherTab, /another user/);
        assert.match(afterClose, /another user/);
        assert.match(badInvite, /invite/);
        assert.match(closed, /erased/);
        assert.deepEqual(scopes, []);
    },

    async "a refused write can be made again"() {
        const card = { board: "bob/Private", id: "long", column: "Todo", text: "long ".repeat(50), likes: 0, trashed_on: null };
        const refusedIds = async () => (await refusedWrites(ada)).filter(({ key }) => key[1] === "long").map(({ id }) => id);
        await ada.withDatabase((db, card) => db.put("card", card), card);
        await eventually(async () => (await refusedIds()).length, 1);
        const [first] = await refusedIds();
        await ada.withDatabase((db, id) => db.retryRefusedWrite(id), first);
        await eventually(async () => (await refusedIds()).map((id) => id > first), [true]);
    },
};

const [program, page] = process.argv.slice(2);
const folder = mkdtempSync(join(tmpdir(), "netabase-board-"));
const server = spawn(program, [page], { stdio: ["ignore", "pipe", "inherit"], env: { ...process.env, TMPDIR: folder } });
try {
    const [line] = await once(server.stdout, "data", { signal: AbortSignal.timeout(90_000) });
    [url] = String(line).match(/http:\S+/);
    for (const [user, browser] of Object.entries(browsers)) await browser.start(join(folder, user));
    for (const [name, step] of Object.entries(steps)) {
        console.log(`-- ${name}`);
        await step();
    }
} catch (error) {
    for (const tab of [ada, bob]) console.error("a page shows:", await tab?.run(() => document.body.innerText).catch(String));
    throw error;
} finally {
    await Promise.all(Object.values(browsers).map((browser) => browser.close()));
    if (server.kill()) await once(server, "exit");
    rmSync(folder, { recursive: true, force: true, maxRetries: 10 });
}
