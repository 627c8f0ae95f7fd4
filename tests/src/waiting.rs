//! Waits for conditions, on real or on virtual time.

use std::time::Duration;

use netabase::{Change, Changes, Error, Netabase, Record, Result};
use tokio::time::{Instant, sleep, timeout};

use crate::Note;

/// How long a test waits for a call or an event before it fails.
pub const DEADLINE: Duration = Duration::from_secs(30);

const CONDITION_DEADLINE: Duration = Duration::from_secs(20);
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// Checks the condition repeatedly until it holds. It can miss a state that lasts less than 250 ms.
///
/// # Panics
/// If it does not hold within 20 seconds.
pub async fn wait_until<F: Future<Output = bool>>(condition: impl Fn() -> F) {
    let start = Instant::now();
    while !condition().await {
        let waited = start.elapsed();
        assert!(waited < CONDITION_DEADLINE, "the condition did not hold in time");
        // Many conditions scan all records, so the pauses grow: a wait of five seconds has 40 checks instead of 1,000.
        sleep((waited / 4).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

/// Returns the next change of a watch.
///
/// # Errors
/// An error of the watch, [`Error::ShutDown`] if it has ended, or [`Error::Timeout`] after the deadline.
pub async fn next_change<R: Record>(changes: &mut Changes<R>) -> Result<Change<R>> {
    timeout(DEADLINE, changes.next()).await.map_err(|_| Error::Timeout)?.ok_or(Error::ShutDown)?
}

/// Writes the note with this id. Retries for ten seconds while there is no quorum.
///
/// # Errors
/// Any other error, or [`Error::NoQuorum`] after ten seconds.
pub async fn write_until_accepted(db: &Netabase<Note>, id: u64) -> Result<()> {
    let deadline = Instant::now() + Duration::from_secs(10);
    loop {
        match db.put_record(Note::of(id)).await {
            Err(Error::NoQuorum) if Instant::now() < deadline => sleep(Duration::from_millis(10)).await,
            other => return other.map(drop),
        }
    }
}
