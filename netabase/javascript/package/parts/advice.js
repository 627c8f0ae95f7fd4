// @ts-check
// The library and the nodes advise Rust programs. This replaces their advice with what a page can do. The causes keep their words,
// since pages may look for those. Each pattern is a whole phrase, so it leaves the texts of an app alone.
//
// These phrases are parts of free texts, such as the reason of a status. Where the kind of an error decides, `src/failure.rs` has the
// advice. A test fails if a pattern matches no text of the library, so give each phrase its own row.

const CHECK_CONNECTION = "Check the connection of the page, and its `connect-src`";
const START_OVER = "connect with another `name`, or call `eraseCopy`, which discards the unsent writes";
const OTHER_CLUSTER =
    "to move a stored copy with its writes to the new cluster, connect with a new invite and `acceptRestoredCluster: true`. " +
    `For an empty copy, ${START_OVER}`;
const NEW_INVITE = `connect with a new invite. A copy that had an invite of its own takes no other one: ${START_OVER}`;

/** @type {Array<[string | RegExp, string]>} Applied in this order. */
export const ADVICE = [
    // Clusters and invites.
    [/if that cluster was restored or recovered, call .*/, OTHER_CLUSTER],
    [/if the cluster was restored, start with a new invite .*/, OTHER_CLUSTER],
    [/(ask a member of \S+ for an invite), or use another directory/, `$1. Or, ${OTHER_CLUSTER}`],
    ["was recovered: use a new invite", `was recovered: ${NEW_INVITE}. After a recovery, pass \`acceptRestoredCluster: true\` instead`],
    ["to return, ask a member for a new invite", NEW_INVITE],
    [/remove `identity`, .* to `data_dir`/, "replace `offline` with `scoped`"],
    [/`set_invite` (needs a shared one): create that/, "`setInvite` $1: let your server create that"],
    [/no member accepted it.*/, `$&. ${CHECK_CONNECTION}`],
    ["renew it with `set_token`", "call `setToken`"],
    ["renew its token with `set_token`", "call `setToken`"],
    ["it is paused: resume it", "it is paused: call `resumeSync`"],

    // The copy and its file.
    ["call `scoped`, or use another directory", "pass the option `scoped`, or use another `name`"],
    ["call `user`, or use another directory", "pass the option `user`, or use another `name`"],
    ["use another directory, and a new invite", START_OVER],
    ["use another name, and a new invite", START_OVER],
    ["then use another directory", "then use another `name`"],
    ["user: use another directory", "user: use another `name`"],
    ["connect with `data_dir` and `scoped`", "connect with `scoped`"],
    ["connect with `data_dir`", "connect with `offline`"],
    ["without `data_dir`", "without `offline`"],
    [/Keep a copy of the directory, and check the disk\..*/, `To download the records again, ${START_OVER}`],
    ["correct the path, or open it with the program that wrote it", "load the newest release of the page, or use another `name`"],
    ["free some space, then start this node again", "free some space, then repeat the call"],
    ["check it and the system log, then start this node again", "load the page again"],
    ["start this node again", "load the page again"],

    // Calls and releases.
    ["page by page with `db.stream`", "page by page with `limit` and `after`"],
    ["call `db.watch(..).after(cursor)`", "pass its cursor as the third argument"],
    ["start with the current records (`with_current()`)", "call `watch` without a cursor"],
    ["update this program", "$& (load the newest release of the page)"],
];

/** @param {string} message */
export function withPageAdvice(message) {
    return ADVICE.reduce((text, [forRust, forPage]) => text.replace(forRust, forPage), message);
}

/**
 * @template {{reason?: string}} T
 * @param {T} status Of a copy or a scope.
 * @returns {T}
 */
export function withPageReason(status) {
    return status.reason === undefined ? status : { ...status, reason: withPageAdvice(status.reason) };
}
