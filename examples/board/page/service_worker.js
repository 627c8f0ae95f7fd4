// Lets the page load offline. It keeps only the files of the page: the records are in the copy of each user.

const PAGE_FILES = ["./", "style.css", "board.js", "cards.js", "elements.js", "login.js"];
const PACKAGE_FILES = ["index.js", "candidate.js", "watchdog.js", "netabase_worker.js", "netabase.js", "netabase_bg.wasm"];

addEventListener("install", (/** @type {any} */ event) => {
    event.waitUntil(caches.open("board").then((cache) => cache.addAll([...PAGE_FILES, ...PACKAGE_FILES])));
});

// A page that has loaded before the installation needs the files, too: it may have to start its worker while it is offline.
addEventListener("message", (/** @type {any} */ event) => event.waitUntil(/** @type {any} */ (self).clients.claim()));

addEventListener("fetch", (/** @type {any} */ event) => {
    /** @type {Request} */
    const request = event.request;
    if (request.method !== "GET") return;
    event.respondWith(fetch(request).catch(async () => (await caches.match(request)) ?? Response.error()));
});
