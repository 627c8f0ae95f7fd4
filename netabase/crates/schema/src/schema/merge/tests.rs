//! The merged types without records and nodes.

mod undos;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Counter, Joined, JoinedFields, Merge, OwnWrite, Set, plain, update};
use crate::NetabaseSchema;
use crate::error::Result;
use crate::schema::{Catalog, Record};
use crate::testing::Random;

/// Returns the value that writers with these changes produce together.
fn merged<F: Merge>(changes: impl IntoIterator<Item = F>) -> F {
    let mut joined = F::Joined::default();
    for (writer, changed) in (0..).zip(changes) {
        store(&mut joined, &changed, writer, 1);
    }
    joined.value()
}

/// Stores a value with changes, and returns the encoded contribution.
pub(super) fn store<F: Merge>(joined: &mut F::Joined, written: &F, writer: u64, sequence: u64) -> Bytes {
    let mut contribution = joined.contribute(written, OwnWrite { writer, sequence });
    let encoded = F::Joined::encode(&mut contribution).expect("it can be encoded");
    assert!(super::encode(&contribution).is_ok_and(|it| encoded.starts_with(&it)), "ad177f5b has these bytes");
    joined.receive(writer, contribution);
    encoded
}

fn counter(amounts: &[i64]) -> Counter {
    let mut counter = Counter::default();
    amounts.iter().for_each(|amount| counter.add(*amount));
    counter
}

#[test]
fn a_counter_sums_up_the_changes_of_all_writers() {
    assert_eq!(merged([counter(&[3, 4]), counter(&[]), counter(&[-9])]).value(), -2);
    assert_eq!(counter(&[i64::MAX, 1]).value(), i64::MAX);
    assert_eq!(merged([counter(&[i64::MAX]), counter(&[i64::MAX]), counter(&[-5])]).value(), i64::MAX);
    assert_eq!(merged([counter(&[i64::MIN]), counter(&[i64::MIN]), counter(&[i64::MAX])]).value(), i64::MIN);
}

#[test]
fn a_set_is_used_like_a_btree_set() {
    let mut tags = Set::default();
    assert!(tags.is_empty() && tags.insert("b".to_owned()) && tags.insert("a".to_owned()));
    assert!(!tags.insert("a".to_owned()) && tags.contains("a") && !tags.contains("c"));
    assert!(tags.remove("b") && !tags.remove("b"));
    assert_eq!((tags.len(), tags.iter().next().map(String::as_str)), (1, Some("a")));
    assert_eq!(format!("{tags:?}"), r#"{"a"}"#);
}

#[test]
fn text_formats_contain_only_the_value() -> std::result::Result<(), serde_json::Error> {
    let mut tags = Set::default();
    tags.insert(7);
    let text = serde_json::to_string(&(counter(&[3]), tags))?;
    assert_eq!(text, "[3,[7]]");
    let (likes, tags): (Counter, Set<u8>) = serde_json::from_str(&text)?;
    assert_eq!((likes.value(), tags.contains(&7)), (3, true));
    assert!(!likes.__is_changed() && !tags.__is_changed(), "a record may be sent to a browser and back");
    assert_eq!(merged([Counter::from(3)]).value(), 3);
    Ok(())
}

/// A node with the contributions that it has received, each with its sequence.
#[derive(Default)]
struct Replica {
    joined: <Set<u8> as Merge>::Joined,
    contributions: Contributions,
}

type Contributions = BTreeMap<u64, (u64, Bytes)>;

/// An insertion: its element, writer and sequence.
type Insertion = (u8, u64, u64);

/// The expected elements: those with an insertion that no removal has seen.
#[derive(Default)]
struct Oracle {
    inserted: BTreeSet<Insertion>,
    removed: BTreeSet<Insertion>,
}

#[test]
fn a_set_has_the_elements_with_an_insertion_that_no_removal_has_seen() {
    for seed in 0..300 {
        let mut random = Random::new(seed);
        let mut replicas: [Replica; 3] = Default::default();
        let mut oracle = Oracle::default();
        for _ in 0..60 {
            let writer = random.below(3);
            let from = replicas[random.index(3)].contributions.clone();
            let replica = &mut replicas[writer as usize];
            if random.index(2) == 0 {
                replica.receive(&from, random.below(3));
                continue;
            }
            let (mut set, element) = (replica.joined.value(), random.below(4 + seed % 2 * 20) as u8);
            let sequence = replica.contributions.get(&writer).map_or(1, |(last, _)| last + 1);
            if random.index(2) == 0 {
                set.insert(element);
                oracle.inserted.insert((element, writer, sequence));
            } else if set.remove(&element) {
                let seen = |(inserted, by, at): &&Insertion| {
                    *inserted == element && replica.contributions.get(by).is_some_and(|(known, _)| at <= known)
                };
                oracle.removed.extend(oracle.inserted.iter().filter(seen));
            }
            replica.contributions.insert(writer, (sequence, store(&mut replica.joined, &set, writer, sequence)));
        }
        let all = replicas.each_ref().map(|replica| replica.contributions.clone());
        let expected: BTreeSet<u8> =
            oracle.inserted.difference(&oracle.removed).map(|(element, ..)| *element).collect();
        for mut replica in replicas.into_iter().chain([Replica::default()]) {
            (0..).zip(&all).for_each(|(writer, from)| replica.receive(from, writer));
            assert!(replica.joined.value().iter().eq(&expected), "seed {seed}: expected {expected:?}");
        }
    }
}

impl Replica {
    /// Receives the contribution of a writer, if it is a later one.
    fn receive(&mut self, from: &Contributions, writer: u64) {
        let is_later =
            |(sequence, _): &&(u64, Bytes)| self.contributions.get(&writer).is_none_or(|it| it.0 < *sequence);
        if let Some(later) = from.get(&writer).filter(is_later) {
            self.joined.receive(writer, super::parts::decode(&later.1).expect("it was encoded here"));
            self.contributions.insert(writer, later.clone());
        }
    }
}

#[test]
fn the_size_of_a_set_does_not_grow_with_the_number_of_changes() {
    let mut joined = <Set<u64> as Merge>::Joined::default();
    for sequence in 1..1_000 {
        let inserted = store(&mut joined, &Set::from_iter([sequence]), 1, sequence);
        let mut set = joined.value();
        assert!(set.remove(&sequence));
        let bytes = inserted.len() + store(&mut joined, &set, 2, sequence).len();
        assert!(bytes < 50 && joined.value().is_empty(), "{bytes}");
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(crate = "crate", consistency = "eventual")]
struct Post {
    #[netabase(key)]
    id: u64,
    labels: std::collections::HashMap<u64, u64>,
    #[netabase(merge)]
    likes: Counter,
    text: String,
    #[netabase(merge)]
    tags: Set<String>,
}

fn post() -> Post {
    let labels = (0..100).map(|label| (label, label)).collect();
    let mut post = Post { id: 7, labels, likes: counter(&[3]), text: "Hello".to_owned(), tags: Set::default() };
    post.tags.insert("rust".to_owned());
    post
}

#[test]
fn a_record_keeps_its_changes_until_they_are_stored() -> Result<()> {
    let fields = Post::__VTABLE.merged.expect("there are two");
    let mut value = Bytes::from(post().__encode()?);
    let decoded = Post::__decode(&value)?;
    assert_eq!(decoded, post());
    assert!(decoded.likes.__is_changed() && decoded.tags.__is_changed());

    let contribution =
        JoinedFields::new(fields).contribute(&value, OwnWrite { writer: 1, sequence: 1 }).expect("it is valid");
    let mut joined = JoinedFields::new(fields);
    assert!(joined.receive(1, &contribution.expect("there are changes")));
    value = joined.value(&plain(&value).expect("it has plain fields")).expect("it is valid");
    assert_eq!(Post::__decode(&value)?, post());
    assert_eq!(
        joined.contribute(&value, OwnWrite { writer: 1, sequence: 2 }),
        Ok(None),
        "a stored record has no changes"
    );
    Ok(())
}

#[test]
fn an_update_of_a_merged_field_keeps_the_bytes_of_the_others() -> Result<()> {
    let mut post = post();
    super::value::forget_changes(&mut post);
    let stored = Bytes::from(post.__encode()?);
    let encode = |post: &Post| Ok(post.__encode()?.into());
    let change = |mut post: Post| {
        post.likes.add(1);
        Ok(post)
    };
    let super::value::Update { record: updated, value } = update(&stored, change, encode)?;
    assert_eq!(plain(&value), plain(&stored));
    assert_eq!(Post::__decode(&value)?.likes.value(), 4);
    assert!(!updated.likes.__is_changed(), "the caller can store it again");
    let change = |post: Post| Ok(Post { text: "Bye".to_owned(), ..post });
    assert_ne!(plain(&update(&stored, change, encode)?.value), plain(&stored));
    Ok(())
}

#[test]
fn damaged_values_and_contributions_are_errors() -> Result<()> {
    let fields = Post::__VTABLE.merged.expect("there are two");
    let value = post().__encode()?;
    for length in 0..value.len() {
        assert!(Post::__decode(&value[..length]).is_err(), "{length} bytes");
        let _ = JoinedFields::new(fields).contribute(&value[..length], OwnWrite { writer: 1, sequence: 1 });
    }
    let mut joined = JoinedFields::new(fields);
    let contribution = joined.contribute(&value, OwnWrite { writer: 1, sequence: 1 }).expect("it is valid");
    let contribution = contribution.expect("there are changes");
    for length in 0..contribution.len() {
        assert!(joined.receive(1, &contribution) && !joined.receive(1, &contribution[..length]), "{length} bytes");
        assert_eq!(joined.value(&[1]), JoinedFields::new(fields).value(&[1]));
    }
    Ok(())
}

/// Compares by a number, and panics for one of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Fragile(u8);

impl PartialOrd for Fragile {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Fragile {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        assert!(self.0 != 13 && other.0 != 13, "a bug of the user");
        self.0.cmp(&other.0)
    }
}

#[test]
fn a_panic_of_the_users_code_is_an_error() {
    let new_fields = || vec![<Set<Fragile> as Merge>::__new()];
    let inserted = BTreeMap::from([(1_u8, 1_u64), (13, 1)]);
    let part = super::encode(&(inserted, BTreeMap::<u64, u64>::new())).expect("it can be encoded");
    assert!(!JoinedFields::new(new_fields).receive(1, &super::encode(&vec![part]).expect("it can be encoded")));
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(crate = "crate", consistency = "eventual")]
struct Hidden {
    #[netabase(key)]
    id: u64,
    #[netabase(merge)]
    likes: Counter,
    likes_by_day: Vec<Counter>,
}

#[test]
fn a_merged_type_within_another_type_is_refused() {
    assert!(Catalog::of::<Post>().is_ok());
    let error = Catalog::of::<Hidden>().expect_err("`likes_by_day` would lose changes").to_string();
    assert!(error.contains("`#[netabase(merge)]`"), "{error}");
}

#[test]
fn a_merged_field_has_another_fingerprint_than_a_plain_one() -> Result<()> {
    mod plain {
        use super::*;

        #[derive(Clone, Serialize, Deserialize)]
        pub(super) struct Binary {
            value: i64,
            added: i64,
        }

        #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
        #[netabase(crate = "crate", consistency = "eventual")]
        pub(super) struct Likes {
            #[netabase(key)]
            id: u64,
            likes: Binary,
        }
    }

    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(crate = "crate", consistency = "eventual")]
    struct Likes {
        #[netabase(key)]
        id: u64,
        #[netabase(merge)]
        likes: Counter,
    }
    assert_ne!(Catalog::of::<Likes>()?.fingerprint(), Catalog::of::<plain::Likes>()?.fingerprint());
    Ok(())
}

/// Regression: the join compared each writer with all others, which takes minutes here.
#[test]
fn a_set_with_many_writers_is_joined() {
    const WRITERS: u64 = 50_000;
    let mut joined = <Set<u64> as Merge>::Joined::default();
    for writer in 1..=WRITERS {
        let removed = BTreeMap::from([(writer - 1, BTreeMap::from([(writer - 1, 1_u64)]))]);
        let encoded = super::encode(&(BTreeMap::from([(writer, 1_u64)]), removed)).expect("it can be encoded");
        joined.receive(writer, super::parts::decode(&encoded).expect("it has the same fields"));
    }
    assert!(joined.value().iter().eq([&WRITERS]));
}
