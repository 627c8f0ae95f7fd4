// Runs the commands of a test in Firefox and WebKitGTK. `tests/tests/browser/browser/remote_tab.rs` sends them.

/** The address has the port at first. The name of the window keeps it for the next pages. */
const port = (window.name ||= new URLSearchParams(location.search).get("remote") ?? "");
/** @type {(path: string, body?: string) => Promise<Response>} */
const post = (path, body) => fetch(`http://127.0.0.1:${port}${path}`, { method: "POST", body });

let keysReleased = 0;
let onKey = () => {};

/** @type {Record<string, (argument: any) => unknown>} */
const commands = {
    evaluate: (script) => (0, eval)(script),
    /** @param {number} count Waits for so many keys. */
    async keys(count) {
        while (keysReleased < count) await new Promise((next) => (onKey = () => next(null)));
        keysReleased -= count;
    },
};

/** @type {(name: string, argument: unknown) => Promise<string>} */
async function answerTo(name, argument) {
    try {
        return JSON.stringify({ Ok: (await commands[name](argument)) ?? null });
    } catch (error) {
        return JSON.stringify({ Err: `${error}\n${Object(error).stack}` });
    }
}

async function runCommands() {
    for (let answer = ""; ; ) {
        const { name, argument } = await (await post("/next", answer)).json();
        // An open request would keep the page out of the cache for Back. Without the timer, WebKit still counts the last one.
        if (name === "leave") return void setTimeout(argument);
        if (name === "close") {
            const response = await post("/closing");
            close();
            return void response.text().catch(() => {});
        }
        answer = name ? await answerTo(name, argument) : "";
    }
}

/** @param {KeyboardEvent} event */
function countKey({ key }) {
    if (!["Control", "Shift"].includes(key)) keysReleased++;
    onKey();
}

if (port) {
    document.title = `tab ${port}`;
    addEventListener("keyup", countKey, { capture: true });
    addEventListener("pageshow", runCommands);
}
