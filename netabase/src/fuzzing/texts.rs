//! A text that several nodes edit: other members send any contributions, between valid edits of this node.

use super::input::Input;
use crate::schema::merge::fuzz::{AnyContribution, Character, CheckedText};

/// Limits the time that one input takes.
const OPERATIONS_MAX: usize = 30;
/// The writers are 0 to 2. This node is the first one.
const WRITERS: u32 = 3;
const THIS_NODE: u64 = 0;

pub fn texts(data: &[u8]) {
    let mut input = Input::new(data);
    let mut node = CheckedText::default();
    for _ in 0..OPERATIONS_MAX {
        if input.is_empty() {
            break;
        }
        match input.byte() % 8 {
            0..=2 => edit(&mut node, &mut input),
            3 => node.receive(other(&mut input), input.block()),
            _ => node.receive(other(&mut input), &contribution(&mut input).encode()),
        }
    }
}

/// Returns a writer that is another node.
fn other(input: &mut Input<'_>) -> u64 {
    u64::from(1 + u32::from(input.byte()) % (WRITERS - 1))
}

fn edit(node: &mut CheckedText, input: &mut Input<'_>) {
    let mut text = node.text();
    let ends: Vec<usize> = (0..=text.len()).filter(|at| text.is_char_boundary(*at)).collect();
    let (from, to) = (ends[input.below(ends.len())], ends[input.below(ends.len())]);
    if from < to {
        text.remove(from..to);
    }
    text.insert(from, &input.text());
    node.store(THIS_NODE, &text);
}

fn contribution(input: &mut Input<'_>) -> AnyContribution {
    let mut contribution = AnyContribution::new(u64::from(WRITERS));
    let counts = input.byte();
    for _ in 0..counts % 8 {
        let (parent, is_before, text) = (input.optional(character), input.flag(), input.text());
        let length = input.optional(number).unwrap_or(text.chars().count() as u64);
        contribution.insert(parent, is_before, &text, length);
    }
    for _ in 0..counts / 8 % 4 {
        contribution.remove(character(input), number(input));
    }
    if counts / 32 % 2 == 1 {
        contribution.remove_own(number(input), number(input));
    }
    contribution
}

fn character(input: &mut Input<'_>) -> Character {
    (u32::from(input.byte()) % WRITERS, number(input))
}

/// Returns a number of characters: mostly a small one.
fn number(input: &mut Input<'_>) -> u64 {
    match input.byte() {
        255 => input.number(),
        number => u64::from(number % 16),
    }
}

/// Returns the seeds of the corpus.
pub(super) fn seeds() -> Vec<Vec<u8>> {
    // An edit: two positions of two bytes, and a text.
    const EDIT: [u8; 6] = [0, 0, 0, 0, 0, 8];
    // A contribution with one block at the start.
    const FIRST: [u8; 7] = [4, 0, 1, 0, 0, 6, 0];
    // One with a block after the second character of this node, which also removes the first one.
    const DEPENDENT: [u8; 12] = [4, 0, 9, 1, 0, 1, 0, 6, 0, 0, 0, 1];
    // One with a block before a character that does not exist.
    const WITHOUT_PARENT: [u8; 9] = [4, 0, 1, 1, 2, 9, 1, 6, 0];
    // One with a block that is after itself, and has almost 2^64 characters.
    const CYCLE: [u8; 18] = [4, 0, 1, 1, 1, 0, 0, 6, 1, 255, 255, 255, 255, 255, 255, 255, 255, 255];
    let encoded = AnyContribution::new(1).encode();
    let length = u8::try_from(encoded.len()).expect("it is small");
    vec![
        [&EDIT[..], &EDIT, &DEPENDENT, &EDIT].concat(),
        [&FIRST[..], &EDIT, &FIRST].concat(),
        [&WITHOUT_PARENT[..], &FIRST, &EDIT].concat(),
        [&CYCLE[..], &EDIT].concat(),
        [&[3, 0, length][..], &encoded].concat(),
    ]
}

#[cfg(test)]
mod tests {
    use crate::testing::Random;

    /// The fuzz target with random inputs. `NETABASE_TEXT_SEEDS` makes the run longer.
    #[test]
    fn random_contributions_cause_no_panic() {
        let seeds = std::env::var("NETABASE_TEXT_SEEDS").map_or(5_000, |seeds| seeds.parse().expect("it is a number"));
        for seed in 0..seeds {
            let mut random = Random::new(seed);
            let input: Vec<u8> = (0..random.index(300)).map(|_| random.below(256) as u8).collect();
            let result = std::panic::catch_unwind(|| super::texts(&input));
            assert!(result.is_ok(), "seed {seed}");
        }
    }
}
