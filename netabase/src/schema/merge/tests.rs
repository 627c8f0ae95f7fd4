//! The merged types without records and nodes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Contributions, Counter, Merge, Set, contribute, join, plain, update};
use crate::NetabaseSchema;
use crate::error::Result;
use crate::schema::{Catalog, Record};
use crate::testing::Random;

/// Returns the value that writers with these changes produce together.
fn merged<F: Merge>(changes: impl IntoIterator<Item = F>) -> F {
    let mut contributions = BTreeMap::new();
    for (writer, changed) in (0..).zip(changes) {
        changed.__contribute(&mut contributions, writer, 1);
    }
    F::__join(&contributions)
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
#[derive(Clone, Default)]
struct Replica {
    contributions: BTreeMap<u64, <Set<u8> as Merge>::Contribution>,
    sequences: BTreeMap<u64, u64>,
}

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
        let mut replicas = vec![Replica::default(); 3];
        let mut oracle = Oracle::default();
        for _ in 0..60 {
            let writer = random.below(3);
            let from = replicas[random.index(3)].clone();
            let replica = &mut replicas[writer as usize];
            if random.index(2) == 0 {
                replica.receive(&from, random.below(3));
                continue;
            }
            let mut set = Set::<u8>::__join(&replica.contributions);
            let (element, sequence) = (random.below(4) as u8, replica.sequences.get(&writer).unwrap_or(&0) + 1);
            if random.index(2) == 0 {
                set.insert(element);
                oracle.inserted.insert((element, writer, sequence));
            } else if set.remove(&element) {
                let seen = |(inserted, by, at): &&Insertion| {
                    *inserted == element && replica.sequences.get(by).is_some_and(|known| at <= known)
                };
                oracle.removed.extend(oracle.inserted.iter().filter(seen));
            }
            set.__contribute(&mut replica.contributions, writer, sequence);
            replica.sequences.insert(writer, sequence);
        }
        let mut all = Replica::default();
        for (writer, replica) in (0..).zip(&replicas) {
            all.receive(replica, writer);
        }
        let expected: BTreeSet<u8> =
            oracle.inserted.difference(&oracle.removed).map(|(element, ..)| *element).collect();
        assert!(Set::__join(&all.contributions).iter().eq(&expected), "seed {seed}: expected {expected:?}");
    }
}

impl Replica {
    /// Receives the contribution of a writer, if it is a later one.
    fn receive(&mut self, from: &Replica, writer: u64) {
        let Some(sequence) = from.sequences.get(&writer) else { return };
        if self.sequences.get(&writer).is_none_or(|known| known < sequence) {
            self.sequences.insert(writer, *sequence);
            self.contributions.insert(writer, from.contributions[&writer].clone());
        }
    }
}

#[test]
fn the_size_of_a_set_does_not_grow_with_the_number_of_changes() {
    let mut contributions = BTreeMap::new();
    for sequence in 1..1_000 {
        let mut set = Set::<u64>::__join(&contributions);
        set.insert(sequence);
        set.__contribute(&mut contributions, 1, sequence);
        let mut set = Set::<u64>::__join(&contributions);
        assert!(set.remove(&sequence));
        set.__contribute(&mut contributions, 2, sequence);
    }
    assert!(Set::<u64>::__join(&contributions).is_empty());
    let bytes = super::encode(&contributions).expect("it can be encoded").len();
    assert!(bytes < 50, "{bytes}");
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
    let mut decoded = Post::__decode(&value)?;
    assert_eq!(decoded, post());
    assert!(decoded.__merged_fields().iter().all(|field| field.is_changed()));

    let contribution = contribute(fields, &value, &Contributions::new(), (1, 1)).expect("it is valid");
    let contributions = Contributions::from([(1, contribution.expect("there are changes"))]);
    value = join(fields, &plain(&value).expect("it has plain fields"), &contributions).expect("it is valid");
    assert_eq!(Post::__decode(&value)?, post());
    assert_eq!(contribute(fields, &value, &contributions, (1, 2)), Ok(None), "a stored record has no changes");
    Ok(())
}

#[test]
fn an_update_of_a_merged_field_keeps_the_bytes_of_the_others() -> Result<()> {
    let stored = Bytes::from(post().__encode()?);
    let encode = |post: &Post| Ok(post.__encode()?.into());
    let change = |mut post: Post| {
        post.likes.add(1);
        Ok(post)
    };
    let (mut updated, value) = update(&stored, change, encode)?;
    assert_eq!(plain(&value), plain(&stored));
    assert_eq!(Post::__decode(&value)?.likes.value(), 4);
    assert!(!updated.__merged_fields().iter().any(|field| field.is_changed()), "the caller can store it again");
    let change = |post: Post| Ok(Post { text: "Bye".to_owned(), ..post });
    assert_ne!(plain(&update(&stored, change, encode)?.1), plain(&stored));
    Ok(())
}

#[test]
fn damaged_values_and_contributions_are_errors() -> Result<()> {
    let fields = Post::__VTABLE.merged.expect("there are two");
    let value = post().__encode()?;
    for length in 0..value.len() {
        assert!(Post::__decode(&value[..length]).is_err(), "{length} bytes");
        let _ = contribute(fields, &value[..length], &Contributions::new(), (1, 1));
    }
    let contribution = contribute(fields, &value, &Contributions::new(), (1, 1)).expect("it is valid");
    let contribution = contribution.expect("there are changes");
    for length in 0..contribution.len() {
        let damaged = Contributions::from([(1, contribution.slice(..length))]);
        assert!(join(fields, &[1], &damaged).is_err(), "{length} bytes");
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
    let contributions = Contributions::from([(1, super::encode(&vec![part]).expect("it can be encoded"))]);
    assert_eq!(join(new_fields, &[1], &contributions), Err("merging the fields panicked".to_owned()));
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
    let mut contributions = std::collections::BTreeMap::new();
    for writer in 1..=WRITERS {
        let mut last: std::collections::BTreeMap<_, _> =
            contributions.remove_entry(&(writer - 1)).into_iter().collect();
        let mut set = Set::<u64>::__join(&last);
        set.remove(&(writer - 1));
        set.insert(writer);
        set.__contribute(&mut last, writer, 1);
        contributions.extend(last);
    }
    assert!(Set::__join(&contributions).iter().eq([&WRITERS]));
}
