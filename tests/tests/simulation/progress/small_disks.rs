//! Snapshots and backups, when the sender or the receiver has little free space.

use std::io::Read;

use netabase_tests::test_in_simulation;

use super::conditions::MBIT;
use super::*;

const RECORDS: u64 = 50;
const SECOND: Duration = Duration::from_secs(1);

test_in_simulation!(
    a_node_joins_one_without_room_for_a_copy,
    a_sender_with_room_serves_a_copy,
    a_slow_receiver_does_not_fill_the_disk_of_a_busy_sender,
    a_backup_needs_no_flush
);

/// Returns one node with this much free space, which has pruned its log.
async fn sender(free_bytes: u64) -> Result<Cluster<Parcel>> {
    let cluster = Cluster::start(1).tuning(Tuning::default().log_bytes_max(0)).await?;
    cluster.node(0).put_records((0..RECORDS).map(|id| parcel(id, 30_000))).await?;
    sleep(3 * SECOND).await;

    cluster.set_disk_size(0, cluster.disk_bytes_used(0) + free_bytes);
    sleep(SECOND).await;
    Ok(cluster)
}

/// Starts node 1 behind a narrow link, and returns while it fetches its snapshot.
async fn begin_slow_join(cluster: &mut Cluster<Parcel>) -> Result<()> {
    cluster.limit_bandwidth(Some(MBIT));
    let node = cluster.join_later(0, Role::Learner).await?;
    cluster.restart(node).await?;
    while !cluster.files(node).contains(&"snapshot.part") {
        sleep(SECOND).await;
    }
    Ok(())
}

async fn finish_join(cluster: &Cluster<Parcel>) -> Result<()> {
    while cluster.node(1).count(Parcel::all()).await? < RECORDS {
        sleep(SECOND).await;
    }
    cluster.converged().await.map(drop)
}

/// The sender wrote the whole snapshot to its disk, and began again when that was full.
async fn a_node_joins_one_without_room_for_a_copy() -> Result<()> {
    let mut cluster = sender(2 * MIB).await?;
    let used_before = cluster.disk_bytes_used(0);
    begin_slow_join(&mut cluster).await?;
    assert!(cluster.disk_bytes_used(0) < used_before + MIB);
    finish_join(&cluster).await
}

async fn a_sender_with_room_serves_a_copy() -> Result<()> {
    let mut cluster = sender(200 * MIB).await?;
    begin_slow_join(&mut cluster).await?;
    assert!(cluster.files(0).contains(&"snapshot.out"));
    finish_join(&cluster).await
}

/// No put is refused, although the pages and the log rows of these writes exceed the spare space.
async fn a_slow_receiver_does_not_fill_the_disk_of_a_busy_sender() -> Result<()> {
    let mut cluster = sender(90 * MIB).await?;
    begin_slow_join(&mut cluster).await?;
    for turn in 0..300 {
        cluster.node(0).put_record(bulky_parcel(turn % RECORDS)).await?;
        sleep(SECOND / 20).await;
    }

    cluster.limit_bandwidth(None);
    finish_join(&cluster).await
}

/// A backup waited for a flush, which waited for free space.
async fn a_backup_needs_no_flush() -> Result<()> {
    let cluster = Cluster::<Parcel>::start(1).await?;
    let record = parcel(1, 64);
    let receipt = cluster.node(0).put_record(record.clone()).await?;

    cluster.store_disk(0).fail_writes(true);
    let (backup, bytes) = cluster.node(0).backup_to(Vec::new()).await?;
    assert!(Some(backup.round) >= receipt.round());
    assert!(bytes.windows(64).any(|window| window == record.content));
    Ok(())
}

/// It needs threads, since the writer of the backup blocks.
#[tokio::test(flavor = "multi_thread")]
async fn a_blocked_backup_fails_instead_of_filling_the_disk() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = Cluster::<Parcel>::start(1).tuning(Tuning::default().write_buffer_bytes(1 << 20)).await?;
    let db = cluster.node(0);
    db.put_records((0..20).map(bulky_parcel)).await?;
    cluster.set_disk_size(0, cluster.disk_bytes_used(0) + 120 * MIB);

    let (mut reader, writer) = std::io::pipe()?;
    let source = db.clone();
    let backup = tokio::spawn(async move { source.backup_to(writer).await.map(drop) });
    reader.read_exact(&mut [0])?;
    for turn in 0..30 {
        db.put_records((0..15).map(move |id| Parcel { id, ..bulky_parcel(100 + turn) })).await?;
        sleep(SECOND / 20).await;
    }

    reader.read_to_end(&mut Vec::new())?;
    let failed = backup.await?;
    assert!(
        matches!(&failed, Err(Error::Storage { reason, .. }) if reason.contains("would fill its disk")),
        "{failed:?}"
    );
    db.backup_to(std::io::sink()).await?;
    Ok(())
}
