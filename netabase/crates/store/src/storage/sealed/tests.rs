use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use super::units::{contents_length, stored_length};
use super::*;
use crate::error::KeyProblem;
use crate::sealing::{Encryption, EncryptionKey, HEAD_BYTES, HEAD_COPIES_AT};
use crate::storage::redb::Commit;
use crate::storage::{Engine, RedbEngine, StoreError, prefer_newest_commit};
use crate::testing::{ForgetfulDisk, ForgetfulDiskInternal as _, Fuse, Random, Unsynced};

fn key(byte: u8) -> Encryption {
    EncryptionKey::from([byte; 32]).into()
}

fn disk_with(bytes: &[u8]) -> ForgetfulDisk {
    let disk = ForgetfulDisk::new();
    disk.set_bytes(bytes);
    disk
}

fn strict_contents(disk: &ForgetfulDisk) -> Contents {
    let contents = Contents::open_intact(Arc::new(disk.clone()), &key(1)).expect("the key fits");
    contents.make_strict();
    contents
}

/// Some rows take several pages.
fn rows(round: u8) -> Vec<(Bytes, Bytes)> {
    let value = |row: u8| vec![round; if row.is_multiple_of(10) { 9_000 } else { 300 }];
    (1..=30).map(|row| (vec![row].into(), value(row).into())).collect()
}

fn commit(engine: &RedbEngine, round: u8) -> Result<(), StoreError> {
    engine.commit(&mut rows(round).into_iter().map(|(key, value)| (key, Some(value))), Commit::WithQuickRepair)
}

fn read_rows(disk: &ForgetfulDisk, encryption: &Encryption) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
    let engine = RedbEngine::open_backend(disk.clone(), encryption)?;
    let snapshot = engine.snapshot()?;
    snapshot.scan(Bound::Unbounded, Bound::Unbounded, false)?.collect()
}

fn filled_disk() -> ForgetfulDisk {
    let disk = ForgetfulDisk::new();
    commit(&RedbEngine::open_backend(disk.clone(), &key(1)).expect("the disk works"), 7).expect("the disk works");
    disk
}

#[test]
fn each_length_follows_from_the_stored_one_and_a_cut_file_has_no_more() {
    for length in 0..13_000 {
        assert_eq!(contents_length(stored_length(length)), length);
        assert!(stored_length(contents_length(length)) <= length);
    }
}

#[test]
fn appends_cuts_and_overwrites_match_a_vector() {
    let seed = 1;
    let mut random = Random::new(seed);
    let disk = ForgetfulDisk::new();
    let mut expected = Vec::new();
    for step in 0..400_usize {
        let file = strict_contents(&disk).file;
        let count = [1, 471, 472, 3_624, 4_096, 1 + random.index(9_000)][random.index(6)];
        let place =
            [0, 472, 4_096, expected.len(), random.index(expected.len() + 1)][random.index(5)].min(expected.len());
        if random.happens(200) {
            expected.truncate(place);
            file.set_len(place as u64).unwrap();
        } else {
            let piece = Vec::from_iter((step..step + count).map(|byte| byte as u8));
            file.write(place as u64, &piece).unwrap();
            expected.splice(place..expected.len().min(place + count), piece);
        }

        let from = random.index(expected.len() + 1);
        let mut read = vec![0; random.index(expected.len() - from + 1)];
        file.read(from as u64, &mut read).unwrap();
        assert_eq!(file.len().unwrap(), expected.len() as u64, "seed {seed}, step {step}");
        assert!(read == expected[from..][..read.len()], "seed {seed}, step {step}");
    }
}

#[test]
fn a_page_is_valid_only_in_its_place_and_in_its_file() {
    let [disk, other] = [(); 2].map(|()| {
        let disk = ForgetfulDisk::new();
        strict_contents(&disk).file.write(0, &[7; 3 * 4_096]).unwrap();
        disk
    });
    let [second, third] = [1, 2].map(|page| HEAD_BYTES + stored_length(page * 4_096) as usize);

    for foreign in [&disk.bytes()[second..third], &other.bytes()[third..]] {
        let contents = strict_contents(&disk_with(&[&disk.bytes()[..third], foreign].concat()));
        let error = contents.file.read(2 * 4_096, &mut [0; 4_096]).unwrap_err();
        assert!(matches!(StoreError::from(error), StoreError::Damaged(_)));
        // Sealing the rest of that page again would hide the damage.
        assert!(contents.file.write(2 * 4_096, &[1]).is_err());
    }
}

#[test]
fn a_power_cut_in_a_commit_leaves_the_old_or_the_new_rows() {
    let before = filled_disk().bytes();
    for seed in 0..60 {
        let disk = disk_with(&before);
        let engine = RedbEngine::open_backend(disk.clone(), &key(1)).unwrap();
        disk.set_fuse(Some(Fuse::of(seed / 2)));
        let is_committed = commit(&engine, 8).is_ok();

        let disk = disk.power_cut(Unsynced::Torn { seed });
        disk.set_fuse(None);
        prefer_newest_commit(Arc::new(disk.clone()), &key(1)).unwrap();
        let found = read_rows(&disk, &key(1)).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        assert!(found == rows(8) || (!is_committed && found == rows(7)), "seed {seed}");
    }
}

#[test]
fn no_flipped_bit_gives_a_wrong_row_or_looks_like_a_wrong_key() {
    let bytes = filled_disk().bytes();
    let written = Vec::from_iter((0..bytes.len()).filter(|at| bytes[*at] != 0));
    let mut refused = 0;
    for seed in 0..500 {
        let mut random = Random::new(seed);
        let mut changed = bytes.clone();
        changed[written[random.index(written.len())]] ^= 1 << random.index(8);

        match read_rows(&disk_with(&changed), &key(1)) {
            Ok(found) => assert!(found == rows(7), "seed {seed}"),
            Err(StoreError::Damaged(_)) => refused += 1,
            Err(error) => panic!("seed {seed}: {error}"),
        }
    }
    assert!(refused > 100, "{refused}");
}

#[test]
fn a_key_that_does_not_fit_changes_nothing() {
    let plain = ForgetfulDisk::new();
    drop(RedbEngine::open_backend(plain.clone(), &Encryption::OFF).unwrap());
    let cases = [
        (filled_disk(), key(2), KeyProblem::Wrong),
        (filled_disk(), Encryption::OFF, KeyProblem::Missing),
        (plain, key(1), KeyProblem::NotEncrypted),
    ];
    for (disk, encryption, expected) in cases {
        let before = disk.bytes();
        assert!(matches!(read_rows(&disk, &encryption), Err(StoreError::Key(problem)) if problem == expected));
        assert!(disk.bytes() == before, "{expected:?}");
    }

    let foreign = disk_with(b"a short file of another program");
    assert!(matches!(read_rows(&foreign, &key(1)), Err(StoreError::Foreign(_))));
    assert_eq!(foreign.bytes(), b"a short file of another program");
}

#[test]
fn a_change_of_the_key_survives_a_power_cut_and_rewrites_only_the_head() {
    let before = filled_disk().bytes();
    let both = EncryptionKey::from([2; 32]).previous_key([1; 32]).into();
    for seed in 0..20 {
        let disk = disk_with(&before);
        disk.set_fuse(Some(Fuse::of(seed % 5)));
        let _ = change_key(&disk, &both);
        let disk = disk.power_cut(Unsynced::Torn { seed });
        disk.set_fuse(None);

        change_key(&disk, &both).unwrap();
        assert!(disk.bytes()[HEAD_BYTES..] == before[HEAD_BYTES..], "seed {seed}");
        assert!(matches!(read_rows(&disk, &key(1)), Err(StoreError::Key(KeyProblem::Wrong))), "seed {seed}");
        assert!(read_rows(&disk, &key(2)).unwrap() == rows(7), "seed {seed}");
    }
}

#[test]
fn the_repair_of_a_head_writes_the_damaged_copy_first() {
    for [damaged_at, intact_at] in [HEAD_COPIES_AT, [HEAD_COPIES_AT[1], HEAD_COPIES_AT[0]]] {
        let mut bytes = filled_disk().bytes();
        bytes[damaged_at + 20] ^= 1;
        let disk = disk_with(&bytes);
        disk.set_fuse(Some(Fuse::of(2)));
        change_key(&disk, &key(1)).expect_err("only one write and its sync succeed");

        // The power cut destroys the block of the second write.
        let mut bytes = disk.bytes();
        bytes[intact_at..][..4_096].fill(0);
        assert!(read_rows(&disk_with(&bytes), &key(1)).unwrap() == rows(7), "copy at {damaged_at}");
    }
}
