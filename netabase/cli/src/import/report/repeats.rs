//! Sums up the errors that differ only in their values, so that a frequent one does not bury the others.

use std::collections::BTreeMap;

use crate::output::counted;

/// So many rows are printed for each cause.
const EXAMPLES_MAX: u64 = 3;
/// The rows with further causes are all printed.
const CAUSES_MAX: usize = 1_000;

#[derive(Default)]
pub(super) struct Repeats {
    causes: BTreeMap<String, Cause>,
}

struct Cause {
    first_message: String,
    rows: u64,
}

impl Repeats {
    /// Counts an error. Returns whether to print it.
    pub(super) fn admit(&mut self, message: &str) -> bool {
        let pattern = without_values(message);
        if let Some(cause) = self.causes.get_mut(&pattern) {
            cause.rows += 1;
            return cause.rows <= EXAMPLES_MAX;
        }
        if self.causes.len() < CAUSES_MAX {
            self.causes.insert(pattern, Cause { first_message: message.to_owned(), rows: 1 });
        }
        true
    }

    /// Returns a line for each cause with rows that were not printed.
    pub(super) fn sums(&self) -> impl Iterator<Item = String> {
        self.causes.values().filter(|cause| cause.rows > EXAMPLES_MAX).map(|cause| {
            let rows = counted(cause.rows - EXAMPLES_MAX, "more row");
            format!("{rows} (`--json` lists all) like {}", cause.first_message)
        })
    }
}

/// Removes the numbers and the strings from a message, and keeps the names in backticks.
fn without_values(message: &str) -> String {
    let mut pattern = String::new();
    let mut letters = message.chars();
    while let Some(letter) = letters.next() {
        match letter {
            '`' => pattern.extend(letters.by_ref().take_while(|letter| *letter != '`')),
            '"' => skip_string(&mut letters),
            '0'..='9' | '-' | '.' | ',' => {}
            _ => pattern.push(letter),
        }
    }
    pattern
}

fn skip_string(letters: &mut impl Iterator<Item = char>) {
    // A string that was shortened has no closing quote.
    while let Some(letter) = letters.next().filter(|letter| !['"', '…'].contains(letter)) {
        if letter == '\\' {
            letters.next();
        }
    }
}
