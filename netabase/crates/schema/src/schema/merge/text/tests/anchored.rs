//! Editors that name their characters, and save several edits at once.

use std::collections::BTreeSet;

use super::{Edit, Replica, both};
use crate::schema::merge::{IdentifiedText, Joined as _, OwnWrite};
use crate::testing::Random;

fn save(editor: &mut IdentifiedText, edits: &[Edit], node: &mut Replica, writer: u64) {
    let sequence = node.sequences.entry(writer).or_default();
    *sequence += 1;
    let write = OwnWrite { writer, sequence: *sequence };

    let anchored = editor.anchor(edits, None).expect("the edits fit");
    let joined = node.joined.get_mut();
    let (contribution, first) = joined.contribute_anchored(&anchored, write).expect("the node has all characters");
    joined.receive(writer, contribution);
    editor.on_saved(edits, Some(first));
}

/// Regression: two insertions of one save swapped places if others had replaced the text between them. The editor then received its
/// own characters as new ones, so one that it had just removed came back.
#[test]
fn the_characters_of_an_editor_keep_their_order() {
    for seed in 0..300 {
        let mut random = Random::new(seed);
        let [mut node, _] = both("");
        let mut editors = [(); 3].map(|()| node.joined.get_mut().identified());
        // Each of them has 3 bytes.
        let mut unused = '一'..;

        for _ in 0..30 {
            let editor = &mut editors[random.index(3)];
            let length = editor.as_str().chars().count();
            let starts = BTreeSet::from([(); 3].map(|()| random.index(length + 1)));
            let edits = Vec::from_iter(starts.into_iter().map(|start| {
                let end = length.min(start + random.index(2));
                Edit { range: 3 * start..3 * end, text: String::from_iter(unused.next()) }
            }));
            save(editor, &edits, &mut node, 1 + random.index(2) as u64);

            let stored = node.joined.get_mut().identified();
            let shared = |text: &str, other: &str| String::from_iter(text.chars().filter(|it| other.contains(*it)));
            assert_eq!(
                shared(editor.as_str(), stored.as_str()),
                shared(stored.as_str(), editor.as_str()),
                "seed {seed}"
            );
            // A page reads after each save.
            *editor = stored;
        }
    }
}
