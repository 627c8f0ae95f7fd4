//! Several copies that exchange rows in random order, without a network.

mod audit;
mod backup;
mod checkpoints;
mod checksums;
mod clocks;
mod committer;
mod fields;
mod folds;
mod generations;
mod merged;
mod offline;
mod pushed;
mod removals;
mod requests;
mod scopes;
mod versions;

use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::audit::Repaired;
use super::content_hash;
use super::local_copy::{Batch, LocalCopy, PushOutcome, RefusedRow, RowOutcome, page, start_session};
use super::message::{Page, Then};
use super::row::{Row, Timestamp, Vector, WriterId};
use crate::clock::skew_thread_clock;
use crate::command::{Outcome, Write};
use crate::error::Result;
use crate::eventual::Basis;
use crate::schema::{Catalog, Key, QueryInternal as _, Record, RecordId};
use crate::storage::{Engine, MemoryEngine, RowsExt};
use crate::testing::{Random, seed_count};

/// Returns this many seeds, unless `NETABASE_SEEDS` sets another number.
fn seeds(count: u64) -> Range<u64> {
    let (first, _) = Random::from_environment();
    first..first + seed_count(count)
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
#[netabase(crate = "crate", consistency = "eventual")]
struct Note {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    text: String,
}

fn record() -> RecordId {
    RecordId::named(Note::NAME)
}

fn put(id: u64, text: &str) -> Write {
    let value = Note { id, text: text.to_owned() }.__encode().expect("it can be encoded");
    Write::Put { record: record(), value: value.into() }
}

fn remove(id: u64) -> Write {
    remove_of::<Note>(id)
}

fn remove_of<R: Record>(id: u64) -> Write {
    Write::Remove { record: RecordId::named(R::NAME), key: id.to_bytes().into() }
}

const RECORD_BYTES_MAX: usize = 1_000;

/// A node's disk, and the copy on it.
struct Node {
    disk: Arc<dyn Engine>,
    copy: LocalCopy,
    /// The seconds by which its clock is wrong.
    skew_s: i64,
}

impl Node {
    fn new(skew_s: i64) -> Self {
        let disk: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
        Node { copy: open(&disk), disk, skew_s }
    }

    fn restart(&mut self) {
        self.copy = open(&self.disk);
    }

    fn store_folds(&mut self) -> Result<()> {
        let store = |batch: &mut Batch<'_>| {
            batch.store_folds();
            Ok(())
        };
        self.apply(store).map(drop)
    }

    /// Writes, and returns the row to push.
    fn write(&mut self, write: &Write) -> Result<Vec<Row>> {
        self.commit(|batch| batch.write(&Basis::Nothing, write))
    }

    /// Commits a write of this node, and returns the rows for other nodes.
    fn commit(&mut self, apply: impl FnOnce(&mut Batch<'_>) -> Result<Outcome>) -> Result<Vec<Row>> {
        let (outcome, rows) = self.apply(apply)?;
        outcome.expect("the write is valid");
        Ok(rows)
    }

    /// Commits a batch, as the committer does.
    fn apply<T>(&mut self, apply: impl FnOnce(&mut Batch<'_>) -> Result<T>) -> Result<(T, Vec<Row>)> {
        skew_thread_clock(self.skew_s);
        let mut batch = self.copy.begin();
        batch.finish_step()?;
        let result = apply(&mut batch)?;
        let rows = batch.install()?;
        self.copy.flush()?;
        Ok((result, rows))
    }

    fn receive_valid(&mut self, rows: &[Row]) -> Result<()> {
        let outcome = self.receive(rows)?;
        assert!(!matches!(outcome, PushOutcome::Refused(_)), "{outcome:?}");
        Ok(())
    }

    fn receive(&mut self, rows: &[Row]) -> Result<PushOutcome> {
        Ok(self.apply(|batch| batch.push(rows))?.0)
    }

    /// Fetches from another node, page by page. Stops after `pages`, as if the connection were lost. Returns `false` if the
    /// other node has to fetch first.
    fn fetch(&mut self, from: &Node, pages: usize) -> Result<bool> {
        self.fetch_and(from, pages, |_, _| Ok(()))
    }

    /// Fetches from another node, and calls `between` after each page.
    fn fetch_and(
        &mut self,
        from: &Node,
        pages: usize,
        mut between: impl FnMut(&mut Node, &Page) -> Result<()>,
    ) -> Result<bool> {
        self.finish()?;
        let view = from.copy.durable_view();
        let (vectors, _) = self.apply(|batch| Ok(batch.begin_fetch()))?;
        let (above, dropped) = vectors.expect("the last session is finished");
        let start = start_session(&view, &above, &dropped)?;
        let is_complete = start.as_ref().is_some_and(|start| start.is_complete);
        let (is_answered, mut start, mut position) = (start.is_some(), start, (WriterId(0), 0));
        for _ in 0..if is_answered { pages } else { 0 } {
            let page = Page { start: start.take(), ..page(&view, &above, is_complete, position, 1)? };
            let (received, _) = self.apply(|batch| batch.receive(&page))?;
            assert_eq!(received.refused, None);
            between(self, &page)?;
            let Then::Continue(next) = page.then else { break };
            position = next;
        }
        self.apply(|batch| {
            batch.end_fetch();
            Ok(())
        })?;
        Ok(is_answered)
    }

    /// Finishes the last session.
    fn finish(&mut self) -> Result<()> {
        while self.copy.is_finishing() {
            self.apply(|_| Ok(()))?;
        }
        Ok(())
    }

    fn content_hash(&self) -> [u8; 32] {
        content_hash::of(&self.copy.durable_view()).expect("the rows can be read")
    }

    fn notes(&self) -> Vec<Note> {
        let view = self.copy.durable_view();
        let rows = view.select(&Note::all().plan::<Note>(), &Note::__VTABLE).expect("the rows can be read");
        rows.map(|row| Note::__decode(&row.expect("a row").value).expect("a note")).collect()
    }
}

#[derive(crate::NetabaseSchema)]
#[netabase(crate = "crate")]
#[allow(dead_code, reason = "only its record types are used")]
enum Blog {
    Note(Note),
    Post(merged::Post),
    Card(fields::Card),
}

fn catalog() -> Catalog {
    Catalog::of::<Blog>().expect("a schema").only_eventual().expect("it is supported").expect("both types")
}

fn open(disk: &Arc<dyn Engine>) -> LocalCopy {
    LocalCopy::open(Arc::clone(disk), &catalog(), RECORD_BYTES_MAX).expect("a copy")
}

#[test]
fn copies_agree_after_any_order_of_messages() -> Result<()> {
    for seed in seeds(100) {
        run(seed)?;
    }
    Ok(())
}

fn run(seed: u64) -> Result<()> {
    let mut random = Random::new(seed);
    let mut nodes: Vec<Node> = [0, -25, 25].map(Node::new).into();
    let mut pushes: Vec<(usize, Vec<Row>)> = Vec::new();
    for step in 0..80 {
        let node = random.index(nodes.len());
        match random.index(12) {
            0..5 => {
                let id = random.below(4);
                let write = if random.index(3) == 0 { remove(id) } else { put(id, &format!("{step}")) };
                let rows = nodes[node].write(&write)?;
                pushes.extend((0..nodes.len()).filter(|to| *to != node).map(|to| (to, rows.clone())));
            }
            5..8 if !pushes.is_empty() => {
                let (to, rows) = pushes.swap_remove(random.index(pushes.len()));
                nodes[to].receive_valid(&rows)?;
            }
            8 if !pushes.is_empty() => drop(pushes.swap_remove(random.index(pushes.len()))),
            9 => nodes[node].restart(),
            _ if random.index(6) == 0 => nodes[node].drop_tombstones()?,
            10 if random.index(4) == 0 => nodes[node] = Node::new(nodes[node].skew_s),
            10 if random.index(2) == 0 => {
                let [auditor, other] = nodes.get_disjoint_mut([node, (node + 1) % 3]).expect("two nodes");
                let repaired = auditor.audit(other)?.map(|(repaired, _)| repaired);
                assert_eq!(repaired.unwrap_or_default(), Repaired::default(), "seed {seed}: no record was lost");
            }
            _ => fetch(&mut nodes, (node + 1 + random.index(2)) % 3, node, random.index(6))?,
        }
    }
    for _ in 0..3 {
        for (from, to) in [(0, 1), (1, 2), (2, 1), (1, 0)] {
            fetch(&mut nodes, from, to, usize::MAX)?;
        }
    }
    for node in &nodes[1..] {
        assert_eq!(node.notes(), nodes[0].notes(), "seed {seed}");
        assert_eq!(node.content_hash(), nodes[0].content_hash(), "seed {seed}");
    }
    Ok(())
}

fn fetch(nodes: &mut [Node], from: usize, to: usize, pages: usize) -> Result<()> {
    let [from, to] = nodes.get_disjoint_mut([from, to]).expect("two nodes");
    if !to.fetch(from, pages)? {
        assert!(from.fetch(to, pages)?, "only one of two nodes has to wait");
    }
    Ok(())
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
#[netabase(crate = "crate", consistency = "eventual")]
struct Tag {
    #[netabase(key)]
    name: String,
}

#[derive(Clone, Debug, PartialEq, crate::NetabaseSchema)]
#[netabase(crate = "crate")]
enum Notebook {
    Note(Note),
    Tag(Tag),
}

/// Regression: writes of a record type that was added later were refused.
#[test]
fn a_record_type_can_be_added() -> Result<()> {
    let mut node = Node::new(0);
    node.write(&put(1, "before"))?;
    let catalog = Catalog::of::<Notebook>()?.only_eventual()?.expect("both types");
    node.copy = LocalCopy::open(Arc::clone(&node.disk), &catalog, RECORD_BYTES_MAX)?;
    let tag = Tag { name: "new".to_owned() }.__encode()?;
    node.write(&Write::Put { record: RecordId::named(Tag::NAME), value: tag.into() })?;
    assert_eq!(node.notes().len(), 1);
    Ok(())
}

#[test]
fn a_late_write_does_not_bring_a_removed_record_back() -> Result<()> {
    let (mut one, mut other) = (Node::new(0), Node::new(-30));
    let first = one.write(&put(7, "first"))?;
    assert_eq!(other.receive(&first)?, PushOutcome::Stored);
    let removed = other.write(&remove(7))?;
    assert_eq!(one.receive(&removed)?, PushOutcome::Stored);
    assert_eq!((one.notes(), other.notes()), (vec![], vec![]), "although the clock of the second node is behind");
    let mut third = Node::new(0);
    assert_eq!(third.receive(&removed)?, PushOutcome::Stored);
    assert_eq!(third.receive(&first)?, PushOutcome::Stored);
    assert_eq!(third.notes(), []);
    Ok(())
}

#[test]
fn a_gap_is_noticed() -> Result<()> {
    let (mut one, mut other) = (Node::new(0), Node::new(0));
    let lost = one.write(&put(1, "lost"))?;
    let next = one.write(&put(2, "next"))?;
    assert_eq!(other.receive(&next)?, PushOutcome::NeedsFetch);
    assert_eq!(other.notes(), []);
    other.fetch(&one, usize::MAX)?;
    assert_eq!(other.notes().len(), 2);
    assert_eq!(other.receive(&lost)?, PushOutcome::Stored, "it is known");
    Ok(())
}

#[test]
fn an_old_copy_of_a_disk_is_another_writer() -> Result<()> {
    let (mut one, mut other) = (Node::new(0), Node::new(0));
    one.write(&put(1, "before"))?;
    let mut copied = Node::new(0);
    copied.fetch(&one, usize::MAX)?;
    other.fetch(&one, usize::MAX)?;
    one.restart();
    let rows = one.write(&put(2, "after"))?;
    assert_eq!(other.receive(&rows)?, PushOutcome::Stored);
    assert_eq!(rows[0].sequence, 1, "a restarted node counts from the beginning, under a new id");
    Ok(())
}

/// Regression: the sender searched for the write after the last possible one.
#[test]
fn a_node_that_has_everything_gets_an_empty_page() -> Result<()> {
    let mut node = Node::new(0);
    let rows = node.write(&put(1, "known"))?;
    let mut above = Vector::default();
    above.raise(rows[0].timestamp.writer, u64::MAX);
    assert_eq!(page(&node.copy.durable_view(), &above, false, (WriterId(0), 0), 1)?.rows, []);
    Ok(())
}

/// Regression: after a wrong vector, the next write of the node had no number.
#[test]
fn no_other_node_writes_in_the_name_of_this_one() -> Result<()> {
    let mut node = Node::new(0);
    let own = node.write(&put(1, "first"))?.remove(0);
    let mut vector = Vector::default();
    vector.raise(own.timestamp.writer, u64::MAX);
    let page = Page { then: Then::Adopt(vector), ..Page::default() };
    node.apply(|batch| Ok(batch.begin_fetch()))?;
    assert!(!node.apply(|batch| batch.receive(&page))?.0.is_new);
    let forged = Row { sequence: 2, timestamp: Timestamp { time: own.timestamp.time.next(0), ..own.timestamp }, ..own };
    assert!(matches!(node.receive(&[forged])?, PushOutcome::Refused(RefusedRow::Invalid(_))));
    assert_eq!(node.write(&put(1, "second"))?[0].sequence, 2);
    Ok(())
}

/// Regression: a node did not send one of the two records to others.
#[test]
fn two_records_cannot_have_the_same_write_number() -> Result<()> {
    let (mut one, mut other) = (Node::new(0), Node::new(0));
    let first = one.write(&put(1, "first"))?;
    let second = Row { sequence: 1, ..one.write(&put(2, "second"))?.remove(0) };
    let mut batch = other.copy.begin();
    assert_eq!(batch.merge(&first[0])?, RowOutcome::Stored);
    assert!(matches!(batch.merge(&second)?, RowOutcome::Refused(RefusedRow::Invalid(_))));
    Ok(())
}

/// Pages become durable together. A watcher that has seen one must still find it after a power cut.
#[test]
fn watchers_and_other_nodes_see_only_durable_pages() -> Result<()> {
    let (mut sender, mut node) = (Node::new(0), Node::new(0));
    for id in 0..3 {
        sender.write(&put(id, "text"))?;
    }
    let page = page(&sender.copy.durable_view(), &Vector::default(), false, (WriterId(0), 0), usize::MAX)?;
    node.apply(|batch| Ok(batch.begin_fetch()))?;
    let mut batch = node.copy.begin();
    batch.receive(&page)?;
    batch.install()?;
    assert!(!node.copy.is_durable() && node.notes().is_empty());
    let flush = node.copy.begin_flush().expect("there are new rows");
    assert_eq!(node.notes(), []);
    node.copy.end_flush(flush.run([]))?;
    assert_eq!(node.notes().len(), 3);
    Ok(())
}
