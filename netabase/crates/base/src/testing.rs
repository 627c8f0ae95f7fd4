//! Helpers for the tests of all crates.

mod own_process;
mod seeds;

use std::cell::Cell;

pub use self::own_process::in_own_process;
pub use self::seeds::seed_count;
pub use crate::simulated::Random;

thread_local! {
    static FOLLOWS_PAUSED_CLOCK: Cell<bool> = const { Cell::new(false) };
}

/// Lets the timers of this thread follow tokio's paused clock. Otherwise they stay on real time, because a node on another thread
/// does.
pub fn follow_paused_clock() {
    FOLLOWS_PAUSED_CLOCK.set(true);
}

pub(crate) fn follows_paused_clock() -> bool {
    FOLLOWS_PAUSED_CLOCK.get()
}
