//! Texts without records and nodes.

mod anchored;
mod editors;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use super::contribution::{Author, Block, Place, TextContribution};
use super::edit::Edit;
use super::ranges::Ranges;
use super::{JoinedText, Text, tree};
use crate::schema::merge::{Joined as _, Merge};
use crate::testing::Random;

/// A node with the contributions that it has received, each with its sequence.
#[derive(Clone, Default)]
struct Replica {
    joined: RefCell<JoinedText>,
    sequences: BTreeMap<u64, u64>,
}

impl Replica {
    fn of(contributions: impl IntoIterator<Item = (u64, TextContribution)>) -> Self {
        let mut joined = JoinedText::default();
        contributions.into_iter().for_each(|(writer, contribution)| joined.receive(writer, contribution));
        Replica { joined: joined.into(), sequences: BTreeMap::new() }
    }

    fn contributions(&self) -> BTreeMap<u64, TextContribution> {
        self.joined.borrow().contributions.clone()
    }

    /// Reads the text. It must be the same as on a node that has received only the last contributions.
    fn text(&self) -> Text {
        let text = self.joined.borrow_mut().value();
        assert_eq!(text, tree::order(&self.joined.borrow().contributions).text());
        text
    }

    /// Stores a text with changes as the next write of `writer`.
    fn store(&mut self, writer: u64, text: &Text) {
        let sequence = self.sequences.entry(writer).or_default();
        *sequence += 1;
        crate::schema::merge::tests::store(self.joined.get_mut(), text, writer, *sequence);
    }

    fn update(&mut self, writer: u64, change: impl FnOnce(&mut Text)) {
        let mut text = self.text();
        change(&mut text);
        self.store(writer, &text);
    }

    /// Receives the contribution of a writer, if it is a later one.
    fn receive(&mut self, from: &Replica, writer: u64) {
        let Some(sequence) = from.sequences.get(&writer) else { return };
        if self.sequences.get(&writer).is_none_or(|known| known < sequence) {
            self.sequences.insert(writer, *sequence);
            let bytes = from.joined.borrow().contributions[&writer].clone().encode().expect("it is valid");
            let mut contribution = self.joined.get_mut().decode(writer, &bytes).expect("it was encoded here");
            assert_eq!(contribution.encode().ok(), Some(bytes));
            self.joined.get_mut().receive(writer, contribution);
        }
    }
}

/// Lets all replicas receive everything, and returns their text.
fn exchange(replicas: &mut [Replica]) -> Text {
    for to in 0..replicas.len() {
        for from in 0..replicas.len() {
            let source = replicas[from].clone();
            source.sequences.keys().for_each(|writer| replicas[to].receive(&source, *writer));
        }
    }
    let text = replicas[0].text();
    assert!(replicas.iter().all(|replica| replica.text() == text), "the replicas differ");
    text
}

/// Two replicas with this text.
fn both(text: &str) -> [Replica; 2] {
    let mut replicas = [Replica::default(), Replica::default()];
    replicas[0].store(1, &text.into());
    exchange(&mut replicas);
    replicas
}

#[test]
fn a_text_is_used_like_a_string() {
    let mut text = Text::from("Grüße");
    text.insert(2, "-");
    text.push_str("!");
    text.remove(0..2);
    assert_eq!((text.as_str(), text.len(), text.is_empty()), ("-üße!", 7, false));
    assert_eq!((format!("{text}"), format!("{text:?}")), ("-üße!".to_owned(), r#""-üße!""#.to_owned()));
    assert!(text.starts_with('-') && text == "-üße!" && text == text.clone());
    assert!(std::panic::catch_unwind(move || text.insert(2, "within a character")).is_err());
}

#[test]
fn only_differences_are_changes() {
    let mut text = Replica::default().text();
    text.push_str("a");
    text.push_str("b");
    text.remove(0..2);
    assert!(!text.__is_changed() && !Text::default().__is_changed() && Text::from("a").__is_changed());
}

#[test]
fn text_formats_contain_only_the_text() -> Result<(), serde_json::Error> {
    let json = serde_json::to_string(&Text::from("a\nb"))?;
    assert_eq!(json, r#""a\nb""#);
    let text: Text = serde_json::from_str(&json)?;
    assert!(text == "a\nb" && !text.__is_changed(), "a record may be sent to a browser and back");
    Ok(())
}

#[test]
fn concurrent_edits_of_one_text_all_count() {
    let mut replicas = both("one two three");
    replicas[0].update(1, |text| {
        text.replace_range(0..1, "O");
        text.push_str("!");
    });
    replicas[1].update(2, |text| {
        text.remove(4..8);
        text.push_str(" four");
    });
    let text = exchange(&mut replicas);
    assert!(["One three! four", "One three four!"].contains(&text.as_str()), "{text}");
}

#[test]
fn only_edits_of_the_stored_text_fit() {
    let [mut replica, _] = both("Buy milk");
    let mut read = replica.text();
    read.insert(4, "oat ");
    assert!(replica.joined.get_mut().fits(&read));

    replica.update(2, |text| text.remove(0..4));
    assert!(!replica.joined.get_mut().fits(&read));
}

#[test]
fn a_text_and_its_edits_agree() {
    for seed in 0..2_000 {
        let mut random = Random::new(seed);
        let mut text = Text::unchanged(any_text(&mut random));
        for _ in 0..random.index(8) {
            let positions: Vec<usize> = (0..=text.len()).filter(|at| text.is_char_boundary(*at)).collect();
            let (from, to) = (random.index(positions.len()), random.index(positions.len()));
            text.replace_range(positions[from.min(to)]..positions[from.max(to)], &any_text(&mut random));
        }
        let bytes = crate::schema::codec::encode(&text).expect("it can be encoded");
        let decoded: Text = crate::schema::codec::decode(&bytes).expect("it was encoded here");
        assert_eq!((&decoded, &decoded.edits), (&text, &text.edits), "seed {seed}");
    }
}

fn any_text(random: &mut Random) -> String {
    (0..random.index(12)).map(|_| ["a", "ab", "ß", " ", "\n", "𝄞", "word"][random.index(7)]).collect()
}

/// Every inserted character is different, so the expected set of characters is known.
#[test]
fn replicas_agree_and_keep_all_characters_that_were_not_removed() {
    for seed in 0..300 {
        let mut random = Random::new(seed);
        let mut replicas = vec![Replica::default(); 3];
        let (mut next, mut expected) = ('一', BTreeSet::new());
        for _ in 0..60 {
            let index = random.index(3);
            if random.index(2) == 0 {
                let from = replicas[random.index(3)].clone();
                replicas[index].receive(&from, random.below(3));
                continue;
            }
            let mut text = replicas[index].text();
            let positions: Vec<usize> = text.char_indices().map(|(at, _)| at).chain([text.len()]).collect();
            let (from, to) = (random.index(positions.len()), random.index(positions.len()));
            if random.index(4) == 0 && from < to {
                let range = positions[from]..positions[to.min(from + 4)];
                text[range.clone()].chars().for_each(|removed| _ = expected.remove(&removed));
                text.remove(range);
            } else {
                for _ in 0..=random.index(3) {
                    text.insert(positions[from], &next.to_string());
                    expected.insert(next);
                    next = char::from_u32(next as u32 + 1).expect("the range is large");
                }
            }
            replicas[index].store(index as u64, &text);
            assert_eq!(replicas[index].text(), text, "seed {seed}: the edit had another effect");
        }
        let text = exchange(&mut replicas);
        let mut found: Vec<char> = text.chars().collect();
        found.sort_unstable();
        assert!(found.iter().eq(&expected), "seed {seed}: {found:?} instead of {expected:?}");
    }
}

#[test]
fn an_insertion_is_not_shown_before_the_text_in_which_it_was_made() {
    let mut replicas = both("one");
    replicas[1].update(2, |text| text.push_str(" two"));
    let mut third = Replica::default();
    third.receive(&replicas[1], 2);
    assert_eq!(third.text(), "");
    third.update(3, |text| text.push_str(" three"));
    let mut fourth = third.clone();
    third.receive(&replicas[0], 1);
    assert_eq!(third.text(), "one two three");
    // The first writer has replaced its contribution, so the text would wait for ever.
    fourth.joined.get_mut().exclude(1, 0);
    assert_eq!(fourth.text(), " three", "this node has only an earlier one");
    fourth.joined.get_mut().exclude(1, 2);
    assert_eq!(fourth.text(), " two three");
}

#[test]
fn removed_characters_do_not_return_while_a_contribution_is_missing() {
    let mut replicas = both("one two");
    replicas[1].update(2, |text| text.remove(0..4));
    exchange(&mut replicas);
    let mut third = replicas[1].clone();
    replicas[0].update(1, |text| text.push_str("!"));
    exchange(&mut replicas);
    replicas[1].update(2, |text| text.insert(1, "-"));
    third.receive(&replicas[1], 2);
    assert_eq!(third.text(), "t-wo");
}

/// The record was removed and created again, which replaces the contribution. Then an earlier generation of the record
/// won, in which another writer has removed characters of the old contribution.
#[test]
fn a_new_contribution_of_a_writer_is_not_affected_by_removals_from_its_old_one() {
    let mut replicas = both("removed");
    replicas[1].update(2, |text| text.remove(0..text.len()));
    replicas[0].joined = RefCell::default();
    replicas[0].store(1, &"kept".into());
    assert_eq!(exchange(&mut replicas), "kept");
}

/// Each node types its characters one by one, each time after or before the last one.
#[test]
fn texts_that_are_typed_at_the_same_place_do_not_interleave() {
    for seed in 0..100 {
        let mut random = Random::new(seed);
        let mut replicas = vec![Replica::default(); 3];
        replicas[0].store(0, &"<-->".into());
        replicas[0].update(0, |text| text.remove(2..3));
        exchange(&mut replicas);
        let words = ["abcd", "klmn", "vwxy"];
        for (index, word) in words.into_iter().enumerate() {
            let is_backward = random.index(2) == 0;
            for typed in 0..word.len() {
                let (position, letter) = if is_backward { (0, word.len() - 1 - typed) } else { (typed, typed) };
                replicas[index].update(index as u64, |text| text.insert(2 + position, &word[letter..=letter]));
            }
        }
        let text = exchange(&mut replicas);
        assert!(text.len() == 15 && words.iter().all(|word| text.contains(word)), "seed {seed}: {text}");
    }
}

/// The documentation says how much a record grows.
#[test]
fn an_edit_takes_a_few_bytes_and_removed_characters_take_none() {
    let mut replica = Replica::default();
    let mut random = Random::new(1);
    replica.store(1, &"0123456789".repeat(5).into());
    for edit in 0..1_000 {
        replica.update(1 + edit % 2, |text| {
            let position = random.index(text.len() - 10);
            text.remove(position..position + 10);
            text.insert(random.index(text.len()), "0123456789");
        });
    }
    assert_eq!(replica.text().len(), 50);
    let bytes = crate::schema::codec::encode(&replica.contributions()).expect("it can be encoded").len();
    assert!(bytes < 1_000 * 10, "{bytes} bytes");
}

#[test]
fn a_text_that_is_typed_takes_hardly_more_than_its_bytes() {
    let mut replica = Replica::default();
    for letter in "The quick brown fox jumps over the lazy dog".chars() {
        replica.update(u64::MAX, |text| text.push_str(&letter.to_string()));
    }
    let bytes = crate::schema::codec::encode(&replica.contributions()[&u64::MAX]).expect("it can be encoded").len();
    assert!(bytes < replica.text().len() + 10, "{bytes} bytes");
}

#[test]
fn a_tree_can_be_as_deep_as_the_text_is_long() {
    let block = |number: u64| Block {
        place: number.checked_sub(1).map_or(Place::Start, |last| Place::Before((0, last))),
        length: 1,
    };
    let blocks: Vec<Block> = (0..100_000).map(block).collect();
    let text = "ab".repeat(50_000);
    let contribution = TextContribution { blocks, text, ..TextContribution::default() };
    assert_eq!(Replica::of([(1, contribution)]).text(), "ba".repeat(50_000).as_str());
}

#[test]
fn contributions_with_huge_numbers_or_cycles_give_a_text() {
    let block = |place, length| Block { place, length };
    let removed = |range| std::iter::once(range).collect::<Ranges>();
    let author = Author { writer: 2, first: 0 };
    let huge = vec![block(Place::Start, 1 << 40), block(Place::After((0, u64::MAX)), u64::MAX), block(Place::Start, 1)];
    let with_itself = vec![block(Place::Before((1, u64::MAX)), u64::MAX), block(Place::After((7, 0)), 2)];
    let cycle = vec![block(Place::Start, 1), block(Place::After((0, 2)), 1), block(Place::Before((0, 1)), 1)];
    for (blocks, expected) in [(huge, "abca"), (with_itself, ""), (cycle, "aa")] {
        let hostile = TextContribution {
            first: 0,
            blocks,
            text: "abc".to_owned(),
            removed: removed(1 << 39..u64::MAX),
            others: vec![(author, removed(1..u64::MAX))],
            ..TextContribution::default()
        };
        let mut replica = Replica::of([(1, hostile.clone()), (2, hostile)]);
        let mut text = replica.text();
        assert_eq!(text, expected);
        text.push_str(" and more");
        replica.store(3, &text);
        assert_eq!(replica.text(), text);
    }
}

#[test]
fn damaged_contributions_cause_no_panic() {
    let [mut replica, _] = both("one 𝄞 two");
    replica.update(2, |text| text.replace_range(0..3, "𝄞 two"));
    for writer in [1, 2] {
        let bytes = crate::schema::codec::encode(&replica.contributions()[&writer]).expect("it can be encoded");
        for length in 0..bytes.len() {
            assert!(replica.joined.borrow().decode(writer, &bytes[..length]).is_err(), "{length} bytes");
        }
        for at in 0..bytes.len() * 8 {
            let mut damaged = bytes.clone();
            damaged[at / 8] ^= 1 << (at % 8);
            let decoded = replica.joined.borrow().decode(writer, &damaged);
            if let Ok(damaged) = decoded {
                let mut replica = replica.clone();
                replica.joined.get_mut().receive(writer, damaged);
                replica.text();
                replica.store(writer, &"x".into());
                replica.text();
            }
        }
    }
}
