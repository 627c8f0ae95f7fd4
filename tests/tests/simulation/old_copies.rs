//! A node that returns with an old copy of its directory has forgotten votes.

use std::ops::Range;
use std::time::Duration;

use netabase::Result;
use netabase::testing::{Cluster, Unsynced};
use netabase_tests::{Note, test_in_simulation, wait_until};
use tokio::time::sleep;

test_in_simulation!(
    a_snapshot_of_a_running_voter_is_detected_before_its_store_flushes,
    peers_record_a_vote_within_four_seconds,
    peers_with_slow_disks_record_a_vote_after_about_40_commits
);

async fn a_snapshot_of_a_running_voter_is_detected_before_its_store_flushes() -> Result<()> {
    let mut cluster = Cluster::<Note>::start(3).await?;
    let leader = cluster.leader().await?;
    let [copied, absent] = [1, 2].map(|offset| (leader + offset) % 3);
    cluster.stop(absent).await?;
    let write = async |ids: Range<u64>| -> Result<()> {
        for id in ids {
            cluster.node(leader).put_record(Note::of(id)).await?;
            sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    };

    // Under steady writes, the store flushes once, and then not for a minute.
    write(0..100).await?;
    // The simulation has one thread, so the node writes nothing during the copy.
    let snapshot = cluster.copy_directory(copied);
    write(100..150).await?;

    cluster.crash(copied).await;
    cluster.put_back(copied, snapshot);
    cluster.restart(copied).await?;
    let node = cluster.node(copied);
    wait_until(async || {
        node.status().await.expect("it runs").damage.iter().any(|report| report.contains("older copy"))
    })
    .await;
    cluster.shutdown().await
}

/// Copies a running voter, which then votes once more. After `delay`, all nodes lose power, and that voter starts from the copy.
/// Returns whether it detects that.
async fn is_lost_vote_detected(is_leader: bool, commit: Duration, delay: Duration) -> Result<bool> {
    let mut cluster = Cluster::<Note>::start(3).await?;
    (0..3).for_each(|node| cluster.delay_disk(node, Some(commit..commit + Duration::from_millis(1))));
    // With slow disks, these writes end in the middle between two records of the progress.
    for id in 0..20 {
        cluster.node(0).put_record(Note::of(id)).await?;
    }
    let leader = cluster.leader().await?;
    let follower = (leader + 1) % 3;
    cluster.stop((leader + 2) % 3).await?;

    let copied = if is_leader { leader } else { follower };
    let copy = cluster.copy_directory(copied);
    cluster.node(leader).put_record(Note::of(20)).await?;
    sleep(delay).await;

    cluster.crash_all(Unsynced::Lost).await;
    (0..3).for_each(|node| cluster.delay_disk(node, None));
    cluster.put_back(copied, copy);
    cluster.restart_together(&[0, 1, 2]).await?;
    sleep(Duration::from_secs(2)).await;

    let damage = cluster.node(copied).status().await?.damage;
    cluster.shutdown().await?;
    Ok(damage.iter().any(|report| report.contains("older copy")))
}

/// `SAFETY.md` names this window, and the next one.
async fn peers_record_a_vote_within_four_seconds() -> Result<()> {
    let commit = Duration::from_millis(1);
    for is_leader in [false, true] {
        assert!(!is_lost_vote_detected(is_leader, commit, Duration::ZERO).await?);
        assert!(is_lost_vote_detected(is_leader, commit, Duration::from_secs(4)).await?);
    }
    Ok(())
}

async fn peers_with_slow_disks_record_a_vote_after_about_40_commits() -> Result<()> {
    let commit = Duration::from_secs(1);
    assert!(!is_lost_vote_detected(false, commit, Duration::from_secs(4)).await?);
    assert!(is_lost_vote_detected(false, commit, 45 * commit).await?);
    Ok(())
}
