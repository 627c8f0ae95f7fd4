//! Rewrites the values of a record from their usual spellings into those of its type.
//!
//! Invariants:
//! - A value in the spelling of its type keeps its meaning.
//! - A value that is not recognised stays as it is. The check of the record then refuses it, with a valid form.
//! - A value with two meanings is refused, with the option that decides.

mod date;
mod number;

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::mem::take;

use netabase::tools::ValueType;
use serde_json::{Map, Value};

use self::date::DateKind;
pub(super) use self::number::Marks;
use self::number::Number;
use crate::arguments::Spellings;
use crate::cell::is_spelled;
use crate::output::shortened;

/// The words for a missing number, boolean or date.
const NO_VALUE: [&str; 5] = ["", "null", "na", "n/a", "\\n"];

/// No more names of ignored members are reported.
const IGNORED_MAX: usize = 20;

/// The largest integer up to which a float has all integers.
const EXACT_FLOAT_MAX: f64 = ((1_u64 << 53) - 1) as f64;

pub(super) struct Speller<'s> {
    pub(super) options: &'s Spellings,
    pub(super) marks: Marks,
    /// People type the variants in a table. In JSON, another spelling suggests that it was written for another type.
    pub(super) is_table: bool,
    /// The first members of JSON records that `--ignore-unknown` has dropped.
    pub(super) ignored: RefCell<BTreeSet<String>>,
}

/// The path of a value, and why it is refused.
type Refusal = (Vec<String>, String);

impl Speller<'_> {
    pub(super) fn respell(&self, record: &mut Value, record_type: &ValueType) -> Result<(), String> {
        let is_unreadable = record.get("unreadable").is_some() && record.get("bytes").is_some();
        let respelled = if is_unreadable { Ok(()) } else { self.value(record, record_type) };
        respelled
            .map_err(|(path, reason)| if path.is_empty() { reason } else { format!("`{}`: {reason}", path.join(".")) })
    }

    fn value(&self, value: &mut Value, value_type: &ValueType) -> Result<(), Refusal> {
        match (value_type, &mut *value) {
            (ValueType::Option(inner), Value::String(text)) if means_none(text, inner) => *value = Value::Null,
            (ValueType::Option(inner), _) => self.value(value, inner)?,
            (ValueType::List(element), Value::Array(elements)) => {
                for (position, value) in elements.iter_mut().enumerate() {
                    self.value(value, element).map_err(|refusal| within(position, refusal))?;
                }
            }
            (ValueType::Tuple(types), Value::Array(elements)) => {
                for (position, (value, element)) in elements.iter_mut().zip(types).enumerate() {
                    self.value(value, element).map_err(|refusal| within(position, refusal))?;
                }
            }
            (ValueType::Map(entry), Value::Object(entries)) => {
                for (name, value) in entries {
                    self.value(value, entry).map_err(|refusal| within(name, refusal))?;
                }
            }
            (ValueType::Struct(fields), Value::Object(entries)) => *entries = self.members(take(entries), fields)?,
            _ => {
                let ambiguous = |reason| (Vec::new(), format!("{} {reason}", shortened(&value.to_string())));
                if let Some(respelled) = self.single(value, value_type).map_err(ambiguous)? {
                    *value = respelled;
                }
            }
        }
        Ok(())
    }

    fn members(
        &self,
        given: Map<String, Value>,
        fields: &[(String, ValueType)],
    ) -> Result<Map<String, Value>, Refusal> {
        let exact: Vec<&String> =
            fields.iter().map(|(name, _)| name).filter(|name| given.contains_key(*name)).collect();
        let mut members = Map::new();
        for (name, mut value) in given {
            let refusal = |reason| within(&name, (Vec::new(), reason));
            // `Title` is the field `title`, unless the record has that one, too.
            let field = find_name(&name, fields, |(name, _)| name);
            let Some((field, field_type)) = field.filter(|(field, _)| *field == name || !exact.contains(&field)) else {
                self.ignore(&name, fields).map_err(refusal)?;
                continue;
            };
            // An empty date or number leaves the field to its default.
            if value == "" && (is_spelled(field_type) || DateKind::of(field_type).is_some()) {
                continue;
            }

            self.value(&mut value, field_type).map_err(|refusal| within(&name, refusal))?;
            if members.insert(field.clone(), value).is_some() {
                return Err(refusal(format!("another member also means `{field}`: remove one")));
            }
        }
        Ok(members)
    }

    fn ignore(&self, name: &str, fields: &[(String, ValueType)]) -> Result<(), String> {
        if !self.options.ignore_unknown {
            return Err(format!("there is no such field: use {}, or add `--ignore-unknown`", field_list(fields)));
        }
        let mut ignored = self.ignored.borrow_mut();
        if ignored.len() < IGNORED_MAX {
            ignored.insert(shortened(name).to_string());
        }
        Ok(())
    }

    /// Returns the new spelling of a value that contains no others, if it needs one.
    fn single(&self, value: &Value, value_type: &ValueType) -> Result<Option<Value>, String> {
        let number = |text: &str, is_integer| Number::parse(&narrow(text), &self.marks, is_integer);
        Ok(match (value_type, value) {
            (ValueType::Bool, Value::String(text)) => boolean(text),
            (ValueType::Bool, Value::Number(number)) => boolean(&number.to_string()),
            (ValueType::Enum(variants), Value::String(text)) if self.is_table => {
                let text = narrow(text.trim());
                find_name(&text, variants, |(name, _)| name).map(|(name, _)| name.as_str().into())
            }
            (ValueType::Integer, Value::String(text)) => {
                number(text, true)?.map(Number::integer).transpose()?.flatten()
            }
            (ValueType::Integer, Value::Number(number)) if number.is_f64() => {
                let whole = number.as_f64().filter(|number| number.fract() == 0.0 && number.abs() <= EXACT_FLOAT_MAX);
                whole.map(|whole| (whole as i64).into())
            }
            (ValueType::Float, Value::String(text)) => number(text, false)?.and_then(|number| number.float()),
            (ValueType::Decimal, Value::Number(number)) => {
                let digits = |float: f64| {
                    format!("{float:e}").bytes().take_while(|sign| *sign != b'e').filter(u8::is_ascii_digit).count()
                };
                if number.is_f64() && number.as_f64().map(digits) > Some(f64::DIGITS as usize) {
                    return Err("may be rounded: write it in quotes".to_owned());
                }
                Some(number.to_string().into())
            }
            (ValueType::Decimal, Value::String(text)) => {
                // Release 0.1.2 exports the numbers of a directory as strings of JSON.
                number(text.trim_matches('"'), false)?.map(|number| number.to_string().into())
            }
            (_, Value::String(text)) => match DateKind::of(value_type) {
                Some(kind) => kind.respell(text, self.options)?,
                None => None,
            },
            _ => None,
        })
    }
}

fn within(part: impl ToString, (mut path, reason): Refusal) -> Refusal {
    path.insert(0, shortened(&part.to_string()));
    (path, reason)
}

fn means_none(text: &str, value_type: &ValueType) -> bool {
    let is_no_text = matches!(value_type, ValueType::Bool | ValueType::Integer | ValueType::Float | ValueType::Decimal)
        || DateKind::of(value_type).is_some();
    is_no_text && NO_VALUE.iter().any(|word| text.trim().eq_ignore_ascii_case(word))
}

fn boolean(text: &str) -> Option<Value> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "t" | "yes" | "y" | "on" | "1" => Some(true.into()),
        "false" | "f" | "no" | "n" | "off" | "0" => Some(false.into()),
        _ => None,
    }
}

/// Replaces the full-width forms of ASCII characters, which East Asian keyboards type.
fn narrow(text: &str) -> Cow<'_, str> {
    let ascii = |letter: char| match u32::from(letter) {
        code @ 0xff01..=0xff5e => char::from((code - 0xfee0) as u8),
        _ => letter,
    };
    if text.is_ascii() { text.into() } else { text.chars().map(ascii).collect() }
}

/// Returns the element with this name, or else the only one whose name is the same by [`is_same_name`].
pub(super) fn find_name<'a, T>(wanted: &str, all: &'a [T], name: impl Fn(&T) -> &String) -> Option<&'a T> {
    let mut alike = all.iter().filter(|it| is_same_name(name(it), wanted));
    all.iter().find(|it| name(it) == wanted).or_else(|| alike.next().filter(|_| alike.next().is_none()))
}

/// Whether two names differ only in their case, and in what stands between their words.
pub(crate) fn is_same_name(one: &str, other: &str) -> bool {
    fn letters(name: &str) -> impl Iterator<Item = char> {
        name.chars().filter(|letter| !letter.is_whitespace() && !"_-".contains(*letter)).flat_map(char::to_lowercase)
    }
    letters(one).eq(letters(other))
}

pub(super) fn field_list(fields: &[(String, ValueType)]) -> String {
    fields.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", ")
}
