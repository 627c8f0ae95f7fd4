// Offers a new release. The browser downloads it into a new service worker, which waits until the user accepts it or reloads.

import { find } from "./elements.js";

const CHECK_INTERVAL_MS = 3_600_000;

/** @param {() => void} reload */
export async function offerReleases(reload) {
    const button = find("#release button");
    button.onclick = reload;

    const workers = navigator.serviceWorker;
    if (import.meta.env.DEV || !workers) return;
    // The files of the old release are gone once a new one is active. So all tabs reload.
    let controller = workers.controller;
    workers.oncontrollerchange = () => {
        if (controller) reload();
        controller = workers.controller;
    };

    // Offline, an earlier registration serves. A private window may refuse both calls.
    const registration = await workers.register("/sw.js").catch(() => workers.getRegistration()).catch(() => null);
    if (!registration) return;

    const accept = () => {
        registration.waiting?.postMessage({ type: "SKIP_WAITING" });
        if (!registration.waiting || !controller) reload();
    };
    button.onclick = accept;
    const [navigation] = /** @type {PerformanceNavigationTiming[]} */ (performance.getEntriesByType("navigation"));
    if (registration.waiting && controller && navigation?.type === "reload") accept();

    const offer = () => {
        if (registration.waiting && registration.active) find("#release").hidden = false;
        registration.installing?.addEventListener("statechange", offer);
    };
    registration.onupdatefound = offer;
    offer();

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
