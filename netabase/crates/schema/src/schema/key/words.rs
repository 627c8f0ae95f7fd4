//! Splits a text into the words of a search index, without case and accents.

use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::{canonical_combining_class, is_combining_mark};
use unicode_segmentation::UnicodeSegmentation;

use super::folded::lowercase;

/// Only the start of a longer word counts.
const WORD_CHARS_MAX: usize = 64;

/// Returns the words in their order. Punctuation also separates the parts of `foo_bar` and `example.org`, and each Chinese
/// character is a word.
pub fn split(text: &str) -> Vec<String> {
    let mut plain = String::with_capacity(text.len());
    for letter in lowercase(&text.nfkd().collect::<String>()).chars().filter(|letter| !is_accent(*letter)) {
        match without_stroke(letter) {
            Some(letters) => plain.push_str(letters),
            None => plain.push(letter),
        }
    }
    let is_separator = |letter: char| !letter.is_alphanumeric() && !is_combining_mark(letter);
    let words = plain.unicode_words().flat_map(|word| word.split(is_separator)).filter(|word| !word.is_empty());
    words.map(|word| word.chars().take(WORD_CHARS_MAX).collect()).collect()
}

/// Other marks are part of the spelling, such as the vowels of Hindi and Thai.
fn is_accent(letter: char) -> bool {
    const SOFT_HYPHEN: char = '\u{ad}';
    let is_hebrew_or_arabic_vowel = || (10..=35).contains(&canonical_combining_class(letter));
    matches!(letter, '\u{300}'..='\u{36f}' | '\u{1ab0}'..='\u{1aff}' | '\u{1dc0}'..='\u{1dff}' | SOFT_HYPHEN)
        || (!letter.is_ascii() && is_hebrew_or_arabic_vowel())
}

/// Unicode does not decompose these letters.
fn without_stroke(letter: char) -> Option<&'static str> {
    Some(match letter {
        'ß' => "ss",
        'æ' => "ae",
        'œ' => "oe",
        'ø' => "o",
        'đ' => "d",
        'ħ' => "h",
        'ı' => "i",
        'ł' => "l",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_lose_case_accents_and_punctuation() {
        for (text, words) in [
            ("Crème BRÛLÉE, cre\u{300}me", "creme brulee creme"),
            ("Straße in Łódź; İSTANBUL", "strasse in lodz istanbul"),
            ("foo_bar::baz(3.14) at example.org", "foo bar baz 3 14 at example org"),
            ("ΟΔΟΣ οδός", "οδοσ οδοσ"),
            ("ﬁle ＡＢＣ hy\u{ad}phen", "file abc hyphen"),
            ("数据库", "数 据 库"),
            ("हिन्दी שָׁלוֹם", "हिन्दी שלום"),
            (" -- 🎉 \0", ""),
        ] {
            assert_eq!(split(text).join(" "), words);
        }
        assert_eq!(split(&"é".repeat(1_000)), ["e".repeat(WORD_CHARS_MAX)]);
    }
}
