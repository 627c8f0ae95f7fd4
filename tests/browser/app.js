// A tab that does nothing by itself. The scripts of the test use these globals, and `db`.

import * as calls from "./calls.js";
import * as helpers from "./helpers.js";
import { connect, eraseCopy } from "./index.js";

/** Returns an invite from the web server. */
const newInvite = async () => (await fetch("/invite")).text();

Object.assign(globalThis, helpers, {
    calls,
    connect,
    eraseCopy,
    newInvite,
    nextRelease: () => new Worker("next_worker.js", { type: "module" }),
    async start(options, invite = newInvite) {
        globalThis.db = await connect(invite, options);
    },
});
await fetch("/report", { method: "POST", body: "loaded" });
