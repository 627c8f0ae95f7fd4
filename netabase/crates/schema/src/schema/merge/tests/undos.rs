//! Undos of random writes. In the end, each field must be as if the undone writes had never been made.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::schema::merge::{Joined, Merge, OwnWrite, Set, Text};
use crate::testing::Random;

type Inverse<F> = <<F as Merge>::Joined as Joined<F>>::Inverse;

/// One copy. Like a device, it sometimes becomes another writer.
struct Copy<F: Merge> {
    write: OwnWrite,
    joined: F::Joined,
    contributions: BTreeMap<u64, (u64, Bytes)>,
    /// The writes that it has seen, by their place in the list of all.
    seen: BTreeSet<usize>,
    steps: Vec<(usize, Inverse<F>)>,
}

/// A write as the oracle has it.
#[derive(Default)]
struct Write {
    inserted: Option<char>,
    /// The elements or letters, each with the write that has inserted it.
    removed: Vec<(char, usize)>,
    is_undone: bool,
}

impl<F: Merge> Copy<F> {
    fn new(writer: u64) -> Self {
        let write = OwnWrite { writer, sequence: 1 };
        Copy {
            write,
            joined: F::Joined::default(),
            contributions: BTreeMap::new(),
            seen: BTreeSet::new(),
            steps: Vec::new(),
        }
    }

    fn store(&mut self, mut contribution: <F::Joined as Joined<F>>::Contribution) {
        let bytes = F::Joined::encode(&mut contribution).expect("it can be encoded");
        self.contributions.insert(self.write.writer, (self.write.sequence, bytes));
        self.joined.receive(self.write.writer, contribution);
        assert!(!self.joined.refers_ahead(self.write.writer, &|writer| self.contributions[&writer].0));
        self.write.sequence += 1;
    }

    fn receive(&mut self, contributions: &BTreeMap<u64, (u64, Bytes)>) {
        for (writer, (sequence, bytes)) in contributions {
            if self.contributions.get(writer).is_none_or(|(known, _)| known < sequence) {
                let contribution = self.joined.decode(*writer, bytes).expect("it was encoded here");
                self.joined.receive(*writer, contribution);
                self.contributions.insert(*writer, (*sequence, bytes.clone()));
                self.joined.value();
            }
        }
    }
}

/// `edit` changes a value, and returns what it has inserted and removed. `elements` lists a value.
fn check<F: Merge>(
    edit: impl Fn(&mut F, &mut Random, usize) -> (Option<char>, Vec<char>),
    elements: impl Fn(&F) -> Vec<char>,
) {
    for seed in 0..400 {
        let mut random = Random::new(seed);
        let mut copies = [100, 200, 300].map(Copy::<F>::new);
        let mut writes = Vec::<Write>::new();
        for _ in 0..50 {
            let other = &copies[random.index(3)];
            let (contributions, seen) = (other.contributions.clone(), other.seen.clone());
            let copy = &mut copies[random.index(3)];
            match random.below(10) {
                0..3 => {
                    copy.receive(&contributions);
                    copy.seen.extend(seen);
                }
                3 => copy.write = OwnWrite { writer: copy.write.writer + 1, sequence: 1 },
                4 | 5 => {
                    let Some((number, inverse)) = copy.steps.pop() else { continue };
                    writes[number].is_undone = true;
                    let contribution = copy.joined.withdraw(inverse, copy.write);
                    copy.store(contribution);
                }
                choice => {
                    let mut value = copy.joined.value();
                    let (inserted, removed) = edit(&mut value, &mut random, writes.len());
                    let insertions = copy.seen.iter().filter_map(|number| Some((writes[*number].inserted?, *number)));
                    let removed = insertions.filter(|(element, _)| removed.contains(element)).collect();
                    copy.seen.insert(writes.len());
                    if choice == 6 {
                        let contribution = copy.joined.contribute(&value, copy.write);
                        copy.store(contribution);
                    } else {
                        let (contribution, inverse) = copy.joined.contribute_undoably(&value, copy.write);
                        copy.store(contribution);
                        copy.steps.push((writes.len(), inverse));
                    }
                    writes.push(Write { inserted, removed, is_undone: false });
                }
            }
        }

        let counting = || writes.iter().enumerate().filter(|(_, write)| !write.is_undone);
        let removed = BTreeSet::from_iter(counting().flat_map(|(_, write)| write.removed.clone()));
        let inserted = counting().filter_map(|(number, write)| Some((write.inserted?, number)));
        let expected = BTreeSet::from_iter(inserted.filter(|it| !removed.contains(it)).map(|(element, _)| element));

        let all = copies.each_ref().map(|copy| copy.contributions.clone());
        let mut results = BTreeSet::new();
        for mut copy in copies.into_iter().chain([Copy::new(0)]) {
            all.iter().for_each(|contributions| copy.receive(contributions));
            results.insert(elements(&copy.joined.value()));
        }
        assert_eq!(results.len(), 1, "seed {seed}");
        let mut result = results.pop_first().unwrap_or_default();
        result.sort_unstable();
        assert_eq!(result, Vec::from_iter(expected), "seed {seed}");
    }
}

#[test]
fn a_text_ends_as_without_the_undone_writes() {
    let edit = |text: &mut Text, random: &mut Random, number| {
        // Each letter has 3 bytes.
        let letters = Vec::from_iter(text.chars());
        let start = random.index(letters.len() + 1);
        let end = letters.len().min(start + random.index(3));
        let letter = ('一'..).nth(number);
        text.replace_range(3 * start..3 * end, &String::from_iter(letter));
        (letter, letters[start..end].to_vec())
    };
    check(edit, |text| text.chars().collect());
}

#[test]
fn a_set_ends_as_without_the_undone_writes() {
    let edit = |set: &mut Set<char>, random: &mut Random, _| {
        let element = ['a', 'b', 'c'][random.index(3)];
        if set.remove(&element) {
            return (None, vec![element]);
        }
        set.insert(element);
        (Some(element), Vec::new())
    };
    check(edit, |set| set.iter().copied().collect());
}

/// Returns the contribution of the writer 2, which undoes a change of the writer 1 to a value of the writer 0.
fn undone_by_another_writer<F: Merge>(first: &F, change: impl Fn(&mut F)) -> [Bytes; 2] {
    let mut copy = Copy::<F>::new(0);
    let contribution = copy.joined.contribute(first, copy.write);
    copy.store(contribution);

    let mut value = copy.joined.value();
    change(&mut value);
    copy.write.writer = 1;
    let (contribution, inverse) = copy.joined.contribute_undoably(&value, copy.write);
    copy.store(contribution);

    copy.write.writer = 2;
    let contribution = copy.joined.withdraw(inverse, copy.write);
    copy.store(contribution);
    [1, 2].map(|writer| copy.contributions[&writer].1.clone())
}

/// The fixtures of both formats.
#[test]
fn stored_undos_stay_valid() {
    let [_, text] = undone_by_another_writer(&Text::from("ab"), |text| text.remove(1..2));
    assert_eq!(text[..], [3, 0, 0, 0, 0, 0, 1, 1, 2, 0, 1, 1, 1, 1, 1, 0, 1, 1, 1, b'b', 0]);

    let set = undone_by_another_writer(&Set::from_iter([7_u8]), |set| _ = set.remove(&7));
    assert_eq!(set, [&[0, 0, 1, 2, 0, 1, 0, 1, 7, 1, 0][..], &[0, 0, 0, 1, 1, 2]]);
}
