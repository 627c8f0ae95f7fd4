// A server that was restored from a backup lacks the newest accounts. Their users sign up again, and keep the tasks of their browsers.

/** @import { Database, Task } from "#records" */

/** @param {string} user */
const keyOf = (user) => `tasks/rescued/${user}`;

/**
 * @param {Database} db The copy of the lost account.
 * @param {string} user The new account.
 */
export async function rescueTasks(db, user) {
    /** @type {Task[]} */
    const tasks = await db.query("task", {});
    const rescued = tasks.map((task) => ({ ...task, owner: user }));
    localStorage.setItem(keyOf(user), JSON.stringify(rescued));
}

/**
 * @param {Database} db
 * @param {string} user
 */
export async function storeRescuedTasks(db, user) {
    const rescued = localStorage.getItem(keyOf(user));
    if (!rescued) return;

    await db.putAll("task", JSON.parse(rescued));
    localStorage.removeItem(keyOf(user));
}
