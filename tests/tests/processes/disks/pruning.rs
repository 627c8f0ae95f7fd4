//! On a small disk, a node keeps what others need, and its history never keeps it from writing. After a day, its files are small.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use netabase::testing::{in_own_process, skew_clock};
use netabase::{Netabase, NetabaseSchema, Record as _, Result, Role, Schema};
use netabase_tests::{DEADLINE, Note};
use serde::{Deserialize, Serialize};

use super::{Mounted, bytes_on_disk, wait_until};

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Photo {
    #[netabase(key)]
    id: u64,
    data: String,
}

#[derive(NetabaseSchema)]
enum Records {
    Note(Note),
    Photo(Photo),
}

fn text(turn: u64, bytes: usize) -> String {
    turn.to_string() + &"x".repeat(bytes)
}

async fn start<S: Schema>(dir: &Path) -> Result<Netabase<S>> {
    Netabase::<S>::start().data_dir(dir).await
}

async fn start_with_absent_member<S: Schema>(dir: &Path) -> Result<Netabase<S>> {
    let other_dir = tempfile::tempdir().expect("a temporary directory can be created");
    let node = |dir: &Path| Netabase::<S>::start().data_dir(dir).listen("/ip4/127.0.0.1/tcp/0");
    let db = node(dir).await?;
    node(other_dir.path()).join(db.invite(Role::Learner).await?).await?.shutdown().await?;
    Ok(db)
}

/// `NETABASE_UPDATES=100000` makes this the long form.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount a file system: `.ci/run` runs it"]
async fn a_node_on_200_mib_updates_2_mb_of_records_without_a_refusal() -> Result<()> {
    let updates = std::env::var("NETABASE_UPDATES").map_or(5_000, |count| count.parse().expect("it is a number"));
    let disk = Mounted::of(200);
    let db = start::<Note>(disk.path()).await?;
    let mut peak_bytes = 0;
    for turn in 0..updates {
        // The change of such a record fills little more than half of its page.
        db.put_record(Note { text: text(turn, 17_000), ..Note::of(turn % 120) }).await?;
        peak_bytes = peak_bytes.max(bytes_on_disk(disk.path()));
    }
    println!("the directory had up to {} MiB", peak_bytes >> 20);
    db.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount a file system: `.ci/run` runs it"]
async fn an_absent_member_and_one_history_cause_no_refusal() -> Result<()> {
    let disk = Mounted::of(200);
    let db = start_with_absent_member::<Note>(disk.path()).await?;
    for turn in 0..600 {
        db.put_record(Note { text: text(turn, 70_000), ..Note::of(turn % 15) }).await?;
    }
    println!("the directory has {} MiB", bytes_on_disk(disk.path()) >> 20);
    db.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount a file system: `.ci/run` runs it"]
async fn an_absent_member_and_two_unread_histories_cause_no_refusal() -> Result<()> {
    let disk = Mounted::of(200);
    let db = start_with_absent_member::<Records>(disk.path()).await?;
    let _notes = db.watch(Note::all()).await?;
    let _photos = db.watch(Photo::all()).await?;

    for turn in 0..600 {
        db.put_record(Note { text: text(turn, 70_000), ..Note::of(turn % 15) }).await?;
        db.put_record(Photo { id: turn % 15, data: text(turn, 70_000) }).await?;
    }
    println!("the directory has {} MiB", bytes_on_disk(disk.path()) >> 20);
    db.shutdown().await
}

/// Regression test: the others pruned their logs, and the follower had no room for a snapshot.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount a file system: `.ci/run` runs it"]
async fn a_follower_that_lacks_12_mb_returns_on_a_small_disk() -> Result<()> {
    let disks = [180; 3].map(Mounted::of);
    let node = |index: usize| Netabase::<Note>::start().data_dir(disks[index].path()).listen("/ip4/127.0.0.1/tcp/0");
    let first = node(0).await?;
    let second = node(1).join(first.invite(Role::Voter).await?).await?;
    let third = node(2).join(first.invite(Role::Voter).await?).await?;
    // The history that a watch needs must leave room for the log.
    let _unread = [first.watch(Note::all()).await?, second.watch(Note::all()).await?];
    for id in 0..160 {
        first.put_record(Note { text: text(id, 250_000), ..Note::of(id) }).await?;
    }
    third.caught_up().await?;
    third.shutdown().await?;

    for turn in 1..=48 {
        first.put_record(Note { text: text(turn, 250_000), ..Note::of(0) }).await?;
    }
    let third = tokio::time::timeout(DEADLINE, node(2)).await.expect("the node catches up in time")?;
    third.caught_up().await?;
    for db in [third, second, first] {
        db.shutdown().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount a file system: `.ci/run` runs it"]
async fn the_history_has_a_whole_removal_of_20_mb_on_a_small_disk() -> Result<()> {
    let disk = Mounted::of(200);
    // The empty history of the photos must take no room away.
    let db = start::<Records>(disk.path()).await?;
    db.put_records((0..1_300).map(|id| Note { text: text(id, 15_000), ..Note::of(id) })).await?;
    let before_removal = db.status().await?.applied_round;
    db.remove_records(Note::all()).await?;
    db.shutdown().await?;

    let db = start::<Records>(disk.path()).await?;
    drop(db.watch(Note::all()).from_round(before_removal + 1).await?);
    db.shutdown().await
}

/// A removal causes a compaction, whose copy leaves little free space for a while.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount a file system: `.ci/run` runs it"]
async fn a_compaction_does_not_displace_the_history() -> Result<()> {
    let disk = Mounted::of(400);
    let db = start::<Note>(disk.path()).await?;
    db.put_records((0..1_300).map(|id| Note { text: text(id, 15_000), ..Note::of(id) })).await?;
    let before_removal = db.status().await?.applied_round;
    db.remove_records(Note::all()).await?;
    db.shutdown().await?;

    disk.fill_up_to(112 << 20);
    let db = start::<Note>(disk.path()).await?;
    let file = || std::fs::metadata(disk.path().join("store.redb")).expect("the store exists").ino();
    let first_file = file();
    wait_until("the store is not compacted", async || file() != first_file).await;

    // The next flush prunes, and then releases the old file.
    let round = db.put_record(Note::of(1)).await?.round().expect("a note has a round");
    wait_until("the store is not flushed", async || db.status().await.is_ok_and(|it| it.durable_round >= round)).await;
    drop(db.watch(Note::all()).from_round(before_removal + 1).await?);
    db.shutdown().await
}

/// Regression test: their history kept the disk full.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount a file system: `.ci/run` runs it"]
async fn removing_eventual_records_frees_a_full_disk() -> Result<()> {
    let disk = Mounted::of(120);
    let db = start::<Records>(disk.path()).await?;
    let mut id = 0;
    while db.put_record(Photo { id, data: text(id, 250_000) }).await.is_ok() {
        id += 1;
    }
    assert_eq!(db.remove_records(Photo::all()).await?, id);

    wait_until("the files do not shrink", async || bytes_on_disk(disk.path()) < 20 << 20).await;
    wait_until("writes are not accepted again", async || db.put_record(Note::of(1)).await.is_ok()).await;
    db.shutdown().await
}

/// Writes 40 records of 100 KB five times, and lets a day pass.
async fn check_size_after_a_day(put: impl AsyncFn(&Netabase<Records>, u64, String) -> Result<()>) -> Result<()> {
    let dir = tempfile::tempdir().expect("a temporary directory can be created");
    let db = start::<Records>(dir.path()).await?;
    for turn in 0..200 {
        put(&db, turn % 40, text(turn, 100_000)).await?;
    }
    // A flush marks the age of the changes.
    wait_until("the store is not flushed", async || {
        db.status().await.is_ok_and(|status| status.durable_round == status.applied_round)
    })
    .await;
    assert!(bytes_on_disk(dir.path()) > 30_000_000, "the history is incomplete");

    skew_clock(25 * 3_600);
    wait_until("the files do not shrink", async || bytes_on_disk(dir.path()) <= 20_000_000).await;
    db.shutdown().await
}

#[tokio::test]
async fn after_a_day_4_mb_of_agreed_records_take_at_most_20_mb() -> Result<()> {
    if !in_own_process() {
        return Ok(());
    }
    check_size_after_a_day(async |db, id, text| db.put_record(Note { text, ..Note::of(id) }).await.map(drop)).await
}

#[tokio::test]
async fn after_a_day_4_mb_of_eventual_records_take_at_most_20_mb() -> Result<()> {
    if !in_own_process() {
        return Ok(());
    }
    check_size_after_a_day(async |db, id, data| db.put_record(Photo { id, data }).await.map(drop)).await
}
