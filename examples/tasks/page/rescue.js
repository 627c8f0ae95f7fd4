// A server that was restored from a backup lacks the newest accounts. Their users sign up again, and keep the tasks of their browsers.

import { eraseCopy } from "#records";

/** @import { Database } from "#records" */

/** @param {string} user */
const keyOf = (user) => `tasks/rescued/${user}`;

/**
 * @param {Database} db The copy of the lost account.
 * @param {string} copy Its name.
 * @param {string} user The new account.
 */
export async function rescueTasks(db, copy, user) {
    const tasks = await db.query("todo", {});
    const rescued = tasks.map((task) => ({ ...task, owner: user }));
    localStorage.setItem(keyOf(user), JSON.stringify({ copy, tasks: rescued }));
}

/**
 * @param {Database} db
 * @param {string} user
 */
export async function storeRescuedTasks(db, user) {
    const rescued = localStorage.getItem(keyOf(user));
    if (!rescued) return;

    // Another browser of the user may have stored the same tasks, and changed them since.
    const { copy, tasks } = JSON.parse(rescued);
    await db.synced();
    await db.importAll("todo", tasks);
    await eraseCopy(copy);
    localStorage.removeItem(keyOf(user));
}
