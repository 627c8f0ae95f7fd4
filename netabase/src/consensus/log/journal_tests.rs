//! Tests of a log whose newest rows are in the journal.

use redb::StorageBackend;

use crate::command::Entry;
use crate::consensus::fixture::{OWNER, accepted, entry_of, open_log};
use crate::consensus::id::{Epoch, Round};
use crate::consensus::log::tests::until_held;
use crate::consensus::log::{Accepted, Log, Mirror};
use crate::error::Error;
use crate::sealing::Encryption;
use crate::storage::journal::{BLOCK_BYTES, RING_BYTES, SECTOR_BYTES};
use crate::testing::waiting::until;
use crate::testing::{ForgetfulDisk, ForgetfulDiskInternal as _, Fuse, Random, Unsynced};

const BALLOT: u64 = 3;

fn entry(round: Round, bytes: usize) -> Entry {
    entry_of(round, vec![round as u8; bytes].into())
}

/// Returns a log whose journal has a group of one block for each of these rounds. The last round is not chosen.
async fn log_with_rounds(disk: &ForgetfulDisk, rounds: Round) -> Log {
    let log = open_log(disk);
    log.promise(BALLOT).await.unwrap();
    for round in 1..=rounds {
        vote(&log, round, 100).await.unwrap();
    }
    log
}

async fn vote(log: &Log, round: Round, bytes: usize) -> Option<()> {
    if round > 1 {
        log.chosen(round - 1, entry(round - 1, bytes)).ok()?;
    }
    log.accept(round, BALLOT, entry(round, bytes)).await.ok()
}

/// Returns the chosen rows from this round on, and the accepted ones.
fn rows(log: &Log, from: Round) -> Vec<Accepted> {
    let mut rows = log.read_chosen(from, usize::MAX).unwrap();
    rows.extend(log.durable(|log| log.accepted_from(0).collect::<Vec<_>>()));
    rows
}

fn expected(rounds: std::ops::RangeInclusive<Round>, bytes: usize) -> Vec<Accepted> {
    rounds.map(|round| accepted(round, BALLOT, &entry(round, bytes))).collect()
}

fn contents(file: &ForgetfulDisk) -> Vec<u8> {
    let mut bytes = vec![0; file.len().unwrap() as usize];
    file.read(0, &mut bytes).unwrap();
    bytes
}

/// Opens the log after a power cut, with these contents of the journal.
fn open_with_journal(disk: &ForgetfulDisk, journal: &[u8]) -> Result<Log, Error> {
    let disk = disk.copy().power_cut(Unsynced::Lost);
    disk.journal().set_len(0).unwrap();
    disk.journal().write(0, journal).unwrap();
    Log::open(crate::testing::open_log(&disk, &Encryption::OFF).unwrap(), OWNER)
}

#[track_caller]
fn assert_damaged(opened: Result<Log, Error>, text: &str) {
    assert!(matches!(&opened, Err(Error::DataDirectory { reason }) if reason.contains(text)), "{opened:?}");
}

#[tokio::test]
async fn a_vote_is_one_write_and_one_sync() {
    let disk = ForgetfulDisk::new();
    let log = log_with_rounds(&disk, 1).await;
    disk.set_fuse(Some(Fuse::of(2)));
    log.accept(2, BALLOT, entry(2, 100)).await.unwrap();
    assert_eq!(rows(&open_log(&cut(&disk, Unsynced::Lost)), 1), expected(1..=2, 100));
}

fn cut(disk: &ForgetfulDisk, unsynced: Unsynced) -> ForgetfulDisk {
    let disk = disk.power_cut(unsynced);
    disk.set_fuse(None);
    disk
}

/// D1, D4, D10: the power fails at a random write or sync, also while the journal is copied, and the log continues each time.
#[tokio::test]
async fn answered_votes_survive_power_cuts() {
    for seed in 0..12 {
        let (mut random, mut disk, mut answered, mut pruned) = (Random::new(seed), ForgetfulDisk::new(), 0, 0);
        let bytes = [100, 5_000, 200_000][seed as usize % 3];
        for _ in 0..6 {
            let log = open_log(&disk);
            let rows = rows(&log, pruned + 1);
            let end = log.durable(Mirror::end);
            assert!(end == answered || end == answered + 1, "seed {seed}: {end} after {answered}");
            assert!(rows == expected(pruned + 1..=end, bytes), "seed {seed}");
            answered = end;
            log.promise(BALLOT).await.unwrap();
            disk.set_fuse(Some(Fuse::of(random.index(150) as u64)));
            while vote(&log, answered + 1, bytes).await.is_some() {
                answered += 1;
                if random.happens(30) && log.barrier().await.is_ok() {
                    pruned = answered - 1;
                    let _ = log.prune(pruned);
                }
            }
            disk = cut(&disk, Unsynced::Torn { seed: seed + answered });
        }
    }
}

#[tokio::test]
async fn the_ring_and_its_rows_in_memory_stay_small() {
    let (disk, bytes) = (ForgetfulDisk::new(), RING_BYTES / 32);
    let log = log_with_rounds(&disk, 0).await;
    for round in 1..=100 {
        vote(&log, round, bytes).await.unwrap();
        assert!(log.durable(|log| log.journaled.len()) <= 32 && disk.journal().len().unwrap() <= RING_BYTES as u64);
        assert_eq!(log.read_chosen(1.max(round - 1), 0).unwrap().len(), usize::from(round > 1));
    }
    assert!(rows(&log, 1) == expected(1..=100, bytes));
    assert!(rows(&open_log(&disk.power_cut(Unsynced::Lost)), 1) == expected(1..=100, bytes));
}

/// The journal must not name the accepted entry as chosen if the same group replaces it.
#[tokio::test]
async fn the_chosen_entry_stays_if_its_group_has_accepted_another_one() {
    let disk = ForgetfulDisk::new();
    let log = log_with_rounds(&disk, 1).await;
    log.promise(BALLOT + 1).await.unwrap();
    disk.hold_syncs(true);
    drop(log.accept(5, BALLOT, entry(5, 100)));
    until_held(&disk).await;
    let replaced = log.accept(1, BALLOT + 1, entry(9, 100));
    log.chosen(1, entry(1, 100)).unwrap();
    disk.hold_syncs(false);
    replaced.await.unwrap();
    assert_eq!(rows(&open_log(&disk.power_cut(Unsynced::Lost)), 1)[0].entry, entry(1, 100));
}

/// Returns a log whose journal has one group for each of three rounds, at the blocks 1, 3 and 5.
async fn log_with_three_groups(disk: &ForgetfulDisk) -> Log {
    let log = log_with_rounds(disk, 0).await;
    for round in 1..=3 {
        log.accept(round, BALLOT, entry(round, 5_000)).await.unwrap();
    }
    log
}

/// D9. Regression test: any damage to the end of the journal was taken for a torn write, and the node kept its vote.
#[tokio::test]
async fn damage_to_any_sector_is_detected_or_harmless() {
    let disk = ForgetfulDisk::new();
    let _log = log_with_three_groups(&disk).await;
    let damages: [fn(&mut Vec<u8>, usize); 4] = [
        |journal, at| journal[at + 200] ^= 1,
        |journal, at| journal[at..at + SECTOR_BYTES].fill(0),
        |journal, at| journal[at..].fill(0),
        |journal, at| journal.truncate(at),
    ];
    for (at, damage) in (0..9 * BLOCK_BYTES).step_by(SECTOR_BYTES).flat_map(|at| damages.map(|damage| (at, damage))) {
        let mut journal = contents(&disk.journal());
        damage(&mut journal, at);
        match open_with_journal(&disk, &journal) {
            Ok(log) => assert!(rows(&log, 1) == expected(1..=3, 5_000), "byte {at}"),
            refused => {
                assert!(at < 8 * BLOCK_BYTES, "byte {at} is unused");
                assert_damaged(refused, "does not match its checksum");
            }
        }
    }
}

/// A sector with its earlier content is a torn write only in the last group. Elsewhere, the disk has lost a synced write.
#[tokio::test]
async fn only_the_last_group_can_be_torn() {
    let disk = ForgetfulDisk::new();
    let log = log_with_three_groups(&disk).await;
    let before = contents(&disk.journal());
    for round in 4..=5 {
        log.accept(round, BALLOT, entry(round, 5_000)).await.unwrap();
    }
    let with_old_sector = |block: usize| {
        let sector = block * BLOCK_BYTES..block * BLOCK_BYTES + SECTOR_BYTES;
        let mut journal = contents(&disk.journal());
        journal[sector.clone()].copy_from_slice(&before[sector]);
        open_with_journal(&disk, &journal)
    };
    for block in [7, 8] {
        assert_damaged(with_old_sector(block), "does not match its checksum");
        assert!(rows(&with_old_sector(block + 2).unwrap(), 1) == expected(1..=4, 5_000));
    }
}

/// D9: one bit in the header of a redb file selects its previous commit, whose checksums are valid.
#[tokio::test]
async fn a_promise_is_not_rolled_back_silently() {
    const PRIMARY_SLOT_AT: usize = 9;
    let disk = ForgetfulDisk::new();
    let log = log_with_rounds(&disk, 0).await;
    log.promise(BALLOT + 1).await.unwrap();

    let disk = disk.power_cut(Unsynced::Lost);
    let mut database = contents(&disk);
    database[PRIMARY_SLOT_AT] ^= 1;
    disk.set_bytes(&database);
    assert_damaged(Log::open(crate::testing::open_log(&disk, &Encryption::OFF).unwrap(), OWNER), "`log.redb` is older");
}

/// D9: the two files must be of the same time.
#[tokio::test]
async fn a_journal_that_is_missing_or_of_another_time_is_detected() {
    let disk = ForgetfulDisk::new();
    let log = log_with_rounds(&disk, 1).await;
    let earlier = disk.copy();
    log.barrier().await.unwrap();
    assert_damaged(open_with_journal(&disk, &[]), "`log.journal` is missing");
    assert_damaged(open_with_journal(&disk, &contents(&disk.journal())[..BLOCK_BYTES]), "truncated");
    assert_damaged(open_with_journal(&disk, &contents(&earlier.journal())), "`log.journal` is older");
    assert_damaged(open_with_journal(&earlier, &contents(&disk.journal())), "`log.redb` is older");
}

/// A start continues in the last epoch that redb names.
#[tokio::test]
async fn an_acceptance_after_a_snapshot_of_a_later_epoch_does_not_count_there() {
    let disk = ForgetfulDisk::new();
    let log = log_with_rounds(&disk, 0).await;
    log.install(Epoch(1), 5).await.unwrap();
    log.accept(7, BALLOT, entry(7, 100)).await.unwrap();
    let log = open_log(&disk.power_cut(Unsynced::Lost));
    assert_eq!(log.durable(|log| (log.epoch(), log.ballot(), log.end())), (Epoch(1), 0, 5));
}

/// D13: no further request is needed for that.
#[tokio::test]
async fn a_failed_copy_ends_the_log() {
    let disk = ForgetfulDisk::new();
    let log = log_with_rounds(&disk, 3).await;
    disk.fail_syncs(true);
    log.prune(1).unwrap();
    until(|| log.failure().is_some()).await;
}

#[tokio::test]
async fn a_closed_log_needs_no_journal() {
    let disk = ForgetfulDisk::new();
    let closed = log_with_rounds(&disk, 3).await.closed();
    closed.await;
    assert_eq!(rows(&open_with_journal(&disk, &[]).unwrap(), 1), expected(1..=3, 100));
}

/// D4: after a failed sync, the operating system returns the group from its cache, but never writes it.
#[tokio::test]
async fn a_group_that_was_only_cached_is_durable_after_a_start() {
    let disk = ForgetfulDisk::new();
    let log = log_with_rounds(&disk, 1).await;
    disk.fail_syncs_with(Some(std::io::ErrorKind::StorageFull));
    assert!(log.accept(2, BALLOT, entry(2, 100)).await.is_err());
    until(|| log.failure().is_some()).await;
    assert!(!log.is_full(), "a failed sync is not a full disk");
    disk.fail_syncs(false);
    let closed = log.closed();
    drop(log);
    closed.await;
    let log = open_log(&disk);
    assert_eq!(rows(&log, 1), expected(1..=2, 100));
    log.check_against(&disk);
}
