// @ts-check
// Chooses the invite with which a database opens.

import { Calls } from "./calls.js";
import { newInvite, renewFailingInvite, renewSharedInvite, secretFor } from "./invites.js";
import { hasFile, keepInvite, keptInvite } from "./site_data.js";

/**
 * @typedef {object} Opening
 * @property {Omit<import("../candidate.js").Settings, "invite">} settings
 * @property {import("./invites.js").InviteSource} source
 * @property {() => Worker} [worker]
 */

/**
 * @param {Opening} opening
 * @param {string | undefined} invite Only a stored copy opens without one.
 */
export async function openCalls({ settings: given, source, worker }, invite) {
    const hasCopy = given.copy !== undefined || given.isInMemory;
    const settings = { ...given, invite };
    /** @param {string | undefined} invite */
    const use = (invite) => Object.assign(settings, { invite, secret: invite && !hasCopy ? secretFor(invite) : undefined });
    const calls = new Calls(use(invite), { worker, replaceInvite: async () => void use(await newInvite(source)) });
    try {
        await calls.open();
    } catch (error) {
        calls.close(error);
        throw error;
    }

    // The worker has checked it. Another tab may move the copy to a restored cluster later.
    settings.offered = undefined;
    if (settings.copy !== undefined && settings.invite) keepInvite(settings.copy, settings.invite);
    if (typeof source === "function") renewSharedInvite(calls, source);
    if (hasCopy) renewFailingInvite(calls, source, settings);
    return calls;
}

/**
 * Opens a copy in a file. Without a network, a page gets no new invite, so the copy keeps its own.
 *
 * @param {string} copy
 * @param {Opening} opening
 */
export async function openStoredCopy(copy, opening) {
    const { offered, scoped, acceptRestoredCluster } = opening.settings;
    // The page can replace a shared invite, which expires, and that of a lost cluster.
    if (offered && (scoped || acceptRestoredCluster)) return openCalls(opening, offered);

    const kept = keptInvite(copy);
    if (!kept) return openCalls(opening, offered ?? (await inviteOrNone(copy, opening.source)));
    return openCalls(opening, kept).catch(async (error) => {
        if (!navigator.onLine || ["OutcomeUnknown", "OtherTab", "Outdated", "Closed", "WrongKey", "NotEncrypted"].includes(error.code)) throw error;
        // The browser may have deleted the copy. Then a new invite is needed. The kept one stays until that has worked.
        return openCalls(opening, await newInvite(opening.source).catch(() => Promise.reject(error)));
    });
}

/**
 * Returns no invite if the page gets no new one, but has the file, as after `localStorage.clear()`.
 *
 * @param {string} copy
 * @param {import("./invites.js").InviteSource} source
 */
async function inviteOrNone(copy, source) {
    if (!(await hasFile(copy))) return newInvite(source);
    const invite = await newInvite(source).catch(() => "");
    // While the server is down, a proxy may answer with an error page.
    return invite.trim().startsWith("netabase-invite-") ? invite : undefined;
}
