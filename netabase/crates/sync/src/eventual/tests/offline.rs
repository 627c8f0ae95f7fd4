//! Devices that meet rarely and restart often, on links that are slow or cut, with clocks that jump by years.
//! `NETABASE_SEEDS` sets the number of seeds.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::checkpoints::resume_while;
use super::clocks::YEAR_S;
use super::fields::Card;
use super::generations::audit_returns;
use super::merged::{self, Post, all_rows, exchange, new_post};
use super::{Node, fetch, put, record, remove};
use crate::error::Result;
use crate::eventual::local_copy::tombstones_kept;
use crate::eventual::row::{Content, Row, Timestamp};
use crate::schema::Key as _;
use crate::testing::Random;

const DEVICES: usize = 4;
const STEPS: usize = 160;

#[test]
fn devices_with_wrong_clocks_end_equal_and_count_each_change_once() -> Result<()> {
    super::seeds(25).try_for_each(run)
}

/// What the devices have acknowledged.
#[derive(Default)]
struct History {
    /// The writes to notes that a device had read when it wrote the same key.
    replaced: BTreeSet<(Timestamp, u64)>,
    /// The keys of the notes that were stored, and whether one was ever removed.
    notes: BTreeMap<u64, bool>,
    /// Each like also inserts a tag of its own.
    tags: BTreeSet<String>,
    /// For each removal of the post, the tags that its device has shown.
    removals: Vec<BTreeSet<String>>,
}

/// What the devices have acknowledged in the card. No two of its characters or values are equal.
#[derive(Default)]
struct CardHistory {
    /// The values of the plain fields that a device had read when it changed the same field.
    replaced: BTreeSet<(bool, u64)>,
    characters: BTreeSet<char>,
}

impl CardHistory {
    fn set_field(&mut self, node: &mut Node, is_color: bool, value: u64) -> Result<Vec<Row>> {
        node.change(|card: &mut Card| {
            let field = if is_color { &mut card.color } else { &mut card.column };
            self.replaced.insert((is_color, std::mem::replace(field, value)));
        })
    }

    fn edit(&mut self, node: &mut Node, step: usize, random: &mut Random) -> Result<Vec<Row>> {
        node.change(|card: &mut Card| {
            let (at, removed) = card.body.char_indices().nth(random.index(8)).unwrap_or((card.body.len(), ' '));
            if removed != ' ' && random.index(3) == 0 {
                card.body.remove(at..at + removed.len_utf8());
                self.characters.remove(&removed);
            } else {
                let inserted = char::from_u32(0x4e00 + step as u32).expect("the range is large");
                card.body.insert(at, &inserted.to_string());
                self.characters.insert(inserted);
            }
        })
    }

    fn check(&self, card: &Card, seed: u64) {
        for field in [(false, card.column), (true, card.color)] {
            assert!(!self.replaced.contains(&field), "seed {seed}: {field:?} was replaced");
        }
        let mut characters: Vec<char> = card.body.chars().collect();
        characters.sort_unstable();
        assert!(characters.iter().eq(&self.characters), "seed {seed}: {card:?} instead of {:?}", self.characters);
    }
}

impl History {
    fn write_note(&mut self, node: &mut Node, id: u64, is_removal: bool) -> Result<Vec<Row>> {
        let key = Bytes::from(id.to_bytes());
        let read = all_rows(node)?.into_iter().find(|row| row.record == record() && row.key == key);
        let rows = node.write(&if is_removal { remove(id) } else { put(id, &self.replaced.len().to_string()) })?;
        if !rows.is_empty() {
            self.replaced.extend(read.map(|row| (row.timestamp, row.sequence)));
            *self.notes.entry(id).or_default() |= is_removal;
        }
        Ok(rows)
    }

    /// Likes the post, and creates it if necessary. With a title, also changes the plain fields.
    fn like(&mut self, node: &mut Node, title: Option<&str>) -> Result<Vec<Row>> {
        let tag = self.tags.len().to_string();
        self.tags.insert(tag.clone());
        let like = |post: &mut Post| {
            post.likes.add(1);
            post.tags.insert(tag.clone());
            post.text = title.unwrap_or(&post.text).to_owned();
        };
        if node.post().is_some() {
            return node.update(like);
        }
        let mut post = new_post("new", 0);
        like(&mut post);
        node.put(&post)
    }
}

fn run(seed: u64) -> Result<()> {
    let (mut random, mut history) = (Random::new(seed), History::default());
    let removes_post = !seed.is_multiple_of(3);
    let changes_title = seed % 3 != 1;
    let skew =
        |random: &mut Random| [-60 * YEAR_S, -3 * YEAR_S, -300, 0, 0, 300, 3 * YEAR_S, 80 * YEAR_S][random.index(8)];
    let mut nodes = [(); DEVICES].map(|()| Node::new(skew(&mut random)));
    let mut pushes: Vec<(usize, Vec<Row>)> = Vec::new();
    let mut card = CardHistory::default();
    nodes[0].store(&Card::default())?;
    exchange(&mut nodes)?;
    for step in 0..STEPS {
        let device = random.index(DEVICES);
        let other = (device + 1 + random.index(DEVICES - 1)) % DEVICES;
        let (node, mut rows) = (&mut nodes[device], Vec::new());
        let action = random.index(36);
        match action {
            0..4 => rows = history.write_note(node, random.below(3), random.index(3) == 0)?,
            6..8 if changes_title => rows = history.like(node, Some(&step.to_string()))?,
            4..8 => rows = history.like(node, None)?,
            8..10 if removes_post => {
                history.removals.extend(node.post().map(|post| post.tags.iter().cloned().collect()));
                rows = node.write(&merged::remove())?;
            }
            10..12 => {
                if random.index(4) > 0 {
                    node.store_folds()?;
                }
                node.restart();
            }
            12 => node.skew_s = skew(&mut random),
            13 => drop(node.apply(|batch| batch.drop_tombstones(None, tombstones_kept()))?),
            14 => node.drop_tombstones()?,
            15..18 if !pushes.is_empty() => {
                let (to, rows) = pushes.swap_remove(random.index(pushes.len()));
                nodes[to].receive_valid(&rows)?;
            }
            18 if random.index(3) == 0 => {
                let [auditor, other] = nodes.get_disjoint_mut([device, other]).expect("two nodes");
                auditor.audit(other)?;
            }
            19..22 => rows = card.set_field(node, random.index(2) == 0, 1 + step as u64)?,
            22..27 => rows = card.edit(node, step, &mut random)?,
            27..32 => {
                // The bandwidth decides the size of the pages.
                let (page_bytes, bytes_max) = ([1, 200, 4_096][random.index(3)], random.index(2_000));
                let [node, from] = nodes.get_disjoint_mut([device, other]).expect("two nodes");
                resume_while(node, (other, from), page_bytes, |_, bytes| bytes <= bytes_max)?;
            }
            _ => fetch(&mut nodes, other, device, [1, 3, 6, usize::MAX][random.index(4)])?,
        }
        pushes.extend((0..DEVICES).filter(|to| *to != device && !rows.is_empty()).map(|to| (to, rows.clone())));
    }
    for _ in 0..2 {
        exchange(&mut nodes)?;
    }
    audit_returns(&mut nodes)?;

    card.check(&nodes[0].get()?.expect("it was not removed"), seed);
    for node in &nodes {
        assert_eq!((node.notes(), node.post()), (nodes[0].notes(), nodes[0].post()), "seed {seed}");
        assert_eq!(node.content_hash(), nodes[0].content_hash(), "seed {seed}");
    }
    for row in all_rows(&nodes[0])?.iter().filter(|row| matches!(row.content, Content::Record(_))) {
        assert!(!history.replaced.contains(&(row.timestamp, row.sequence)), "seed {seed}: {row:?} was replaced");
    }
    for (id, was_removed) in history.notes {
        assert!(was_removed || nodes[0].notes().iter().any(|note| note.id == id), "seed {seed}: note {id} is lost");
    }
    let post = nodes[0].post();
    let tags: BTreeSet<String> = post.iter().flat_map(|post| post.tags.iter().cloned()).collect();
    assert_eq!(post.as_ref().map_or(0, |post| post.likes.value()), tags.len() as i64, "seed {seed}");
    if !removes_post {
        assert_eq!(tags, history.tags, "seed {seed}");
    }
    // Only a like that a removal has missed undoes it.
    for removed in history.removals.iter().filter(|removed| removed.is_superset(&tags)) {
        assert!(tags.is_disjoint(removed), "seed {seed}: a removed like has returned in {post:?}");
    }
    Ok(())
}
