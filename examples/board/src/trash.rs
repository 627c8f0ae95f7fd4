//! A page only marks a deleted card, so that an undo brings it back with the edits of others.

use std::time::{Duration, SystemTime};

use netabase::Netabase;
use netabase_board::{Board, Card};

const DAY: Duration = Duration::from_secs(86_400);
/// A user can undo a deletion for 30 days. A page that was offline then has 30 more to send that.
const KEPT_DAYS: u32 = 60;

/// Runs each day, and never returns.
pub(crate) async fn remove_old_cards(db: &Netabase<Board>) {
    loop {
        let today = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_secs() / DAY.as_secs()) as u32;
        let old = Card::by_trashed_on(..today.saturating_sub(KEPT_DAYS));
        if let Err(error) = db.remove_records(old).await {
            eprintln!("the trash stays until tomorrow: {error}");
        }
        tokio::time::sleep(DAY).await;
    }
}
