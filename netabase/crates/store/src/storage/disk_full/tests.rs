//! A disk that gets full, and later has space again.

use std::time::Instant;

use bytes::Bytes;

use super::*;
use crate::sealing::Encryption;
use crate::storage::{Engine, RedbEngine};
use crate::testing::{ForgetfulDisk, ForgetfulDiskInternal as _, Unsynced};

fn rows(fill: u8) -> impl Iterator<Item = (Bytes, Option<Bytes>)> {
    (0..=u8::MAX).map(move |row| (Bytes::from(vec![1, row]), Some(Bytes::from(vec![fill; 300 + usize::from(row)]))))
}

fn disk_full(waits: bool) -> (ForgetfulDisk, Arc<DiskFullPolicy>, Arc<RedbEngine>) {
    let (disk, disk_full_policy) = (ForgetfulDisk::new(), Arc::new(DiskFullPolicy::default()));
    let engine =
        RedbEngine::open_backend(OverflowFile::new(disk.clone(), Arc::clone(&disk_full_policy)), &Encryption::OFF)
            .expect("a database");
    engine.write(&mut rows(1), true).expect("there is room");
    disk_full_policy.set_waits_for_space(waits);
    (disk, disk_full_policy, Arc::new(engine))
}

/// Checks that all rows have this value.
fn check(engine: &dyn Engine, fill: u8) {
    let snapshot = engine.snapshot().expect("a snapshot");
    for (key, value) in rows(fill) {
        assert_eq!(snapshot.get(&key).expect("the rows can be read"), value);
    }
}

#[test]
fn buffered_writes_reach_the_disk_once_it_has_space() {
    for pages in 0..4 {
        let (disk, _, engine) = disk_full(true);
        // No space at all, or some.
        disk.limit_bytes(Some(disk.bytes_used() + pages * 16_384));
        let writer = std::thread::spawn({
            let engine = Arc::clone(&engine);
            move || engine.write(&mut rows(2), true)
        });
        // Durable rows stay readable in the meantime: from the file, through new snapshots.
        let began = Instant::now();
        while began.elapsed() < Duration::from_millis(200) {
            check(&*engine, 1);
        }
        assert!(!writer.is_finished(), "the write must not be reported as durable");
        disk.limit_bytes(None);
        writer.join().expect("no panic").expect("there is room again");
        check(&*engine, 2);
        engine.write(&mut rows(3), true).expect("the store accepts writes again");
        let disk = disk.power_cut(Unsynced::Lost);
        check(&RedbEngine::open_backend(disk, &Encryption::OFF).expect("a database"), 3);
    }
}

#[test]
fn a_sync_that_must_not_wait_reports_a_full_disk() {
    let (disk, disk_full_policy, engine) = disk_full(true);
    disk.limit_bytes(Some(disk.bytes_used()));
    let writer = std::thread::spawn({
        let engine = Arc::clone(&engine);
        move || engine.write(&mut rows(2), true)
    });
    check(&*engine, 1);
    disk_full_policy.set_waits_for_space(false);
    let error = writer.join().expect("no panic").expect_err("there is no room");
    assert!(error.to_string().contains("full"), "{error}");
    drop(engine);
    // The durable rows are there, and none of the others.
    disk.limit_bytes(None);
    check(&RedbEngine::open_backend(disk.power_cut(Unsynced::Kept), &Encryption::OFF).expect("a database"), 1);

    let (disk, _, engine) = disk_full(false);
    disk.limit_bytes(Some(disk.bytes_used()));
    assert!(engine.write(&mut rows(2), true).is_err());
}

/// A node that stops right after the disk has space again must not report a full disk.
#[test]
fn a_sync_that_must_not_wait_tries_once_more() {
    let (disk, disk_full_policy, engine) = disk_full(true);
    disk.limit_bytes(Some(disk.bytes_used()));
    let writer = std::thread::spawn({
        let engine = Arc::clone(&engine);
        move || engine.write(&mut rows(2), true)
    });
    let began = Instant::now();
    while began.elapsed() < RETRY_INTERVAL / 4 {
        check(&*engine, 1);
    }
    disk.limit_bytes(None);
    disk_full_policy.set_waits_for_space(false);
    writer.join().expect("no panic").expect("there is room again");
    check(&*engine, 2);
}

/// Overlapping writes of random lengths, compared with a file on a disk with enough space.
#[test]
fn reads_prefer_buffered_blocks_to_the_file() {
    let mut random = crate::testing::Random::new(4);
    let (disk, disk_full_policy) = (ForgetfulDisk::new(), Arc::new(DiskFullPolicy::default()));
    let (file, oracle) = (OverflowFile::new(disk.clone(), Arc::clone(&disk_full_policy)), ForgetfulDisk::new());
    disk_full_policy.set_waits_for_space(true);
    for file in [&file as &dyn StorageBackend, &oracle] {
        file.set_len(50_000).expect("there is room");
    }
    for step in 0..2_000_u64 {
        match random.index(40) {
            0 => disk.limit_bytes(Some(disk.bytes_used())),
            1 => {
                disk.limit_bytes(None);
                file.sync_data().expect("there is room");
            }
            2 => {
                let len = 30_000 + random.index(30_000) as u64;
                file.set_len(len).expect("another length");
                oracle.set_len(len).expect("another length");
            }
            _ => {
                let bytes = vec![step as u8; 1 + random.index(12_000)];
                let offset = random.index(30_000 - bytes.len()) as u64;
                file.write(offset, &bytes).expect("the data stays in memory");
                oracle.write(offset, &bytes).expect("there is room");
            }
        }
        let len = oracle.len().expect("a length");
        assert_eq!(file.len().expect("a length"), len);
        let from = random.index(30_000);
        let (mut here, mut there) = (vec![0; len as usize - from], vec![0; len as usize - from]);
        file.read(from as u64, &mut here).expect("the rows can be read");
        oracle.read(from as u64, &mut there).expect("the rows can be read");
        assert!(here == there, "step {step}");
    }
}

/// After a full disk, a node continues with the same file. After a failed sync it must not, since writes may be lost.
#[test]
fn a_sync_that_fails_for_lack_of_space_is_no_full_disk() {
    let disk = ForgetfulDisk::new();
    let file = OverflowFile::new(disk.clone(), Arc::default());
    disk.fail_syncs_with(Some(ErrorKind::StorageFull));

    let error = file.sync_data().unwrap_err();
    assert!(FailedSync::is_cause_of(&error) && !is_disk_full(&error), "{error:?}");
}
