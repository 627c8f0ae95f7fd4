//! How far a node has published its records.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::watch;

use crate::error::{Error, Result};
use crate::event::Hub;
use crate::network::DhtHandle;
use crate::tasks::time::timeout;

const FINISH_TIMEOUT: Duration = Duration::from_secs(3);

/// Set by the task that publishes, and read by the handles of the node. Cheap to clone.
#[derive(Clone)]
pub(in crate::handle) struct Progress {
    pub(super) logs: Arc<[PublishedLog]>,
    walks: Arc<watch::Sender<Walks>>,
    dht: DhtHandle,
}

/// A log that numbers the changes of published records.
pub(super) struct PublishedLog {
    pub(super) hub: Arc<Hub>,
    /// All changes up to this round are published.
    round: watch::Sender<u64>,
}

/// The walks through all records.
#[derive(Clone, Copy, Debug, Default)]
struct Walks {
    /// How many other nodes of the DHT this one knew, at least, while it published the records. `None` before the first walk has ended.
    nodes: Option<usize>,
    /// The same for the walk in progress.
    nodes_of_running: usize,
    /// Whether a record may have reached too few nodes since then.
    is_repeat_due: bool,
}

impl Progress {
    /// The walk through all records still has to publish what is in these logs.
    pub(super) fn new(hubs: impl IntoIterator<Item = Arc<Hub>>, dht: DhtHandle) -> Self {
        let logs = hubs.into_iter().map(|hub| PublishedLog { round: watch::Sender::new(applied(&hub)), hub });
        Progress { logs: logs.collect(), walks: Arc::default(), dht }
    }

    /// Whether the DHT has the current version of all records that this node has to publish.
    pub(in crate::handle) fn is_complete(&self) -> bool {
        !self.is_walk_due()
            && self.dht.neighbours.borrow().is_in_dht()
            && self.logs.iter().all(|log| log.round() >= applied(&log.hub))
    }

    /// Resolves when the changes before this call are published, but soon in any case: the next start publishes the others.
    pub(in crate::handle) async fn finish_changes(&self) {
        let logs = self.logs.iter().map(|log| {
            let applied = applied(&log.hub);
            let mut round = log.round.subscribe();
            async move { round.wait_for(|round| *round >= applied).await.is_ok() }
        });
        // An error means that some changes are not published.
        let _ = timeout(FINISH_TIMEOUT, join_all(logs)).await;
    }

    pub(super) fn begin_walk(&self) {
        self.walks.send_modify(|walks| {
            // The previous walk no longer counts, so the records stay unpublished until this one has ended.
            if walks.is_repeat_due {
                *walks = Walks::default();
            }
            walks.nodes_of_running = self.dht.known_nodes();
        });
    }

    pub(super) fn end_walk(&self) {
        self.walks.send_modify(|walks| walks.nodes = Some(walks.nodes_of_running));
    }

    /// Must be called when only this node has stored a record. Other nodes need a walk when they appear.
    pub(super) fn on_stored_alone(&self) {
        self.walks.send_modify(|walks| {
            walks.nodes = walks.nodes.and(Some(0));
            walks.nodes_of_running = 0;
        });
    }

    /// Must be called when a record may have reached too few nodes.
    pub(super) fn repeat_walk(&self) {
        self.walks.send_modify(|walks| walks.is_repeat_due = true);
    }

    /// While this node knew only some of the closest nodes, it published to these. So it must do so again when it knows more.
    fn is_walk_due(&self) -> bool {
        let walks = *self.walks.borrow();
        let neighbours = *self.dht.neighbours.borrow();
        neighbours.is_in_dht() && (walks.is_repeat_due || walks.nodes < Some(neighbours.count.min(DhtHandle::COPIES)))
    }

    /// Resolves when all records must be published again.
    pub(super) async fn wait_until_walk_is_due(&self) -> Result<()> {
        let (mut walks, mut nodes) = (self.walks.subscribe(), self.dht.neighbours.clone());
        while !self.is_walk_due() {
            tokio::select! {
                biased;
                changed = walks.changed() => changed,
                changed = nodes.changed() => changed,
            }
            .map_err(|_| Error::ShutDown)?;
        }
        Ok(())
    }
}

impl PublishedLog {
    pub(super) fn round(&self) -> u64 {
        *self.round.borrow()
    }

    pub(super) fn set_round(&self, round: u64) {
        self.round.send_replace(round);
    }
}

/// Returns the last applied round. 0 if the node has stopped.
fn applied(hub: &Hub) -> u64 {
    hub.view().map_or(0, |view| view.applied())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::DiscoveryInternal as _;
    use crate::network::{Discovery, Neighbours};

    /// Regression: the start of the repeated walk made the records count as published.
    #[test]
    fn a_missing_record_is_not_published_until_a_walk_has_ended() {
        let discovery = Discovery::global::<&str>([]).dht_listen("/ip4/127.0.0.1/tcp/0").start_dht().unwrap().unwrap();
        let mut dht = discovery.dht().unwrap();
        dht.neighbours = watch::channel(Neighbours { count: 1, is_bootstrap_node: false }).1;
        let progress = Progress::new([], dht);
        progress.begin_walk();
        progress.end_walk();
        assert!(progress.is_complete());

        progress.repeat_walk();
        assert!(!progress.is_complete());
        progress.begin_walk();
        assert!(!progress.is_complete(), "the walk has not reached the record yet");
        progress.end_walk();
        assert!(progress.is_complete());
    }
}
