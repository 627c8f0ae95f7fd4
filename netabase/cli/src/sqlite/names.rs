//! Turns the names of a SQLite file into identifiers. A name can be any text, so only its letters and digits reach the code.

use std::collections::HashSet;

use heck::{ToSnakeCase, ToUpperCamelCase};

/// Leaves room for `by_` and a number within the 64 bytes of a stored name.
const NAME_BYTES_MAX: usize = 56;

/// Returns the name as an identifier of SQL. Unlike double quotes, backticks never turn an unknown name into a text.
pub(crate) fn quoted(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// Assigns distinct names in snake case.
#[derive(Default)]
pub(super) struct Names {
    /// In camel case, as in the types that the derive generates. There, `line_1` and `line1` are the same.
    taken: HashSet<String>,
}

impl Names {
    /// `noun` precedes a name that could not be an identifier: `2024` becomes `column_2024`.
    pub(super) fn assign(&mut self, name: &str, noun: &str) -> String {
        let mut base = name.to_snake_case().replace(|letter| !is_portable(letter), "_").to_snake_case();
        if !base.starts_with(char::is_alphabetic) || matches!(base.as_str(), "crate" | "self" | "super") {
            base = format!("{noun}_{base}");
        }
        while base.len() > NAME_BYTES_MAX || base.ends_with('_') {
            base.pop();
        }

        let mut assigned = base.clone();
        let mut number = 1;
        while !self.taken.insert(assigned.to_upper_camel_case()) {
            number += 1;
            assigned = format!("{base}_{number}");
        }
        assigned
    }
}

/// Whether rustc accepts the letter in an identifier, and does not normalize it. That excludes `²` and `ⓐ`, which are alphanumeric.
fn is_portable(letter: char) -> bool {
    let is_european = matches!(letter, 'ß'..='ž' | 'ά'..='ώ' | 'а'..='џ');
    let is_hebrew_or_arabic = matches!(letter, '\u{5d0}'..='\u{5ea}' | '\u{621}'..='\u{64a}');
    let is_east_asian = matches!(letter, 'ぁ'..='ゖ' | 'ァ'..='ー' | '一'..='龥' | '가'..='힣');
    letter.is_alphanumeric() && (letter.is_ascii() || is_european || is_hebrew_or_arabic || is_east_asian)
}
