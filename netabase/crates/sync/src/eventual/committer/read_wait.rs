//! A write waits for the changes on which it builds, if this copy lacks them.
//!
//! After a failover, another node may still have the record, and a copy would double its text. After a lost disk, a copy is the
//! right result. A fetch from each node tells these cases apart.

use std::sync::Weak;
use std::time::Duration;

use libp2p::PeerId;

use crate::command::Write;
use crate::eventual::peers::Peers;
use crate::schema::merge::Stamp;
use crate::tasks::time::{self, Instant};

/// A client repeats its request after two seconds.
const READ_WAIT: Duration = Duration::from_millis(1_500);
/// A node is silent if its last fetch is older. A member fetches from one node per second.
const FETCH_AGE_MAX: Duration = Duration::from_secs(8);
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// The nodes that may have those changes.
#[derive(Clone)]
pub(in crate::eventual) struct OtherNodes {
    pub(in crate::eventual) peers: Weak<Peers>,
    pub(in crate::eventual) own_id: PeerId,
}

/// Returns the next attempt of a write that `began` at this time, or `None` if its refusal is final.
pub(super) async fn next_attempt(write: Write, began: Instant, others: Option<&OtherNodes>) -> Option<Write> {
    let mut deadline = began + READ_WAIT;
    if let Some(stamp) = Stamp::of(write.payload()).after_loss()
        && let Some(fetched_at) = others.and_then(|others| others.peers.upgrade()?.all_fetched_at(others.own_id))
    {
        if fetched_at >= began {
            return Some(Write::Put { record: write.record(), value: stamp.attach(write.payload()) });
        }
        deadline = deadline.max(fetched_at + FETCH_AGE_MAX);
    }

    if time::now() >= deadline {
        return None;
    }
    time::sleep(RETRY_DELAY).await;
    Some(write)
}
