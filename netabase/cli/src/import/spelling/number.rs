//! Reads numbers with a decimal comma, with marks between their thousands, with an exponent, or with the negative signs of
//! accountants. No digit is rounded.

use std::cell::Cell;
use std::fmt;

use serde_json::Value;

use crate::arguments::DecimalMark;

/// These only stand between thousands: spaces of three widths, and the apostrophes of Switzerland.
const GROUP_MARKS: [char; 5] = [' ', '\u{a0}', '\u{202f}', '\'', '’'];
const MINUS_SIGNS: [char; 2] = ['-', '−'];
const UNITS: [char; 7] = ['$', '€', '£', '¥', '₹', '₩', '%'];
/// Spreadsheets round integers with so many digits, and write them with an exponent.
const ROUNDED_DIGITS: usize = 12;
const ADD_OPTION: &str = "add `--decimal point` or `--decimal comma`";
/// No type has a use for a longer number.
const BYTES_MAX: usize = 2_000;

/// What is known about the decimal mark of one file.
pub(in crate::import) struct Marks {
    /// The one that the user has named.
    chosen: Option<char>,
    /// The one that is usual in this kind of file.
    usual: char,
    /// The mark with which a number with two meanings was read.
    assumed: Cell<Option<char>>,
    /// Whether a number can only be read with the usual mark, and whether one needs the other mark.
    has_usual: Cell<bool>,
    has_other: Cell<bool>,
}

impl Marks {
    pub(in crate::import) fn new(chosen: Option<DecimalMark>, usual: DecimalMark) -> Marks {
        Marks {
            chosen: chosen.map(DecimalMark::character),
            usual: usual.character(),
            assumed: Cell::default(),
            has_usual: Cell::default(),
            has_other: Cell::default(),
        }
    }

    /// Returns the character that stands before the fraction of this number, if it has one.
    fn of(&self, digits: &str, is_integer: bool) -> Result<char, String> {
        let last = digits.char_indices().rfind(|(_, sign)| ",.".contains(*sign));
        let (None, Some((at, last))) = (self.chosen, last) else { return Ok(self.chosen.unwrap_or(self.usual)) };
        let before = &digits[..at];
        if may_lead(before) && digits[at + 1..].len() == 3 {
            return self.assume(last, is_integer);
        }

        let mark = if before.contains(last) { other(last) } else { last };
        if mark == self.usual { &self.has_usual } else { &self.has_other }.set(true);
        if self.assumed.get().is_some_and(|assumed| assumed != mark) {
            return Err(format!(
                "has another decimal mark than earlier numbers, which may be misread: {ADD_OPTION}, and import again"
            ));
        }
        Ok(mark)
    }

    /// Returns the decimal mark for a number such as `2.125`, whose only mark is `sign`.
    fn assume(&self, sign: char, is_integer: bool) -> Result<char, String> {
        let mark = if self.has_other.get() { other(self.usual) } else { self.usual };
        let has_both = self.has_other.get() && (self.has_usual.get() || self.assumed.get() == Some(self.usual));
        if has_both || (sign == mark) == is_integer {
            return Err(format!("can have a fraction or thousands: {ADD_OPTION}"));
        }
        self.assumed.set(Some(mark));
        Ok(mark)
    }
}

pub(super) struct Number {
    sign: &'static str,
    whole: String,
    fraction: String,
    exponent: i16,
}

impl Number {
    /// Returns `None` if this is no number.
    pub(super) fn parse(text: &str, marks: &Marks, is_integer: bool) -> Result<Option<Self>, String> {
        if text.len() > BYTES_MAX {
            return Ok(None);
        }
        let text = text.trim();
        if let Some(unit) = text.matches(UNITS).next().filter(|_| text.bytes().any(|byte| byte.is_ascii_digit())) {
            return Err(format!("has the unit `{unit}`, which the field cannot store: write only the number"));
        }
        let in_brackets = || text.strip_prefix('(')?.strip_suffix(')');
        let (sign, text) = match text.strip_prefix(MINUS_SIGNS).or(text.strip_suffix(MINUS_SIGNS)).or_else(in_brackets)
        {
            Some(rest) => ("-", rest),
            None => ("", text.strip_prefix('+').unwrap_or(text)),
        };
        let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        // A word says nothing about the decimal mark of the file.
        let is_numeric = |sign: char| sign.is_ascii_digit() || ".,".contains(sign) || GROUP_MARKS.contains(&sign);
        if !digits.chars().all(is_numeric) || !digits.contains(|sign: char| sign.is_ascii_digit()) {
            return Ok(None);
        }

        let mark = marks.of(digits, is_integer)?;
        let (whole, fraction) = digits.split_once(mark).unwrap_or((digits, ""));
        let groups: Vec<&str> = whole.split(|sign| sign == other(mark) || GROUP_MARKS.contains(&sign)).collect();
        let is_grouped = may_lead(groups[0]) && groups[1..].iter().all(|group| group.len() == 3);
        let whole = groups.concat();
        let is_number = (groups.len() == 1 || is_grouped)
            && whole.bytes().chain(fraction.bytes()).all(|digit| digit.is_ascii_digit())
            && whole.len() + fraction.len() > 0;
        let fraction = fraction.to_owned();
        Ok(exponent.parse().ok().filter(|_| is_number).map(|exponent| Number { sign, whole, fraction, exponent }))
    }

    /// Returns `None` if the number has a fraction.
    pub(super) fn integer(self) -> Result<Option<Value>, String> {
        let (mut digits, zeros) = (self.whole + &self.fraction, i64::from(self.exponent) - self.fraction.len() as i64);
        match usize::try_from(zeros) {
            Ok(zeros @ 1..) if digits.len() + zeros >= ROUNDED_DIGITS => {
                return Err("may be rounded: write all of its digits".to_owned());
            }
            Ok(zeros) => digits.push_str(&"0".repeat(zeros)),
            Err(_) => {
                let fraction = digits.split_off(digits.len().saturating_sub(zeros.unsigned_abs() as usize));
                if fraction.bytes().any(|digit| digit != b'0') {
                    return Ok(None);
                }
            }
        }
        let text = format!("{}{digits:0>1}", self.sign);
        Ok(Some(text.parse::<i64>().map_or_else(|_| text.into(), Value::from)))
    }

    pub(super) fn float(&self) -> Option<Value> {
        serde_json::Number::from_f64(self.to_string().parse().ok()?).map(Value::Number)
    }
}

impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{:0>1}", self.sign, self.whole)?;
        if !self.fraction.is_empty() {
            write!(f, ".{}", self.fraction)?;
        }
        if self.exponent == 0 { Ok(()) } else { write!(f, "e{}", self.exponent) }
    }
}

/// Whether thousands can follow these digits.
fn may_lead(digits: &str) -> bool {
    (1..=3).contains(&digits.len()) && !digits.starts_with('0')
}

fn other(mark: char) -> char {
    if mark == '.' { ',' } else { '.' }
}

impl DecimalMark {
    fn character(self) -> char {
        match self {
            DecimalMark::Point => '.',
            DecimalMark::Comma => ',',
        }
    }
}
