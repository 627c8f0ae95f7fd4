//! Records whose plain fields merge separately.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::merged::{all_rows, exchange};
use super::{Node, fetch, remove_of};
use crate::command::Write;
use crate::error::Result;
use crate::eventual::Basis;
use crate::eventual::local_copy::{LocalCopy, load_unread};
use crate::eventual::row::Row;
use crate::schema::{Catalog, Key, Record, RecordId, Schema, codec, merge};
use crate::storage::{Engine, MemoryEngine, Rows as _, RowsExt};
use crate::{NetabaseSchema, Text};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(crate = "crate", consistency = "eventual", merge_fields)]
pub(super) struct Card {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    pub(super) column: u64,
    pub(super) color: u64,
    #[netabase(merge)]
    pub(super) body: Text,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(crate = "crate", consistency = "eventual", merge_fields)]
struct Task {
    #[netabase(key)]
    id: u64,
    title: String,
    done: bool,
    labels: HashSet<u64>,
    hours: HashMap<u64, u64>,
    steps: Vec<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(crate = "crate", name = "task", consistency = "eventual", merge_fields)]
struct NextTask {
    #[netabase(key)]
    id: u64,
    #[netabase(renamed(2, from = "title"))]
    name: String,
    done: bool,
    labels: HashSet<u64>,
    hours: HashMap<u64, u64>,
    steps: Vec<u64>,
    #[netabase(since = 2)]
    rank: u64,
}

/// The same record type in a program that replaces whole records.
#[derive(Clone, Debug, Default, Serialize, Deserialize, NetabaseSchema)]
#[netabase(crate = "crate", name = "task", consistency = "eventual", merge_fields = false)]
struct WholeTask {
    #[netabase(key)]
    id: u64,
    title: String,
    done: bool,
    labels: HashSet<u64>,
    hours: HashMap<u64, u64>,
    steps: Vec<u64>,
}

impl Node {
    fn with<S: Schema>(skew_s: i64) -> Result<Node> {
        let disk: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
        Ok(Node { copy: LocalCopy::open(Arc::clone(&disk), &Catalog::of::<S>()?, usize::MAX)?, disk, skew_s })
    }

    /// Returns the record with the key 0.
    pub(super) fn get<R: Record>(&self) -> Result<Option<R>> {
        let stored = self.copy.durable_view().record(RecordId::named(R::NAME), &R::__VTABLE, &0_u64.to_bytes())?;
        stored.map(|(_, value)| R::__decode(&value)).transpose()
    }

    /// Stores a record, as a handle does it.
    pub(super) fn store<R: Record>(&mut self, record: &R) -> Result<Vec<Row>> {
        let value = record.__encode()?.into();
        self.write(&Write::Put { record: RecordId::named(R::NAME), value })
    }

    pub(super) fn change<R: Record>(&mut self, change: impl FnOnce(&mut R)) -> Result<Vec<Row>> {
        Ok(self.update_at(0, change)?.expect("the record exists"))
    }

    /// Updates a record if there is one, as a handle does it.
    pub(super) fn update_at<R: Record>(&mut self, id: u64, change: impl FnOnce(&mut R)) -> Result<Option<Vec<Row>>> {
        let record = RecordId::named(R::NAME);
        let Some((_, stored)) = self.copy.durable_view().record(record, &R::__VTABLE, &id.to_bytes())? else {
            return Ok(None);
        };
        let changed = |mut value: R| {
            change(&mut value);
            Ok(value)
        };
        let merge::Update { value, .. } = merge::update(&stored, changed, |value| Ok(value.__encode()?.into()))?;
        self.commit(|batch| batch.write(&Basis::Stored(stored), &Write::Put { record, value })).map(Some)
    }
}

/// Returns nodes with one task. Each has a later clock than the one before it.
fn with_task<const N: usize>() -> Result<[Node; N]> {
    let mut nodes = std::array::from_fn(|index| Node::with::<Task>(100 * index as i64).expect("a copy"));
    let (labels, hours) = ((0..50).collect(), (0..50).map(|day| (day, 1)).collect());
    nodes[0].store(&Task { title: "old".into(), labels, hours, steps: vec![1, 2], ..Task::default() })?;
    exchange(&mut nodes)?;
    Ok(nodes)
}

#[test]
fn concurrent_changes_to_different_fields_remain_and_the_last_one_to_a_field_wins() -> Result<()> {
    for (from, to) in [(0, 1), (1, 0)] {
        let mut nodes = with_task::<2>()?;
        nodes[0].change(|task: &mut Task| (task.title, task.steps) = ("new".into(), vec![3]))?;
        nodes[1].change(|task: &mut Task| (task.done, task.steps) = (true, vec![4]))?;
        fetch(&mut nodes, from, to, usize::MAX)?;
        let combined = all_rows(&nodes[to])?;
        exchange(&mut nodes)?;
        for node in &nodes {
            let task = node.get::<Task>()?.map(|task| (task.title, task.done, task.steps));
            assert_eq!(task, Some(("new".into(), true, vec![4])));
            assert_eq!(all_rows(node)?, combined, "one combination is enough");
            assert_eq!(node.copy.durable_view().scan_prefix(&[0x14])?.count(), 1, "no times are in rows of their own");
        }
    }
    Ok(())
}

#[test]
fn another_order_is_a_change_to_a_list_but_not_to_a_hashed_collection() -> Result<()> {
    let mut nodes = with_task::<3>()?;
    nodes[0].change(|task: &mut Task| _ = (task.labels.insert(99), task.hours.insert(99, 1)))?;
    nodes[1].change(|task: &mut Task| task.steps.reverse())?;
    nodes[2].change(|task: &mut Task| task.done = true)?;
    exchange(&mut nodes)?;
    let task = nodes[0].get::<Task>()?.map(|task| (task.labels.len(), task.hours.len(), task.steps, task.done));
    assert_eq!(task, Some((51, 51, vec![2, 1], true)));
    Ok(())
}

#[test]
fn a_combination_with_changes_that_a_removal_has_missed_keeps_the_record() -> Result<()> {
    let mut nodes = with_task::<4>()?;
    nodes[0].change(|task: &mut Task| task.title = "new".into())?;
    nodes[1].change(|task: &mut Task| task.steps.clear())?;
    nodes[3].change(|task: &mut Task| task.done = true)?;
    fetch(&mut nodes, 3, 2, usize::MAX)?;
    nodes[2].write(&remove_of::<Task>(0))?;
    [0, 1].into_iter().try_for_each(|from| fetch(&mut nodes, from, 3, usize::MAX))?;
    assert_eq!(nodes[3].get::<Task>()?.map(|task| (task.title, task.steps)), Some(("new".into(), vec![])));
    exchange(&mut nodes)?;
    assert_eq!(nodes[2].get::<Task>()?.map(|task| (task.title, task.done)), Some(("new".into(), true)));
    Ok(())
}

#[test]
fn a_program_without_the_record_type_passes_the_field_times_on() -> Result<()> {
    let [one, other] = with_task()?;
    let mut nodes = [one, Node::new(0), other];
    nodes[0].change(|task: &mut Task| task.title = "new".into())?;
    nodes[2].change(|task: &mut Task| task.done = true)?;
    fetch(&mut nodes, 2, 1, usize::MAX)?;
    fetch(&mut nodes, 1, 0, usize::MAX)?;
    assert_eq!(nodes[0].get::<Task>()?.map(|task| (task.title, task.done)), Some(("new".into(), true)));
    Ok(())
}

#[test]
fn a_change_of_an_older_program_remains_although_it_cannot_read_the_later_write() -> Result<()> {
    for (from, to) in [(0, 1), (1, 0)] {
        let [old] = with_task()?;
        let mut nodes = [old, Node::with::<NextTask>(100)?];
        exchange(&mut nodes)?;
        nodes[0].change(|task: &mut Task| task.title = "new".into())?;
        nodes[1].change(|task: &mut NextTask| task.rank = 3)?;
        fetch(&mut nodes, from, to, usize::MAX)?;
        exchange(&mut nodes)?;
        assert_eq!(nodes[1].get::<NextTask>()?.map(|task| (task.name, task.rank)), Some(("new".into(), 3)));
        assert_eq!(nodes[0].content_hash(), nodes[1].content_hash());
    }
    Ok(())
}

#[test]
fn a_newer_program_combines_old_writes_in_their_version() -> Result<()> {
    let [one, other] = with_task()?;
    let mut nodes = [one, Node::with::<NextTask>(0)?, other];
    nodes[0].change(|task: &mut Task| task.title = "new".into())?;
    nodes[2].change(|task: &mut Task| task.done = true)?;
    [0, 2].into_iter().try_for_each(|from| fetch(&mut nodes, from, 1, usize::MAX))?;
    exchange(&mut nodes)?;
    assert_eq!(nodes[0].get::<Task>()?.map(|task| (task.title, task.done)), Some(("new".into(), true)));
    assert_eq!(load_unread(&nodes[2].copy.durable_view())?, 0);
    Ok(())
}

#[test]
fn a_write_of_a_program_without_the_attribute_sets_all_fields() -> Result<()> {
    let [first, last] = with_task()?;
    let mut nodes = [first, Node::with::<WholeTask>(50)?, last];
    exchange(&mut nodes)?;
    nodes[0].change(|task: &mut Task| task.title = "earlier".into())?;
    nodes[1].change(|task: &mut WholeTask| task.done = true)?;
    nodes[2].change(|task: &mut Task| task.steps.clear())?;
    fetch(&mut nodes, 1, 2, usize::MAX)?;
    exchange(&mut nodes)?;
    for node in [&nodes[0], &nodes[2]] {
        let task = node.get::<Task>()?.map(|task| (task.title, task.done, task.steps));
        assert_eq!(task, Some(("old".into(), true, vec![])));
    }
    Ok(())
}

#[test]
fn a_row_without_field_times_needs_no_bytes_for_them() -> Result<()> {
    let [mut node] = with_task()?;
    let row = node.change(|task: &mut Task| task.done = true)?.remove(0);
    let bytes = codec::encode(&row).expect("it can be encoded");
    assert!(row.field_times.is_some() && codec::decode::<Row>(&bytes).is_ok_and(|decoded| decoded == row));
    let mut rows = Node::new(0).store(&Card { body: "a".into(), ..Card::default() })?;
    rows.push(Row { field_times: None, ..row });
    for row in rows {
        let released = codec::encode(&(row.record, &row.key, row.timestamp, row.sequence, &row.content));
        assert_eq!(codec::encode(&row).ok(), released.ok());
    }
    Ok(())
}

#[test]
fn a_removal_that_is_undone_after_a_restart_keeps_a_concurrent_change_to_a_plain_field() -> Result<()> {
    let mut nodes = [Node::with::<Card>(0)?, Node::with::<Card>(100)?, Node::with::<Card>(0)?];
    nodes[0].store(&Card::default())?;
    exchange(&mut nodes)?;

    nodes[0].change(|card: &mut Card| card.color = 7)?;
    nodes[1].write(&remove_of::<Card>(0))?;
    nodes[1].copy = LocalCopy::open(Arc::clone(&nodes[1].disk), &Catalog::of::<Card>()?, usize::MAX)?;
    nodes[2].change(|card: &mut Card| card.body.push_str("typed"))?;
    fetch(&mut nodes, 2, 1, usize::MAX)?;
    exchange(&mut nodes)?;

    for node in &nodes {
        assert_eq!(node.get()?, Some(Card { color: 7, body: "typed".into(), ..Card::default() }));
    }
    Ok(())
}
