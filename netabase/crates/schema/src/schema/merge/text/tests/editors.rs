//! Editors with their drafts, while members lag and lose answers.

use std::collections::BTreeSet;

use super::{Edit, Replica, both, exchange};
use crate::schema::merge::{AnchoredEdits, Character, Draft, IdentifiedText, Joined as _, OwnWrite, SentKeys};
use crate::testing::Random;

fn store(member: &mut Replica, writer: u64, edits: &AnchoredEdits) -> Option<Character> {
    let sequence = member.sequences.get(&writer).map_or(1, |last| last + 1);
    let (contribution, first) = member.joined.get_mut().contribute_anchored(edits, OwnWrite { writer, sequence })?;
    member.sequences.insert(writer, sequence);
    member.joined.get_mut().receive(writer, contribution);
    Some(first)
}

struct Editor {
    stored: IdentifiedText,
    sent: SentKeys,
}

impl Editor {
    fn open(member: &mut Replica) -> Self {
        Editor { stored: member.joined.get_mut().identified(), sent: SentKeys::new(7) }
    }

    /// The editor gets no answer.
    fn send(&mut self, member: &mut Replica, writer: u64, edits: &[Edit], doubts: u8) -> Option<Character> {
        let mut anchored = self.stored.anchor(edits, None).expect("the edits fit");
        anchored.label = Some(self.sent.label(doubts, edits));
        store(member, writer, &anchored)
    }

    fn save(&mut self, member: &mut Replica, writer: u64, edits: &[Edit], doubts: u8) {
        let known = member.joined.get_mut().known_characters();
        if let Some((label, typed)) = self.sent.to_retype(&self.stored, &known) {
            let mut anchored = self.stored.anchor(&typed, Some(&known)).expect("the edits fit");
            anchored.label = Some(label.clone());
            let first = store(member, writer, &anchored).expect("the member has the neighbours");
            self.sent.on_retyped(&label, &typed, first, &known);
            self.stored.on_saved(&typed, Some(first));
        }

        let first = self.send(member, writer, edits, doubts);
        assert!(first.is_some(), "the member has all keys");
        self.sent.on_saved(&self.sent.label(doubts, edits), edits, first);
        self.stored.on_saved(edits, first);
    }
}

/// Regression: keys doubled or changed their place if their member had crashed before it passed them on.
#[test]
fn keys_count_once_and_in_place_whichever_member_has_them() {
    for seed in 0..300 {
        let mut random = Random::new(seed);
        let mut members = both("ab");
        let mut editor = Editor::open(&mut members[0]);
        // Each of them has 1 byte.
        for key in 'A'..='Z' {
            let start = random.index(editor.stored.as_str().len() + 1);
            let edits = [Edit { range: start..start, text: key.into() }];

            let doubts = random.index(3) as u8;
            for attempt in 0..doubts {
                let member = random.index(2);
                editor.send(&mut members[member], 1 + member as u64, &edits, attempt);
            }
            let member = random.index(2);
            editor.save(&mut members[member], 1 + member as u64, &edits, doubts);

            if key == 'Z' || random.happens(200) {
                assert_eq!(exchange(&mut members), editor.stored.as_str(), "seed {seed}");
            }
        }
    }
}

/// The fixture of their format.
#[test]
fn stored_labels_stay_valid() {
    let mut member = Replica::default();
    let mut editor = Editor::open(&mut member);
    editor.save(&mut member, 1, &[Edit { range: 0..0, text: "ab".into() }], 0);

    let stored = member.contributions().remove(&1).expect("it has saved").encode().expect("it is valid");
    let text = [1, 1, 0, 2, 2, b'a', b'b', 0, 0, 0, 0, 0, 0];
    let label = [1, 253, 111, 50, 135, 205, 19, 215, 225, 215, 253, 255, 255, 255, 255, 255, 255, 255, 255, 1, 0, 0, 2];
    assert_eq!(stored, [&text[..], &label].concat());
}

struct Typist {
    draft: Draft,
    stored: IdentifiedText,
    shown: String,
    deleted: BTreeSet<char>,
    must_read: bool,
}

impl Typist {
    /// Each character has 3 bytes.
    fn type_key(&mut self, random: &mut Random, key: char) {
        let start = 3 * random.index(self.shown.len() / 3 + 1);
        let range = start..self.shown.len().min(start + 3 * random.index(3));
        self.deleted.extend(self.shown[range.clone()].chars());

        let edit = Edit { range, text: String::from_iter(random.happens(800).then_some(key)) };
        self.draft.edit(&edit, false);
        self.shown.replace_range(edit.range, &edit.text);
    }

    fn save(&mut self, node: &mut Replica, writer: u64) {
        if self.must_read {
            self.read(node);
        }
        let edits = self.draft.begin_save().edits;
        let first = store(node, writer, &self.stored.anchor(&edits, None).expect("the edits fit"));
        self.stored.on_saved(&edits, first);
        self.draft.end_save(&[]);
        self.must_read = !edits.is_empty();
    }

    fn read(&mut self, node: &mut Replica) {
        let newer = node.joined.get_mut().identified();
        self.draft.receive(&self.stored.edits_to(&newer));
        self.stored = newer;
        self.must_read = false;
    }

    fn take_news(&mut self) {
        for Edit { range, text } in self.draft.take_news().into_iter().rev() {
            self.shown.replace_range(range, &text);
        }
    }
}

/// Regression: after a save at several places, the next keys could get another place, and a deleted character could return.
#[test]
fn keys_keep_their_order_however_late_an_app_takes_the_edits_of_others() {
    let shared = |text: &str, other: &str| String::from_iter(text.chars().filter(|it| other.contains(*it)));
    for seed in 0..300 {
        let mut random = Random::new(seed);
        let [mut node, _] = both("");
        let mut typists = [(); 3].map(|()| Typist {
            draft: Draft::new(""),
            stored: IdentifiedText::default(),
            shown: String::new(),
            deleted: BTreeSet::new(),
            must_read: false,
        });

        for key in ('一'..).take(120) {
            let typist = &mut typists[random.index(3)];
            match random.index(10) {
                0 => typist.read(&mut node),
                1 => typist.take_news(),
                2 | 3 => {
                    typist.save(&mut node, 1 + random.index(2) as u64);
                    let stored = node.text();
                    assert_eq!(shared(&typist.shown, &stored), shared(&stored, &typist.shown), "seed {seed}");
                    assert!(!stored.contains(|it| typist.deleted.contains(&it)), "seed {seed}");
                }
                _ => typist.type_key(&mut random, key),
            }
        }
    }
}
