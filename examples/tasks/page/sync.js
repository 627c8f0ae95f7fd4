// Shows whether the server has the changes of this browser.

import { find, fromTemplate, report } from "./elements.js";
import { checkForRelease } from "./releases.js";

/** @import { Database } from "#records" */

/** @param {Database} db */
export async function showSync(db) {
    const sign = find("output");
    for await (const { state, reason, unsent, isInMemory } of db.liveSyncStatus()) {
        // A release restarts the server, so each page connects again afterwards.
        if (sign.dataset.state === "Offline" && state !== "Offline") checkForRelease();

        const label = state === "Blocked" ? "Cannot sync" : state;
        sign.textContent = unsent ? `${label}, ${unsent} unsent` : label;
        sign.dataset.state = state;
        find("#reason").textContent = reason ?? "";
        find("#in-memory").hidden = !isInMemory;
    }
}

/** @param {Database} db */
export async function showRefusals(db) {
    for await (const writes of db.liveRefusedWrites("task")) {
        find("#refused").replaceChildren();
        for (const { id, record, message } of writes) {
            const notice = fromTemplate("#refusal");
            find("span", notice).textContent = `${record ? `“${record.title}”` : "A deletion"} was refused: ${message}`;
            find(".retry", notice).onclick = () => db.retryRefusedWrite(id).catch(report);
            find(".discard", notice).onclick = () => db.dismissRefusedWrite(id).catch(report);
            find("#refused").append(notice);
        }
    }
}
