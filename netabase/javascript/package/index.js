// The npm package. Each tab has a worker, and one of these workers owns the database for all tabs:
//
//     Database ─▶ Calls ── call ──▶ BroadcastChannel ──▶ worker of the tab with the lock (netabase_worker.js) ─▶ members
//                       ◀── answer ──                    the other tabs wait for the lock
//
// If the owner ends or is frozen, another tab gets the lock (candidate.js). Then each tab sends its unfinished calls again.
// A tab that may belong to another user (parts/login.js) moves on to the next lock and channel, and so to another connection.
//
// `build` copies the files in `parts` into those that import them, since the service workers of pages list the files of the package.

import { openChannel } from "./parts/channel.js";
import { database, text } from "./parts/database.js";
import { failure } from "./parts/errors.js";
import { newInvite } from "./parts/invites.js";
import { keySettings } from "./parts/keys.js";
import { checkUserOfCopy } from "./parts/login.js";
import { eraseMemoryCopy, openMemoryCopy } from "./parts/memory_copy.js";
import { openCalls, openStoredCopy } from "./parts/opening.js";
import { placeInList, positionBetween } from "./parts/position.js";
import { eraseFile, eraseLeftJournals, persist, siteFiles } from "./parts/site_data.js";

// After a logout, a page connects to nothing. Without files, or outside a browser, there is nothing to erase.
eraseLeftJournals().catch(() => {});

export const Position = { between: positionBetween, place: placeInList };

/** Connects to a cluster with an invite for a client. All tabs of one user with the same `name` share one connection. */
export async function connect(invite, options = {}) {
    const { token, name = "netabase", scoped = false, offline = scoped, user, acceptRestoredCluster = false, memoryFallback, worker } = options;
    if (globalThis.isSecureContext === undefined) {
        const advice = "call `connect` in the page, not on the server";
        throw failure("InvalidCall", `this package runs only in browsers, not in Node.js: ${advice}`);
    }
    if (!globalThis.isSecureContext) {
        throw failure("InvalidCall", "browsers allow a database only on secure pages: use HTTPS, or localhost");
    }
    if (scoped && !offline) throw failure("InvalidCall", "`scoped` needs a copy in the browser: remove `offline: false`");
    if (memoryFallback && !offline) throw failure("InvalidCall", "`memoryFallback` needs a copy: add `offline` or `scoped`");
    if (acceptRestoredCluster && !offline) throw failure("InvalidCall", "`acceptRestoredCluster` needs a copy: add `offline` or `scoped`");
    if (offline && !("localStorage" in globalThis)) {
        throw failure("InvalidCall", "a web worker cannot open a copy: connect in the page, which starts a worker for the database");
    }
    for (const [option, value] of Object.entries({ name, user, token: token ?? undefined })) {
        if (value !== undefined) text(value, `\`${option}\``);
    }
    if (offline && name.includes("/")) throw failure("Storage", "the browser cannot open the file: use a `name` without `/`");

    const keys = await keySettings(options, Boolean(offline));
    const copy = offline ? name : undefined;
    const shared = { name: `netabase/${name}`, token: token ?? undefined, copy, scoped: Boolean(scoped), user, acceptRestoredCluster };
    checkUserOfCopy(shared, token);
    const offered = typeof invite === "function" ? undefined : await newInvite(invite);
    const opening = { settings: { ...shared, ...keys, offered }, source: invite, worker };

    if (!offline) return database(await openCalls(opening, await newInvite(invite)), Promise.resolve(false));
    if (await siteFiles(name)) return database(await openStoredCopy(name, opening), persist());
    if (memoryFallback) return database(await openMemoryCopy(name, opening), Promise.resolve(false));

    const advice = "connect with `memoryFallback: true`, or open the page in a normal window, and allow it to store data";
    throw failure("Storage", `the browser refuses to store files for this page: ${advice}`);
}

/**
 * Deletes the copy with this name, and closes its database in all tabs.
 *
 * @param {string} name
 * @returns {Promise<void>}
 */
export async function eraseCopy(name = "netabase") {
    await eraseMemoryCopy(name);

    const allTabs = openChannel(`netabase/${name}`);
    allTabs.postMessage({ isErased: true });
    allTabs.close();
    await eraseFile(name);
}
