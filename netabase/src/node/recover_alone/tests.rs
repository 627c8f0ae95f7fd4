//! Recovery of a survivor with a crash at every change of the disk, and which records it keeps.

#[cfg(feature = "tools")]
mod backups;

use std::collections::BTreeSet;

use bytes::Bytes;

use super::*;
use crate::cluster::Epoch;
use crate::command::{Action, Command, EntryId, Seal, SessionId, Write};
use crate::consensus::{Log, LogOwner, SnapshotFiles};
use crate::directory::Directory;
use crate::machine::Roster;
use crate::network::Identity;
use crate::node::Node;
use crate::schema::{Record, RecordId};
use crate::sealing::Encryption;
use crate::storage::{Rows, layout};
use crate::testing::fixture::Item;
use crate::testing::{Disks, Fabric, Fuse, Unsynced};

/// The rounds of the survivor: stored, known to be decided, accepted without a gap, and accepted after a gap.
const STORED: u64 = 3;
const CHOSEN: u64 = 6;
const VOTED: u64 = 9;
const BEYOND: u64 = 12;
const BALLOT: u64 = 9;

fn catalog() -> Catalog {
    Catalog::of::<Item>().expect("a schema")
}

fn entry_of(round: u64, command: &Command) -> Entry {
    let mut body = BatchBuilder::new();
    assert!(body.push(&command.encode()));
    let mut id = [0; 24];
    id[..8].copy_from_slice(&round.to_be_bytes());
    Entry { id: EntryId::from_bytes(id), body: body.finish() }
}

fn entry(round: u64) -> Entry {
    if round == 1 {
        return entry_of(1, &Command::Open { nonce: [7; 16] });
    }
    let item = Item { id: round, name: "n".repeat(30_000 * usize::from(round == 5) + 10) };
    let write = Write::Put {
        record: RecordId::of_member::<Item, Item>(),
        value: Bytes::from(Record::__encode(&item).expect("a value")),
    };
    let session = SessionId { round: 1, position: 0 };
    entry_of(round, &Command::Execute { session, number: round, floor: round, action: Action::Write(write) })
}

struct Survivors {
    identity: Identity,
    me: PeerId,
    metadata: NodeMetadata,
    kind: StoreKind,
}

impl Survivors {
    /// Returns one of this many founders.
    fn of(founders: usize, kind: StoreKind) -> Self {
        let identity = Identity::generate();
        let me = identity.peer_id();
        let peers: Vec<PeerId> = (1..founders).map(|_| PeerId::random()).chain([me]).collect();
        let founder = |peer| Founder { peer, incarnation: Incarnation::new(&identity) };
        let genesis = Genesis::new(peers.into_iter().map(founder).collect(), &catalog());
        let incarnation = genesis.founders.last().expect("there is a founder").incarnation;
        Survivors { identity, me, metadata: NodeMetadata::new(genesis, incarnation, me, Vec::new()), kind }
    }

    fn owner(&self) -> LogOwner {
        self.metadata.log_owner()
    }

    fn machine(&self, volume: &dyn Volume, founders: Roster) -> Machine {
        let store = Store::open(volume.open_store(self.kind).expect("a store")).expect("an undamaged store");
        Machine::open(store, catalog(), founders).expect("a machine")
    }

    /// Returns the disks of a survivor that has accepted these rounds above the chosen ones.
    async fn directory(&self, accepted: &[(u64, Entry)]) -> Disks {
        let disks = Disks::new();
        self.fill(&disks.mount(), accepted).await;
        disks
    }

    async fn fill(&self, volume: &dyn Volume, accepted: &[(u64, Entry)]) {
        let mut machine = self.machine(volume, founding_roster(&self.metadata));
        (1..=STORED).for_each(|round| drop(machine.apply(round, &entry(round)).expect("it is readable")));
        machine.flush().expect("the disk works");
        drop(machine);
        let log = Log::open_or_create(volume.open_log().expect("a database"), self.owner()).expect("the owner matches");
        (1..=CHOSEN).for_each(|round| log.chosen(round, entry(round)).expect("a queue"));
        for (round, entry) in accepted {
            log.accept(*round, BALLOT, entry.clone()).await.expect("the disk works");
        }
        log.barrier().await.expect("the disk works");
        close(log).await;
        volume.write_metadata(&self.metadata.encode().expect("node metadata")).expect("the disk works");
    }

    async fn recover(&self, disks: &Disks) -> Result<()> {
        let volume: Arc<dyn Volume> = Arc::new(disks.mount());
        recover(&volume, &self.identity, catalog(), self.kind).await
    }

    /// Checks that the directory still belongs to the old cluster and has lost nothing.
    async fn check_old(&self, disks: &Disks) {
        let volume = disks.mount();
        assert!(!complete(&volume, self.kind).await.expect("it is readable"));
        assert!(snapshot_files::resume(&volume, self.kind).expect("it is readable").is_none());
        let machine = self.machine(&volume, founding_roster(&self.metadata));
        assert_eq!(machine.applied(), if self.kind == StoreKind::Memory { 0 } else { STORED });
        assert_eq!(machine.roster().voters.len(), 3);
        let log = Log::open(volume.open_log().expect("a database"), self.owner()).expect("the owner matches");
        assert_eq!(log.durable(|log| (log.chosen(), log.ballot())), (CHOSEN, BALLOT));
        assert_eq!(log.durable(|log| log.accepted_from(0).last().map(|row| row.round)), Some(BEYOND));
        assert_eq!(log.read_chosen(1, usize::MAX).expect("it is readable").len() as u64, CHOSEN);
        close(log).await;
    }

    /// Checks the directory of the new cluster. Returns its metadata and the ids of its records.
    async fn check_new(&self, disks: &Disks) -> (NodeMetadata, BTreeSet<u64>) {
        let volume = disks.mount();
        assert!(volume.read_marker().expect("it is readable").is_none());
        let metadata = read_used_metadata(&volume).expect("node metadata");
        assert_ne!((metadata.cluster(), metadata.incarnation), (self.metadata.cluster(), self.metadata.incarnation));
        assert_eq!(metadata.genesis.founders, [Founder { peer: self.me, incarnation: metadata.incarnation }]);
        let machine = self.machine(&volume, founding_roster(&metadata));
        assert_eq!(**machine.roster(), founding_roster(&metadata), "the old roster is not kept");
        let owner = metadata.log_owner();
        let log = Log::open(volume.open_log().expect("a database"), owner).expect("the owner matches");
        assert_eq!(log.durable(|log| (log.epoch(), log.chosen())), (Epoch(0), machine.applied()));
        assert_eq!(log.durable(|log| log.accepted_from(0).count()), 0);
        close(log).await;
        let left = disks.left_log(&self.metadata.cluster().to_string()).expect("the old log is kept");
        let left = Log::open(crate::testing::open_log(&left, &Encryption::OFF).expect("a database"), self.owner())
            .expect("the owner of the old log");
        assert_eq!(left.durable(|log| log.chosen()), CHOSEN);
        close(left).await;
        let view = machine.views().view();
        let sessions = view
            .scan(Bound::Included(&[layout::SPACE_SESSION]), Bound::Excluded(&[layout::SPACE_REQUEST]), false)
            .expect("it is readable")
            .count();
        assert_eq!(sessions, 0);
        let has = |id: &u64| {
            let key = layout::record_key(RecordId::of_member::<Item, Item>(), &id.to_be_bytes());
            view.get(&key).expect("it is readable").is_some()
        };
        (metadata, (2..=BEYOND).filter(has).collect())
    }
}

async fn close(log: Log) {
    let closed = log.closed();
    drop(log);
    closed.await;
}

fn voted() -> Vec<(u64, Entry)> {
    (CHOSEN + 1..=VOTED).chain([BEYOND]).map(|round| (round, entry(round))).collect()
}

async fn a_crash_is_completed_or_has_no_effect(kind: StoreKind) {
    let survivor = Survivors::of(3, kind);
    let expected = Recovery {
        left: survivor.metadata.cluster().to_string(),
        agreed: CHOSEN,
        unconfirmed: VOTED - CHOSEN,
        dropped: 1,
        heard: BEYOND,
        without_log: false,
    };
    let (mut cuts, mut before, mut between, mut after) = (0, 0, 0, 0);
    loop {
        let unsynced = match cuts % 3 {
            0 => Unsynced::Lost,
            1 => Unsynced::Torn { seed: cuts },
            _ => Unsynced::Kept,
        };
        let disks = survivor.directory(&voted()).await;
        let fuse = Fuse::of(cuts);
        disks.set_fuse(&fuse);
        let done = survivor.recover(&disks).await.is_ok() && fuse.left() > 0;
        disks.power_cut(unsynced);
        let marker = disks.mount().read_marker().expect("it is readable").is_some();
        let is_new = read_used_metadata(&disks.mount()).expect("node metadata") != survivor.metadata;
        if marker {
            between += 1;
            // A start and another attempt must both complete it.
            if cuts % 2 == 0 {
                assert!(complete(&disks.mount(), kind).await.expect("the disk works"), "cut {cuts}");
            } else {
                survivor.recover(&disks).await.expect("the disk works");
            }
        } else if is_new {
            after += 1;
        } else {
            before += 1;
            survivor.check_old(&disks).await;
            survivor.recover(&disks).await.expect("the disk works");
        }
        let (metadata, records) = survivor.check_new(&disks).await;
        assert_eq!(metadata.recovery.as_ref(), Some(&expected), "cut {cuts}");
        assert_eq!(records, (2..=VOTED).collect(), "cut {cuts}");
        let again = survivor.recover(&disks).await;
        assert!(matches!(again, Err(Error::Configuration { option: "recover_alone", .. })), "{again:?}");
        if done {
            break;
        }
        cuts += 1;
    }
    assert!(before > 3 && between > 10 && after > 0, "before {before}, between {between}, after {after}");
}

#[tokio::test]
async fn a_crash_during_recovery_is_completed_or_has_no_effect() {
    a_crash_is_completed_or_has_no_effect(StoreKind::Redb).await;
}

#[tokio::test]
async fn a_crash_is_completed_with_a_store_in_memory() {
    a_crash_is_completed_or_has_no_effect(StoreKind::Memory).await;
}

#[tokio::test]
async fn a_start_completes_an_interrupted_recovery() {
    let survivor = Survivors::of(3, StoreKind::Redb);
    let mut cuts = 0;
    let disks = loop {
        let disks = survivor.directory(&voted()).await;
        disks.set_fuse(&Fuse::of(cuts));
        let _ = survivor.recover(&disks).await;
        disks.power_cut(Unsynced::Lost);
        if disks.mount().read_marker().expect("it is readable").is_some() {
            break disks;
        }
        cuts += 1;
    };
    let fabric = Fabric::new(0);
    let (identity, volume) = (survivor.identity.clone(), Arc::new(disks.mount()));
    let node_parts = crate::testing::node_parts(&fabric, catalog(), identity, volume);
    let node = Node::start(node_parts).await.expect("it starts");
    assert_eq!(node.recovery().map(|recovery| recovery.unconfirmed), Some(VOTED - CHOSEN));
    node.shut_down().await.expect("the disk works");
    drop(node);
    assert_eq!(read_used_metadata(&disks.mount()).expect("node metadata").genesis.voters().len(), 1);
}

async fn in_a_directory(kind: StoreKind) {
    let survivor = Survivors::of(3, kind);
    let directory = tempfile::tempdir().expect("a temporary directory");
    let volume: Arc<dyn Volume> = Arc::new(
        Directory::open(directory.path(), crate::memory::Memory::default(), Encryption::OFF).expect("a directory"),
    );
    survivor.fill(&*volume, &voted()).await;
    recover(&volume, &survivor.identity, catalog(), kind).await.expect("the disk works");
    let metadata = read_used_metadata(&*volume).expect("node metadata");
    assert_eq!(metadata.recovery.as_ref().map(|recovery| recovery.unconfirmed), Some(VOTED - CHOSEN));
    let machine = survivor.machine(&*volume, founding_roster(&metadata));
    assert_eq!(machine.applied(), VOTED + 1);
    assert!(directory.path().join(format!("log.redb.{}", survivor.metadata.cluster())).exists());
}

#[tokio::test]
async fn recovery_works_in_a_real_directory() {
    in_a_directory(StoreKind::Redb).await;
    in_a_directory(StoreKind::Memory).await;
    #[cfg(feature = "sled")]
    in_a_directory(StoreKind::Sled).await;
    #[cfg(feature = "fjall")]
    in_a_directory(StoreKind::Fjall).await;
}

/// Returns disks on which a snapshot is in the store, but not yet recorded in the log.
async fn installing(survivor: &Survivors) -> Disks {
    const SNAPSHOT: u64 = CHOSEN + 2;
    let disks = survivor.directory(&voted()).await;
    let volume: Arc<dyn Volume> = Arc::new(disks.mount());
    let engine = volume.create_new_store(StoreKind::Redb).expect("the disk works").expect("a store");
    let store = Store::open(engine).expect("a store");
    let mut machine = Machine::open(store, catalog(), founding_roster(&survivor.metadata)).expect("a machine");
    (1..=SNAPSHOT).for_each(|round| drop(machine.apply(round, &entry(round)).expect("it is readable")));
    machine.flush().expect("the disk works");
    drop(machine);
    let (cluster, founders) = (survivor.metadata.cluster(), founding_roster(&survivor.metadata));
    let files = snapshot_files::NodeSnapshotFiles::new(volume, StoreKind::Redb, catalog(), cluster, founders);
    let then = Installation { round: SNAPSHOT, epoch: Epoch(0), chosen: CHOSEN, ballot: BALLOT, rebuilds: false };
    drop(files.install(then).expect("the disk works"));
    disks
}

#[tokio::test]
async fn recovery_first_completes_a_snapshot_installation() {
    let survivor = Survivors::of(3, StoreKind::Redb);
    let mut cuts = 0;
    loop {
        let disks = installing(&survivor).await;
        let fuse = Fuse::of(cuts);
        disks.set_fuse(&fuse);
        let done = survivor.recover(&disks).await.is_ok() && fuse.left() > 0;
        disks.power_cut(Unsynced::Kept);
        if read_used_metadata(&disks.mount()).expect("node metadata") == survivor.metadata {
            let volume = disks.mount();
            let begun = volume.read_marker().expect("it is readable").is_some_and(|marker| marker.starts_with(MAGIC));
            if !begun {
                snapshot_files::resume(&volume, StoreKind::Redb).expect("it can be completed");
                assert_eq!(survivor.machine(&volume, Roster::default()).applied(), CHOSEN + 2, "cut {cuts}");
            }
            survivor.recover(&disks).await.expect("the disk works");
        } else if !done {
            complete(&disks.mount(), StoreKind::Redb).await.expect("the disk works");
        }
        let metadata = read_used_metadata(&disks.mount()).expect("node metadata");
        let recovery = metadata.recovery.expect("it was recovered");
        assert_eq!((recovery.agreed, recovery.unconfirmed, recovery.dropped), (CHOSEN + 2, 1, 1), "cut {cuts}");
        if done {
            break;
        }
        cuts += 1;
    }
    assert!(cuts > 10, "{cuts}");
}

#[tokio::test]
async fn entries_after_a_seal_are_not_recovered() {
    let survivor = Survivors::of(3, StoreKind::Redb);
    let me = member_id(&survivor.me);
    let seal = Seal { epoch: 0, voters: vec![me.clone()], first: me };
    let seal = entry_of(CHOSEN + 2, &Command::Seal(Arc::new(seal)));
    let rows = vec![(CHOSEN + 1, entry(CHOSEN + 1)), (CHOSEN + 2, seal), (CHOSEN + 3, entry(CHOSEN + 3))];
    let disks = survivor.directory(&rows).await;
    survivor.recover(&disks).await.expect("the disk works");
    let (metadata, records) = survivor.check_new(&disks).await;
    assert_eq!(records, (2..=CHOSEN + 1).collect());
    let recovery = metadata.recovery.expect("it was recovered");
    assert_eq!((recovery.unconfirmed, recovery.dropped), (2, 1));
}

#[tokio::test]
async fn a_removed_node_and_a_node_without_its_log_are_recovered() {
    let mut survivor = Survivors::of(3, StoreKind::Redb);
    survivor.metadata.departed = true;
    let disks = survivor.directory(&voted()).await;
    survivor.recover(&disks).await.expect("the disk works");
    let (metadata, records) = survivor.check_new(&disks).await;
    assert!(!metadata.departed && records.contains(&VOTED));

    let survivor = Survivors::of(3, StoreKind::Redb);
    let disks = survivor.directory(&voted()).await;
    disks.lose_log();
    survivor.recover(&disks).await.expect("the disk works");
    let recovery = read_used_metadata(&disks.mount()).expect("node metadata").recovery.expect("it was recovered");
    assert!(recovery.without_log);
    assert_eq!((recovery.agreed, recovery.unconfirmed), (STORED, 0));
}

#[tokio::test]
async fn recovery_refuses_a_directory_that_does_not_need_it() {
    let disks = Disks::new();
    let survivor = Survivors::of(3, StoreKind::Redb);
    let refused = survivor.recover(&disks).await;
    assert!(matches!(refused, Err(Error::Configuration { option: "recover_alone", .. })), "{refused:?}");

    let alone = Survivors::of(1, StoreKind::Redb);
    let disks = alone.directory(&voted()).await;
    let refused = alone.recover(&disks).await;
    assert!(matches!(refused, Err(Error::Configuration { option: "recover_alone", .. })), "{refused:?}");
    assert_eq!(read_used_metadata(&disks.mount()).expect("node metadata"), alone.metadata);

    let disks = survivor.directory(&voted()).await;
    let stranger = Survivors::of(3, StoreKind::Redb);
    assert!(matches!(stranger.recover(&disks).await, Err(Error::DataDirectory { .. })));
    survivor.check_old(&disks).await;
}

#[test]
fn a_damaged_marker_is_detected_and_a_foreign_one_ignored() {
    let marker = RecoveryMarker { metadata: vec![1; 50], round: 7, kind: "Redb".into() }.encode().expect("it is short");
    assert_eq!(RecoveryMarker::decode(&marker).expect("it is not damaged").map(|marker| marker.round), Some(7));
    assert!(RecoveryMarker::decode(b"of a snapshot").expect("it is not damaged").is_none());
    for at in MAGIC.len()..marker.len() {
        let mut damaged = marker.clone();
        damaged[at] ^= 1;
        assert!(RecoveryMarker::decode(&damaged).is_err(), "byte {at}");
    }
}
