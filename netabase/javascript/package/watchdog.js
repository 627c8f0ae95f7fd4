// @ts-check
// A browser may stop a tab without an event. Such an owner keeps the lock and the file, so no other tab can take its place.

/** For how many seconds an owner may be silent while a call waits. */
export const SILENCE_MAX_S = 20;

/** Detects an owner that does not respond. An owner that only takes long for a call still responds. */
export class Watchdog {
    /** Counts the ticks of the timer. A clock would also count the time in which this tab was frozen. */
    #silentTicks = 0;
    #timer;

    /**
     * @param {() => string} lock Returns the name of the lock that the owner has.
     * @param {object} calls
     * @param {() => boolean} calls.isWaiting Whether a call waits for its answer.
     * @param {() => void} calls.ask Asks the owner for a response.
     * @param {() => void} calls.onSilence
     */
    constructor(lock, { isWaiting, ask, onSilence }) {
        this.#timer = setInterval(async () => {
            const isOwned = isWaiting() && (await navigator.locks.query()).held?.some(({ name }) => name === lock());
            if (!isOwned) return this.reset();
            if (++this.#silentTicks <= SILENCE_MAX_S) return ask();
            this.reset();
            onSilence();
        }, 1000);
    }

    /** Call it when the owner has responded. */
    reset() {
        this.#silentTicks = 0;
    }

    stop() {
        clearInterval(this.#timer);
    }
}
