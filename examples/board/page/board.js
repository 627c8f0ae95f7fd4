// The page of the board. Each board is a scope, and each user has a copy with the boards that the user may read.
//
//     `right` records (need a connection) ──▶ subscriptions ──▶ the copy ──▶ boards, cards, sync state, refused changes

import { Cards, COLUMNS } from "./cards.js";
import { attempt, create, find, onSubmit, showError } from "./elements.js";
import { connect } from "./index.js";
import { currentLogin, hasExpired, logIn, logOut } from "./login.js";

const RETRY_MS = 2000;
/** The indicator shows the first of these states that a board has. */
const STATES = { Blocked: "Blocked", Offline: "Offline", Syncing: "Syncing…", Denied: "No access to a board", Synced: "Synced" };
const REFUSALS = {
    Denied: "you have no access to this board",
    ReadOnly: "you may only read this board",
    NotAllowed: "a card can have at most 200 characters",
};

let login = currentLogin();
/** @type {import("./index.js").Database | undefined} */
let db;
/** @type {Cards} */
let view;
/** @type {import("./index.js").ScopeStatus[]} */
let scopes = [];
/** @type {import("./index.js").Card[]} The cards of all boards in the copy. */
let cards = [];
/** @type {import("./index.js").Right[] | null} The user's rights, and all rights to the user's boards. `null` until a node answers. */
let rights = null;

const privateBoard = () => `${login.user}/Private`;
/** @param {string} board */
const ownerOf = (board) => board.split("/")[0];
/** @param {string} board */
const titleOf = (board) => (ownerOf(board) === login.user ? board.slice(login.user.length + 1) : board);
/** @param {string} board */
const linkTo = (board) => `#${new URLSearchParams({ board })}`;
/** @param {string} board */
const ownRight = (board) => rights?.find((right) => right.user === login.user && right.board === board);

function currentBoard() {
    const board = new URLSearchParams(location.hash.slice(1)).get("board");
    return scopes.some(({ scope }) => scope === board) ? board : privateBoard();
}

function showBoard() {
    const board = currentBoard();
    // Offline, the right may be unknown. The nodes check each change later.
    const mayEdit = rights === null || ownRight(board)?.may_edit === true;
    view.show(board, cards.filter((card) => card.board === board && card.trashed_on === null), mayEdit);
}

/** Unchanged elements remain, so that they keep the focus and a click that has begun. */
function replaceChildren(selector, children) {
    const old = find(selector).children;
    const isSame = old.length === children.length && children.every((child, index) => child.isEqualNode(old[index]));
    if (!isSame) find(selector).replaceChildren(...children);
}

function showAll() {
    const board = currentBoard();
    const link = ({ scope }) => create("a", { href: linkTo(scope), ariaCurrent: String(scope === board) }, titleOf(scope));
    replaceChildren("#boards", scopes.map(link));
    showSharing(board);
    showBoard();
}

/** @param {string} board */
function showSharing(board) {
    const isOwn = ownerOf(board) === login.user;
    const others = (rights ?? []).filter((right) => right.board === board && right.user !== login.user);
    let access = others.length > 0 ? "Shared with" : "Only you can see this board.";
    if (!isOwn) access = `Shared by ${ownerOf(board)}.${ownRight(board)?.may_edit === false ? " You may only read it." : ""}`;
    else if (rights === null && board !== privateBoard()) access = "Sharing needs a connection.";
    find("#access").textContent = access;
    find("#share").hidden = !isOwn || rights === null || board === privateBoard();
    const person = ({ user, may_edit }) => {
        const onclick = () => attempt(() => db.remove("right", [user, board]));
        const remove = create("button", { onclick, ariaLabel: `Stop sharing ${board} with ${user}` }, "×");
        return create("li", {}, `${user} (may ${may_edit ? "edit" : "read"})`, remove);
    };
    replaceChildren("#people", others.map(person));
}

function showSync() {
    const state = Object.keys(STATES).find((state) => scopes.some((scope) => scope.state === state)) ?? "Syncing";
    const waiting = scopes.some(({ unsent }) => unsent > 0) && "your changes are not sent yet";
    find("#sync").dataset.state = state;
    find("#sync").title = scopes.find((scope) => scope.state === state)?.reason ?? "";
    find("#sync").textContent = [STATES[state], waiting].filter(Boolean).join(" · ");
}

/** @param {import("./index.js").RefusedWrite<"card">[]} writes */
function showRefused(writes) {
    const item = ({ id, key: [board], record, reason, message }) => {
        const change = record?.trashed_on === null ? `“${record.text}” (${COLUMNS[record.column]}, ♥ ${record.likes})` : "The removal of a card";
        const dismiss = create("button", { onclick: () => attempt(() => db.dismissRefusedWrite(id)) }, "Dismiss");
        return create("li", {}, create("span", {}, `${change} on ${titleOf(board)}: ${REFUSALS[reason] ?? message}`), dismiss);
    };
    find("#refused ul").replaceChildren(...writes.map(item));
    find("#refused").hidden = writes.length === 0;
}

/** Subscribes to the boards that the user may read, and unsubscribes from the others. */
async function updateSubscriptions() {
    if (rights === null) return;
    const missing = rights.filter(({ user, board }) => user === login.user && !scopes.some(({ scope }) => scope === board));
    // Only after the nodes have denied a board: then its unsent changes are among the refused ones.
    const withdrawn = scopes.filter(({ scope, state }) => state === "Denied" && !ownRight(scope));
    await Promise.all([...missing.map(({ board }) => db.subscribe(board)), ...withdrawn.map(({ scope }) => db.unsubscribe(scope))]);
}

async function followScopes() {
    for await (scopes of db.liveScopes()) {
        showSync();
        showAll();
        await updateSubscriptions().catch(showError);
    }
}

async function followCards() {
    for await (cards of db.live("card")) showBoard();
}

async function followRefusals() {
    for await (const writes of db.liveRefusedWrites("card")) showRefused(writes);
}

async function followRights() {
    for (;;) {
        try {
            for await (rights of db.live("right")) {
                showAll();
                await updateSubscriptions().catch(showError);
            }
        } catch (error) {
            // Expected without a connection, and after the login has expired. The page shows both.
            console.debug(error);
        }
        await new Promise((end) => setTimeout(end, RETRY_MS));
    }
}

/** Asks for a new login when the token has expired. The boards remain usable, and their changes wait. */
async function followLogin() {
    for (;;) {
        const checked = login;
        if (find("#sync").dataset.state !== "Synced" && (await hasExpired(checked)) && checked === login) {
            find("#login h2").textContent = "Log in again to sync your changes";
            find("#login [name=user]").defaultValue = login.user;
            find("#login").hidden = false;
        }
        await new Promise((end) => setTimeout(end, RETRY_MS));
    }
}

/** Applies a login or a logout of this tab or of another one. */
async function onLoginChanged() {
    const next = currentLogin();
    if (next?.token === login?.token) return;
    if (!db || next?.user !== login.user) return location.reload();
    login = next;
    find("#login").hidden = true;
    await db.setToken(login.token);
}

async function openBoards() {
    find("#user").textContent = login.user;
    find("#account").hidden = find("#sync").hidden = false;
    showSync();
    followLogin();

    db = await connect(login.invite, { token: login.token, name: `board-${login.user}`, user: login.user, scoped: true });
    await db.subscribe(privateBoard());
    view = new Cards(db);
    addEventListener("hashchange", showAll);
    find("main").hidden = false;
    await Promise.race([followScopes(), followCards(), followRefusals(), followRights()]);
    throw new Error("The database has closed: reload the page.");
}

onSubmit(find("#login"), ({ user, password }) => logIn(user, password).then(onLoginChanged));
find("#logout").onclick = () => attempt(() => logOut(login).then(onLoginChanged));
addEventListener("storage", () => onLoginChanged().catch(showError));

onSubmit(find("#create"), async (fields) => {
    if (!fields.board.trim()) return;
    const board = `${login.user}/${fields.board.trim()}`;
    if (!ownRight(board)) await db.put("right", { user: login.user, board, may_edit: true });
    location.hash = linkTo(board);
});
onSubmit(find("#share"), ({ user, access }) => {
    if (user === login.user) throw new Error("This is your own board: enter the name of another user.");
    return db.put("right", { user, board: currentBoard(), may_edit: access === "edit" });
});

navigator.serviceWorker?.register("service_worker.js").catch(showError);
navigator.serviceWorker?.ready.then(({ active }) => active.postMessage("claim"));
if (login) await attempt(openBoards);
else find("#login").hidden = false;
