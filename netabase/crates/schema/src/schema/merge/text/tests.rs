//! Texts without records and nodes.

mod anchored;
mod editors;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use super::contribution::{Author, Block, Place, TextContribution};
use super::edit::{Edit, apply, between, of_words, rebase};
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
        Text::read(text.into())
    }

    /// Stores a text with changes as the next write of `writer`.
    fn store(&mut self, writer: u64, text: &Text) {
        let (sequence, mut text) = (self.sequences.entry(writer).or_default(), text.clone());
        *sequence += 1;
        text.__begin_write();
        crate::schema::merge::tests::store(self.joined.get_mut(), &text, writer, *sequence);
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
            let bytes =
                crate::schema::codec::encode(&from.joined.borrow().contributions[&writer]).expect("it is valid");
            let contribution = self.joined.get_mut().decode(writer, &bytes).expect("it was encoded here");
            assert_eq!(crate::schema::codec::encode(&contribution).ok(), Some(bytes));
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
    text.set("a");
    text.push_str("b");
    text.set("");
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
    replicas[0].update(1, |text| text.set("One two three!"));
    replicas[1].update(2, |text| {
        text.remove(4..8);
        text.push_str(" four");
    });
    let text = exchange(&mut replicas);
    assert!(["One three! four", "One three four!"].contains(&text.as_str()), "{text}");
}

/// Regression: `set` replaced single characters, so "200" and "150" in place of "100" gave "250".
#[test]
fn set_replaces_whole_words_but_not_for_a_keystroke() {
    for (first, one, other, expected) in [
        ("pay 100 now", "pay 200 now", "pay 150 now", "pay 200150 now"),
        ("cat sat", "bat sat", "cats sat", "bats sat"),
        ("on Monday", "on Sunday", "on Friday", "on SundayFriday"),
        ("a cat", "a car", "a hat", "a carhat"),
        ("a wrd here", "a word here", "a wrds here", "a words here"),
        ("a worrd", "a word", "a worrd more", "a word more"),
    ] {
        let mut replicas = [Replica::default(), Replica::default()];
        replicas[0].store(0, &first.into());
        exchange(&mut replicas);
        replicas[0].update(1, |text| text.set(one));
        replicas[1].update(2, |text| text.set(other));
        assert_eq!(exchange(&mut replicas), expected);
    }
}

#[test]
fn a_text_that_changed_since_it_was_read_keeps_both_changes() {
    let [mut replica, _] = both("buy milk, bread and eggs");
    let mut read = replica.text();
    read.set("buy oat milk and eggs");
    replica.update(2, |text| text.set("Please buy milk, bread and six eggs"));
    replica.store(1, &read);
    assert_eq!(replica.text(), "Please buy oat milk and six eggs");
}

#[test]
fn a_text_that_is_stored_again_is_not_inserted_twice() {
    let [mut replica, _] = both("Dear");
    let mut text = replica.text();
    text.push_str(" Ada");
    replica.store(1, &text);
    replica.store(1, &text);
    text.push_str(", hello");
    replica.store(1, &text);
    assert_eq!(replica.text(), "Dear Ada, hello");

    // A client repeats its write at another member, which has received the first one.
    let mut replicas = both("Buy milk");
    let mut text = replicas[0].text();
    text.push_str(" now");
    replicas[0].store(1, &text);
    exchange(&mut replicas);
    replicas[1].store(2, &text);
    assert_eq!(exchange(&mut replicas), "Buy milk now");

    for [first, versions @ ..] in [
        ["one two end", "uno two end", "uno dos end"],
        ["cat sat", "cats sat", "Cats sat"],
        ["pay 100", "pay 200", "pay 200 now"],
    ] {
        let [mut replica, _] = both(first);
        let mut text = replica.text();
        for version in versions {
            text.set(version);
            replica.store(1, &text);
            assert_eq!(replica.text(), version);
        }
    }
}

#[test]
fn edits_turn_one_text_into_the_other_and_are_small() {
    let replace = |range, text: &str| Edit { range, text: text.to_owned() };
    assert_eq!(of_words("a cat sat", "a car sat"), [replace(2..5, "car")]);
    assert_eq!(between("abcdef", "XabcdefY"), [replace(0..0, "X"), replace(6..6, "Y")]);
    assert_eq!(of_words("今日は晴れ", "今日も晴れ"), [replace(6..9, "も")]);
    assert_eq!(between("größer", "größter"), [replace(6..6, "t")]);
    for seed in 0..2_000 {
        let mut random = Random::new(seed);
        let [old, new, other] = [(); 3].map(|()| any_text(&mut random));
        assert_eq!(apply(&old, &of_words(&old, &new)).as_ref(), Some(&new), "seed {seed}");
        let edits = between(&old, &new);
        assert_eq!(apply(&old, &edits).as_ref(), Some(&new), "seed {seed}: {old:?}");
        let rebased = rebase(&edits, &between(&old, &other), true);
        assert!(rebased.iter().all(|edit| other.get(edit.range.clone()).is_some()), "seed {seed}: {rebased:?}");
    }
}

/// The search for the fewest edits ends early here, and continues from there.
#[test]
fn long_texts_with_many_differences_keep_what_they_have_in_common() {
    let mut random = Random::new(1);
    let old: String = (0..3_000).map(|word| format!("{word} ")).collect();
    let new: String = old.split_inclusive(' ').map(|word| if random.index(4) == 0 { "new " } else { word }).collect();
    let edits = between(&old, &new);
    assert_eq!(apply(&old, &edits), Some(new));
    let removed: usize = edits.iter().map(|edit| edit.range.len()).sum();
    assert!((old.len() / 8..old.len() / 2).contains(&removed), "{removed} of {} bytes", old.len());
}

/// A client chooses the edits and the text to which they belong. The time must not grow with the square of their number, or
/// a few megabytes could occupy the thread that stores all writes for hours.
#[test]
fn many_edits_are_adapted_to_many_others() {
    const WORDS: usize = 50_000;
    let mut replica = Replica::default();
    replica.store(1, &Text::from("new ".repeat(WORDS)));
    let before = "old ".repeat(WORDS);
    let edits = (0..WORDS).map(|word| Edit { range: 4 * word..4 * word, text: "x".to_owned() }).collect();
    let text = Text { text: "xold ".repeat(WORDS), before: Some(before), edits, ..Text::default() };
    replica.store(2, &text);
    assert_eq!(replica.text().matches('x').count(), WORDS);
}

#[test]
fn a_text_and_its_edits_agree() {
    for seed in 0..2_000 {
        let mut random = Random::new(seed);
        let mut text = Text::unchanged(any_text(&mut random));
        for _ in 0..random.index(8) {
            let positions: Vec<usize> = (0..=text.len()).filter(|at| text.is_char_boundary(*at)).collect();
            let (from, to) = (random.index(positions.len()), random.index(positions.len()));
            text.replace(positions[from.min(to)]..positions[from.max(to)], &any_text(&mut random));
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

/// All characters are equal, so no comparison of strings could tell which ones were read. A second text has the same edits with
/// characters that all differ.
#[test]
fn a_text_that_was_read_earlier_removes_only_what_it_had() {
    for seed in 0..60 {
        let mut random = Random::new(seed);
        let (mut replicas, mut next) = ([Replica::default(), Replica::default()], 0x4e00);
        let (mut read, mut lengths) = (Vec::new(), BTreeSet::from([0]));
        for _ in 0..25 {
            read.push(replicas.each_ref().map(Replica::text));
            let mut texts = read.swap_remove(random.index(read.len()));
            read.push(replicas.each_ref().map(Replica::text));
            let at = random.index(texts[0].len() / 3 + 1);
            let (removed, inserted) = (random.index(3).min(texts[0].len() / 3 - at), 5 + random.below(70) as u32);
            let different: String = (next..next + inserted).filter_map(char::from_u32).collect();
            let (equal, writer) = ("一".repeat(inserted as usize), random.below(2));
            next += inserted;
            for ((replica, text), inserted) in replicas.iter_mut().zip(&mut texts).zip([equal, different]) {
                text.replace(3 * at..3 * (at + removed), &inserted);
                replica.store(writer, text);
            }
            let [equal, different] = replicas.each_ref().map(|replica| replica.text().len());
            assert!(equal == different && lengths.insert(equal), "seed {seed}: {equal} and {different} bytes");
        }
    }
}

/// The record was removed and created again, which replaces the contribution. Then an earlier generation of the record
/// won, in which another writer has removed characters of the old contribution.
#[test]
fn a_new_contribution_of_a_writer_is_not_affected_by_removals_from_its_old_one() {
    let mut replicas = both("removed");
    replicas[1].update(2, |text| text.set(""));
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
    replica.update(2, |text| text.set("two one 𝄞"));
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
