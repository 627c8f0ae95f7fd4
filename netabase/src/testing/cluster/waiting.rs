//! Waits for a state of the cluster.

use std::time::Duration;

use super::{Cluster, NodeHost};
use crate::consensus::member_id;
use crate::error::{Error, Result};
use crate::handle::StateHash;
use crate::schema::Schema;

/// How long a function waits for its condition.
pub(super) const DEADLINE: Duration = Duration::from_secs(30);

impl<S: Schema> Cluster<S> {
    /// Returns the index of the leader. Waits until a majority of the voters follows it.
    ///
    /// # Errors
    /// [`Error::Timeout`] if no node leads in time.
    pub async fn leader(&self) -> Result<usize> {
        until(|| async { Ok(self.leader_now()) }).await
    }

    pub(super) fn leader_now(&self) -> Option<usize> {
        let leads = |host: &usize| {
            let Some(node) = &self.hosts[*host].node else { return false };
            let Ok(roster) = node.replica().map(|replica| replica.roster()) else { return false };
            let follows = |other: &&NodeHost| {
                let votes = roster.is_voter(&member_id(&other.identity.peer_id()));
                let leader = other.node.as_ref().and_then(|node| node.local_status().leader);
                votes && leader == Some(node.peer_id)
            };
            node.local_status().leads && self.hosts.iter().filter(follows).count() > roster.voters.len() / 2
        };
        (0..self.len()).find(leads)
    }

    /// Waits until all running nodes have applied the same rounds, and checks that they hold the same state. If a majority can
    /// confirm a read, and there is no partition or cut, those rounds include every acknowledged write.
    ///
    /// # Errors
    /// [`Error::Timeout`] if the nodes do not reach the same round in time.
    ///
    /// # Panics
    /// If two nodes hold different states at the same round. This is the fault that a test looks for.
    pub async fn converged(&self) -> Result<StateHash> {
        self.wait_for_acknowledged_writes().await;
        until(|| async {
            let mut hashes: Vec<(usize, StateHash)> = Vec::new();
            for host in (0..self.len()).filter(|&host| self.is_running(host)) {
                hashes.push((host, self.node(host).state_hash().await?));
            }
            for (host, hash) in &hashes {
                for (other, others) in &hashes {
                    assert!(
                        hash.round != others.round || hash.hash == others.hash,
                        "nodes {host} and {other} differ at round {}: {hash} and {others}",
                        hash.round
                    );
                }
            }
            let same = hashes.windows(2).all(|pair| pair[0].1.round == pair[1].1.round);
            Ok(hashes.first().filter(|_| same).map(|(_, hash)| *hash))
        })
        .await
    }

    /// After a power cut of all nodes, each can lack the last acknowledged rounds until the next leader chooses them again.
    async fn wait_for_acknowledged_writes(&self) {
        let running: Vec<_> = self.hosts.iter().flat_map(|host| &host.node).collect();
        let Some(node) = running.first() else { return };
        let voting = running.iter().filter(|node| node.local_status().votes).count();
        if !self.is_partitioned && voting > node.local_status().voters.len() / 2 {
            let confirm = |host: usize| self.node(host).caught_up().into_future();
            let confirms = (0..self.len()).filter(|host| self.is_running(*host)).map(confirm);
            // If other faults prevent an election, the nodes are compared as they are.
            let _ = tokio::time::timeout(DEADLINE, futures::future::select_ok(confirms)).await;
        }
    }
}

/// Polls until `look` returns a value, or fails after the deadline.
pub(super) async fn until<T, F: Future<Output = Result<Option<T>>>>(mut look: impl FnMut() -> F) -> Result<T> {
    const EVERY: Duration = Duration::from_millis(10);
    let waiting = async {
        loop {
            if let Some(found) = look().await? {
                return Ok(found);
            }
            tokio::time::sleep(EVERY).await;
        }
    };
    tokio::time::timeout(DEADLINE, waiting).await.unwrap_or(Err(Error::Timeout))
}
