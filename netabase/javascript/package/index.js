// The npm package. Each tab has a worker, and one of these workers owns the database for all tabs:
//
//     Database ─▶ Calls ── call ──▶ BroadcastChannel ──▶ worker of the tab with the lock (netabase_worker.js) ─▶ members
//                       ◀── answer ──                    the other tabs wait for the lock
//
// If the owner ends or is frozen, another tab gets the lock (candidate.js). Then each tab sends its unfinished calls again.
// A tab that may belong to another user (parts/login.js) moves on to the next lock and channel, and so to another connection.
//
// `build` copies the files in `parts` into those that import them, since the service workers of pages list the files of the package.

import { Calls } from "./parts/calls.js";
import { database, text } from "./parts/database.js";
import { failure, timeout } from "./parts/errors.js";
import { newInvite, renewFailingInvite, renewSharedInvite, secretFor } from "./parts/invites.js";
import { placeInList, positionBetween } from "./parts/position.js";
import { SILENCE_MAX_S } from "./watchdog.js";

export const Position = { between: positionBetween, place: placeInList };

/** Connects to a cluster with an invite for a client. All tabs of one user with the same `name` share one connection. */
export async function connect(invite, options = {}) {
    const { token, name = "netabase", scoped = false, offline = scoped, user, acceptRestoredCluster = false, worker } = options;
    if (globalThis.isSecureContext === undefined) {
        const advice = "call `connect` in the page, not on the server";
        throw failure("InvalidCall", `this package runs only in browsers, not in Node.js: ${advice}`);
    }
    if (!globalThis.isSecureContext) {
        throw failure("InvalidCall", "browsers allow a database only on secure pages: use HTTPS, or localhost");
    }
    if (scoped && !offline) throw failure("InvalidCall", "`scoped` needs a copy in the browser: remove `offline: false`");
    if (offline && globalThis.localStorage === undefined) {
        throw failure("InvalidCall", "a web worker cannot open a copy: connect in the page, which starts a worker for the database");
    }
    for (const [option, value] of Object.entries({ name, user, token: token ?? undefined })) {
        if (value !== undefined) text(value, `\`${option}\``);
    }

    const copy = offline ? name : undefined;
    const shared = { name: `netabase/${name}`, token: token ?? undefined, copy, scoped: Boolean(scoped), user, acceptRestoredCluster };
    const offered = typeof invite === "function" ? undefined : await newInvite(invite);
    // Without a network, a page gets no new invite. The copy of the records accepts the one with which it was created.
    // A scoped copy may depend on a shared invite, which expires. So the page can replace it.
    const kept = offline && !(scoped && offered) && localStorage.getItem(shared.name);

    const open = async (used) => {
        const settings = { ...shared, offered };
        const use = (invite) => Object.assign(settings, { invite, secret: offline ? undefined : secretFor(invite) });
        const calls = new Calls(use(used), { worker, replaceInvite: async () => void use(await newInvite(invite)) });
        try {
            await calls.open();
        } catch (error) {
            calls.close(error);
            throw error;
        }
        if (offline) localStorage.setItem(shared.name, used);
        if (!offered) renewSharedInvite(calls, invite);
        if (offline) renewFailingInvite(calls, invite, settings);
        return database(calls, offline ? persist() : Promise.resolve(false));
    };

    if (!kept) return open(await newInvite(invite));
    return open(kept).catch(async (error) => {
        if (!navigator.onLine || ["OutcomeUnknown", "OtherTab"].includes(error.code)) throw error;
        // The browser may have deleted the copy. Then a new invite is needed. The kept one stays until that has worked.
        return open(await newInvite(invite).catch(() => Promise.reject(error)));
    });
}

/**
 * Deletes the copy with this name, and closes its database in all tabs.
 *
 * @param {string} name
 * @returns {Promise<void>}
 */
export async function eraseCopy(name = "netabase") {
    const database = `netabase/${name}`;
    const requests = new BroadcastChannel(database);
    requests.postMessage({ isErased: true });
    requests.close();

    const signal = AbortSignal.timeout(SILENCE_MAX_S * 1000);
    const erase = async () => {
        const directory = await navigator.storage.getDirectory();
        for (;;) {
            try {
                await directory.removeEntry(name);
                break;
            } catch (error) {
                if (error.name === "NotFoundError") break;
                // The browser may close the file of an ended worker a moment after it has released its lock.
                if (error.name !== "NoModificationAllowedError") throw error;
                signal.throwIfAborted();
                await new Promise((resolve) => setTimeout(resolve, 20));
            }
        }
        localStorage.removeItem(database);
    };
    await navigator.locks.request(`netabase-file/${name}`, { signal }, erase).catch((error) => {
        throw signal.aborted ? timeout("another tab has the copy open: close that tab") : error;
    });
}

/**
 * Asks the browser not to delete the files of this origin. Some browsers ask the user, who may never answer.
 *
 * @returns {Promise<boolean>} Whether the browser has agreed.
 */
async function persist() {
    try {
        return await navigator.storage.persist();
    } catch {
        return false;
    }
}
