//! Splits a text into the words of a search index, without case and accents.
//!
//! Thai, Japanese and Chinese have no spaces between words. Their letters are indexed one by one, and a search then checks that the
//! text has them in a row. That needs no dictionary, and no more rows than the text has distinct letters.

use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::{canonical_combining_class, is_combining_mark};
use unicode_segmentation::UnicodeSegmentation;

use super::folded::lowercase;

/// Only the start of a longer word counts.
const WORD_CHARS_MAX: usize = 64;

/// What a text must have to match a search.
#[derive(Debug)]
pub struct Searched {
    /// The last one may be unfinished.
    pub(in crate::schema) words: Vec<String>,
    /// The runs of letters in scripts without spaces.
    pub(in crate::schema) phrases: Vec<String>,
}

impl Searched {
    pub fn of(search: &str) -> Searched {
        let plain = fold(&without_signs(search));
        let runs = plain.split(|letter| !has_no_spaces(letter));
        Searched {
            words: split(search),
            phrases: runs.filter(|run| run.chars().count() > 1).map(str::to_owned).collect(),
        }
    }

    /// Returns whether these texts together match, as they would in an index.
    pub fn is_in(&self, texts: &[String]) -> bool {
        let Some((last, whole)) = self.words.split_last() else { return false };
        let words: Vec<String> = texts.iter().flat_map(|text| indexed(text)).collect();
        whole.iter().all(|word| words.contains(word))
            && words.iter().any(|word| word.starts_with(last))
            && self.phrases.iter().all(|phrase| texts.iter().any(|text| has_phrase(text, phrase)))
    }
}

/// Returns the words under which a text is indexed. Those of the releases are among them, so that their programs still find it.
pub(in crate::schema) fn indexed(text: &str) -> Vec<String> {
    let mut words = split_as_released(text);
    if text.contains(|letter| is_sign(letter) || is_katakana(letter) || is_variation_selector(letter)) {
        words.extend(split(text));
    }
    words
}

/// Returns the words in their order. Punctuation and signs also separate the parts of `foo_bar`, `example.org` and `№123`.
fn split(text: &str) -> Vec<String> {
    let plain = fold(&without_signs(text));
    let mut words = Vec::new();
    for word in runs_of_letters(&plain) {
        if word.starts_with(is_katakana) {
            words.extend(word.graphemes(true).map(str::to_owned));
        } else {
            words.push(word.chars().take(WORD_CHARS_MAX).collect());
        }
    }
    words
}

/// The releases up to 0.1.2 read `™` as the letters `tm`, and a run of katakana as one word.
pub(in crate::schema) fn split_as_released(text: &str) -> Vec<String> {
    runs_of_letters(&fold(text)).map(|word| word.chars().take(WORD_CHARS_MAX).collect()).collect()
}

fn runs_of_letters(plain: &str) -> impl Iterator<Item = &str> {
    plain.unicode_words().flat_map(|word| word.split(|letter| !is_letter(letter))).filter(|word| !word.is_empty())
}

pub(in crate::schema) fn has_phrase(text: &str, phrase: &str) -> bool {
    const VOICING_MARKS: [char; 2] = ['\u{3099}', '\u{309a}'];
    const ZERO_WIDTH_SPACE: char = '\u{200b}';

    let mut plain = fold(text);
    plain.retain(|letter| letter != ZERO_WIDTH_SPACE && !is_variation_selector(letter));

    // With such a mark, the last letter is another one: すじ does not contain すし.
    let mut rest = &plain[..];
    while let Some(start) = rest.find(phrase) {
        if phrase.is_empty() || !rest[start + phrase.len()..].starts_with(VOICING_MARKS) {
            return true;
        }
        rest = &rest[start + phrase.chars().next().map_or(1, char::len_utf8)..];
    }
    false
}

fn fold(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for letter in lowercase(&text.nfkd().collect::<String>()).chars().filter(|letter| !is_accent(*letter)) {
        match without_stroke(letter) {
            Some(letters) => plain.push_str(letters),
            None => plain.push(letter),
        }
    }
    plain
}

fn without_signs(text: &str) -> String {
    text.replace(is_sign, " ").replace(is_variation_selector, "")
}

/// Such a mark only chooses the shape of the letter before it, as in some Japanese names.
fn is_variation_selector(mark: char) -> bool {
    matches!(mark, '\u{fe00}'..='\u{fe0f}' | '\u{e0100}'..='\u{e01ef}')
}

/// Whether this is no letter, although Unicode decomposes it into some.
fn is_sign(sign: char) -> bool {
    !sign.is_ascii() && !is_letter(sign) && sign.nfkd().any(char::is_alphanumeric)
}

fn is_letter(letter: char) -> bool {
    letter.is_alphanumeric() || is_combining_mark(letter)
}

fn is_katakana(letter: char) -> bool {
    matches!(letter, '\u{30a1}'..='\u{30ff}' | '\u{31f0}'..='\u{31ff}' | '\u{ff66}'..='\u{ff9f}')
}

/// Whether this is a letter of a script that has no spaces between its words.
pub(in crate::schema) fn has_no_spaces(letter: char) -> bool {
    let is_thai_lao_burmese_or_khmer =
        matches!(letter, '\u{e00}'..='\u{eff}' | '\u{1000}'..='\u{109f}' | '\u{1780}'..='\u{17ff}');
    let is_han =
        matches!(letter, '々'..='〇' | '\u{3400}'..='\u{9fff}' | '\u{f900}'..='\u{faff}' | '\u{20000}'..='\u{3ffff}');
    let is_hiragana = matches!(letter, '\u{3041}'..='\u{309f}');
    (is_thai_lao_burmese_or_khmer || is_han || is_hiragana || is_katakana(letter)) && is_letter(letter)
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
            ("Acme™ №123 ソフト", "acme 123 ソ フ ト"),
            ("हिन्दी שָׁלוֹם", "हिन्दी שלום"),
            (" -- 🎉 \0", ""),
        ] {
            assert_eq!(split(text).join(" "), words);
        }
        assert_eq!(split(&"é".repeat(1_000)), ["e".repeat(WORD_CHARS_MAX)]);
    }

    #[test]
    fn letters_without_spaces_must_be_in_a_row() {
        for (text, search, matches) in [
            ("เขามาหาผม", "หมา", false),
            ("ผมมีหมา\u{200b}ดำ", "หมาดำ", true),
            ("海上运输", "上海", false),
            ("我在上海的iPhone店", "iphone 上海", true),
            ("すじこ、しお", "すし", false),
            ("すじことすし", "すし", true),
            ("葛\u{e0100}城", "葛城", true),
            ("葛城", "葛\u{e0100}城", true),
            ("ﾉｰﾄﾊﾟｿｺﾝ", "パソコン", true),
        ] {
            assert_eq!(Searched::of(search).is_in(&[text.to_owned()]), matches, "{search} in {text}");
        }
    }
}
