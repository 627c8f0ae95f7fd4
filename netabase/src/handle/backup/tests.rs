use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tempfile::TempDir;

use super::*;
use crate::directory::Directory;
use crate::machine::{Machine, Roster, with_level};
use crate::node::{StoredMetadata, Volume};
use crate::sealing::Encryption;
use crate::storage::archive::ArchiveReader;
use crate::storage::{Engine, MemoryEngine, Store, StoreKind, file_backend};
use crate::testing::Cluster;
use crate::testing::fixture::Item;

#[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize, crate::NetabaseSchema)]
#[netabase(crate = "crate", consistency = "eventual")]
struct Draft {
    #[netabase(key)]
    id: u64,
}

fn item(id: u64) -> Item {
    Item { id, name: format!("name {id}") }
}

/// Returns the state hash of a backup's contents.
fn hash_of(path: &Path) -> crate::machine::StateHash {
    let file = std::fs::OpenOptions::new().read(true).write(true).open(path).expect("the file exists");
    let engine = MemoryEngine::default();
    let parts = BackupParts::open(Arc::new(file_backend(file).expect("the file is not in use")));
    let replicated = parts.expect("the backup is valid").replicated.expect("the node belongs to a cluster");
    ArchiveReader::begin(&replicated)
        .and_then(|rows| rows.into_engine(&engine, b"node", &|| true))
        .expect("the backup is valid");
    machine(Arc::new(engine)).state_hash().expect("the read succeeds")
}

fn machine(engine: Arc<dyn Engine>) -> Machine {
    let catalog = Catalog::of::<Item>().expect("a valid schema");
    let founders = Roster::founded([], with_level(catalog.founding_versions()));
    Machine::open(Store::open(engine).expect("a valid store"), catalog, founders).expect("a valid machine")
}

/// Compares the backup with a replay of the log up to its round.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_during_writes_has_the_state_of_its_round() {
    let directory = TempDir::new().expect("a temporary directory");
    let cluster = Cluster::<Item>::start(1).await.expect("the node starts");
    let db = cluster.node(0);
    db.put_record(item(0)).await.expect("the write succeeds");
    let writer = {
        let db = cluster.node(0);
        tokio::spawn(async move {
            for id in 1..400 {
                db.put_record(item(id % 150)).await.expect("the write succeeds");
            }
        })
    };
    let path = directory.path().join("a.backup");
    let mut receipt = db.put_record(item(1_000)).await.expect("the write succeeds");
    let backup = db.backup(&path).await.expect("the file is written");
    assert!(Some(backup.round) >= receipt.round(), "the backup must contain acknowledged writes");
    writer.await.expect("the writer succeeds");
    receipt = db.put_record(item(1_001)).await.expect("the write succeeds");
    assert!(receipt.round() > Some(backup.round));

    let log = cluster.replica(0).log();
    assert_eq!(hash_of(&path), expected(&log, backup.round));
    drop(log);

    let refused = db.backup(&path).await;
    assert!(matches!(refused, Err(Error::InvalidCall { call: "backup", .. })), "{refused:?}");
    assert_eq!(std::fs::read_dir(directory.path()).expect("it exists").count(), 1, "no other file may remain");
    cluster.shutdown().await.expect("the node stops");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_directory_starts_a_new_cluster_with_its_records() {
    let directory = TempDir::new().expect("a temporary directory");
    let (old, new, path) =
        (directory.path().join("old"), directory.path().join("new"), directory.path().join("backup"));
    let db = Netabase::<Item>::start().data_dir(&old).await.expect("the node starts");
    for id in 0..50 {
        db.put_record(item(id)).await.expect("the write succeeds");
    }
    db.request_id([7; 16]).put_record(item(100)).await.expect("the write succeeds");
    let backup = db.backup(&path).await.expect("the file is written");
    let known = db.status().await.expect("the node runs");
    db.shutdown().await.expect("the node stops");

    Netabase::<Item>::restore(&path, &new).await.expect("the backup is valid");
    let taken = Netabase::<Item>::restore(&path, &new).await;
    assert!(matches!(taken, Err(Error::Configuration { option: "data_dir", .. })), "{taken:?}");
    for start in 0..2 {
        let db = Netabase::<Item>::start().data_dir(&new).await.expect("the node starts");
        let status = db.status().await.expect("the node runs");
        assert!(status.peer_id != known.peer_id && status.applied_round >= backup.round);
        assert_eq!(db.count(<Item as crate::schema::Record>::all()).await.expect("the read succeeds"), 51 + start);
        let again = db.request_id([7; 16]).put_record(item(100)).await.expect("the request id is known");
        assert!(again.round() <= Some(backup.round), "a repeated request id must not write again");
        let other = db.request_id([7; 16]).put_record(item(200)).await;
        assert!(matches!(other, Err(Error::RequestIdReused { first }) if first == again), "{other:?}");
        assert_eq!(db.get_record::<Item>(200_u64).await.expect("the read succeeds"), None);
        db.put_record(item(1_000 + start)).await.expect("the write succeeds");
        db.shutdown().await.expect("the node stops");
    }
}

/// Replays the log up to a round. Returns the state hash without the rows that a new cluster does not take over.
fn expected(log: &crate::consensus::Log, round: u64) -> crate::machine::StateHash {
    let mut replayed = machine(Arc::new(MemoryEngine::default()));
    for row in log.read_chosen(1, usize::MAX).expect("the read succeeds").iter().take_while(|row| row.round <= round) {
        replayed.apply(row.round, &row.entry).expect("the read succeeds");
    }
    assert_eq!(replayed.applied(), round);
    let done = replayed.begin_flush().expect("there are rows to flush").run().expect("in-memory flush");
    drop(replayed.end_flush(done).expect("the flush was in progress"));
    let (file, engine) = (crate::testing::ForgetfulDisk::new(), MemoryEngine::default());
    replayed.durable_state().pack([0; 16], &file, &|| true).expect("in-memory write");
    let rows = ArchiveReader::begin(&file).expect("a valid header");
    let left_out = &[crate::storage::layout::SPACE_SESSION, crate::storage::layout::SPACE_ROSTER];
    rows.skipping_spaces(left_out).into_engine(&engine, b"node", &|| true).expect("the backup is valid");
    machine(Arc::new(engine)).state_hash().expect("the read succeeds")
}

/// All three nodes are written to as fast as possible while one of them is backed up.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_under_full_load_restores_to_the_state_of_its_round() {
    /// The log keeps at least this many rounds from the first one on.
    const ROUNDS_MAX: u64 = 900;
    let directory = TempDir::new().expect("a temporary directory");
    let (path, new) = (directory.path().join("a.backup"), directory.path().join("new"));
    let mut cluster = Cluster::<Item>::start(3).await.expect("the node starts");
    let done = Arc::new(AtomicBool::new(false));
    let mut writers = tokio::task::JoinSet::new();
    for writer in 0..24_u64 {
        let (db, done) = (cluster.node(writer as usize % 3), Arc::clone(&done));
        writers.spawn(async move {
            let mut count = 0_u64;
            while !done.load(Ordering::Relaxed) {
                let receipt = db.put_record(item((writer * 7 + count * 11) % 400)).await.expect("the write succeeds");
                count += 1;
                if receipt.round() > Some(ROUNDS_MAX) {
                    break;
                }
            }
            count
        });
    }
    let mut applied = cluster.replica(0).follow();
    applied.wait_for(|applied| *applied > 100).await.expect("rounds are applied");
    let backup = cluster.node(1).backup(&path).await.expect("the file is written");
    done.store(true, Ordering::Relaxed);
    let written: u64 = writers.join_all().await.into_iter().sum();
    println!("{written} writes, the backup is of round {}", backup.round);
    applied.wait_for(|applied| *applied >= backup.round).await.expect("rounds are applied");
    cluster.replica(0).log().barrier().await.expect("the log is synced");
    let expected = expected(&cluster.replica(0).log(), backup.round);

    Netabase::<Item>::restore(&path, &new).await.expect("the backup is valid");
    let store = crate::storage::RedbEngine::open_file(
        &new.join("store.redb"),
        &crate::memory::Memory::default(),
        &Encryption::OFF,
    )
    .expect("the store opens");
    let restored = machine(Arc::new(store));
    assert_eq!((restored.applied(), restored.state_hash().expect("the read succeeds")), (backup.round, expected));
    drop(restored);
    cluster.crash(0).await;
    // The restored directory continues from there, as a new cluster.
    let db = Netabase::<Item>::start().data_dir(&new).await.expect("the node starts");
    let receipt = db.put_record(item(1_000)).await.expect("the write succeeds");
    assert!(receipt.round() > Some(backup.round));
    db.shutdown().await.expect("the node stops");
    cluster.shutdown().await.expect("the node stops");
}

/// A restore that was killed leaves a directory that a start refuses and that the next restore completes.
#[tokio::test(flavor = "multi_thread")]
async fn half_a_restored_directory_is_refused_until_it_is_restored() {
    let directory = TempDir::new().expect("a temporary directory");
    let (old, new, path) =
        (directory.path().join("old"), directory.path().join("new"), directory.path().join("backup"));
    let db = Netabase::<Item>::start().data_dir(&old).await.expect("the node starts");
    db.put_record(item(1)).await.expect("the write succeeds");
    db.backup(&path).await.expect("the file is written");
    db.shutdown().await.expect("the node stops");
    // Some file systems create this directory. It must not prevent a restore.
    std::fs::create_dir_all(new.join("lost+found")).expect("the directory can be created");
    {
        let volume =
            Directory::open(&new, crate::memory::Memory::default(), Encryption::OFF).expect("a temporary directory");
        volume
            .write_metadata(&StoredMetadata::Restoring.encode().expect("the metadata can be encoded"))
            .expect("the disk works");
        drop(volume.create_new_store(StoreKind::Redb).expect("the disk works"));
    }
    let refused = Netabase::<Item>::start().data_dir(&new).await;
    assert!(
        matches!(&refused, Err(Error::DataDirectory { reason }) if reason.contains("restore it again")),
        "{refused:?}"
    );
    let key = crate::NetworkKey::generate().expect("a random key");
    let refused = Netabase::<Draft>::start().data_dir(&new).private_network(key).await;
    assert!(
        matches!(&refused, Err(Error::DataDirectory { reason }) if reason.contains("restore it again")),
        "{refused:?}"
    );
    Netabase::<Item>::restore(&path, &new).await.expect("the restore starts over");
    let db = Netabase::<Item>::start().data_dir(&new).await.expect("the node starts");
    assert_eq!(db.get_record::<Item>(1_u64).await.expect("the read succeeds"), Some(item(1)));
    db.shutdown().await.expect("the node stops");
    let refused = Netabase::<Item>::restore(&path, &new).await;
    assert!(matches!(refused, Err(Error::Configuration { option: "data_dir", .. })), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn two_backups_do_not_write_to_the_same_file() {
    let directory = TempDir::new().expect("a temporary directory");
    let path = directory.path().join("backup");
    let db = Netabase::<Item>::start().data_dir(directory.path().join("data")).await.expect("the node starts");
    let unfinished = directory.path().join("backup.unfinished");
    let other = std::fs::File::create(&unfinished).expect("a new file");
    other.lock().expect("no other process uses the file");
    let refused = db.backup(&path).await;
    assert!(matches!(refused, Err(Error::InvalidCall { call: "backup", .. })), "{refused:?}");
    assert!(unfinished.exists(), "the other backup is still written");
    drop(other);
    db.backup(&path).await.expect("the file is free");
    db.shutdown().await.expect("the node stops");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_leaves_the_files_of_a_running_one_alone() {
    let directory = TempDir::new().expect("a temporary directory");
    let (path, new) = (directory.path().join("backup"), directory.path().join("new"));
    let db = Netabase::<Item>::start().data_dir(directory.path().join("old")).await.expect("the node starts");
    db.backup(&path).await.expect("the file is written");
    db.shutdown().await.expect("the node stops");
    let running = Directory::open(&new, crate::memory::Memory::default(), Encryption::OFF).expect("a new directory");
    running.write_metadata(&StoredMetadata::Restoring.encode().expect("it can be encoded")).expect("a new file");
    let refused = Netabase::<Item>::restore(&path, &new).await;
    assert!(matches!(refused, Err(Error::DataDirectory { .. })), "{refused:?}");
    assert!(new.join("node").exists(), "the running restore still needs its files");
    drop(running);
    Netabase::<Item>::restore(&path, &new).await.expect("the other restore was interrupted");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_backup_is_not_restored() {
    let directory = TempDir::new().expect("a temporary directory");
    let path = directory.path().join("backup");
    let db = Netabase::<Item>::start().data_dir(directory.path().join("old")).store(StoreKind::Memory).await;
    let db = db.expect("the node starts");
    db.put_record(item(1)).await.expect("the write succeeds");
    db.backup(&path).await.expect("the file is written");
    db.shutdown().await.expect("the node stops");
    let mut bytes = std::fs::read(&path).expect("the file exists");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&path, bytes).expect("the file is written");
    let damaged = Netabase::<Item>::restore(&path, directory.path().join("new")).await;
    assert!(matches!(damaged, Err(Error::Storage { .. })), "{damaged:?}");
    assert!(!directory.path().join("new").exists(), "the partial directory must be removed");
}
