//! Tests of the acceptor log on a simulated disk that loses unsynced writes.

use futures::poll;
use redb::{StorageBackend, TableDefinition};

use super::layout::{CHOSEN, ENTRIES, FORMAT, META, META_FORMAT};
use super::*;
use crate::consensus::fixture::{OWNER, accepted, entry, entry_of, open_log};
use crate::consensus::id::Incarnation;
use crate::network::ClusterId;
use crate::schema::codec;
use crate::sealing::Encryption;
use crate::storage::{StoreError, open_database};
use crate::testing::waiting::until;
use crate::testing::{ForgetfulDisk, Unsynced};

const BYTES: usize = 1 << 20;

/// Waits until the writer is blocked in a sync. Later requests then wait for the next commit.
pub(super) async fn until_held(disk: &ForgetfulDisk) {
    until(|| disk.syncs_held() > 0).await;
}

fn accepted_rows(log: &Log) -> Vec<Accepted> {
    log.durable(|log| log.accepted_from(0).collect())
}

fn refusal(disk: &ForgetfulDisk, owner: LogOwner) -> String {
    match Log::open(crate::testing::open_log(disk, &Encryption::OFF).unwrap(), owner) {
        Err(Error::DataDirectory { reason }) => reason.into(),
        other => panic!("not refused: {other:?}"),
    }
}

/// D1, D4: neither callers nor the mirror are ahead of the disk.
#[tokio::test]
async fn nothing_is_known_before_it_is_synced() {
    let disk = ForgetfulDisk::new();
    let log = open_log(&disk);
    disk.hold_syncs(true);
    let mut promised = log.promise(7);
    let mut accepted_too = log.accept(1, 7, entry(1));
    let mut barrier = log.barrier();
    until_held(&disk).await;
    log.chosen(1, entry(1)).unwrap();
    assert!(poll!(&mut promised).is_pending());
    assert!(poll!(&mut accepted_too).is_pending());
    assert!(poll!(&mut barrier).is_pending());
    assert_eq!(log.durable(|log| (log.ballot(), log.chosen())), (0, 0));
    assert_eq!(accepted_rows(&log), []);
    assert!(log.read_chosen(1, BYTES).unwrap().is_empty());
    disk.hold_syncs(false);
    assert_eq!((promised.await, accepted_too.await, barrier.await), (Ok(()), Ok(()), Ok(())));
    assert_eq!(log.durable(Mirror::ballot), 7);
    until(|| log.durable(Mirror::chosen) == 1).await;
    assert_eq!(accepted_rows(&log), [], "chosen entries are no longer listed as accepted");
}

/// D4: waiting requests share one sync.
#[tokio::test]
async fn many_waiters_share_a_sync() {
    let disk = ForgetfulDisk::new();
    let log = open_log(&disk);
    let before = disk.syncs();
    log.promise(1).await.unwrap();
    let each = disk.syncs() - before;
    disk.hold_syncs(true);
    let first = log.promise(2);
    until_held(&disk).await;
    let before = disk.syncs();
    let waiters: Vec<Durable> = (1..=1_000).map(|round| log.accept(round, 2, entry(round))).collect();
    disk.hold_syncs(false);
    first.await.unwrap();
    for waiter in waiters {
        waiter.await.unwrap();
    }
    // The blocked commit, one commit for all others, and the syncs for growing the file.
    assert!(disk.syncs() - before <= 5 * each, "{} syncs, {each} a commit", disk.syncs() - before);
    assert_eq!(accepted_rows(&log).len(), 1_000);
}

/// Regression: each progress note was synced alone, although no caller waits for it.
#[tokio::test]
async fn a_progress_note_waits_for_requests_to_share_its_sync() {
    let log = open_log(&ForgetfulDisk::new());
    let peer = PeerId::random();
    let sight = LastSeen { incarnation: Incarnation([9; 16]), start: 1, durable: 4 };
    let sent = std::time::Instant::now();
    log.update_last_seen(peer, LastSeenUpdate::Start(sight)).unwrap();
    until(|| log.durable(|log| log.seen(&peer)).is_some()).await;
    assert!(sent.elapsed() >= super::request::LAZY_COMMIT_DELAY);
}

#[tokio::test]
async fn a_stuck_writer_does_not_look_idle() {
    let disk = ForgetfulDisk::new();
    let log = open_log(&disk);
    log.promise(1).await.unwrap();
    until(|| log.queue.busy_for() == Duration::ZERO).await;
    disk.hold_syncs(true);
    let promised = log.promise(2);
    until(|| log.queue.busy_for() > Duration::from_millis(20)).await;
    disk.hold_syncs(false);
    promised.await.unwrap();
    until(|| log.queue.busy_for() == Duration::ZERO).await;
}

#[tokio::test]
async fn answered_requests_survive_a_power_cut() {
    for seed in 0..20 {
        let disk = ForgetfulDisk::new();
        let log = open_log(&disk);
        let peer = PeerId::random();
        let row = CountedVotes { epoch: Epoch(0), incarnation: Incarnation([9; 16]), counted: 4 };
        for round in 1..=5 {
            log.accept(round, 4, entry(round)).await.unwrap();
        }
        for round in 1..=3 {
            log.chosen(round, entry(round)).unwrap();
        }
        log.promise(8).await.unwrap();
        log.record_counted_vote(peer, row).await.unwrap();
        let _lost = log.accept(6, 8, entry(6));
        let log = open_log(&disk.power_cut(Unsynced::Torn { seed }));
        assert_eq!(log.durable(|log| (log.ballot(), log.chosen())), (8, 3), "seed {seed}");
        assert_eq!(log.durable(|log| log.peer(&peer)), Some(row));
        assert_eq!(accepted_rows(&log)[..2], [accepted(4, 4, &entry(4)), accepted(5, 4, &entry(5))]);
        assert_eq!(log.read_chosen(1, BYTES).unwrap(), (1..=3).map(|n| accepted(n, 4, &entry(n))).collect::<Vec<_>>());
    }
}

/// D6: ballots never decrease, neither through acceptances nor across a restart.
#[tokio::test]
async fn ballots_never_decrease() {
    let disk = ForgetfulDisk::new();
    let log = open_log(&disk);
    for (promised, greatest) in [(5, 5), (3, 5), (6, 6)] {
        log.promise(promised).await.unwrap();
        assert_eq!(log.durable(Mirror::ballot), greatest);
    }
    log.accept(1, 11, entry(1)).await.unwrap();
    log.accept(2, 4, entry(2)).await.unwrap();
    assert_eq!(log.durable(Mirror::ballot), 11);
    log.chosen(1, entry(1)).unwrap();
    log.chosen(2, entry(2)).unwrap();
    log.barrier().await.unwrap();
    log.prune(2).unwrap();
    log.barrier().await.unwrap();
    let log = open_log(&disk.power_cut(Unsynced::Lost));
    assert_eq!(log.durable(Mirror::ballot), 11, "pruning keeps the ballot");
    log.promise(2).await.unwrap();
    assert_eq!(log.durable(Mirror::ballot), 11);
}

#[tokio::test]
async fn a_round_keeps_the_acceptance_with_the_higher_ballot() {
    let disk = ForgetfulDisk::new();
    let log = open_log(&disk);
    log.accept(1, 5, entry(1)).await.unwrap();
    log.accept(1, 3, entry(2)).await.unwrap();
    log.accept(2, 3, entry(3)).await.unwrap();
    log.accept(2, 7, entry(4)).await.unwrap();
    let rows = [accepted(1, 5, &entry(1)), accepted(2, 7, &entry(4))];
    assert_eq!(accepted_rows(&log), rows);
    assert_eq!(accepted_rows(&open_log(&disk.power_cut(Unsynced::Lost))), rows);
}

/// D10: in a later commit, and within the same one.
#[tokio::test]
async fn a_chosen_row_never_changes() {
    let disk = ForgetfulDisk::new();
    let log = open_log(&disk);
    log.accept(1, 5, entry(1)).await.unwrap();
    log.chosen(1, entry(1)).unwrap();
    log.barrier().await.unwrap();
    log.accept(1, 9, entry(2)).await.unwrap();
    log.chosen(1, entry(2)).unwrap();
    log.barrier().await.unwrap();
    // Now within the same commit.
    disk.hold_syncs(true);
    let first = log.promise(10);
    until_held(&disk).await;
    drop(log.accept(2, 10, entry(3)));
    log.chosen(2, entry(3)).unwrap();
    let last = log.accept(2, 12, entry(4));
    disk.hold_syncs(false);
    first.await.unwrap();
    last.await.unwrap();
    let rows = [accepted(1, 5, &entry(1)), accepted(2, 10, &entry(3))];
    assert_eq!(log.read_chosen(1, BYTES).unwrap(), rows);
    assert_eq!(accepted_rows(&log), []);
    assert_eq!(open_log(&disk.power_cut(Unsynced::Lost)).read_chosen(1, BYTES).unwrap(), rows);
}

#[tokio::test]
async fn a_chosen_entry_replaces_an_accepted_one() {
    let disk = ForgetfulDisk::new();
    let log = open_log(&disk);
    log.accept(1, 5, entry(1)).await.unwrap();
    log.chosen(1, entry(2)).unwrap();
    log.chosen(2, entry(3)).unwrap();
    log.barrier().await.unwrap();
    let ids: Vec<Entry> = log.read_chosen(1, BYTES).unwrap().into_iter().map(|row| row.entry).collect();
    assert_eq!(ids, [entry(2), entry(3)]);
}

/// D10: an entry that was accepted but not chosen is never returned as chosen.
#[tokio::test]
async fn chosen_rows_are_read_in_pages() {
    let log = open_log(&ForgetfulDisk::new());
    let entries: Vec<Entry> = (1..=4).map(|n| entry_of(n, vec![0; 100].into())).collect();
    for (round, entry) in (1..).zip(&entries) {
        log.accept(round, 3, entry.clone()).await.unwrap();
    }
    for (round, entry) in (1..).zip(&entries[..3]) {
        log.chosen(round, entry.clone()).unwrap();
    }
    log.barrier().await.unwrap();
    let rounds = |from, bytes_max| -> Vec<Round> {
        log.read_chosen(from, bytes_max).unwrap().iter().map(|row| row.round).collect()
    };
    assert_eq!(rounds(1, BYTES), [1, 2, 3]);
    assert_eq!(rounds(1, 200), [1, 2]);
    assert_eq!(rounds(1, 199), [1]);
    assert_eq!(rounds(2, 0), [2], "at least one");
    assert!(rounds(4, BYTES).is_empty() && rounds(u64::MAX, BYTES).is_empty());
    log.prune(2).unwrap();
    log.barrier().await.unwrap();
    assert!(rounds(1, BYTES).is_empty(), "a pruned first row is not skipped");
    assert_eq!(rounds(3, BYTES), [3]);
    assert_eq!(accepted_rows(&log), [accepted(4, 3, &entries[3])]);
}

/// D13: after one failed commit, no request succeeds any more.
#[tokio::test]
async fn a_failed_commit_is_the_end() {
    for full in [false, true] {
        let disk = ForgetfulDisk::new();
        let log = open_log(&disk);
        log.promise(4).await.unwrap();
        if full {
            disk.limit_bytes(Some(disk.bytes_used()));
        } else {
            disk.fail_syncs(true);
        }
        let large = entry_of(1, vec![1; 100_000].into());
        let both = (log.accept(1, 5, large), log.promise(6));
        assert_eq!((both.0.await, both.1.await), (Err(NotLogged), Err(NotLogged)));
        until(|| log.failure().is_some()).await;
        let failure = log.failure().unwrap().to_string();
        assert!(failure.starts_with("storage failed: ") && failure.contains("start this node again"), "{failure}");
        assert_eq!(log.durable(Mirror::ballot), 4);
        disk.limit_bytes(None);
        disk.fail_syncs(false);
        assert_eq!(log.promise(7).await, Err(NotLogged), "the disk works again, but the log stays closed");
        assert_eq!(log.barrier().await, Err(NotLogged));
        until(|| log.chosen(1, entry(1)).is_err()).await;
        assert_eq!(open_log(&disk.power_cut(Unsynced::Lost)).durable(Mirror::ballot), 4);
    }
}

#[tokio::test]
async fn the_log_of_another_directory_is_refused() {
    let disk = ForgetfulDisk::new();
    open_log(&disk).promise(1).await.unwrap();
    let disk = disk.power_cut(Unsynced::Kept);
    let other_cluster = LogOwner { cluster: ClusterId([7; 16]), ..OWNER };
    assert!(refusal(&disk, other_cluster).contains("belongs to the cluster"));
    let other_directory = LogOwner { incarnation: Incarnation([7; 16]), ..OWNER };
    assert!(refusal(&disk, other_directory).contains("comes from another directory"));
}

#[tokio::test]
async fn another_format_is_refused() {
    let disk = ForgetfulDisk::new();
    open_log(&disk).promise(1).await.unwrap();
    let disk = disk.power_cut(Unsynced::Kept);
    let next = codec::encode(&(FORMAT + 1)).unwrap();
    overwrite(&disk, META, META_FORMAT, &next);
    let disk = disk.power_cut(Unsynced::Kept);
    assert!(refusal(&disk, OWNER).contains("open it with the version of Netabase that wrote it"));
}

/// D13: an unreadable row is reported as damage, and never skipped.
#[tokio::test]
async fn a_damaged_row_is_not_skipped() {
    let disk = ForgetfulDisk::new();
    let log = open_log(&disk);
    for round in 1..=3 {
        log.accept(round, 1, entry(round)).await.unwrap();
    }
    log.chosen(1, entry(1)).unwrap();
    log.barrier().await.unwrap();
    let disk = disk.power_cut(Unsynced::Kept);
    overwrite(&disk, ENTRIES, (0, 1), b"short");
    let disk = disk.power_cut(Unsynced::Kept);
    let log = open_log(&disk);
    assert!(matches!(log.read_chosen(1, BYTES), Err(Error::DataDirectory { .. })));
    let disk = disk.power_cut(Unsynced::Kept);
    overwrite(&disk, ENTRIES, (0, 2), b"short");
    let disk = disk.power_cut(Unsynced::Kept);
    assert!(refusal(&disk, OWNER).contains("damaged"));
}

/// redb trusts a file that was closed properly, so a changed entry was accepted as this node's vote.
#[tokio::test]
async fn a_changed_bit_is_detected_after_a_clean_stop() {
    let (disk, body) = (ForgetfulDisk::new(), b"the body of an accepted entry");
    let log = open_log(&disk);
    log.accept(1, 1, entry_of(1, body.to_vec().into())).await.unwrap();
    let closed = log.closed();
    drop(log);
    closed.await;
    let mut bytes = vec![0; usize::try_from(disk.len().unwrap()).unwrap()];
    disk.read(0, &mut bytes).unwrap();
    for (at, _) in bytes.windows(body.len()).enumerate().filter(|(_, window)| window == body) {
        disk.write(at as u64, &[body[0] ^ 1]).unwrap();
    }
    let opened = open_database(disk, &Encryption::OFF);
    assert!(matches!(opened, Err(StoreError::Damaged(_))), "{opened:?}");
}

/// Found by fuzzing: an addition to this round overflowed.
#[tokio::test]
async fn a_round_out_of_range_is_damage() {
    let disk = ForgetfulDisk::new();
    drop(open_log(&disk));
    let disk = disk.power_cut(Unsynced::Kept);
    let database = open_database(disk.clone(), &Encryption::OFF).unwrap();
    let transaction = database.begin_write().unwrap();
    transaction.open_table(CHOSEN).unwrap().insert(0, u64::MAX).unwrap();
    transaction.commit().unwrap();
    drop(database);
    assert!(refusal(&disk, OWNER).contains("damaged"));
}

fn overwrite<'k, K: redb::Key + 'static>(
    disk: &ForgetfulDisk,
    table: TableDefinition<'static, K, &[u8]>,
    key: K::SelfType<'k>,
    value: &[u8],
) {
    let database = open_database(disk.clone(), &Encryption::OFF).unwrap();
    let transaction = database.begin_write().unwrap();
    transaction.open_table(table).unwrap().insert(&key, value).unwrap();
    transaction.commit().unwrap();
}
