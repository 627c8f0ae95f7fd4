// @ts-check
// The library and the nodes advise Rust programs. This replaces their advice with what a page can do. The causes keep their words,
// since pages may look for those. Each pattern is a whole phrase, so it leaves the texts of an app alone.

const CHECK_CONNECTION = "Check the connection of the page, and its `connect-src`";
const START_OVER = "connect with another `name`, or call `eraseCopy`, which discards the unsent writes";
const OTHER_CLUSTER =
    "to move a stored copy with its writes to the new cluster, connect with a new invite and `acceptRestoredCluster: true`. " +
    `For an empty copy, ${START_OVER}`;
const NEW_INVITE = `connect with a new invite. A copy that had an invite of its own takes no other one: ${START_OVER}`;

/** @type {Array<[string | RegExp, string]>} Applied in this order. */
const ADVICE = [
    // Clusters and invites.
    [/if that cluster was restored or recovered, call .*/, OTHER_CLUSTER],
    [/if the cluster was restored, start with a new invite .*/, OTHER_CLUSTER],
    [/(ask a member of \S+ for an invite), or use another directory/, `$1. Or, ${OTHER_CLUSTER}`],
    ["was recovered: use a new invite", `was recovered: ${NEW_INVITE}. After a recovery, pass \`acceptRestoredCluster: true\` instead`],
    ["to return, ask a member for a new invite", NEW_INVITE],
    [/remove `identity`, .* to `data_dir`/, "replace `offline` with `scoped`"],
    [/`set_invite` (needs a shared one): create that/, "`setInvite` $1: let your server create that"],
    [/(no quorum has confirmed the operation|no member accepted it).*/, `$&. ${CHECK_CONNECTION}`],
    [/renew (it|its token) with `set_token`/, "call `setToken`"],
    ["it is paused: resume it", "it is paused: call `resumeSync`"],

    // The copy and its file.
    ["the data directory cannot be used", "the copy cannot be used"],
    [/call `(scoped|user)`, or use another directory/, "pass the option `$1`, or use another `name`"],
    [/use another (directory|name), and a new invite/, START_OVER],
    [/(then|user:) use another directory/, "$1 use another `name`"],
    ["connect with `data_dir` and `scoped`", "connect with `scoped`"],
    [/(with|without|option) `data_dir`/, "$1 `offline`"],
    [/Keep a copy of the directory, and check the disk\..*/, `To download the records again, ${START_OVER}`],
    ["correct the path, or open it with the program that wrote it", "load the newest release of the page, or use another `name`"],
    ["free some space, then start this node again", "free some space, then repeat the call"],
    [/(check it and the system log, then )?start this node again/, "load the page again"],
    ["reopen the store, and read the record", "read the record"],

    // Calls and releases.
    [". If the node has failed, `db.failure()` has the cause", ""],
    ["or `put_record` to change it", "or `put` to change it"],
    ["call `wait_for_index` first", "retry later"],
    [". A `Store` builds it when it is opened again", ""],
    ["page by page with `db.stream`", "page by page with `limit` and `after`"],
    ["call `db.watch(..).after(cursor)`", "pass its cursor as the third argument"],
    [/start (the watch at that round, or )?with the current records \(`with_current\(\)`\)/, "call `watch` without a cursor"],
    [/(update|upgrade) this program/, "$& (load the newest release of the page)"],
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
