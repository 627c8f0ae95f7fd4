//! Records with merged fields.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Node, fetch};
use crate::command::{Refusal, Write};
use crate::error::{Error, Result};
use crate::eventual::Basis;
use crate::eventual::local_copy::{PushOutcome, RefusedRow, page};
use crate::eventual::row::{Content, Contribution, Row, Timestamp, Vector, WriterId};
use crate::schema::merge::{JoinedFields, OwnWrite};
use crate::schema::{Catalog, Counter, Key, Record, RecordId, Set};
use crate::storage::{ChangePosition, Changes, RowsExt};
use crate::testing::Random;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
#[netabase(crate = "crate", consistency = "eventual")]
pub(super) struct Post {
    #[netabase(key)]
    pub(super) id: u64,
    #[netabase(index)]
    pub(super) text: String,
    #[netabase(merge)]
    pub(super) likes: Counter,
    #[netabase(merge)]
    pub(super) tags: Set<String>,
}

fn record() -> RecordId {
    RecordId::named(Post::NAME)
}

pub(super) fn new_post(text: &str, likes: i64) -> Post {
    let mut post = Post { id: 7, text: text.to_owned(), likes: Counter::default(), tags: Set::default() };
    post.likes.add(likes);
    post
}

pub(super) fn remove() -> Write {
    Write::Remove { record: record(), key: 7_u64.to_bytes().into() }
}

impl Node {
    pub(super) fn put(&mut self, post: &Post) -> Result<Vec<Row>> {
        self.write(&Write::Put { record: record(), value: post.__encode()?.into() })
    }

    /// Updates the post if there is one.
    pub(super) fn update(&mut self, change: impl Fn(&mut Post)) -> Result<Vec<Row>> {
        Ok(self.update_at(7, change)?.unwrap_or_default())
    }

    pub(super) fn post(&self) -> Option<Post> {
        let view = self.copy.durable_view();
        let stored = view.record(record(), &Post::__VTABLE, &7_u64.to_bytes()).expect("it can be read");
        stored.map(|(_, value)| Post::__decode(&value).expect("it is a post"))
    }

    /// Returns the text and the likes.
    pub(super) fn shown(&self) -> Option<(String, i64)> {
        self.post().map(|post| (post.text, post.likes.value()))
    }
}

pub(super) fn shown(text: &str, likes: i64) -> Option<(String, i64)> {
    Some((text.to_owned(), likes))
}

/// Fetches until all nodes have everything.
pub(super) fn exchange(nodes: &mut [Node]) -> Result<()> {
    for _ in 0..2 {
        for node in 1..nodes.len() {
            fetch(nodes, node - 1, node, usize::MAX)?;
        }
        for node in (1..nodes.len()).rev() {
            fetch(nodes, node, node - 1, usize::MAX)?;
        }
    }
    Ok(())
}

#[test]
fn concurrent_changes_to_merged_and_plain_fields_all_count() -> Result<()> {
    let mut nodes = [0, -30, 30].map(Node::new);
    nodes[0].put(&new_post("first", 1))?;
    exchange(&mut nodes)?;
    nodes[0].update(|post| post.text = "second".to_owned())?;
    nodes[1].update(|post| {
        post.likes.add(10);
        post.tags.insert("rust".to_owned());
    })?;
    let rows = nodes[2].update(|post| post.likes.add(100))?;
    assert!(matches!(&rows[..], [Row { content: Content::Contribution(_), .. }]), "the text is not written: {rows:?}");
    exchange(&mut nodes)?;
    for node in &nodes {
        assert_eq!(node.shown(), shown("second", 111));
        assert!(node.post().is_some_and(|post| post.tags.contains("rust")));
    }
    Ok(())
}

#[test]
fn a_put_and_an_insert_change_no_stored_record() -> Result<()> {
    let mut node = Node::new(0);
    node.put(&new_post("first", 3))?;
    assert_eq!(node.put(&new_post("first", 3))?, []);

    let mut batch = node.copy.begin();
    let value = Bytes::from(new_post("first", 1).__encode()?);
    let put = batch.write(&Basis::Nothing, &Write::Put { record: record(), value: value.clone() })?;
    assert!(matches!(put, Err(Refusal::WouldLose { .. })), "{put:?}");
    let insert = batch.write(&Basis::Nothing, &Write::Insert { record: record(), value })?;
    assert_eq!(insert, Err(Refusal::AlreadyExists { record: record() }));
    batch.install()?;
    assert!(node.copy.is_durable(), "nothing was installed");
    Ok(())
}

#[test]
fn a_new_record_shows_nothing_of_the_removed_one() -> Result<()> {
    let mut nodes = [0, 0].map(Node::new);
    nodes[0].put(&new_post("first", 5))?;
    exchange(&mut nodes)?;
    let mut away = Node::new(0);
    away.fetch(&nodes[0], usize::MAX)?;
    let late = away.update(|post| post.likes.add(50))?;
    nodes[0].write(&remove())?;
    exchange(&mut nodes)?;
    assert_eq!((nodes[0].post(), nodes[1].post()), (None, None));
    nodes[1].put(&new_post("again", 1))?;
    exchange(&mut nodes)?;
    assert_eq!((nodes[0].shown(), nodes[1].shown()), (shown("again", 1), shown("again", 1)));
    let mut third = Node::new(0);
    third.fetch(&nodes[0], usize::MAX)?;
    third.receive_valid(&late)?;
    assert_eq!(third.shown(), shown("again", 1));
    Ok(())
}

#[test]
fn a_later_write_than_a_concurrent_removal_brings_the_whole_record_back() -> Result<()> {
    let mut nodes = [-30, 0].map(Node::new);
    nodes[0].put(&new_post("first", 5))?;
    exchange(&mut nodes)?;
    nodes[0].write(&remove())?;
    nodes[1].update(|post| post.text = "kept".to_owned())?;
    exchange(&mut nodes)?;
    assert_eq!((nodes[0].shown(), nodes[1].shown()), (shown("kept", 5), shown("kept", 5)));
    Ok(())
}

#[test]
fn a_contribution_may_arrive_before_its_record() -> Result<()> {
    let (mut one, mut other) = (Node::new(0), Node::new(0));
    let rows = one.put(&new_post("first", 5))?;
    let [contribution, _] = &rows[..] else { panic!("{rows:?}") };
    assert_eq!(other.receive(std::slice::from_ref(contribution))?, PushOutcome::Stored);
    assert_eq!(other.post(), None);
    let mut third = Node::new(0);
    third.fetch(&other, usize::MAX)?;
    for node in [&mut other, &mut third] {
        assert_eq!(node.receive(&rows)?, PushOutcome::Stored);
        assert_eq!(node.shown(), shown("first", 5));
    }
    Ok(())
}

/// A post with a tag that is too large for a contribution.
fn large_post() -> Post {
    Post { tags: Set::from_iter(["x".repeat(5 << 20)]), ..new_post("large", 0) }
}

/// Returns everything that a node would send to an empty one.
pub(super) fn all_rows(node: &Node) -> Result<Vec<Row>> {
    Ok(page(&node.copy.durable_view(), &Vector::default(), false, (WriterId(0), 0), usize::MAX)?.rows)
}

#[test]
fn invalid_contributions_are_passed_on_but_do_not_count() -> Result<()> {
    let (mut one, mut other) = (Node::new(0), Node::new(0));
    let [contribution, _] = &one.put(&new_post("first", 5))?[..] else { panic!("two rows") };
    let Content::Contribution(Contribution { generation, changes }) = &contribution.content else {
        panic!("{contribution:?}")
    };
    let invalid = [Bytes::new(), changes.slice(1..), vec![255; 100].into()];
    for (changes, writer) in invalid.into_iter().zip(1..) {
        let timestamp = Timestamp { writer: WriterId(writer), ..Timestamp::default() };
        let content = Content::Contribution(Contribution { generation: *generation, changes });
        let row = Row { timestamp, sequence: 1, content, ..contribution.clone() };
        assert_eq!(one.receive(std::slice::from_ref(&row))?, PushOutcome::Stored);
    }
    one.update(|post| post.likes.add(1))?;
    other.fetch(&one, usize::MAX)?;
    assert_eq!((one.shown(), other.shown()), (shown("first", 6), shown("first", 6)));
    assert_eq!(all_rows(&other)?, all_rows(&one)?);
    Ok(())
}

/// Another program may have stored them, if its record type has no merged fields or other ones.
#[test]
fn rows_for_other_merged_fields_are_passed_on_and_can_be_replaced() -> Result<()> {
    let mut one = Node::new(0);
    let rows = one.put(&new_post("first", 5))?;
    let [contribution, plain] = &rows[..] else { panic!("{rows:?}") };
    let Content::PlainFields { generation, value } = &plain.content else { panic!("{plain:?}") };
    let damaged = Content::PlainFields { generation: *generation, value: "not a post".into() };
    let note = RecordId::named(super::Note::NAME);
    for wrong in [
        Row { record: note, ..contribution.clone() },
        Row { sequence: 1, content: Content::Record(value.clone()), ..plain.clone() },
        Row { sequence: 1, content: damaged, ..plain.clone() },
        Row { record: note, sequence: 1, ..plain.clone() },
    ] {
        let mut nodes = [0, 0].map(Node::new);
        assert_eq!(nodes[0].receive(std::slice::from_ref(&wrong))?, PushOutcome::Stored);
        exchange(&mut nodes)?;
        assert_eq!(all_rows(&nodes[1])?, [wrong]);
        assert_eq!((nodes[1].post(), nodes[1].notes()), (None, vec![]));
    }
    Ok(())
}

/// Contributions have no version, so a new program could not read those of an old one.
#[test]
fn a_later_version_has_the_same_merged_fields() -> Result<()> {
    #[derive(Clone, Debug, Serialize, Deserialize, crate::NetabaseSchema)]
    #[netabase(crate = "crate", name = "post", version = 2, from = Post, consistency = "eventual")]
    struct PlainPost {
        #[netabase(key)]
        id: u64,
    }

    impl From<Post> for PlainPost {
        fn from(Post { id, .. }: Post) -> Self {
            PlainPost { id }
        }
    }

    let refused = Catalog::of::<PlainPost>()?.only_eventual().map(drop);
    let Err(Error::Configuration { reason, .. }) = refused else { panic!("{refused:?}") };
    assert!(reason.contains("give the new record type another `name`"), "{reason}");
    Ok(())
}

#[test]
fn a_contribution_that_is_too_large_is_refused() -> Result<()> {
    let mut node = Node::new(0);
    let rows = node.put(&new_post("first", 5))?;
    let Content::Contribution(valid) = &rows[0].content else { panic!("{rows:?}") };
    let fields = Post::__VTABLE.merged.expect("there are two");
    let large = JoinedFields::new(fields).contribute(&large_post().__encode()?, OwnWrite { writer: 1, sequence: 1 });
    let changes = large.expect("it is valid").expect("there is a tag");
    let content = Content::Contribution(Contribution { changes, ..valid.clone() });
    for record in [record(), RecordId::named("unknown")] {
        let refused = Node::new(0).receive(&[Row { record, content: content.clone(), ..rows[0].clone() }])?;
        assert!(matches!(refused, PushOutcome::Refused(RefusedRow::Invalid(_))), "{refused:?}");
    }
    Ok(())
}

#[test]
fn a_node_refuses_its_own_contribution_if_others_would() -> Result<()> {
    let mut node = Node::new(0);
    let mut batch = node.copy.begin();
    let outcome =
        batch.write(&Basis::Nothing, &Write::Put { record: record(), value: large_post().__encode()?.into() })?;
    assert!(matches!(outcome, Err(Refusal::Undecodable { .. })));
    batch.install()?;
    assert!(node.copy.is_durable(), "nothing was installed");
    Ok(())
}

#[test]
fn copies_agree_after_any_order_of_messages() -> Result<()> {
    for seed in super::seeds(100) {
        run(seed)?;
    }
    Ok(())
}

/// With an odd seed, posts are also removed and disks lost. Without that, every like must count.
fn run(seed: u64) -> Result<()> {
    let (mut random, is_removing) = (Random::new(seed), seed % 2 == 1);
    let mut nodes: Vec<Node> = [0, -25, 25].map(Node::new).into();
    let mut pushes: Vec<(usize, Vec<Row>)> = Vec::new();
    let mut likes = 0;
    for step in 0..100 {
        let index = random.index(nodes.len());
        let node = &mut nodes[index];
        let (amount, tag) = (random.below(9) as i64 - 2, format!("tag {}", random.below(4)));
        let mut rows = Vec::new();
        match random.index(16) {
            0 if node.post().is_none() => {
                rows = node.put(&new_post(&format!("put {step}"), amount))?;
                likes += amount;
            }
            0..4 => {
                rows = node.update(|post| post.likes.add(amount))?;
                likes += if rows.is_empty() { 0 } else { amount };
            }
            4 => rows = node.update(|post| post.text = format!("update {step}"))?,
            5 => rows = node.update(|post| _ = post.tags.insert(tag.clone()))?,
            6 => rows = node.update(|post| _ = post.tags.remove(&tag))?,
            7 if is_removing => rows = node.write(&remove())?,
            8 if is_removing && random.index(4) == 0 => *node = Node::new(node.skew_s),
            9 => node.restart(),
            10 if !pushes.is_empty() => drop(pushes.swap_remove(random.index(pushes.len()))),
            11..14 if !pushes.is_empty() => {
                let (to, rows) = pushes.swap_remove(random.index(pushes.len()));
                nodes[to].receive_valid(&rows)?;
            }
            _ => fetch(&mut nodes, (index + 1 + random.index(2)) % 3, index, random.index(6))?,
        }
        pushes.extend((0..3).filter(|to| *to != index && !rows.is_empty()).map(|to| (to, rows.clone())));
    }
    exchange(&mut nodes)?;
    for node in &nodes[1..] {
        assert_eq!(node.post(), nodes[0].post(), "seed {seed}");
        assert_eq!(node.content_hash(), nodes[0].content_hash(), "seed {seed}");
    }
    if !is_removing {
        assert_eq!(nodes[0].shown().map_or(0, |(_, likes)| likes), likes, "seed {seed}");
    }
    Ok(())
}

#[test]
fn a_record_above_the_limit_keeps_all_changes_and_cannot_grow() -> Result<()> {
    let mut nodes = [0, 0, 0].map(Node::new);
    nodes[0].put(&new_post("large", 0))?;
    exchange(&mut nodes)?;
    for (node, letter) in nodes.iter_mut().zip(["a", "b", "c"]) {
        node.update(|post| _ = post.tags.insert(letter.repeat(3 << 20)))?;
    }
    exchange(&mut nodes)?;
    let posts = nodes.each_ref().map(|node| node.post().expect("it was not removed"));
    assert!(posts.iter().all(|post| post.tags.len() == 3 && *post == posts[0]), "each write has returned `Ok`");

    let view = nodes[0].copy.durable_view();
    let (_, stored) = view.record(record(), &Post::__VTABLE, &7_u64.to_bytes())?.expect("it was not removed");
    let mut larger = Post::__decode(&stored)?;
    larger.tags.insert("more".to_owned());
    let write = Write::Put { record: record(), value: larger.__encode()?.into() };
    let (outcome, rows) = nodes[0].apply(|batch| batch.write(&Basis::Stored(stored), &write))?;
    assert!(matches!(outcome, Err(Refusal::Undecodable { .. })) && rows.is_empty(), "{outcome:?}");

    nodes[0].update(|post| _ = post.tags.remove(&"a".repeat(3 << 20)))?;
    nodes[0].update(|post| _ = post.tags.insert("more".to_owned()))?;
    assert_eq!(nodes[0].post().map(|post| post.tags.len()), Some(3));
    Ok(())
}

/// Regression: a page with many contributions joined their record once for each of them.
#[test]
fn a_record_is_joined_once_per_batch() -> Result<()> {
    const WRITERS: usize = 50;
    let (mut one, mut other) = (Node::new(0), Node::new(0));
    let first = one.put(&new_post("first", 1))?[0].timestamp.writer;
    for _ in 1..WRITERS {
        one.restart();
        one.update(|post| post.likes.add(1))?;
    }
    let mut rows = all_rows(&one)?;
    assert_eq!(rows.len(), WRITERS + 1, "a contribution of each writer, and the plain fields");
    // The record exists before most contributions arrive.
    rows.sort_by_key(|row| row.timestamp.writer != first);
    other.receive_valid(&rows)?;
    assert_eq!(other.shown(), shown("first", WRITERS as i64));
    let view = other.copy.durable_view();
    let Changes::Page { changes, .. } = view.changes(ChangePosition::start_of(1), usize::MAX)? else {
        panic!("no change is missing");
    };
    assert_eq!(changes.len(), 1, "each join changes the record: {changes:?}");
    Ok(())
}

/// Regression: the contributions of earlier starts keep what a later one has removed. Above 8 MiB, some were ignored: the
/// counter was too low, and removed elements were back.
#[test]
fn all_starts_count_however_much_they_have_removed() -> Result<()> {
    let mut node = Node::new(0);
    node.put(&new_post("first", 0))?;
    let tag = |start: i64| start.to_string().repeat(1 << 20);
    for start in 1..=7 {
        node.restart();
        node.update(|post| {
            post.tags.remove(&tag(start - 1));
            post.tags.insert(tag(start));
            post.likes.add(1);
        })?;
        let post = node.post().expect("it was not removed");
        assert!(post.likes.value() == start && post.tags.iter().eq([&tag(start)]), "start {start}");
    }
    Ok(())
}
