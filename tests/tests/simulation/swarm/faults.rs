//! Random faults and their repair.

use std::time::{Duration, Instant};

use netabase::testing::{Cluster, ForgetfulDisk, Random, Unsynced};
use netabase::{Error, Role, Schema};
use netabase_tests::wait_until;

use super::NODES;

/// The longest time that a node may need to restart.
const DEADLINE: Duration = Duration::from_secs(30);
/// The maximum number of nodes.
const NODES_MAX: usize = 5;
/// The space that a disk still has before it is full.
const LEFT_BYTES: u64 = 96 << 10;

/// Causes a random fault and returns its name. `alone` means that there is no other fault at the moment.
pub(super) async fn inject_fault<S: Schema>(
    cluster: &mut Cluster<S>,
    random: &mut Random,
    alone: bool,
) -> Option<&'static str> {
    let node = random.index(cluster.len());
    let other = (node + 1 + random.index(cluster.len() - 1)) % cluster.len();
    let torn = Unsynced::Torn { seed: random.next_number() };
    let what = match random.below(16) {
        0 => {
            cluster.crash_leaving(node, torn).await;
            "power cut of one"
        }
        1 => {
            cluster.crash(leader(cluster).await?).await;
            "power cut of the leader"
        }
        2 => {
            cluster.crash_all(torn).await;
            "power cut of all, torn"
        }
        3 => {
            cluster.crash_all(Unsynced::Lost).await;
            "power cut of all, unsynced lost"
        }
        4 => {
            cluster.crash_all(Unsynced::Kept).await;
            "kill of all"
        }
        5 => {
            isolate(cluster, node);
            "partition"
        }
        6 => {
            let leader = leader(cluster).await?;
            isolate(cluster, leader);
            "partition of the leader"
        }
        7 => {
            cluster.cut(node, other);
            "one-way cut"
        }
        8 => {
            let leader = leader(cluster).await?;
            for to in (0..cluster.len()).filter(|to| *to != leader) {
                cluster.cut(leader, to);
            }
            "a leader that cannot send"
        }
        9 => {
            cluster.lose_messages(20 + random.below(100));
            "loss"
        }
        10 => {
            cluster.delay_messages(Duration::ZERO..Duration::from_millis(20));
            cluster.reorder_messages(300);
            "delay and reordering"
        }
        11 => {
            cluster.double_messages(300);
            "duplicates"
        }
        12 if alone && all_founders_vote(cluster).await => {
            disk(cluster, random, node).fail_syncs(true);
            "syncs fail"
        }
        13 => {
            let disk = disk(cluster, random, node);
            disk.limit_bytes(Some(disk.bytes_used() + LEFT_BYTES));
            "full disk"
        }
        14 => {
            disk(cluster, random, node).hold_syncs(true);
            "slow disk"
        }
        _ => return membership(cluster, random).await,
    };
    Some(what)
}

/// Repairs all faults, and restarts all nodes.
pub(super) async fn repair<S: Schema>(cluster: &mut Cluster<S>) -> netabase::Result<()> {
    cluster.calm();
    for node in 0..cluster.len() {
        for disk in [cluster.log_disk(node), cluster.store_disk(node)] {
            disk.hold_syncs(false);
            disk.limit_bytes(None);
            disk.fail_syncs(false);
        }
    }
    for node in 0..cluster.len() {
        if !cluster.is_running(node) {
            continue;
        }
        let db = cluster.node(node);
        if cluster.log_disk(node).syncs_failed() + cluster.store_disk(node).syncs_failed() > 0 {
            // The node stops by itself after a failed sync, but may need a moment.
            wait_until(|| async { db.failure().is_some() }).await;
        }
        if db.failure().is_some() {
            cluster.crash(node).await;
        }
    }
    let deadline = Instant::now() + DEADLINE;
    for node in 0..cluster.len() {
        loop {
            match cluster.restart(node).await {
                Ok(()) | Err(Error::Removed) => break,
                // A node that joins needs other nodes, which may still be starting.
                Err(Error::NoQuorum | Error::InvalidInvite { .. }) if Instant::now() < deadline => {}
                Err(error) => return Err(error),
            }
        }
    }
    Ok(())
}

/// Returns whether all founders are running and vote. A node whose disk failed cannot vote until the next epoch. If two
/// of three nodes lost their votes, the cluster could not recover by itself.
async fn all_founders_vote<S: Schema>(cluster: &Cluster<S>) -> bool {
    for node in 0..NODES {
        let votes = cluster.is_running(node)
            && cluster.node(node).status().await.is_ok_and(|status| status.role == Role::Voter);
        if !votes {
            return false;
        }
    }
    true
}

async fn leader<S: Schema>(cluster: &Cluster<S>) -> Option<usize> {
    tokio::time::timeout(Duration::from_secs(2), cluster.leader()).await.ok()?.ok()
}

fn isolate<S: Schema>(cluster: &mut Cluster<S>, node: usize) {
    let others: Vec<usize> = (0..cluster.len()).filter(|other| *other != node).collect();
    cluster.partition([&[node], &others]);
}

fn disk<S: Schema>(cluster: &Cluster<S>, random: &mut Random, node: usize) -> ForgetfulDisk {
    if random.below(2) == 0 { cluster.log_disk(node) } else { cluster.store_disk(node) }
}

/// Adds a learner or a voter.
async fn membership<S: Schema>(cluster: &mut Cluster<S>, random: &mut Random) -> Option<&'static str> {
    let inviter = leader(cluster).await?;
    if cluster.len() >= NODES_MAX {
        return None;
    }
    let role = if random.below(3) == 0 { Role::Learner } else { Role::Voter };
    let place = cluster.join_later(inviter, role).await.ok()?;
    let _ = cluster.restart(place).await;
    Some("a node joins")
}
