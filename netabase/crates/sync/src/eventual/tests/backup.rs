//! A copy that is written to a backup and restored.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use super::merged::{new_post, shown};
use super::{Node, RECORD_BYTES_MAX, Tag, fetch, open, put, remove};
use crate::command::Write;
use crate::error::Result;
use crate::eventual::local_copy::{LocalCopy, PushOutcome, load_unread};
use crate::eventual::row::Row;
use crate::machine::RoundSource;
use crate::schema::{Catalog, Record, RecordId};
use crate::storage::archive::ArchiveReader;
use crate::storage::{Engine, MemoryEngine};
use crate::testing::ForgetfulDisk;

/// The first byte of the meta rows, which belong to one disk.
const META: u8 = 0x0f;
const HISTORY: u8 = 0x05;

impl Node {
    fn rows(&self) -> BTreeMap<Bytes, Bytes> {
        let snapshot = self.disk.snapshot().expect("in memory");
        let rows = snapshot.scan(Bound::Unbounded, Bound::Unbounded, false).expect("in memory");
        rows.map(|row| row.expect("in memory")).filter(|(key, _)| key[0] != META).collect()
    }

    /// Writes the copy to an archive, and reads it to a new disk.
    fn restored(&self) -> Node {
        let (file, disk) = (ForgetfulDisk::new(), Arc::new(MemoryEngine::default()));
        let state = self.copy.durable_view().into_eventual_backup();
        state.pack([7; 16], &file, &|| true).expect("the rows match their checksum");
        let rows = ArchiveReader::begin(&file).expect("the file is valid");
        rows.into_engine(&*disk, RoundSource::Eventual.name().as_bytes(), &|| true).expect("the file is valid");
        let disk: Arc<dyn Engine> = disk;
        let restored = Node { copy: open(&disk), disk, skew_s: 0 };

        // The schema has a text, so the history stays behind.
        let without_history =
            |node: &Node| Vec::from_iter(node.rows().into_iter().filter(|(key, _)| key[0] != HISTORY));
        assert_eq!(without_history(&restored), without_history(self));
        let oldest_change = restored.copy.durable_view().oldest_change().expect("in memory");
        assert_eq!(oldest_change, state.round() + 1);
        restored
    }
}

/// Writes a record whose type the other nodes of these tests do not have.
fn write_tag() -> Result<Vec<Row>> {
    let mut node = Node::new(0);
    let catalog = Catalog::of::<Tag>()?.only_eventual()?.expect("it has one");
    node.copy = LocalCopy::open(Arc::clone(&node.disk), &catalog, RECORD_BYTES_MAX)?;
    let value = Tag { name: "unknown".to_owned() }.__encode()?.into();
    node.write(&Write::Put { record: RecordId::named(Tag::NAME), value })
}

#[test]
fn a_restored_copy_has_all_rows_and_continues_the_exchange() -> Result<()> {
    let mut nodes = [Node::new(0), Node::new(0)];
    for id in 1..=4 {
        nodes[0].write(&put(id, "kept"))?;
    }
    nodes[0].write(&remove(1))?;
    nodes[0].drop_tombstones()?;
    nodes[0].write(&remove(2))?;
    nodes[0].put(&new_post("post", 3))?;
    assert_eq!(nodes[0].receive(&write_tag()?)?, PushOutcome::Stored);
    let spaces: BTreeSet<u8> = nodes[0].rows().keys().map(|key| key[0]).collect();
    // Records, indexes, changes, versions, and all rows of `layout`.
    assert_eq!(Vec::from_iter(spaces), [1, 2, 5, 7, 9, 0x0a, 0x0b, 0x0c, 0x0d, 0x0e, 0x10, 0x14, 0x1b]);
    fetch(&mut nodes, 0, 1, usize::MAX)?;

    let mut restored = nodes[0].restored();
    assert_ne!(restored.copy.id(), nodes[0].copy.id(), "no watch of the old copy may continue here");
    assert_eq!(restored.content_hash(), nodes[0].content_hash());
    assert_eq!(load_unread(&restored.copy.durable_view())?, 1);

    // Both continue, and neither takes a write of the other one for its own.
    restored.write(&put(5, "restored"))?;
    nodes[0].write(&put(6, "original"))?;
    nodes[0].write(&remove(3))?;
    let mut nodes = [restored, Node::new(0), std::mem::replace(&mut nodes[0], Node::new(0))];
    for (from, to) in [(0, 1), (2, 1), (1, 0), (1, 2)] {
        fetch(&mut nodes, from, to, usize::MAX)?;
    }
    for node in &nodes {
        let ids: Vec<u64> = node.notes().iter().map(|note| note.id).collect();
        assert_eq!(ids, [4, 5, 6]);
        assert_eq!(node.shown(), shown("post", 3));
        assert_eq!(node.content_hash(), nodes[0].content_hash());
    }
    Ok(())
}
