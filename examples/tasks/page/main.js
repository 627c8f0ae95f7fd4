// Opens the copy of the user who is logged in, and erases it at a logout.

import { connect, eraseCopy } from "#records";
import { Account } from "./account.js";
import { clearError, find, report } from "./elements.js";
import { showList } from "./list.js";
import { offerReleases } from "./releases.js";
import { rescueTasks, storeRescuedTasks } from "./rescue.js";
import { firstDownload, showRefusals, showSync } from "./sync.js";
import { Tasks } from "./tasks.js";

const RETRY_INTERVAL_MS = 5_000;

/** @type {{name: string, user: string, db: import("#records").Database, tasks: Tasks} | undefined} */
let opened;
const account = new Account(() => followLogin().catch(report));

/** @param {string} user */
const copyOf = (user) => `tasks-${user}`;

/** @param {import("./account.js").Login} login */
async function open({ name, user, token }) {
    const options = { name: copyOf(user), user, token, scoped: true, memoryFallback: true, acceptRestoredCluster: true };
    const tryToConnect = () => connect(() => account.fetchInvite(), options).catch(report);

    // Only the first start of a copy needs the server.
    let db = await tryToConnect();
    while (!db) {
        await new Promise((resolve) => setTimeout(resolve, RETRY_INTERVAL_MS));
        if (!account.isActive) return;
        db = await tryToConnect();
    }
    clearError();
    await db.subscribe(user);
    storeRescuedTasks(db, user).catch(report);

    const tasks = new Tasks(db, user);
    opened = { name, user, db, tasks };
    await Promise.all([showList(tasks, user, firstDownload(db)), showSync(db), showRefusals(db)]);
}

/** After a login has expired, the same user continues with the unsent changes. Another user gets another copy. */
async function followLogin() {
    const { login } = account;
    if (!opened || !login) return reload();
    if (login.user !== opened.user) {
        if (login.name === opened.name) await rescueTasks(opened.db, copyOf(opened.user), login.user);
        return reload();
    }

    // This fails if a logout has erased the copy in the meantime.
    await opened.db.setToken(login.token).catch(reload);
}

async function reload() {
    await opened?.tasks.settled();
    location.reload();
}

async function logOut() {
    const user = account.login?.user;
    if (!user) return;

    await opened?.tasks.settled();
    // Even without unsent changes, only a sync shows that the server still has the tasks.
    const status = await opened?.db.syncStatus().catch(() => null);
    const isSaved = status?.state === "Synced" && status.unsent === 0 && status.refused === 0;
    if (!isSaved && !confirm("Some changes may exist only in this browser. Log out and discard them?")) return;

    await eraseCopy(copyOf(user));
    // The list now fails, as expected.
    find("#error").hidden = true;
    await account.logOut();
}

find("#log-out").onclick = () => logOut().catch(report);
offerReleases(reload).catch(report);
if (account.login) open(account.login).catch(report);
