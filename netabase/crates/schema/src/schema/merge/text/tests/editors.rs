//! Editors that keep their text, and save it after each key.

use super::{Replica, Text, any_text, both, exchange};
use crate::schema::codec;
use crate::schema::merge::{Joined as _, Merge as _};
use crate::testing::Random;

const BACKSPACE: char = '<';

#[derive(Clone, Copy, PartialEq)]
enum Calls {
    InsertAndRemove,
    Set,
    Json,
}

struct Editor {
    text: Text,
    caret: usize,
    calls: Calls,
}

impl Editor {
    fn open(replica: &Replica, caret: usize, calls: Calls) -> Self {
        Editor { text: replica.text(), caret, calls }
    }

    fn press(&mut self, key: char, replica: &mut Replica, writer: u64) {
        let mut written = Text::read(self.text.to_string());
        let mut edited = self.text.clone();
        if key == BACKSPACE {
            self.caret -= 1;
            edited.remove(self.caret..self.caret + 1);
        } else {
            edited.insert(self.caret, &key.to_string());
            self.caret += key.len_utf8();
        }
        if self.calls == Calls::InsertAndRemove {
            self.text = edited
        } else {
            self.text.set(&edited)
        }

        if self.calls == Calls::Json {
            written.set(&self.text);
        } else {
            written.__change_to(&self.text);
            written.__begin_write();
        }
        let sent: Text = codec::decode(&codec::encode(&written).expect("it is valid")).expect("it was encoded here");
        let sequence = replica.sequences.entry(writer).or_default();
        *sequence += 1;
        crate::schema::merge::tests::store(replica.joined.get_mut(), &sent, writer, *sequence);
        // A node stores the joined text with each write.
        replica.joined.get_mut().value();
    }
}

/// The lines begin with the same letters, so several editors show equal texts with different characters.
#[test]
fn lines_that_are_typed_at_one_place_stay_whole() {
    for seed in 0..100 {
        let mut random = Random::new(seed);
        let mut replicas = vec![both("List:\nmilk")[0].clone(); 3];
        let calls = [Calls::InsertAndRemove, Calls::Set, Calls::Json][random.index(3)];
        let caret = [5, 10][random.index(2)];
        let mut editors = [(); 3].map(|()| Editor::open(&replicas[0], caret, calls));
        // At one node, equal edits in JSON count as a repetition.
        let nodes = [0, 1, 2].map(|own| if calls == Calls::Json { own } else { random.index(3) });
        let mut keys = ["\nmilkk< and eggs", "\nm<<\nmild tea", "\nmilk x<<, müsli"].map(str::chars);

        while keys.iter().any(|rest| !rest.as_str().is_empty()) {
            let typist = random.index(3);
            let node = nodes[typist];
            if let Some(key) = keys[typist].next() {
                editors[typist].press(key, &mut replicas[node], node as u64);
            }
            let writer = random.index(3);
            let source = replicas[writer].clone();
            replicas[node].receive(&source, writer as u64);
        }

        let text = exchange(&mut replicas);
        let mut lines: Vec<&str> = text.lines().collect();
        lines.sort_unstable();
        assert_eq!(lines, ["List:", "mild tea", "milk", "milk and eggs", "milk, müsli"], "seed {seed}");
    }
}

#[test]
fn a_reader_does_not_take_the_characters_of_an_editor_with_an_equal_text() {
    let [mut node, _] = both("a");
    let [mut ada, mut bob] = [(); 2].map(|()| Editor::open(&node, 1, Calls::Set));
    ada.press(' ', &mut node, 1);
    let mut reader = Editor::open(&node, 0, Calls::Set);
    bob.press(' ', &mut node, 1);
    reader.press('-', &mut node, 1);
    bob.press('c', &mut node, 1);
    ada.press('b', &mut node, 1);
    assert_eq!(node.text(), "-a b c");
}

#[test]
fn a_new_line_follows_the_rest_of_a_word() {
    for writers in [[2, 3], [3, 2]] {
        for keys in [["lk", "\ntea"], ["\ntea", "lk"]] {
            let [mut node, _] = both("mi");
            let editors = [(); 2].map(|()| Editor::open(&node, 2, Calls::Set));
            for ((mut editor, keys), writer) in editors.into_iter().zip(keys).zip(writers) {
                keys.chars().for_each(|key| editor.press(key, &mut node, writer));
            }
            assert_eq!(node.text(), "milk\ntea");
        }
    }
}

#[test]
fn editors_continue_their_lines_after_a_restart_of_their_node() {
    for restart_at in 3..12 {
        let [mut node, _] = both("Old list:");
        let [mut ada, mut bob] = [(); 2].map(|()| Editor::open(&node, 9, Calls::Set));
        node.update(1, |text| text.set("New list:"));
        for (at, (hers, his)) in "\nmilk and eggs".chars().zip("\nbread, butter".chars()).enumerate() {
            if at == restart_at {
                node = Replica::of(node.contributions());
            }
            let writer = if at < restart_at { 1 } else { 2 };
            ada.press(hers, &mut node, writer);
            bob.press(his, &mut node, writer);
        }
        let text = node.text();
        assert!(text.contains("\nmilk and eggs") && text.contains("\nbread, butter"), "{restart_at}: {text:?}");
    }
}

#[test]
fn a_keystroke_in_json_that_is_sent_twice_counts_once() {
    let [mut node, _] = both("helo you");
    for mut editor in [(); 2].map(|()| Editor::open(&node, 3, Calls::Json)) {
        editor.press('l', &mut node, 1);
    }
    assert_eq!(node.text(), "hello you");
}

/// Whichever characters a node takes for those of an editor, a key adds one character.
#[test]
fn no_key_is_lost_while_others_rewrite_the_text_and_the_node_joins_it_again() {
    for seed in 0..100 {
        let mut random = Random::new(seed);
        let [mut node, _] = both(&any_text(&mut random));
        let mut editor = Editor::open(&node, 0, Calls::InsertAndRemove);
        for _ in 0..12 {
            node.update(2, |text| text.set(&any_text(&mut random)));
            let earlier = node.joined.replace(Replica::of(node.contributions()).joined.take());
            if random.happens(700) {
                node.joined.get_mut().continue_history(earlier);
            }

            let carets: Vec<usize> = (0..=editor.text.len()).filter(|at| editor.text.is_char_boundary(*at)).collect();
            editor.caret = carets[random.index(carets.len())];
            let before = node.text();
            editor.press('é', &mut node, 1);
            assert_eq!(node.text().split_once('é').map(|(left, right)| [left, right].concat()), Some(before.into()));
        }
    }
}
