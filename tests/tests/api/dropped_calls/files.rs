//! Dropped calls that hold a directory, a file or the backup of a member.

use std::path::Path;
use std::time::Duration;

use netabase::tools::Inspector;
use netabase::{Netabase, Record as _, Result, Role};
use netabase_tests::{Note, Random, wait_until};
use tempfile::TempDir;

use super::{HOUR, drop_after};

/// Waits until the directory is free, and returns the number of its records.
async fn count_at(directory: &Path) -> Result<u64> {
    let start = || Netabase::<Note>::start().data_dir(directory);
    wait_until(async || {
        let Ok(db) = start().await else { return false };
        db.shutdown().await.is_ok()
    })
    .await;
    let db = start().await?;
    let count = db.count(Note::all()).await;
    db.shutdown().await.and(count)
}

/// Regression test: after a dropped `shutdown`, a clone of the handle kept the directory locked.
#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_start_or_shutdown_frees_the_directory() -> Result<()> {
    let (_, mut random) = Random::from_environment();
    let directory = TempDir::new().expect("a temporary directory can be created");
    let start = || Netabase::<Note>::start().data_dir(directory.path());
    drop_after(1 + random.below(3), HOUR, start().into_future()).await?;
    assert_eq!(count_at(directory.path()).await?, 0);

    let db = start().await?;
    db.put_record(Note::of(1)).await?;
    drop_after(1, HOUR, db.clone().shutdown()).await?;
    assert_eq!(count_at(directory.path()).await?, 1);
    Ok(())
}

/// Regression test: the member kept a dropped backup for 30 s and refused the next, and a dropped restore stayed partial.
#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_backup_or_restore_leaves_nothing_partial() -> Result<()> {
    let (_, mut random) = Random::from_environment();
    let directory = TempDir::new().expect("a temporary directory can be created");
    let path = |name: &str| directory.path().join(name);
    let db = Netabase::<Note>::start().data_dir(path("node")).listen("/ip4/127.0.0.1/tcp/0").await?;
    db.put_record(Note::of(1)).await?;
    let invite = db.shared_invite(Role::Admin, HOUR).await?;
    drop_after(1 + random.below(3), HOUR, Inspector::connect(&invite, HOUR)).await?;
    let admin = Inspector::connect(&invite, Duration::from_secs(30)).await?;

    let has_begun = tokio::sync::Notify::new();
    tokio::select! {
        biased;
        () = has_begun.notified() => {}
        ended = admin.backup(path("dropped"), |_| has_begun.notify_one()) => panic!("it has more chunks: {ended:?}"),
    }
    wait_until(async || admin.backup(path("backup"), |_| ()).await.is_ok()).await;
    assert!(!path("dropped").exists());

    drop_after(1, HOUR, Netabase::<Note>::restore(path("backup"), path("restored"))).await?;
    // A restore stops between two batches of rows, so this small one completes. The log is its last file.
    wait_until(async || path("restored").join("log.redb").exists()).await;
    assert_eq!(count_at(&path("restored")).await?, 1);
    admin.disconnect().await;
    db.shutdown().await
}

/// Regression test: an admin that disconnected at once lost its release, and the member refused backups for 30 s.
#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_backup_has_ended_when_its_admin_has_disconnected() -> Result<()> {
    let directory = TempDir::new().expect("a temporary directory can be created");
    let db = Netabase::<Note>::start().data_dir(directory.path()).listen("/ip4/127.0.0.1/tcp/0").await?;
    let invite = db.shared_invite(Role::Admin, HOUR).await?;
    for _ in 0..20 {
        let admin = Inspector::connect(&invite, Duration::from_secs(30)).await?;
        let has_begun = tokio::sync::Notify::new();
        tokio::select! {
            biased;
            () = has_begun.notified() => {}
            ended = admin.backup_to(std::io::sink(), |_| has_begun.notify_one()) => { ended?; }
        }
        admin.disconnect().await;
    }
    db.shutdown().await
}
