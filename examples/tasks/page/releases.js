// Offers a new release once its service worker is active. From then on, each reload brings it, also offline.

import { find } from "./elements.js";

const CHECK_INTERVAL_MS = 3_600_000;

/** @param {() => void} reload */
export async function offerReleases(reload) {
    find("#release button").onclick = reload;

    const workers = navigator.serviceWorker;
    if (import.meta.env.DEV || !workers) return;
    // The first service worker has the release that this page runs.
    let controller = workers.controller;
    workers.oncontrollerchange = () => {
        if (controller) find("#release").hidden = false;
        controller = workers.controller;
    };

    // Offline, an earlier registration serves. A private window may refuse the call.
    await workers.register("/sw.js").catch(() => {});
    setInterval(checkForRelease, CHECK_INTERVAL_MS);
    document.addEventListener("visibilitychange", checkForRelease);
}

export async function checkForRelease() {
    try {
        const registration = await navigator.serviceWorker.getRegistration();
        await registration?.update();
    } catch {
        // The page has no connection, or no service worker.
    }
}
