//! What a start checks, and how much it reads for that.

use netabase::{Error, Netabase, Record, Result};
use tempfile::TempDir;

use super::records::{Account, Bank};
use super::{compare, for_each_release, write};

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_start_checks_the_eventual_records_once() -> Result<()> {
    use super::cards::{Board, Profile};

    if !netabase::testing::in_own_process() {
        return Ok(());
    }
    let bytes_read = || -> u64 {
        let counters = std::fs::read_to_string("/proc/self/io").expect("Linux counts the reads");
        counters.split_whitespace().nth(1).and_then(|bytes| bytes.parse().ok()).expect("`rchar` comes first")
    };
    let directory = TempDir::new().expect("a temporary directory");
    let start = || Netabase::<Board>::start().data_dir(directory.path());
    let db = start().await?;
    db.put_records((0..100).map(|id| Profile { name: format!("{id}"), text: "x".repeat(7_500) })).await?;
    db.shutdown().await?;

    let before = bytes_read();
    let db = start().await?;
    let bytes = bytes_read() - before;
    // The records and their history take 1.5 MB, which fit into the cache of the check.
    assert!(bytes < 2_800_000, "the start has read {bytes} bytes");
    db.shutdown().await
}

/// Whether a node spills its changes before it flushes them depends on its speed, so the file comes from a fixture.
#[tokio::test(flavor = "multi_thread")]
async fn no_watch_gets_a_damaged_change_right_after_a_start() {
    for_each_release("spilled", |folder| async move {
        let changes = folder.join("changes.redb");
        let mut bytes = std::fs::read(&changes).expect("the fixture has the file");
        for text in bytes.chunks_mut(8).filter(|text| *text == b"xxxxxxxx") {
            text[0] = b'y';
        }
        std::fs::write(&changes, bytes).expect("the file is writable");

        let db = Netabase::<Bank>::start().data_dir(folder).await?;
        assert!(matches!(db.watch(Account::all()).from_round(1).await, Err(Error::Compacted { .. })));
        compare(&db, &[]).await?;
        write(&db, 100).await?;
        db.shutdown().await
    })
    .await;
}
