//! Programs with different versions of a record type, or without it.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Node, Note, RECORD_BYTES_MAX, catalog, fetch, merged, put, record, remove};
use crate::command::{Refusal, Write};
use crate::error::{Error, Result};
use crate::eventual::Basis;
use crate::eventual::local_copy::{LocalCopy, PushOutcome, RefusedRow, load_unread, page};
use crate::eventual::row::{Content, Row, Vector, WriterId};
use crate::eventual::{layout, stuck_records};
use crate::machine::verify;
use crate::schema::{Catalog, Key, QueryInternal as _, Record};
use crate::sealing::Encryption;
use crate::storage::{Engine, RedbEngine, RowsExt, Store, StoreError, layout as store_layout};
use crate::testing::{ForgetfulDisk, ForgetfulDiskInternal as _, Fuse, Random, Unsynced};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
#[netabase(crate = "crate", name = "note", version = 2, from = Note, consistency = "eventual")]
struct NoteV2 {
    #[netabase(key)]
    id: u64,
    text: String,
    #[netabase(index)]
    bytes: u64,
}

impl From<Note> for NoteV2 {
    fn from(Note { id, text }: Note) -> Self {
        assert_ne!(text, "unconvertible");
        NoteV2 { id, bytes: text.len() as u64, text }
    }
}

#[derive(crate::NetabaseSchema)]
#[netabase(crate = "crate")]
#[allow(dead_code, reason = "only its record types are used")]
enum BlogV2 {
    Note(NoteV2),
    Post(merged::Post),
    Card(super::fields::Card),
}

/// The programs of these tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Program {
    /// Has neither notes nor posts.
    Other,
    V1,
    V2,
}

impl Program {
    fn catalog(self) -> Result<Catalog> {
        #[derive(crate::NetabaseSchema)]
        #[netabase(crate = "crate")]
        #[allow(dead_code, reason = "only its record types are used")]
        enum Tags {
            Tag(super::Tag),
        }

        Ok(match self {
            Program::Other => Catalog::of::<Tags>()?.only_eventual()?.expect("it has one"),
            Program::V1 => catalog(),
            Program::V2 => Catalog::of::<BlogV2>()?.only_eventual()?.expect("it has two"),
        })
    }
}

impl Node {
    fn of(program: Program) -> Result<Node> {
        let mut node = Node::new(0);
        // Otherwise the first start of this program would look like a renamed struct.
        node.start(Program::Other)?;
        node.start(program)?;
        Ok(node)
    }

    /// Restarts the node with another program.
    fn start(&mut self, program: Program) -> Result<()> {
        self.copy = LocalCopy::open(Arc::clone(&self.disk), &program.catalog()?, RECORD_BYTES_MAX)?;
        Ok(())
    }

    fn notes_v2(&self) -> Result<Vec<(u64, String)>> {
        let view = self.copy.durable_view();
        let rows = view.select(&NoteV2::all().plan::<NoteV2>(), &NoteV2::__VTABLE)?;
        let note = |row: Result<crate::storage::Row>| NoteV2::__decode(&row?.value).map(|note| (note.id, note.text));
        rows.map(note).collect()
    }

    fn ids_by_bytes(&self, bytes: u64) -> Result<Vec<u64>> {
        let view = self.copy.durable_view();
        let rows = view.select(&NoteV2::by_bytes(bytes).plan::<NoteV2>(), &NoteV2::__VTABLE)?;
        rows.map(|row| NoteV2::__decode(&row?.value).map(|note| note.id)).collect()
    }

    fn unread(&self) -> Result<u64> {
        load_unread(&self.copy.durable_view())
    }

    /// Returns everything that this node would send to an empty one.
    fn all_rows(&self) -> Result<Vec<Row>> {
        Ok(page(&self.copy.durable_view(), &Vector::default(), false, (WriterId(0), 0), usize::MAX)?.rows)
    }
}

fn put_v2(id: u64, text: &str) -> Result<Write> {
    let note = NoteV2 { id, text: text.to_owned(), bytes: text.len() as u64 };
    Ok(Write::Put { record: record(), value: note.__encode()?.into() })
}

fn notes(notes: &[(u64, &str)]) -> Vec<(u64, String)> {
    notes.iter().map(|(id, text)| (*id, (*text).to_owned())).collect()
}

/// Fetches until all nodes have everything.
fn sync(nodes: &mut [Node]) -> Result<()> {
    for _ in 0..2 {
        for (one, other) in (1..nodes.len()).map(|node| (node - 1, node)) {
            fetch(nodes, one, other, usize::MAX)?;
            fetch(nodes, other, one, usize::MAX)?;
        }
    }
    Ok(())
}

fn assert_same_content(nodes: &[Node]) {
    for node in &nodes[1..] {
        assert_eq!(node.content_hash(), nodes[0].content_hash());
    }
}

#[test]
fn an_old_program_passes_on_what_it_cannot_read() -> Result<()> {
    for program in [Program::Other, Program::V1] {
        let mut nodes = [Node::of(Program::V2)?, Node::of(program)?, Node::of(Program::V2)?];
        let rows = nodes[0].write(&put_v2(1, "one")?)?;
        assert_eq!(nodes[1].receive(&rows)?, PushOutcome::Stored);
        nodes[0].write(&put_v2(2, "two")?)?;
        nodes[0].write(&put_v2(3, "removed")?)?;
        nodes[0].write(&remove(3))?;
        sync(&mut nodes)?;
        assert_eq!((nodes[1].notes(), nodes[1].unread()?), (vec![], 2));
        assert_eq!(nodes[2].notes_v2()?, notes(&[(1, "one"), (2, "two")]));
        assert_same_content(&nodes);

        // After its upgrade, the node reads them. That is not a write.
        let before = nodes[1].all_rows()?;
        nodes[1].start(Program::V2)?;
        assert_eq!((nodes[1].notes_v2()?, nodes[1].unread()?), (notes(&[(1, "one"), (2, "two")]), 0));
        assert_eq!(nodes[1].ids_by_bytes(3)?, [1, 2]);
        assert_eq!(nodes[1].all_rows()?, before);
        assert_same_content(&nodes);
    }
    Ok(())
}

/// The new program shows the record in its version, but does not send it so.
#[test]
fn an_old_record_stays_readable_for_old_programs() -> Result<()> {
    let mut nodes = [Node::of(Program::V1)?, Node::of(Program::V2)?, Node::of(Program::V1)?];
    nodes[0].write(&put(1, "old"))?;
    sync(&mut nodes)?;
    assert_eq!((nodes[1].notes_v2()?, nodes[1].ids_by_bytes(3)?), (notes(&[(1, "old")]), vec![1]));
    assert_eq!(nodes[2].notes(), nodes[0].notes());
    assert_eq!(nodes[2].notes().len(), 1);
    assert_same_content(&nodes);
    // Members of a cluster write the version that all members can read.
    let rows = nodes[1].write(&put(2, "also old"))?;
    assert_eq!(nodes[2].receive(&rows)?, PushOutcome::Stored);
    assert_eq!((nodes[1].notes_v2()?.len(), nodes[2].notes().len()), (2, 2));
    Ok(())
}

#[test]
fn a_record_of_a_newer_program_is_not_replaced() -> Result<()> {
    let mut nodes = [Node::of(Program::V2)?, Node::of(Program::V1)?];
    nodes[0].write(&put_v2(1, "new")?)?;
    sync(&mut nodes)?;
    let before = nodes[1].all_rows()?;
    let Write::Put { value, .. } = put(1, "old") else { panic!("it is a put") };
    for write in [put(1, "old"), Write::Insert { record: record(), value }, remove(1)] {
        let (outcome, rows) = nodes[1].apply(|batch| batch.write(&Basis::Nothing, &write))?;
        let Err(Refusal::Undecodable { reason, .. }) = outcome else { panic!("{outcome:?}") };
        assert!(reason.contains("in version 2") && reason.contains("update this program"), "{reason}");
        assert_eq!((rows, nodes[1].all_rows()?), (vec![], before.clone()));
    }
    nodes[1].start(Program::V2)?;
    nodes[1].write(&remove(1))?;
    sync(&mut nodes)?;
    assert_eq!((nodes[0].notes_v2()?, nodes[1].notes_v2()?), (vec![], vec![]));
    Ok(())
}

#[test]
fn an_old_program_can_be_started_again() -> Result<()> {
    let mut node = Node::of(Program::V1)?;
    node.write(&put(1, "old"))?;
    node.start(Program::V2)?;
    let copy = node.copy.id();
    node.write(&put_v2(2, "new")?)?;
    let rows = node.all_rows()?;
    for _ in 0..2 {
        node.start(Program::V1)?;
        assert_eq!((node.notes(), node.unread()?), (vec![Note { id: 1, text: "old".to_owned() }], 1));
        verify(&node.copy.durable_view(), &Program::V1.catalog()?)?;
        node.start(Program::Other)?;
        assert_eq!(node.unread()?, 2);
        node.start(Program::V2)?;
        assert_eq!((node.notes_v2()?, node.unread()?), (notes(&[(1, "old"), (2, "new")]), 0));
        verify(&node.copy.durable_view(), &Program::V2.catalog()?)?;
        assert_eq!(node.all_rows()?, rows);
    }
    assert_ne!(node.copy.id(), copy, "the older program cannot read all changes, so no watch may continue");
    Ok(())
}

#[test]
fn counters_of_an_unknown_record_type_are_passed_on() -> Result<()> {
    let mut nodes = [Node::of(Program::V1)?, Node::of(Program::Other)?, Node::of(Program::V2)?];
    nodes[0].put(&merged::new_post("first", 5))?;
    sync(&mut nodes)?;
    nodes[2].update(|post| post.likes.add(10))?;
    sync(&mut nodes)?;
    assert_eq!(nodes[1].unread()?, 1);
    nodes[1].start(Program::V1)?;
    for node in &nodes {
        assert_eq!(node.shown(), merged::shown("first", 15));
    }
    assert_same_content(&nodes);
    // Such a record stays whole in the trash.
    nodes[1].start(Program::Other)?;
    nodes[0].write(&merged::remove())?;
    sync(&mut nodes)?;
    let rows = nodes[1].all_rows()?;
    nodes[1].drop_tombstones()?;
    assert_eq!((nodes[1].all_rows()?, nodes[1].unread()?), (rows, 1));
    Ok(())
}

#[test]
fn large_records_are_refused_also_if_they_cannot_be_read() -> Result<()> {
    let [row] = &Node::of(Program::V2)?.write(&put_v2(1, "small")?)?[..] else { panic!("one row") };
    let large = Row { content: Content::Record(vec![9; RECORD_BYTES_MAX + 1].into()), ..row.clone() };
    let large_key = Row { key: vec![9; RECORD_BYTES_MAX + 1].into(), ..row.clone() };
    for large in [large, large_key] {
        let refused = Node::of(Program::V1)?.receive(&[large])?;
        assert_eq!(
            refused,
            PushOutcome::Refused(RefusedRow::TooLarge { bytes: RECORD_BYTES_MAX + 1, bytes_max: RECORD_BYTES_MAX })
        );
    }
    Ok(())
}

/// A node with another program may have stored such values, and would offer them again and again if they were refused.
#[test]
fn a_damaged_value_is_passed_on_but_can_be_replaced() -> Result<()> {
    let [valid] = &Node::of(Program::V2)?.write(&put_v2(1, "valid")?)?[..] else { panic!("one row") };
    let other_key = Row { key: 2_u64.to_bytes().into(), ..valid.clone() };
    for damaged in [Row { content: Content::Record(vec![2, 255].into()), ..valid.clone() }, other_key] {
        let mut nodes = [Node::of(Program::V2)?, Node::of(Program::V2)?];
        assert_eq!(nodes[0].receive(std::slice::from_ref(&damaged))?, PushOutcome::Stored);
        sync(&mut nodes)?;
        assert_eq!((nodes[1].notes_v2()?, nodes[1].all_rows()?), (vec![], vec![damaged.clone()]));
        let write = if damaged.key == valid.key { put_v2(1, "replaced")? } else { remove(2) };
        nodes[1].write(&write)?;
        sync(&mut nodes)?;
        assert_eq!(nodes[0].notes_v2()?.len(), usize::from(damaged.key == valid.key));
        assert_same_content(&nodes);
    }
    Ok(())
}

/// Its conversion panics.
#[test]
fn a_record_that_cannot_be_converted_is_kept() -> Result<()> {
    let mut nodes = [Node::of(Program::V1)?, Node::of(Program::V2)?];
    nodes[0].write(&put(1, "unconvertible"))?;
    nodes[0].write(&put(2, "old"))?;
    sync(&mut nodes)?;
    nodes[0].start(Program::V2)?;
    for node in &nodes {
        assert_eq!(node.notes_v2()?, notes(&[(2, "old")]));
    }
    assert_same_content(&nodes);
    nodes[0].start(Program::V1)?;
    assert_eq!(nodes[0].notes().len(), 2);
    Ok(())
}

/// The releases up to 0.1.2 have stored no mark for such a record.
#[test]
fn a_record_that_an_earlier_release_has_hidden_is_marked() -> Result<()> {
    let mut node = Node::of(Program::V1)?;
    node.write(&put(1, "unconvertible"))?;
    node.start(Program::V2)?;
    let marks = [layout::stuck_key(record(), &1_u64.to_bytes()), store_layout::meta_key("stuck")];
    let mut store = Store::open(Arc::clone(&node.disk))?;
    store.write_rows_at_open(marks.map(|row_key| (row_key, None)).into())?;
    assert_eq!(stuck_records(&store.view(), record())?, None);
    drop(store);

    node.start(Program::V2)?;
    assert!(matches!(stuck_records(&node.copy.durable_view(), record())?, Some((1, _))));
    Ok(())
}

#[test]
fn copies_agree_after_any_order_of_upgrades() -> Result<()> {
    for seed in super::seeds(100) {
        run(seed)?;
    }
    Ok(())
}

fn run(seed: u64) -> Result<()> {
    let mut random = Random::new(seed);
    let mut programs = [Program::V1, Program::V2, Program::V1];
    let mut nodes = [Node::of(programs[0])?, Node::of(programs[1])?, Node::of(programs[2])?];
    let mut pushes: Vec<(usize, Vec<Row>)> = Vec::new();
    for step in 0..80 {
        let node = random.index(nodes.len());
        let (id, text) = (random.below(4), format!("{step}"));
        match random.index(12) {
            0..5 if programs[node] != Program::Other => {
                let write = match (random.index(4), programs[node]) {
                    (0, _) => remove(id),
                    (1..3, Program::V2) => put_v2(id, &text)?,
                    _ => put(id, &text),
                };
                // It is refused if only another program can read the record.
                let (_, rows) = nodes[node].apply(|batch| batch.write(&Basis::Nothing, &write))?;
                pushes.extend((0..nodes.len()).filter(|to| *to != node).map(|to| (to, rows.clone())));
            }
            5..8 if !pushes.is_empty() => {
                let (to, rows) = pushes.swap_remove(random.index(pushes.len()));
                nodes[to].receive_valid(&rows)?;
            }
            8 => {
                programs[node] = [Program::Other, Program::V1, Program::V2][random.index(3)];
                nodes[node].start(programs[node])?;
            }
            9 if random.index(6) == 0 => nodes[node].drop_tombstones()?,
            _ => fetch(&mut nodes, (node + 1 + random.index(2)) % 3, node, random.index(6))?,
        }
    }
    sync(&mut nodes)?;
    assert_same_content(&nodes);
    for node in &mut nodes {
        node.start(Program::V2)?;
        verify(&node.copy.durable_view(), &Program::V2.catalog()?)?;
        assert_eq!(node.unread()?, 0, "seed {seed}");
    }
    assert_same_content(&nodes);
    assert_eq!(nodes[1].notes_v2()?, nodes[0].notes_v2()?, "seed {seed}");
    assert_eq!(nodes[2].notes_v2()?, nodes[0].notes_v2()?, "seed {seed}");
    Ok(())
}

/// Cuts the power after each change of the disk while another program starts.
#[test]
fn an_interrupted_conversion_starts_again() -> Result<()> {
    for program in [Program::V2, Program::Other] {
        interrupt_conversions(program)?;
    }
    Ok(())
}

fn interrupt_conversions(to: Program) -> Result<()> {
    for changes in 0.. {
        let disk = ForgetfulDisk::new();
        let open = |disk: &ForgetfulDisk, program: Program| {
            let engine: Arc<dyn Engine> =
                Arc::new(RedbEngine::open_backend(disk.clone(), &Encryption::OFF).map_err(StoreError::into_error)?);
            let copy = LocalCopy::open(Arc::clone(&engine), &program.catalog()?, RECORD_BYTES_MAX)?;
            Ok::<_, Error>(Node { disk: engine, copy, skew_s: 0 })
        };
        drop(open(&disk, Program::Other)?);
        let mut node = open(&disk, Program::V1)?;
        for id in 0..4 {
            node.write(&put(id, "old"))?;
        }
        let mut other = Node::of(Program::V1)?;
        other.fetch(&node, usize::MAX)?;
        drop(node);
        let fuse = Fuse::of(changes);
        disk.set_fuse(Some(fuse.clone()));
        drop(open(&disk, to));
        if fuse.left() > 0 {
            assert!(changes > 10, "the upgrade must change the disk");
            return Ok(());
        }
        disk.set_fuse(None);
        let disk = disk.power_cut(Unsynced::Torn { seed: changes });
        let program = [Program::Other, Program::V1, Program::V2][changes as usize % 3];
        let mut node = open(&disk, program)?;
        verify(&node.copy.durable_view(), &program.catalog()?)?;
        assert_eq!(node.receive(&other.write(&remove(0))?)?, PushOutcome::Stored);
        drop(node);
        let node = open(&disk, Program::V2)?;
        assert_eq!(node.ids_by_bytes(3)?, [1, 2, 3], "after {changes} changes of the start with {to:?}");
    }
    Ok(())
}
