//! Removed records whose tombstones were dropped.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use super::{Node, Note, RECORD_BYTES_MAX, catalog, fetch, open, put, remove};
use crate::command::Write;
use crate::error::Result;
use crate::eventual::Basis;
use crate::eventual::local_copy::{LocalCopy, PushOutcome, load_vector, lose_records, page};
use crate::eventual::message::WriteRange;
use crate::eventual::row::WriterId;
use crate::storage::{Engine, MemoryEngine};

impl Node {
    /// Drops all tombstones, as if the node had run for a month. Its clock is right again afterwards.
    pub(super) fn drop_tombstones(&mut self) -> Result<()> {
        // Only such a copy purges its trash.
        self.copy.drop_deleted_text();
        let mut next = None;
        loop {
            let mut batch = self.copy.begin_at(u64::MAX);
            next = batch.drop_tombstones(next, Duration::ZERO)?;
            batch.install()?;
            self.copy.flush()?;
            if next.is_none() {
                return Ok(());
            }
        }
    }

    /// Returns a copy of the node's disk.
    fn copy_disk(&self) -> Result<Arc<dyn Engine>> {
        let (snapshot, copy) = (self.disk.snapshot().expect("in memory"), MemoryEngine::default());
        let rows = snapshot.scan(Bound::Unbounded, Bound::Unbounded, false).expect("in memory");
        copy.write(&mut rows.map(|row| row.map(|(key, row)| (key, Some(row))).expect("in memory")), true)
            .expect("in memory");
        Ok(Arc::new(copy))
    }

    /// Takes the writes of another node without a session. Returns whether that was possible.
    pub(super) fn overtake(&mut self, from: &Node) -> Result<bool> {
        let view = from.copy.durable_view();
        let above = load_vector(&self.copy.durable_view())?;
        let rows = page(&view, &above, false, (WriterId(0), 0), usize::MAX)?.rows;
        let vector = load_vector(&view)?;
        Ok(self.apply(|batch| batch.overtake(&rows, &vector))?.0)
    }

    fn texts(&self) -> Vec<(u64, String)> {
        self.notes().into_iter().map(|Note { id, text }| (id, text)).collect()
    }
}

fn texts(notes: &[(u64, &str)]) -> Vec<(u64, String)> {
    notes.iter().map(|(id, text)| (*id, (*text).to_owned())).collect()
}

/// Three nodes with the notes 1 to 4.
fn with_notes() -> Result<[Node; 3]> {
    let mut nodes = [0, 0, 0].map(Node::new);
    for id in 1..=4 {
        nodes[0].write(&put(id, "first"))?;
    }
    sync(&mut nodes)?;
    Ok(nodes)
}

fn sync(nodes: &mut [Node]) -> Result<()> {
    for _ in 0..2 {
        for (from, to) in [(0, 1), (1, 2), (2, 1), (1, 0)] {
            fetch(nodes, from, to, usize::MAX)?;
        }
    }
    Ok(())
}

fn assert_all_have(nodes: &[Node], notes: &[(u64, &str)]) {
    for node in nodes {
        assert_eq!(node.texts(), texts(notes));
    }
}

#[test]
fn a_dropped_tombstone_leaves_no_rows() -> Result<()> {
    let mut node = Node::new(0);
    node.write(&put(1, "kept"))?;
    node.write(&put(2, "removed"))?;
    node.write(&remove(2))?;
    node.drop_tombstones()?;
    assert_eq!(node.texts(), texts(&[(1, "kept")]));
    let mut other = Node::new(0);
    other.fetch_and(&node, usize::MAX, |_, page| {
        assert!(page.rows.len() <= 1 && page.known_ranges.is_empty(), "a new node gets only the records: {page:?}");
        Ok(())
    })?;
    assert_eq!(other.texts(), texts(&[(1, "kept")]));
    Ok(())
}

#[test]
fn a_complete_session_keeps_later_records_that_the_sender_has_lost() -> Result<()> {
    let mut nodes = with_notes()?;
    nodes[0].write(&remove(1))?;
    nodes[2].skew_s = 30;
    nodes[2].write(&put(5, "later"))?;
    fetch(&mut nodes, 2, 0, usize::MAX)?;
    nodes[0].drop_tombstones()?;
    let mut records = 0;
    let is_last = || {
        records += 1;
        records == 4
    };
    assert_eq!(lose_records(Arc::clone(&nodes[0].disk), is_last)?, 1);
    nodes[0].restart();
    assert_all_have(&nodes[..1], &[(2, "first"), (3, "first"), (4, "first")]);
    fetch(&mut nodes, 0, 2, usize::MAX)?;
    let [first, _, last] = &mut nodes;
    last.audit(first)?;
    for node in [first, last] {
        assert_eq!(node.texts(), texts(&[(2, "first"), (3, "first"), (4, "first"), (5, "later")]));
    }
    Ok(())
}

#[test]
fn a_node_that_was_away_receives_old_removals() -> Result<()> {
    let mut nodes = with_notes()?;
    nodes[2].write(&put(2, "edited offline"))?;
    nodes[2].write(&put(5, "new"))?;
    // Later than the edit.
    nodes[0].skew_s = 30;
    for id in [1, 2] {
        nodes[0].write(&remove(id))?;
    }
    fetch(&mut nodes, 0, 1, usize::MAX)?;
    nodes[0].drop_tombstones()?;
    fetch(&mut nodes, 0, 2, usize::MAX)?;
    assert_all_have(&nodes[2..], &[(2, "edited offline"), (3, "first"), (4, "first"), (5, "new")]);
    // The second node still has the tombstones, and they are later than the edit.
    sync(&mut nodes)?;
    assert_all_have(&nodes, &[(2, "edited offline"), (3, "first"), (4, "first"), (5, "new")]);
    Ok(())
}

#[test]
fn a_push_brings_no_record_back_after_its_tombstone_was_dropped() -> Result<()> {
    let mut nodes = with_notes()?;
    let late = nodes[2].write(&put(1, "late"))?;
    fetch(&mut nodes, 2, 1, usize::MAX)?;
    let removal = nodes[1].write(&remove(1))?;
    assert_eq!(nodes[0].receive(&removal)?, PushOutcome::Stored);
    nodes[0].drop_tombstones()?;
    assert_eq!(nodes[0].receive(&late)?, PushOutcome::NeedsFetch, "the node must fetch");
    assert_eq!(nodes[0].texts(), texts(&[(2, "first"), (3, "first"), (4, "first")]));
    Ok(())
}

#[test]
fn an_interrupted_session_removes_nothing() -> Result<()> {
    let mut nodes = with_notes()?;
    nodes[0].write(&remove(1))?;
    nodes[0].drop_tombstones()?;
    fetch(&mut nodes, 0, 2, 2)?;
    assert_eq!(nodes[2].texts().len(), 4);
    // If the sender loses its disk now, no node could tell the others that the record was removed.
    fetch(&mut nodes, 2, 1, usize::MAX)?;
    assert_eq!(nodes[1].texts().len(), 4);
    sync(&mut nodes)?;
    assert_all_have(&nodes, &[(2, "first"), (3, "first"), (4, "first")]);
    Ok(())
}

#[test]
fn an_old_copy_of_a_disk_receives_old_removals() -> Result<()> {
    let mut nodes = with_notes()?;
    let old = nodes[2].copy_disk()?;
    nodes[2].write(&remove(1))?;
    nodes[2].write(&put(5, "new"))?;
    sync(&mut nodes)?;
    for node in &mut nodes {
        node.drop_tombstones()?;
    }
    nodes[2].copy = open(&old);
    nodes[2].disk = old;
    assert_eq!(nodes[2].texts().len(), 4);
    nodes[2].write(&put(6, "after the copy"))?;
    sync(&mut nodes)?;
    assert_all_have(&nodes, &[(2, "first"), (3, "first"), (4, "first"), (5, "new"), (6, "after the copy")]);
    Ok(())
}

/// Each of two groups has dropped tombstones that the other one lacks. Neither may wait for the other.
#[test]
fn two_groups_that_were_apart_agree_again() -> Result<()> {
    let mut nodes = with_notes()?;
    for (node, id) in [(0, 1), (2, 2)] {
        nodes[node].write(&remove(id))?;
        nodes[node].write(&put(10 + id, "new"))?;
        nodes[node].drop_tombstones()?;
    }
    sync(&mut nodes)?;
    assert_all_have(&nodes, &[(3, "first"), (4, "first"), (11, "new"), (12, "new")]);
    Ok(())
}

/// The push arrives after the page that would have named its row.
#[test]
fn a_late_push_during_a_session_brings_no_record_back() -> Result<()> {
    let mut nodes = [0, 0, 0].map(Node::new);
    for (node, writer) in nodes.iter_mut().zip([2, 1, 3]) {
        node.copy = LocalCopy::open_as(WriterId(writer), Arc::clone(&node.disk), &catalog(), RECORD_BYTES_MAX)?;
    }
    for id in 1..=3 {
        nodes[0].write(&put(id, "first"))?;
    }
    sync(&mut nodes)?;
    let late = nodes[1].write(&put(1, "late"))?;
    fetch(&mut nodes, 1, 0, usize::MAX)?;
    nodes[0].write(&remove(1))?;
    nodes[0].drop_tombstones()?;
    let [one, _, third] = &mut nodes;
    third.fetch_and(one, usize::MAX, |third, _| {
        assert_eq!(third.receive(&late)?, PushOutcome::Stored);
        Ok(())
    })?;
    assert_eq!(third.texts(), texts(&[(2, "first"), (3, "first")]));
    Ok(())
}

#[test]
fn an_overtaking_fetch_brings_no_removed_record_back() -> Result<()> {
    let [mut remover, mut editor, mut third] = with_notes()?;
    editor.write(&put(1, "late"))?;
    remover.skew_s = 30;
    remover.write(&remove(1))?;
    remover.drop_tombstones()?;
    assert!(!remover.overtake(&editor)?, "the sender lacks a dropped tombstone");

    third.fetch_and(&remover, usize::MAX, |third, _| {
        assert!(!third.overtake(&editor)?, "the session is complete");
        Ok(())
    })?;
    remover.write(&put(5, "new"))?;
    assert!(third.overtake(&remover)?);
    assert_all_have(&[remover, third], &[(2, "first"), (3, "first"), (4, "first"), (5, "new")]);
    Ok(())
}

#[test]
fn rows_with_consecutive_numbers_are_listed_as_one_range() -> Result<()> {
    let nodes = with_notes()?;
    let view = nodes[0].copy.durable_view();
    let page = page(&view, &load_vector(&view)?, true, (WriterId(0), 0), usize::MAX)?;
    let [WriteRange { first: 1, last: 4, .. }] = page.known_ranges[..] else { panic!("{page:?}") };
    assert_eq!(page.rows, []);
    Ok(())
}

/// So many that a session needs several steps after its last page.
const MANY: u64 = 1_500;

/// Three nodes with the same notes. The first one has then removed most of them, and dropped the tombstones. The second one
/// has written as many new ones.
fn with_many_removals() -> Result<[Node; 3]> {
    let mut nodes = [0, 0, 0].map(Node::new);
    nodes[0].write_all((0..MANY).map(|id| put(id, "first")))?;
    for node in [1, 2] {
        fetch(&mut nodes, 0, node, usize::MAX)?;
    }
    nodes[1].write_all((MANY..2 * MANY).map(|id| put(id, "new")))?;
    // Later than the new notes.
    nodes[0].skew_s = 30;
    nodes[0].write_all((1..MANY).map(remove))?;
    nodes[0].drop_tombstones()?;
    Ok(nodes)
}

impl Node {
    fn write_all(&mut self, mut writes: impl Iterator<Item = Write>) -> Result<()> {
        self.apply(|batch| writes.try_for_each(|write| batch.write(&Basis::Nothing, &write).map(drop)))?;
        Ok(())
    }
}

/// Regression: one batch wrote all new records again, and removed all that were removed elsewhere.
#[test]
fn a_batch_changes_few_records_after_a_long_absence() -> Result<()> {
    let [sender, mut node, _] = with_many_removals()?;
    node.fetch(&sender, usize::MAX)?;
    let (mut before, mut steps) = (node.notes().len(), 0);
    while node.copy.is_finishing() {
        let ((), written) = node.apply(|_| Ok(()))?;
        let after = node.notes().len();
        let changed = written.len() + std::mem::replace(&mut before, after) - after;
        assert!(changed <= 1_000, "{changed}");
        steps += 1;
    }
    assert!(steps > 0, "everything was changed by the last two batches of the session");
    assert_eq!(node.notes().len() as u64, 1 + MANY);
    Ok(())
}

/// If the sender is lost in the middle of the removals, no other node can say what it has removed.
#[test]
fn nodes_agree_after_a_crash_between_two_removals() -> Result<()> {
    let [sender, mut node, third] = with_many_removals()?;
    let crash = |node: &Node| -> Result<u64> {
        let mut nodes = Vec::new();
        for disk in [node.copy_disk()?, third.copy_disk()?] {
            nodes.push(Node { copy: open(&disk), disk, skew_s: 0 });
        }
        let [crashed, third] = &mut nodes[..] else { panic!("two disks") };
        if !third.fetch(crashed, usize::MAX)? {
            crashed.finish()?;
        }
        for (from, to) in [(0, 1), (1, 0), (0, 1)] {
            fetch(&mut nodes, from, to, usize::MAX)?;
            nodes[to].finish()?;
        }
        assert_eq!(nodes[0].content_hash(), nodes[1].content_hash());
        Ok(nodes[0].notes().len() as u64)
    };
    let mut kept = Vec::new();
    node.fetch_and(&sender, usize::MAX, |node, _| {
        if node.copy.is_finishing() {
            kept.push(crash(node)?);
        }
        Ok(())
    })?;
    while node.copy.is_finishing() {
        kept.push(crash(&node)?);
        node.apply(|_| Ok(()))?;
    }
    kept.push(crash(&node)?);
    assert_eq!(kept, [2 * MANY, 1 + MANY, 1 + MANY], "all removals count, or none");
    Ok(())
}
