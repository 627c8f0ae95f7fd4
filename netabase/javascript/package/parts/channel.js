// @ts-check

/**
 * Opens a channel to all tabs and workers. If the user blocks the data of the site, Firefox refuses that. The channel then reaches nobody.
 *
 * @param {string} name
 * @returns {BroadcastChannel | MessagePort}
 */
export function openChannel(name) {
    try {
        return new BroadcastChannel(name);
    } catch {
        return new MessageChannel().port1;
    }
}
