//! Keeps a thread awake for a moment if its next work usually follows at once, as that of a caller that writes in a loop does.
//!
//! Sleeping and being woken takes about as long as that moment, and the caller waits for it.
//!
//! Invariant: each wait in vain doubles the number of chances that pass without one. So other callers cause hardly any.

use std::time::{Duration, Instant};

const TIME_MAX: Duration = Duration::from_micros(50);
/// Even so, every 1,024th chance shows whether the callers have changed.
const MISSES_MAX: u32 = 10;

#[derive(Debug, Default)]
pub struct Linger {
    /// The waits in vain, less those that have ended with work.
    misses: u32,
    skips_left: u32,
}

impl Linger {
    /// Blocks until another thread has made the condition true, for 50 µs at most.
    pub fn until(&mut self, has_work: impl Fn() -> bool) {
        if !has_other_threads() {
            return;
        }
        if self.skips_left > 0 {
            self.skips_left -= 1;
            return;
        }

        if spin_until(has_work) {
            self.misses = self.misses.saturating_sub(1);
        } else {
            self.misses = MISSES_MAX.min(self.misses + 1);
            self.skips_left = (1 << self.misses) - 1;
        }
    }
}

fn has_other_threads() -> bool {
    #[cfg(feature = "testing")]
    if crate::simulated::World::current().is_some() {
        return false;
    }
    !cfg!(target_family = "wasm")
}

/// It uses the clock of the system, since a paused one would never end it.
fn spin_until(has_work: impl Fn() -> bool) -> bool {
    let deadline = Instant::now() + TIME_MAX;
    while !has_work() {
        if Instant::now() >= deadline {
            return false;
        }
        std::hint::spin_loop();
    }
    true
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::Linger;

    /// Returns in how many of these chances it has waited.
    fn waits(linger: &mut Linger, chances: usize, has_work: bool) -> usize {
        let has_waited = |_: &usize| {
            let has_asked = Cell::new(false);
            linger.until(|| {
                has_asked.set(true);
                has_work
            });
            has_asked.get()
        };
        (0..chances).filter(has_waited).count()
    }

    #[test]
    fn it_rarely_waits_for_slow_callers_and_returns_for_fast_ones() {
        let mut linger = Linger::default();
        assert_eq!(waits(&mut linger, 100, true), 100);
        assert_eq!(waits(&mut linger, 1_022, false), 9);
        assert_eq!(waits(&mut linger, 4 * 1_024, false), 4);
        assert_eq!(waits(&mut linger, 100, true), 100);
    }
}
