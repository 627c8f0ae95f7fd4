//! Lost and damaged rows, which an audit restores.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;
use libp2p::identity::Keypair;

use super::{Node, Note, RECORD_BYTES_MAX, catalog, fetch, merged, put, record, remove};
use crate::directory::Directory;
use crate::error::Result;
use crate::event::EventBus;
use crate::eventual::Basis;
use crate::eventual::audit::{AuditError, AuditedNodes, Repaired, Sessions, answer, compare};
use crate::eventual::local_copy::{LEVELS, load_dropped, load_vector, lose_records};
use crate::eventual::message::{AuditAnswer, AuditRequest, KeyRange, Message, Request};
use crate::eventual::row::{Row, Vector};
use crate::eventual::{EventualParts, EventualStore, Peers};
use crate::network::{Channel, ClusterId, RequestError};
use crate::schema::{Key, Record as _, codec};
use crate::sealing::Encryption;
use crate::storage::{MemoryEngine, View, layout as store_layout};
use crate::tasks::time::Instant;
use crate::testing::{Fabric, Random};

/// Two nodes during an audit.
struct Audited<'n> {
    auditor: RefCell<&'n mut Node>,
    other: RefCell<&'n mut Node>,
    peer: PeerId,
    sessions: RefCell<Sessions>,
    /// The size of all messages.
    bytes: Cell<usize>,
}

impl AuditedNodes for Audited<'_> {
    async fn ask(&self, request: AuditRequest) -> Result<AuditAnswer, AuditError> {
        let (mut other, mut sessions) = (self.other.borrow_mut(), self.sessions.borrow_mut());
        let vector = sessions.accept(self.peer, &request, Instant::now()).ok_or(AuditError::OutOfOrder)?;
        let repaired = match &request {
            AuditRequest::Repair { rows } => other.repair(rows, &vector)?.ok_or(AuditError::NotReady)?,
            _ => 0,
        };
        let answer = answer(&other.copy.durable_view(), &request, &vector, repaired)?;
        let encoded =
            [codec::encode(&request), codec::encode(&answer)].map(|bytes| bytes.expect("it can be encoded").len());
        self.bytes.set(self.bytes.get() + encoded.iter().sum::<usize>());
        sessions.note_answer(request, &answer, Duration::ZERO);
        Ok(answer)
    }

    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&View) -> Result<T> + Send + 'static,
    ) -> Result<T, AuditError> {
        Ok(read(&self.auditor.borrow().copy.durable_view())?)
    }

    async fn repair(&self, rows: Vec<Row>, theirs: &Vector) -> Result<u64, AuditError> {
        self.auditor.borrow_mut().repair(&rows, theirs)?.ok_or(AuditError::NotReady)
    }
}

impl Node {
    fn repair(&mut self, rows: &[Row], theirs: &Vector) -> Result<Option<u64>> {
        Ok(self.apply(|batch| batch.repair(rows, theirs))?.0)
    }

    /// Compares all rows with those of another node. Returns `None` if one of the nodes lacks old removals, and otherwise also
    /// the size of the messages.
    pub(super) fn audit(&mut self, other: &mut Node) -> Result<Option<(Repaired, usize)>> {
        self.audit_ranges(other, &[KeyRange::default()])
    }

    pub(super) fn audit_ranges(&mut self, other: &mut Node, ranges: &[KeyRange]) -> Result<Option<(Repaired, usize)>> {
        let (vector, view) = (load_vector(&self.copy.durable_view())?, other.copy.durable_view());
        let theirs = Arc::new(load_vector(&view)?);
        if !vector.covers_all(&load_dropped(&view)?.writes) {
            return Ok(None);
        }
        let (peer, mut sessions) = (peer(), Sessions::default());
        assert!(sessions.start(peer, vector, Instant::now()));
        let [auditor, other] = [self, other].map(RefCell::new);
        let nodes = Audited { auditor, other, peer, sessions: RefCell::new(sessions), bytes: Cell::new(0) };
        let mut repaired = Repaired::default();
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        match runtime.block_on(compare(&nodes, &theirs, ranges, &mut repaired)) {
            Ok(()) => Ok(Some((repaired, nodes.bytes.get()))),
            Err(AuditError::NotReady) => Ok(None),
            Err(error) => panic!("{error}"),
        }
    }

    /// Changes a row on the disk, as a fault would, and restarts the node.
    pub(super) fn damage(&mut self, row_key: Bytes, row: Option<Bytes>) {
        self.disk.write(&mut [(row_key, row)].into_iter(), true).expect("in memory");
        self.restart();
    }
}

fn peer() -> PeerId {
    Keypair::generate_ed25519().public().to_peer_id()
}

/// Two nodes with the same notes, a removed one, and a post that both have liked.
fn same_nodes(notes: u64) -> Result<[Node; 2]> {
    let mut nodes = [0, 0].map(Node::new);
    nodes[0].apply(|batch| {
        (0..notes).try_for_each(|id| batch.write(&Basis::Nothing, &put(id, &format!("note {id}"))).map(drop))
    })?;
    nodes[0].write(&remove(3))?;
    nodes[0].put(&merged::new_post("first", 1))?;
    fetch(&mut nodes, 0, 1, usize::MAX)?;
    nodes[1].update(|post| post.likes.add(10))?;
    fetch(&mut nodes, 1, 0, usize::MAX)?;
    Ok(nodes)
}

#[test]
fn lost_records_are_restored_on_both_nodes() -> Result<()> {
    let mut nodes = same_nodes(200)?;
    let content = nodes[0].content_hash();
    for seed in 0..10 {
        let mut random = Random::new(seed);
        let damaged = random.index(2);
        let lost = lose_records(Arc::clone(&nodes[damaged].disk), || random.index(4) == 0)?;
        nodes[damaged].restart();
        assert_ne!(nodes[damaged].content_hash(), content);
        let [auditor, other] = &mut nodes;
        let (repaired, _) = auditor.audit(other)?.expect("both nodes have everything");
        let expected = if damaged == 0 { Repaired { here: lost, there: 0 } } else { Repaired { here: 0, there: lost } };
        assert_eq!(repaired, expected, "seed {seed}");
        assert_eq!(nodes.each_ref().map(Node::content_hash), [content; 2], "seed {seed}");
    }
    Ok(())
}

/// The contributions of both nodes are lost, but only on one of them.
#[test]
fn a_lost_contribution_is_restored() -> Result<()> {
    let mut nodes = same_nodes(0)?;
    let mut number = 0;
    let lost = lose_records(Arc::clone(&nodes[1].disk), || {
        number += 1;
        // The first row has the plain fields.
        number > 1
    })?;
    assert_eq!(lost, 2);
    nodes[1].restart();
    let [auditor, other] = &mut nodes;
    assert_eq!(auditor.audit(other)?.map(|(repaired, _)| repaired), Some(Repaired { here: 0, there: 2 }));
    other.update(|post| post.likes.add(100))?;
    assert_eq!(other.shown(), merged::shown("first", 111));
    Ok(())
}

#[test]
fn damaged_values_are_replaced_by_the_same_ones_on_both_nodes() -> Result<()> {
    let text = |text: &str| Note { id: 5, text: text.to_owned() }.__encode();
    let row_key = store_layout::record_key(record(), &5_u64.to_bytes());
    // Lost, unreadable, and readable.
    for value in [None, Some(vec![1, 2, 3]), Some(text("other")?)] {
        for damaged in 0..2 {
            let mut nodes = same_nodes(10)?;
            let is_readable = value.as_ref().is_some_and(|value| value.len() > 3);
            let row = value.as_ref().map(|value| store_layout::record_value(1, value));
            nodes[damaged].damage(row_key.clone(), row);
            let [auditor, other] = &mut nodes;
            let (repaired, _) = auditor.audit(other)?.expect("both nodes have everything");
            assert_eq!(repaired.here + repaired.there, 1, "{value:?}");
            assert_eq!(auditor.notes(), other.notes(), "{value:?}");
            let found = auditor.notes().into_iter().find(|note| note.id == 5).expect("one node still had it");
            assert!(is_readable || found.text == "note 5", "{value:?}: {found:?}");
        }
    }
    Ok(())
}

#[test]
fn recent_writes_and_dropped_tombstones_are_no_differences() -> Result<()> {
    let mut nodes = same_nodes(100)?;
    nodes[0].write(&put(5, "not sent yet"))?;
    nodes[0].write(&remove(6))?;
    nodes[1].write(&put(7, "not sent yet"))?;
    nodes[1].write(&put(200, "not sent yet"))?;
    nodes[1].drop_tombstones()?;
    let before = nodes.each_ref().map(Node::content_hash);
    let [auditor, other] = &mut nodes;
    assert_eq!(auditor.audit(other)?.map(|(repaired, _)| repaired), Some(Repaired::default()));
    assert_eq!(other.audit(auditor)?.map(|(repaired, _)| repaired), Some(Repaired::default()));
    assert_eq!(nodes.each_ref().map(Node::content_hash), before);
    Ok(())
}

/// Otherwise the audit would bring the record back.
#[test]
fn nodes_that_lack_old_removals_are_not_compared() -> Result<()> {
    for auditor in 0..2 {
        let mut nodes = same_nodes(10)?;
        nodes[auditor].write(&remove(5))?;
        nodes[auditor].drop_tombstones()?;
        let [one, other] = &mut nodes;
        assert_eq!(one.audit(other)?, None);
        assert_eq!(nodes[auditor].notes().len(), 8);
    }
    Ok(())
}

/// A million records need only 30 KB more than these 10,000, for the sums of the first level.
#[test]
fn an_audit_sends_little() -> Result<()> {
    let mut nodes = same_nodes(10_000)?;
    let mut number = 0;
    let lost = lose_records(Arc::clone(&nodes[1].disk), || {
        number += 1;
        number % 200 == 0
    })?;
    nodes[1].restart();
    let [auditor, other] = &mut nodes;
    let (repaired, bytes) = auditor.audit(other)?.expect("both nodes have everything");
    assert_eq!((repaired, lost), (Repaired { here: 0, there: lost }, 50));
    assert!(bytes < 250_000, "{bytes} bytes");
    let (_, bytes) = auditor.audit(other)?.expect("both nodes have everything");
    assert!(bytes < 1_000, "{bytes} bytes without a difference");
    Ok(())
}

#[test]
fn a_peer_reads_each_range_once_and_only_in_its_audit() -> Result<()> {
    let mut nodes = same_nodes(100)?;
    let (view, now) = (nodes[0].copy.durable_view(), Instant::now());
    let (vector, [peer, other]) = (load_vector(&view)?, [peer(), peer()]);
    let mut sessions = Sessions::default();
    let all = KeyRange::default;
    let sums = |level| AuditRequest::Sums { range: all(), level };
    assert!(sessions.accept(peer, &sums(0), now).is_none(), "there is no audit");
    assert!(sessions.start(peer, vector.clone(), now));
    assert!(!sessions.start(other, vector.clone(), now), "one at a time");
    assert!(sessions.accept(other, &sums(0), now).is_none());
    assert!(sessions.accept(peer, &sums(LEVELS), now).is_none(), "there is no such level");
    let rows = nodes[0].write(&put(5, "forged"))?;
    assert!(sessions.accept(peer, &AuditRequest::Repair { rows: rows.clone() }, now).is_none(), "no range was read");
    for request in [sums(0), sums(1), AuditRequest::Rows { range: all() }] {
        assert!(sessions.accept(peer, &request, now).is_some());
        let answer = answer(&view, &request, &vector, 0)?;
        sessions.note_answer(request.clone(), &answer, Duration::from_secs(1));
        assert!(sessions.accept(peer, &request, now).is_none(), "it was answered: {request:?}");
    }
    assert!(sessions.accept(peer, &AuditRequest::Repair { rows }, now).is_some());
    assert_eq!(sessions.end(other, now), None);
    assert_eq!(sessions.end(peer, now), Some((peer, 0)));
    assert!(!sessions.start(peer, vector.clone(), now + Duration::from_secs(11)), "this node has worked for 3 seconds");
    assert!(sessions.start(other, vector.clone(), now));
    assert_eq!(sessions.end(other, now), Some((other, 0)));
    assert!(sessions.start(peer, vector, now + Duration::from_secs(12)));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_outside_of_an_audit_are_refused_and_counted() -> Result<()> {
    let (fabric, cluster, [peer, hostile]) = (Fabric::new(0), ClusterId([7; 16]), [peer(), peer()]);
    let ((network, _events), (hostile, _other_events)) = (fabric.join(peer), fabric.join(hostile));
    let directory = tempfile::tempdir().expect("a temporary directory");
    let store = EventualStore::open(EventualParts {
        cluster,
        catalog: catalog(),
        record_bytes_max: RECORD_BYTES_MAX,
        engine: Arc::new(MemoryEngine::default()),
        history: crate::storage::PruningRule::HISTORY,
        observer: None,
        history_room: crate::storage::SharedRoom::default(),
        memory: crate::memory::Memory::default(),
        disk: Arc::new(Directory::open(directory.path(), crate::memory::Memory::default(), Encryption::OFF)?),
        network: network.clone(),
        peers: Peers::all(),
        event_bus: EventBus::<crate::eventual::SyncEvent>::new(),
    })?;
    let ask = async |request| {
        let message = codec::encode(&Message { cluster, request: Request::Audit(request) }).expect("it can be encoded");
        hostile.request(peer, Channel::Records, message.into(), Duration::from_secs(10)).await
    };
    let read = || AuditRequest::Rows { range: KeyRange::default() };
    assert!(matches!(ask(read()).await, Err(RequestError::Refused(_))), "there is no audit");
    assert!(ask(AuditRequest::Start { vector: Vector::default() }).await.is_ok());
    assert!(ask(read()).await.is_ok());
    assert!(matches!(ask(read()).await, Err(RequestError::Refused(_))), "it was read already");
    assert_eq!(network.refusals().all().malformed, 2);
    store.close().await;
    Ok(())
}
