//! Removes expired records from a [`Store`](super::Store) before each write. Only the clock of this machine counts.

use super::{Inner, Writer};
use crate::clock;
use crate::error::Result;
use crate::machine::{CLOCK_AHEAD_MS, RemovalLimits, Versions, WriteRules, expire};
use crate::storage::{RowsExt, View};

/// Limits of one removal step, which costs one disk sync.
const STEP: RemovalLimits = RemovalLimits { rows: 16_384, bytes: 16 << 20 };

impl Inner {
    /// Removes the records that have expired by now, so that none of them refuses a write. Returns the time used.
    pub(super) fn expire(&self, writer: &mut Writer) -> Result<u64> {
        remove_expired(writer, &self.write_rules, &self.versions)
    }
}

/// As [`Inner::expire`], for a store that is still being opened.
#[expect(clippy::disallowed_methods, reason = "a store without a node has no other clock")]
pub(super) fn remove_expired(writer: &mut Writer, write_rules: &WriteRules, versions: &Versions) -> Result<u64> {
    let now_ms = clock::now_ms();
    loop {
        let round = writer.store.applied() + 1;
        let mut draft = writer.store.draft();
        // Records that cannot be removed are tried again before each write: a write may have repaired them.
        if expire((write_rules, versions), &mut draft, now_ms, round, STEP)? == 0 {
            return Ok(now_ms);
        }
        draft.install(round)?;
        writer.flush()?;
    }
}

/// Logs an error if the store's expiry clock is far ahead of the system clock: one of them is or was wrong.
#[expect(clippy::disallowed_methods, reason = "a store without a node has no other clock")]
pub(super) fn log_if_clock_ahead(view: &View) -> Result<()> {
    let (clock_ms, now_ms) = (view.clock_ms()?, clock::now_ms());
    if clock_ms > now_ms.saturating_add(CLOCK_AHEAD_MS) {
        tracing::error!(
            clock_ms,
            now_ms,
            "the store's expiry clock is ahead of the system clock: records that expire before it are removed at once"
        );
    }
    Ok(())
}
