//! Installation of a snapshot with a crash at every change of the disk.

use bytes::Bytes;

use super::*;
use crate::cluster::{Epoch, Incarnation};
use crate::command::{Action, BatchBuilder, Command, Entry, EntryId, SessionId, Write};
use crate::consensus::{Log, LogOwner};
use crate::node::lost_votes::is_log_older;
use crate::schema::RecordId;
use crate::testing::fixture::Item;
use crate::testing::{Disks, ForgetfulDisk, Fuse, Unsynced};

const CLUSTER: ClusterId = ClusterId([1; 16]);
const OWNER: LogOwner = LogOwner { cluster: CLUSTER, incarnation: Incarnation([2; 16]), generation_min: 0 };
/// The round of the snapshot; the receiver's last stored round; and a round above the snapshot for which it has voted.
const SNAPSHOT: u64 = 12;
const BEFORE: u64 = 3;
const VOTED: u64 = 15;
const BALLOT: u64 = 9;

fn founders() -> Roster {
    Roster::founded([], catalog().newest())
}

fn catalog() -> Catalog {
    Catalog::of::<Item>().expect("a schema")
}

fn entry(round: u64) -> Entry {
    let session = SessionId { round: 1, position: 0 };
    let command = match round {
        1 => Command::Open { nonce: [7; 16] },
        _ => {
            let record = RecordId::of_member::<Item, Item>();
            let item = Item { id: round, name: "n".repeat(30_000 * usize::from(round == 5) + 10) };
            let value = Bytes::from(crate::schema::Record::__encode(&item).expect("a value"));
            Command::Execute {
                session,
                number: round,
                floor: round,
                action: Action::Write(Write::Put { record, value }),
            }
        }
    };
    let mut body = BatchBuilder::new();
    assert!(body.push(&command.encode()));
    let mut id = [0; 24];
    id[..8].copy_from_slice(&round.to_be_bytes());
    Entry { id: EntryId::from_bytes(id), body: body.finish() }
}

fn flush(machine: &mut Machine) {
    let Some(flush) = machine.begin_flush() else { return };
    drop(machine.end_flush(flush.run().expect("the write succeeds")).expect("the flush was in progress"));
}

fn machine(volume: &dyn Volume, kind: StoreKind) -> Machine {
    let store = Store::open(volume.open_store(kind).expect("a store")).expect("an undamaged store");
    Machine::open(store, catalog(), founders()).expect("a machine")
}

fn advance(machine: &mut Machine, round: u64) {
    while machine.applied() < round {
        let next = machine.applied() + 1;
        machine.apply(next, &entry(next)).expect("it is readable");
    }
    flush(machine);
}

/// Returns a snapshot of another node.
fn snapshot() -> (SnapshotId, Vec<u8>, crate::machine::StateHash) {
    let mut donor = machine(&Disks::new().mount(), StoreKind::Redb);
    advance(&mut donor, SNAPSHOT);
    let file = ForgetfulDisk::new();
    let packed = donor.durable_state().pack(CLUSTER.0, &file, &|| true).expect("the write succeeds");
    let mut bytes = vec![0; usize::try_from(packed.id.bytes).expect("it is short")];
    redb::StorageBackend::read(&file, 0, &mut bytes).expect("it is readable");
    (packed.id, bytes, donor.state_hash().expect("it is readable"))
}

fn open_log(volume: &dyn Volume) -> Log {
    Log::open_or_create(volume.open_log().expect("a database"), OWNER).expect("the owner matches")
}

/// Closes the log and waits until its writer has released the disk, so that the next one can open it.
async fn close(log: Log) {
    let closed = log.closed();
    drop(log);
    closed.await;
}

/// Returns the disks of a node that lags, and has voted for a round above the snapshot.
async fn lagging_node(kind: StoreKind) -> Disks {
    let disks = Disks::new();
    let volume = disks.mount();
    advance(&mut machine(&volume, kind), if kind == StoreKind::Memory { 0 } else { BEFORE });
    let log = open_log(&volume);
    for round in 1..=BEFORE {
        log.chosen(round, entry(round)).expect("a queue");
    }
    log.accept(BEFORE + 1, BALLOT, entry(BEFORE + 1)).await.expect("the disk works");
    log.accept(VOTED, BALLOT, entry(99)).await.expect("the disk works");
    close(log).await;
    disks
}

/// Receives and installs a snapshot, up to the removal of the marker.
async fn run(disks: &Disks, kind: StoreKind, id: SnapshotId, bytes: &[u8]) -> Result<Machine> {
    let volume: Arc<dyn Volume> = Arc::new(disks.mount());
    let log = Log::open(volume.open_log().map_err(StoreError::into_error)?, OWNER)?;
    let installed =
        run_with(&NodeSnapshotFiles::new(volume, kind, catalog(), CLUSTER, founders()), &log, id, bytes).await;
    close(log).await;
    installed
}

async fn run_with(files: &NodeSnapshotFiles, log: &Log, id: SnapshotId, bytes: &[u8]) -> Result<Machine> {
    let mut incoming = files.receive(id)?;
    while incoming.received() < id.bytes {
        let from = usize::try_from(incoming.received()).expect("it is short");
        incoming.append(&bytes[from..bytes.len().min(from + CHUNK_BYTES)])?;
    }
    drop(incoming);
    files.build(id).map_err(|error| Error::Storage { reason: error.to_string(), source: None })?;
    let (chosen, ballot) = log.durable(|log| (log.chosen(), log.ballot()));
    let machine = files.install(Installation { round: id.round, epoch: Epoch(0), chosen, ballot, rebuilds: false })?;
    log.install(Epoch(0), id.round).await.map_err(|_| Error::ShutDown)?;
    files.finish()?;
    Ok(machine)
}

/// Does what a start does, and checks the invariants.
async fn restart(disks: &Disks, kind: StoreKind) -> Machine {
    let volume = disks.mount();
    let installing = resume(&volume, kind).expect("it can be completed");
    let machine = machine(&volume, kind);
    let log = open_log(&volume);
    if kind != StoreKind::Memory {
        assert!(
            !is_log_older(&log, machine.applied(), installing),
            "a completed installation must not look like a lost log"
        );
    }
    if let Some(installation) = installing {
        assert_eq!(machine.applied(), installation.round);
        log.install(Epoch(0), installation.round).await.expect("the disk works");
        finish(&volume).expect("the disk works");
    }
    let (chosen, ballot) = log.durable(|log| (log.chosen(), log.ballot()));
    assert!(chosen >= machine.applied() && ballot == BALLOT, "{chosen} {ballot}");
    let voted: Vec<u64> = log.durable(|log| log.accepted_from(0).map(|row| row.round).collect());
    let expected: &[u64] = if chosen == SNAPSHOT { &[VOTED] } else { &[BEFORE + 1, VOTED] };
    assert_eq!(voted, expected, "votes above the store's round are kept (D8)");
    let rows = log.read_chosen(1, usize::MAX).expect("it is readable");
    assert_eq!(rows.len(), if chosen == SNAPSHOT { 0 } else { 3 }, "only rows that the store holds are removed");
    assert!(volume.read_marker().expect("it is readable").is_none());
    close(log).await;
    machine
}

async fn a_crash_is_completed_or_has_no_effect(kind: StoreKind) {
    let (id, bytes, hash) = snapshot();
    let (mut cuts, mut before, mut after) = (0, 0, 0);
    loop {
        let unsynced = match cuts % 3 {
            0 => Unsynced::Lost,
            1 => Unsynced::Torn { seed: cuts },
            _ => Unsynced::Kept,
        };
        let disks = lagging_node(kind).await;
        let fuse = Fuse::of(cuts);
        disks.set_fuse(&fuse);
        if let Ok(machine) = run(&disks, kind, id, &bytes).await
            && fuse.left() > 0
        {
            assert_eq!(machine.state_hash().expect("it is readable"), hash);
            break;
        }
        disks.power_cut(unsynced);
        let machine = restart(&disks, kind).await;
        if machine.applied() == SNAPSHOT {
            assert_eq!(machine.state_hash().expect("it is readable"), hash, "cut {cuts}");
            after += 1;
        } else {
            assert_eq!(machine.applied(), if kind == StoreKind::Memory { 0 } else { BEFORE });
            before += 1;
        }
        drop(machine);
        // Leftover files do not prevent the next attempt.
        let machine = run(&disks, kind, id, &bytes).await.expect("the disk works");
        assert_eq!(machine.state_hash().expect("it is readable"), hash, "cut {cuts}, once more");
        cuts += 1;
    }
    assert!(before > 10 && after > 3, "before {before}, after {after}");
}

#[tokio::test]
async fn a_crash_during_installation_is_completed_or_has_no_effect() {
    a_crash_is_completed_or_has_no_effect(StoreKind::Redb).await;
}

#[tokio::test]
async fn a_crash_is_completed_with_a_store_in_memory() {
    a_crash_is_completed_or_has_no_effect(StoreKind::Memory).await;
}

#[tokio::test]
async fn a_log_older_than_the_installation_is_detected() {
    let disks = lagging_node(StoreKind::Redb).await;
    let log = open_log(&disks.mount());
    let then = Installation { round: SNAPSHOT, epoch: Epoch(0), chosen: BEFORE, ballot: BALLOT, rebuilds: false };
    assert!(!is_log_older(&log, SNAPSHOT, Some(then)));
    assert!(is_log_older(&log, SNAPSHOT, Some(Installation { chosen: BEFORE + 1, ..then })));
    assert!(is_log_older(&log, SNAPSHOT, Some(Installation { ballot: BALLOT + 1, ..then })));
    assert!(is_log_older(&log, SNAPSHOT, Some(Installation { epoch: Epoch(1), ..then })));
    assert!(is_log_older(&log, SNAPSHOT, None));
}

#[test]
fn only_the_requested_snapshot_is_accepted() {
    let (id, bytes, _) = snapshot();
    let files = |cluster| {
        NodeSnapshotFiles::new(Arc::new(Disks::new().mount()), StoreKind::Redb, catalog(), cluster, founders())
    };
    let build = |files: &NodeSnapshotFiles, id: SnapshotId, bytes: &[u8]| {
        let mut incoming = files.receive(id).expect("the disk works");
        incoming.append(bytes).expect("the disk works");
        drop(incoming);
        files.build(id)
    };
    assert!(build(&files(CLUSTER), id, &bytes).is_ok());
    for (what, built) in [
        ("of another cluster", build(&files(ClusterId([9; 16])), id, &bytes)),
        ("of another round", build(&files(CLUSTER), SnapshotId { round: 13, ..id }, &bytes)),
        ("with another hash", build(&files(CLUSTER), SnapshotId { hash: [1; 32], ..id }, &bytes)),
        ("cut short", build(&files(CLUSTER), SnapshotId { bytes: id.bytes - 1, ..id }, &bytes[..bytes.len() - 1])),
    ] {
        assert!(matches!(built, Err(SnapshotError::Invalid(_))), "{what}: {built:?}");
    }
}

#[test]
fn a_download_resumes_after_its_last_synced_byte() {
    let disks = Disks::new();
    let id = SnapshotId { round: 5, hash: [3; 32], bytes: 40 << 20 };
    let files = |disks: &Disks| {
        NodeSnapshotFiles::new(Arc::new(disks.mount()), StoreKind::Redb, catalog(), CLUSTER, founders())
    };
    let piece = vec![5; CHUNK_BYTES];
    let mut incoming = files(&disks).receive(id).expect("the disk works");
    (0..20).for_each(|_| incoming.append(&piece).expect("the disk works"));
    drop(incoming);
    assert_eq!(files(&disks).receive(id).expect("the disk works").received(), SYNC_BYTES);
    disks.power_cut(Unsynced::Lost);
    assert_eq!(files(&disks).receive(id).expect("the disk works").received(), SYNC_BYTES);
    let other = SnapshotId { round: 6, ..id };
    assert_eq!(
        files(&disks).receive(other).expect("the disk works").received(),
        0,
        "another snapshot starts from the beginning"
    );
}

/// Found by fuzzing: `snapshot.mark` of one snapshot remained next to the data of another one. The node continued with
/// that data, and had to discard all of it in the end.
#[test]
fn a_download_never_continues_with_another_snapshot() {
    let id = SnapshotId { round: SNAPSHOT, hash: [1; 32], bytes: 2 * CHUNK_BYTES as u64 };
    let other = SnapshotId { hash: [2; 32], ..id };
    let files = NodeSnapshotFiles::new(Arc::new(Disks::new().mount()), StoreKind::Redb, catalog(), CLUSTER, founders());
    let append = |id: SnapshotId, pieces: u8| {
        let mut incoming = files.receive(id).expect("the disk works");
        (0..pieces).for_each(|_| incoming.append(&vec![id.hash[0]; CHUNK_BYTES]).expect("the disk works"));
    };
    append(id, 2);
    assert_eq!(files.receive(id).expect("the disk works").received(), id.bytes, "the download is complete");
    append(other, 1);
    assert_eq!(files.receive(id).expect("the disk works").received(), 0, "its data was replaced");
}
