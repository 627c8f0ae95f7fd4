//! Random faults of a cluster, and their repair.

use std::io::ErrorKind;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::Cluster;
use super::waiting::{DEADLINE, until};
use crate::error::{Error, Result};
use crate::node::Node;
use crate::schema::Schema;
use crate::simulated::World;
use crate::testing::{ForgetfulDiskInternal as _, Random, Unsynced, fault};

const YEAR_S: i64 = 365 * 86_400;

/// The numbers are the indexes of nodes.
#[derive(Clone, Copy, Debug)]
enum Fault {
    PowerCut(usize, Unsynced),
    PowerCutOfAll(Unsynced),
    PowerCutWhileWriting { node: usize, writes: u64, unsynced: Unsynced },
    Reboot(usize, Unsynced),
    Shutdown(usize),
    Freeze(usize, Duration),
    Isolation { node: usize, closes_connections: bool },
    OneWayCut { from: usize, to: usize },
    CannotSend(usize),
    Loss { per_thousand: u64 },
    DelayAndReordering(Duration),
    Duplicates,
    SlowLinks { bytes_per_second: u64 },
    WrongClock { node: usize, seconds: i64 },
    FailingSyncs { node: usize, of_log: bool, error: ErrorKind },
    FullDisk { node: usize, of_log: bool, free_bytes: u64 },
    SlowDisk { node: usize, of_log: bool, delay: Duration },
}

impl Fault {
    fn draw(random: &mut Random, node: usize, other: usize) -> Fault {
        let torn = Unsynced::Torn { seed: random.next_number() };
        let unsynced = [torn, torn, Unsynced::Lost, Unsynced::Kept][random.index(4)];
        let (of_log, delay) = (random.happens(500), Duration::from_millis([5, 20, 100, 700, 3_000][random.index(5)]));
        match random.index(19) {
            0 => Fault::PowerCut(node, unsynced),
            1 | 2 => Fault::PowerCutOfAll(unsynced),
            3 => Fault::PowerCutWhileWriting { node, writes: random.below(30), unsynced },
            4 => Fault::Reboot(node, unsynced),
            5 => Fault::Shutdown(node),
            6 => Fault::Freeze(node, delay),
            7 | 8 => Fault::Isolation { node, closes_connections: random.happens(300) },
            9 => Fault::OneWayCut { from: node, to: other },
            10 => Fault::CannotSend(node),
            11 => Fault::Loss { per_thousand: 20 + random.below(200) },
            12 => Fault::DelayAndReordering(delay.min(Duration::from_millis(700))),
            13 => Fault::Duplicates,
            14 => Fault::SlowLinks { bytes_per_second: 4_000 << random.below(5) },
            15 => Fault::WrongClock { node, seconds: [-20 * YEAR_S, -300, 300, 20 * YEAR_S][random.index(4)] },
            16 => {
                Fault::FailingSyncs { node, of_log, error: [ErrorKind::Other, ErrorKind::StorageFull][random.index(2)] }
            }
            17 => Fault::FullDisk { node, of_log, free_bytes: [0, 96 << 10][random.index(2)] },
            _ => Fault::SlowDisk { node, of_log, delay },
        }
    }
}

impl<S: Schema> Cluster<S> {
    /// Causes one random fault, more often at the leader than at another node: a power cut, a shutdown, a frozen process, a
    /// partition, lost, late or duplicated messages, slow links, a wrong clock, or a disk that is slow, full or fails. It lasts
    /// until [`repair`](Self::repair), and never loses a synced write.
    ///
    /// It calls [`fault`], so a simulation can leave it out.
    pub async fn inject_random_fault(&mut self, random: &mut Random) {
        let mut random = Random::new(random.next_number());
        let (prefers_leader, any) = (random.happens(400), random.index(self.len()));
        let node = self.leader_now().filter(|_| prefers_leader).unwrap_or(any);
        let other = (node + 1 + random.index(self.len().max(2) - 1)) % self.len();
        let chosen = Fault::draw(&mut random, node, other);
        if fault(format_args!("{chosen:?}")) {
            self.cause(chosen).await;
        }
    }

    async fn cause(&mut self, fault: Fault) {
        let is_simulated = World::current().is_some();
        let disk = |node, of_log| if of_log { self.log_disk(node) } else { self.store_disk(node) };
        match fault {
            Fault::PowerCut(node, unsynced) => self.crash_leaving(node, unsynced).await,
            Fault::PowerCutOfAll(unsynced) => self.crash_all(unsynced).await,
            Fault::PowerCutWhileWriting { node, writes, unsynced } => {
                let fuse = crate::testing::Fuse::of(writes);
                self.hosts[node].disks.set_fuse(&fuse);
                let _ = timeout(Duration::from_secs(1), until(async || Ok((fuse.left() == 0).then_some(())))).await;
                self.crash_leaving(node, unsynced).await;
            }
            Fault::Reboot(node, unsynced) => {
                self.crash_leaving(node, unsynced).await;
                // A start would wait for these faults until the repair.
                self.log_disk(node).hold_syncs(false);
                self.store_disk(node).hold_syncs(false);
                self.store_disk(node).limit_bytes(None);
                // Another fault can prevent the start. Then `repair` tries again.
                let _ = self.restart(node).await;
            }
            Fault::Shutdown(node) if is_simulated => drop(self.stop(node).await),
            // On threads, a shutdown would wait for a slow disk until the repair.
            Fault::Shutdown(node) => self.crash_leaving(node, Unsynced::Kept).await,
            Fault::Freeze(node, duration) => self.freeze(node, duration),
            Fault::Isolation { node, closes_connections } => {
                let others: Vec<usize> = (0..self.len()).filter(|other| *other != node).collect();
                self.refuse_in_partitions(closes_connections);
                self.partition([&[node], &others]);
            }
            Fault::OneWayCut { from, to } => self.cut(from, to),
            Fault::CannotSend(from) => (0..self.len()).for_each(|to| self.cut(from, to)),
            Fault::Loss { per_thousand } => self.lose_messages(per_thousand),
            Fault::DelayAndReordering(delay) => {
                self.delay_messages(Duration::ZERO..delay);
                self.reorder_messages(300);
            }
            Fault::Duplicates => self.double_messages(300),
            Fault::SlowLinks { bytes_per_second } => self.limit_bandwidth(Some(bytes_per_second)),
            Fault::WrongClock { node, seconds } => self.skew_clock_of(node, seconds),
            Fault::FailingSyncs { node, of_log, error } if self.can_spare_a_vote() => {
                disk(node, of_log).fail_syncs_with(Some(error))
            }
            Fault::FailingSyncs { .. } => {}
            Fault::FullDisk { node, of_log, free_bytes } => {
                // A full store blocks its thread.
                let disk = disk(node, of_log || is_simulated);
                disk.limit_bytes(Some(disk.bytes_used() + free_bytes));
            }
            Fault::SlowDisk { node, delay, .. } if is_simulated => self.delay_disk(node, Some(Duration::ZERO..delay)),
            Fault::SlowDisk { node, of_log, .. } => disk(node, of_log).hold_syncs(true),
        }
        self.has_faults = true;
    }

    /// Returns whether the cluster recovers by itself if a node loses its vote: there is no other fault, and three or more nodes
    /// vote, which include all voters.
    pub(super) fn can_spare_a_vote(&self) -> bool {
        let statuses: Vec<_> = self.hosts.iter().flat_map(|host| &host.node).map(|node| node.local_status()).collect();
        let voting = statuses.iter().filter(|status| status.votes).count();
        !self.has_faults && voting >= 3 && statuses.iter().all(|status| status.voters.len() == voting)
    }

    /// Ends all faults of the network, the disks and the clocks, and starts each node that is down or has failed. A node that
    /// was removed from the cluster stays down. A frozen node continues by itself, after 3 seconds at most.
    ///
    /// A node that refuses to start after [`damage`](Self::damage) gets an empty directory, unless it is the only one.
    ///
    /// # Errors
    /// The error of a node's start.
    pub async fn repair(&mut self) -> Result<()> {
        crate::testing::note("repair");
        self.calm();
        for node in 0..self.len() {
            self.skew_clock_of(node, 0);
            self.delay_disk(node, None);
            let disks = [self.log_disk(node), self.store_disk(node)];
            for disk in &disks {
                disk.hold_syncs(false);
                disk.limit_bytes(None);
                disk.fail_syncs(false);
            }
        }
        for node in 0..self.len() {
            let has_failed_sync = self.log_disk(node).syncs_failed() + self.store_disk(node).syncs_failed() > 0;
            let running = self.hosts[node].node.as_ref();
            if let Some(running) = running.filter(|_| has_failed_sync) {
                // The node stops by itself after a failed sync, but may need a moment.
                until(async || Ok(running.failure())).await?;
            }
            // Also if the sync failed during a start: the cache must not keep the lost writes.
            if has_failed_sync || running.is_some_and(|running| running.failure().is_some()) {
                self.crash(node).await;
            }
        }
        let deadline = Instant::now() + DEADLINE;
        // A damaged node may need the others to start.
        let mut nodes: Vec<usize> = (0..self.len()).collect();
        nodes.sort_by_key(|node| self.hosts[*node].is_damaged);
        for node in nodes {
            let mut may_refetch = std::mem::take(&mut self.hosts[node].is_damaged) && self.len() > 1;
            loop {
                match self.restart(node).await {
                    Ok(()) | Err(Error::Removed) => break,
                    // A node that joins needs other nodes, which may still be starting.
                    Err(Error::NoQuorum | Error::InvalidInvite { .. }) if Instant::now() < deadline => {}
                    Err(error @ (Error::DataDirectory { .. } | Error::Quarantined { .. })) if may_refetch => {
                        crate::testing::note(format_args!("node {node} gets an empty directory: {error}"));
                        self.lose_directory(node);
                        may_refetch = false;
                    }
                    Err(error) => return Err(error),
                }
                sleep(Duration::from_millis(10)).await;
            }
        }
        // A node tests its disk only now and then. Until then, even a shutdown would fail.
        let is_full = |node: &Node| node.failure().is_none() && node.local_status().full;
        until(async || Ok((!self.hosts.iter().flat_map(|host| &host.node).any(|node| is_full(node))).then_some(())))
            .await?;
        self.has_faults = false;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixture::Item;

    /// Regression test: on threads, the start waited for a held sync, and so the test never reached its repair.
    #[tokio::test(flavor = "multi_thread")]
    async fn a_reboot_ends_although_the_disks_are_slow() {
        let mut cluster = Cluster::<Item>::start(3).await.unwrap();
        for of_log in [true, false] {
            cluster.cause(Fault::SlowDisk { node: 0, of_log, delay: Duration::ZERO }).await;
        }
        timeout(DEADLINE, cluster.cause(Fault::Reboot(0, Unsynced::Lost))).await.unwrap();
        assert!(cluster.is_running(0));
    }
}
