//! Splits SQL into tokens. SQLite has already accepted the text, so nothing here reports an error.

use std::ops::Range;

/// All other symbols that matter here have one character.
const LONG_SYMBOLS: [&str; 7] = ["<=", ">=", "<>", "!=", "==", "<<", ">>"];

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    /// A keyword, or a name without quotes.
    Word,
    /// A name in backticks or brackets.
    Name,
    /// In double quotes. SQLite takes it for a text if no column has this name.
    NameOrText,
    Text,
    Number,
    Symbol,
    /// Whitespace or a comment.
    Space,
}

pub(super) struct Token {
    pub(super) kind: Kind,
    /// Without its quotes.
    pub(super) text: String,
    /// Its bytes in the SQL.
    pub(super) span: Range<usize>,
    /// The number of parentheses around it.
    pub(super) depth: usize,
}

impl Token {
    /// Whether it is this keyword or symbol.
    pub(super) fn is(&self, expected: &str) -> bool {
        matches!(self.kind, Kind::Word | Kind::Symbol) && self.text.eq_ignore_ascii_case(expected)
    }

    pub(super) fn name(&self) -> Option<&str> {
        matches!(self.kind, Kind::Word | Kind::Name | Kind::NameOrText).then_some(&self.text)
    }
}

/// Leaves out whitespace and comments.
pub(super) fn tokenize(sql: &str) -> Vec<Token> {
    let mut tokens = Vec::new();
    let mut start = 0;
    let mut depth = 0_usize;
    while start < sql.len() {
        let (kind, length) = first_token(&sql[start..]);
        let span = start..start + length;
        let source = &sql[span.clone()];
        start = span.end;

        if source == ")" {
            depth = depth.saturating_sub(1);
        }
        if kind != Kind::Space {
            tokens.push(Token { kind, text: unquoted(source), span, depth });
        }
        if source == "(" {
            depth += 1;
        }
    }
    tokens
}

/// Returns the tokens within the first pair of parentheses.
pub(super) fn parenthesized(tokens: &[Token]) -> &[Token] {
    let Some(open) = tokens.iter().position(|token| token.is("(")) else { return &[] };
    let rest = &tokens[open + 1..];
    let length = rest.iter().take_while(|token| token.depth > tokens[open].depth).count();
    &rest[..length]
}

/// Returns its kind and its length in bytes.
fn first_token(sql: &str) -> (Kind, usize) {
    let through = |end: &str, from: usize| sql[from..].find(end).map_or(sql.len(), |at| from + at + end.len());
    let run = |belongs: fn(char) -> bool| sql.find(|letter| !belongs(letter)).unwrap_or(sql.len());

    match sql.as_bytes() {
        [b'-', b'-', ..] => (Kind::Space, through("\n", 2)),
        [b'/', b'*', ..] => (Kind::Space, through("*/", 2)),
        [first, ..] if first.is_ascii_whitespace() => (Kind::Space, 1),
        [b'[', ..] => (Kind::Name, through("]", 1)),
        [b'`', ..] => (Kind::Name, quoted_length(sql, '`')),
        [b'"', ..] => (Kind::NameOrText, quoted_length(sql, '"')),
        [b'\'', ..] => (Kind::Text, quoted_length(sql, '\'')),
        [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => (Kind::Number, run(|it| is_in_word(it) || it == '.')),
        _ if sql.starts_with(is_in_word) => (Kind::Word, run(is_in_word)),
        _ if LONG_SYMBOLS.iter().any(|symbol| sql.starts_with(symbol)) => (Kind::Symbol, 2),
        _ => (Kind::Symbol, 1),
    }
}

fn is_in_word(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '_' | '$') || !letter.is_ascii()
}

/// A doubled quote does not end the token.
fn quoted_length(sql: &str, quote: char) -> usize {
    let mut length = 0;
    while sql[length..].starts_with(quote) {
        let Some(content) = sql[length + 1..].find(quote) else { return sql.len() };
        length += content + 2;
    }
    length
}

fn unquoted(source: &str) -> String {
    for quote in ["`", "\"", "'"] {
        if let Some(content) = source.strip_prefix(quote).and_then(|rest| rest.strip_suffix(quote)) {
            return content.replace(&quote.repeat(2), quote);
        }
    }
    source.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(source).to_owned()
}
