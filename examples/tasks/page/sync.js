// Shows whether the server has the changes of this browser.

import { find, fromTemplate, report } from "./elements.js";
import { checkForRelease } from "./releases.js";
import { today } from "./tasks.js";

/** @import { Database } from "#records" */

/** @type {Record<string, string>} By the `reason` of a refused write. Its `message` is for developers. */
const REFUSALS = {
    NotAllowed: "Its title is too long.",
    Removed: "It was deleted for good on another device.",
    ScopeFull: "Your list is full.",
};

/** @param {Database} db */
export async function showSync(db) {
    const sign = find("output");
    let lastReason;
    for await (const { state, reason, unsent, isInMemory } of db.liveSyncStatus()) {
        // A release restarts the server, so each page connects again afterwards.
        if (sign.dataset.state === "Offline" && state !== "Offline") checkForRelease();

        const label = state === "Blocked" ? "Cannot sync" : state;
        sign.textContent = unsent ? `${label}, ${unsent} unsent` : label;
        sign.dataset.state = state;
        find("#in-memory").hidden = !isInMemory;

        if (reason && reason !== lastReason) console.warn(`The copy cannot sync: ${reason}`);
        lastReason = reason;
    }
}

/**
 * Resolves once the copy has had all tasks of its user.
 *
 * @param {Database} db
 */
export async function firstDownload(db) {
    for await (const { isDownloaded } of db.liveSyncStatus()) {
        if (isDownloaded) return;
    }
}

/** @param {Database} db */
export async function showRefusals(db) {
    const notices = find("#refused");
    for await (const writes of db.liveRefusedWrites("todo")) {
        notices.replaceChildren();
        for (const { id, key, record, reason, message } of writes) {
            console.warn(`The server has refused a write: ${message}`);
            const retry = async () => {
                await db.retryRefusedWrite(id);
                // A task that was removed returns to the trash, and needs its 30 days again.
                await db.update("todo", key, { touched_on: today() });
            };

            const notice = fromTemplate("#refusal");
            find("span", notice).textContent = `${record ? `“${record.title}”` : "A deletion"} was not saved. ${REFUSALS[reason] ?? ""}`;
            find(".retry", notice).onclick = () => retry().catch(report);
            find(".discard", notice).onclick = () => db.dismissRefusedWrite(id).catch(report);
            notices.append(notice);
        }
    }
}
