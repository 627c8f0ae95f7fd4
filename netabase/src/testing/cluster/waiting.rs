//! Waits for a state of the cluster.

use std::time::Duration;

use super::{Cluster, NodeHost};
use crate::consensus::{Mirror, member_id};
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
                votes && leader == Some(node.peer_id())
            };
            node.local_status().leads && self.hosts.iter().filter(follows).count() > roster.voters.len() / 2
        };
        (0..self.len()).find(leads)
    }

    /// Waits until all nodes follow a leader that no rival can depose. The first winner of an election often loses to a
    /// campaign that began at the same time, or to the greater ballot that such a campaign has left behind.
    pub(super) async fn wait_for_undisputed_leader(&self) -> Result<()> {
        let nodes = || (0..self.len()).map(|host| self.running(host));
        let is_undisputed = |leader: &usize| {
            let (peer, voters) = (self.peer_id(*leader), self.running(*leader).local_status().voters);
            let promised = nodes().flat_map(|node| node.replica()).map(|replica| replica.log().durable(Mirror::ballot));
            nodes().map(|node| node.local_status()).all(|status| status.leader == Some(peer) && !status.campaigns)
                && promised.max().is_some_and(|ballot| voters.owner(ballot) == Some(&peer))
        };
        until(|| async { Ok(self.leader_now().filter(is_undisputed).map(drop)) }).await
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixture::Item;
    use crate::testing::{Simulation, Unsynced};

    #[test]
    fn an_undisputed_leader_keeps_the_leadership() {
        Simulation::seeds(40).run(async |_| {
            let mut cluster = Cluster::<Item>::start(3).await?;
            // On slow links and disks, the campaigns overlap.
            cluster.delay_messages(Duration::ZERO..Duration::from_millis(30));
            cluster.delay_disk(0, Some(Duration::ZERO..Duration::from_millis(100)));
            cluster.crash_all(Unsynced::Lost).await;
            cluster.restart_together(&[0, 1, 2]).await?;
            cluster.wait_for_undisputed_leader().await?;
            let first = cluster.leader().await?;
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert_eq!(cluster.leader().await?, first);
            Ok::<(), Error>(())
        });
    }
}
