//! A node and its directory: the kind of its store, a full disk, and compaction.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tempfile::TempDir;

use super::*;
use crate::Netabase;
use crate::directory::REDB_COMPACT;
use crate::network::Identity;
use crate::node::{BootstrapOptions, Node, NodeParts};
use crate::schema::Catalog;
#[cfg(any(feature = "fjall", feature = "sled"))]
use crate::schema::Record as _;
use crate::sealing::Encryption;
use crate::storage::{CompactLimits, Urgency};
use crate::testing::fixture::Item;
use crate::testing::{Disks, Fabric, Unsynced};

fn item(id: u64) -> Item {
    Item { id, name: format!("name {id}") }
}

async fn start(directory: &TempDir, kind: StoreKind) -> Result<Netabase<Item>> {
    Netabase::<Item>::start().data_dir(directory.path()).store(kind).await
}

fn names(directory: &TempDir) -> BTreeSet<std::ffi::OsString> {
    let entries = fs::read_dir(directory.path()).expect("a directory");
    entries.map(|entry| entry.expect("an entry").file_name()).collect()
}

/// Checks that a start fails, names both kinds of store, and creates no file.
async fn refused(directory: &TempDir, kind: StoreKind, made_with: &str) {
    let before = names(directory);
    let error = start(directory, kind).await.expect_err("the kind of store differs");
    let Error::DataDirectory { reason } = &error else { panic!("{error:?}") };
    for told in [format!("`StoreKind::{kind:?}`"), format!("`StoreKind::{made_with}`")] {
        assert!(reason.contains(&told), "{reason}");
    }
    assert_eq!(names(directory), before);
}

#[tokio::test]
async fn a_directory_is_not_opened_with_another_kind_of_store() -> Result<()> {
    let directory = TempDir::new().expect("a temporary directory");
    let node = start(&directory, StoreKind::Redb).await?;
    node.put_record(item(1)).await?;
    node.shutdown().await?;
    refused(&directory, StoreKind::Memory, "Redb").await;
    #[cfg(feature = "sled")]
    refused(&directory, StoreKind::Sled, "Redb").await;
    #[cfg(feature = "fjall")]
    refused(&directory, StoreKind::Fjall, "Redb").await;
    let node = start(&directory, StoreKind::Redb).await?;
    assert_eq!(node.get_record::<Item>(1_u64).await?, Some(item(1)));
    node.shutdown().await
}

/// The log is complete, so it can fill a store of any kind.
#[tokio::test]
async fn records_of_a_memory_store_can_move_to_disk() -> Result<()> {
    let directory = TempDir::new().expect("a temporary directory");
    let node = start(&directory, StoreKind::Memory).await?;
    node.put_record(item(1)).await?;
    node.shutdown().await?;
    let node = start(&directory, StoreKind::Redb).await?;
    assert_eq!(node.get_record::<Item>(1_u64).await?, Some(item(1)));
    node.shutdown().await
}

async fn start_on(volume: impl Volume + 'static, identity: Identity) -> Result<Netabase<Item>> {
    let node_parts = NodeParts {
        bootstrap_options: BootstrapOptions::alone(identity.peer_id()),
        ..crate::testing::node_parts(&Fabric::new(0), Catalog::of::<Item>()?, identity, Arc::new(volume))
    };
    Ok(Netabase::of(Node::start(node_parts).await?))
}

/// Opens a directory whose files are compacted as soon as enough was changed.
fn open_compacting(directory: &TempDir) -> Result<Directory> {
    let limits = CompactLimits { busy_saving_min: 0, quiet_saving_min: 0, chunk_bytes: 1 << 20, sync_bytes: 8 << 20 };
    Ok(Directory::open(directory.path(), crate::memory::Memory::default(), Encryption::OFF)?
        .with_compact_limits(limits))
}

async fn start_compacting(directory: &TempDir) -> Result<Netabase<Item>> {
    start_on(open_compacting(directory)?, Identity::load_or_create(directory.path())?).await
}

/// The log's disk has free space, so the node keeps serving reads and writes while only the log is durable.
#[tokio::test(flavor = "multi_thread")]
async fn a_store_on_a_full_disk_waits_for_free_space() -> Result<()> {
    let disks = Disks::new();
    let keys = TempDir::new().expect("a temporary directory");
    let identity = Identity::load_or_create(keys.path())?;
    let mut records = 0;
    for shut_down_meanwhile in [false, true] {
        let node = start_on(disks.mount(), identity.clone()).await?;
        disks.store().limit_bytes(Some(disks.store().bytes_used()));
        // More than the free pages of the file take.
        let large = disks.store().bytes_used() / 900;
        node.put_records((records..records + large).map(|id| Item { id, name: format!("{id:<900}") })).await?;
        records += large;
        let too_large = node.status().await?.applied_round;
        // Longer than the interval between two flushes.
        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(3) {
            node.put_records((records..records + 20).map(item)).await?;
            records += 20;
            assert_eq!(node.count(Item::all()).await?, records);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert!(node.status().await?.durable_round < too_large, "the disk is full, so nothing is flushed");
        if shut_down_meanwhile {
            // The log has the rounds that the store could not take.
            node.shutdown().await?;
            disks.store().limit_bytes(None);
        } else {
            disks.store().limit_bytes(None);
            while node.status().await?.durable_round < node.status().await?.applied_round {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            node.shutdown().await?;
        }
        disks.power_cut(Unsynced::Lost);
    }
    let node = start_on(disks.mount(), identity).await?;
    assert_eq!(node.count(Item::all()).await?, records);
    node.shutdown().await
}

/// Restarts the node after each compaction to check that the copy has all records.
#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long: `.ci/long` runs it"]
async fn a_node_accepts_writes_during_compaction() -> Result<()> {
    use std::os::unix::fs::MetadataExt;
    const RECORDS: u64 = 100;
    const COPIES: usize = 3;
    let directory = TempDir::new().expect("a temporary directory");
    let file = || fs::metadata(directory.path().join(REDB)).expect("it is there").ino();
    let item = |id: u64, pass: u64| Item { id, name: format!("{id} {pass} {}", "n".repeat(2_000)) };
    let deadline = Instant::now() + Duration::from_secs(120);
    let mut pass = 0;
    let mut node = start_compacting(&directory).await?;
    for _ in 0..COPIES {
        let before = file();
        while file() == before {
            pass += 1;
            node.put_records((0..RECORDS).map(move |id| item(id, pass))).await?;
            for id in [0, pass % RECORDS, RECORDS - 1] {
                assert_eq!(node.get_record::<Item>(id).await?, Some(item(id, pass)));
            }
            assert!(Instant::now() < deadline, "its file is the same after {pass} passes");
        }
        node.shutdown().await?;
        node = start_compacting(&directory).await?;
        assert_eq!(node.get_record::<Item>(pass % RECORDS).await?, Some(item(pass % RECORDS, pass)));
    }
    node.shutdown().await?;
    fs::write(directory.path().join(REDB_COMPACT), "half of a copy, as a kill leaves it").expect("the disk works");
    let node = start(&directory, StoreKind::Redb).await?;
    assert!(!directory.path().join(REDB_COMPACT).exists());
    assert_eq!(node.count(Item::all()).await?, RECORDS);
    for id in 0..RECORDS {
        assert_eq!(node.get_record::<Item>(id).await?, Some(item(id, pass)));
    }
    node.shutdown().await
}

#[cfg(unix)]
#[test]
fn the_file_of_eventually_consistent_records_is_compacted() -> Result<()> {
    use std::os::unix::fs::MetadataExt;
    let directory = TempDir::new().expect("a temporary directory");
    let file = || fs::metadata(directory.path().join(EVENTUAL)).expect("it is there").ino();
    let row = |key: u8, pass: u8| (Bytes::from(vec![key]), Some(Bytes::from(vec![pass; 20_000])));
    let deadline = Instant::now() + Duration::from_secs(60);
    let volume = open_compacting(&directory)?;
    let engine = volume.open_eventual_store()?;
    let (first, mut pass) = (file(), 0);
    while file() == first {
        pass = (pass + 1) % u8::MAX;
        engine.write(&mut (0..100).map(|key| row(key, pass)), true).map_err(StoreError::into_error)?;
        engine.compact(Urgency::Quiet).map_err(StoreError::into_error)?;
        assert!(Instant::now() < deadline, "the file is still the same");
    }
    drop((engine, volume));
    let engine = open_compacting(&directory)?.open_eventual_store()?;
    let snapshot = engine.snapshot().map_err(StoreError::into_error)?;
    assert_eq!(snapshot.get(&[99]).map_err(StoreError::into_error)?, row(99, pass).1);
    Ok(())
}

#[cfg(any(feature = "fjall", feature = "sled"))]
async fn survives_restarts(kind: StoreKind, store: &str) -> Result<()> {
    let directory = TempDir::new().expect("a temporary directory");
    for start_number in 0..3 {
        let node = start(&directory, kind).await?;
        assert_eq!(node.count(Item::all()).await?, start_number * 100);
        node.put_records((start_number * 100..(start_number + 1) * 100).map(item)).await?;
        node.remove_record::<Item>(start_number * 100).await?;
        node.put_record(item(start_number * 100)).await?;
        node.shutdown().await?;
        assert!(directory.path().join(store).is_dir());
    }
    refused(&directory, StoreKind::Redb, &format!("{kind:?}")).await;
    refused(&directory, StoreKind::Memory, &format!("{kind:?}")).await;

    // Rounds that the log still holds are applied again. A start fails if some are missing.
    fs::remove_dir_all(directory.path().join(store)).expect("it was there");
    match start(&directory, kind).await {
        Ok(node) => {
            assert_eq!(node.count(Item::all()).await?, 300);
            node.shutdown().await
        }
        Err(Error::DataDirectory { reason }) => {
            assert!(reason.contains("restore the store"), "{reason}");
            Ok(())
        }
        Err(error) => Err(error),
    }
}

#[cfg(feature = "sled")]
#[tokio::test]
async fn records_in_sled_survive_restarts() -> Result<()> {
    survives_restarts(StoreKind::Sled, SLED).await
}

#[cfg(feature = "fjall")]
#[tokio::test]
async fn records_in_fjall_survive_restarts() -> Result<()> {
    survives_restarts(StoreKind::Fjall, FJALL).await
}

/// Builds a new store while the one in use is open, as for a snapshot, and installs it.
#[cfg(any(feature = "fjall", feature = "sled"))]
#[test]
fn an_installed_store_replaces_the_directory_in_use() -> Result<()> {
    let kinds = [
        #[cfg(feature = "fjall")]
        (StoreKind::Fjall, FJALL),
        #[cfg(feature = "sled")]
        (StoreKind::Sled, SLED),
    ];
    let row = |value: &'static str| (Bytes::from("key"), Some(Bytes::from(value)));
    let read =
        |engine: &dyn Engine| engine.snapshot().and_then(|rows| rows.get(b"key")).map_err(StoreError::into_error);
    for (kind, store) in kinds {
        let directory = TempDir::new().expect("a temporary directory");
        let volume = Directory::open(directory.path(), crate::memory::Memory::default(), Encryption::OFF)?;
        let mut in_use = volume.open_store(kind)?;
        in_use.write(&mut std::iter::once(row("0")), true).map_err(StoreError::into_error)?;
        for (round, value) in [(9, "9"), (10, "10")] {
            let new = volume.create_new_store(kind)?.expect("a store on disk");
            new.write(&mut std::iter::once(row(value)), true).map_err(StoreError::into_error)?;
            drop(new);
            volume.install_new_store(kind, round, ReplacedStore::Gone)?;
            let before = std::mem::replace(&mut in_use, volume.open_store(kind)?);
            assert!(read(&*before)?.is_some(), "readers of the replaced store continue");
            assert_eq!(read(&*in_use)?.as_deref(), Some(value.as_bytes()));
        }
        drop(in_use);
        volume.remove_new_store()?;
        assert_eq!(volume.stores(store), [directory.path().join(format!("{store}.{:020}", 10))]);
        assert_eq!(read(&*volume.open_store(kind)?)?.as_deref(), Some(&b"10"[..]));
    }
    Ok(())
}

#[cfg(unix)]
#[test]
fn files_that_the_node_replaces_are_not_lost() -> Result<()> {
    let root = TempDir::new().unwrap();
    let directory = open_compacting(&root)?;
    let engine = directory.open_store(StoreKind::Redb)?;
    let id = || system::file_id(&directory.file(REDB)).unwrap();
    let first = id();
    let began = Instant::now();
    while id() == first {
        assert!(began.elapsed() < Duration::from_secs(60), "the file was not compacted");
        engine.write(&mut [(Bytes::from("z"), Some(vec![7; 1 << 20].into()))].into_iter(), true).unwrap();
        engine.compact(Urgency::Quiet).unwrap();
    }
    assert!(directory.watched.take_lost().is_empty());

    drop(directory.create_new_store(StoreKind::Redb)?);
    directory.install_new_store(StoreKind::Redb, 1, ReplacedStore::Gone)?;
    drop(directory.open_log().unwrap());
    directory.rename_unusable_log()?;
    assert!(directory.watched.take_lost().is_empty());

    let _installed = directory.open_store(StoreKind::Redb)?;
    fs::remove_file(directory.file(REDB)).unwrap();
    assert_eq!(directory.watched.take_lost(), [Path::new(REDB)]);
    Ok(())
}
