//! Cuts JSON into its records: one per line, spread over several lines, or in one array. Comments may stand between them.
//!
//! A record is measured before it is parsed, since its parsed form can take 80 times the memory of its text.

use memchr::memchr3;
use netabase::tools::ValueType;
use serde_json::Value;

use super::row::{Place, Row};
use super::spelling::find_name;
use super::text::{Text, into_string, is_comment};
use crate::failure::{Failure, Result};
use crate::output::shortened;

const VALUES_MAX: usize = 4_000_000;
const OBJECTS_MAX: usize = 500_000;
/// The limit of serde_json.
const DEPTH_MAX: usize = 127;

/// Every float keeps a number of this length, with its point.
const FLOAT_CHARS: usize = f64::DIGITS as usize + 1;
/// `sqlite3 -json` prints the price 0.99 as 0.98999999999999999111.
const SQLITE_ADVICE: &str = "If `sqlite3` has added these digits, import its file instead: `netabase import FILE.db`";

pub(super) struct JsonRows {
    text: Text,
    /// `false` if the records themselves are arrays.
    may_be_wrapped: bool,
    /// The number of records so far in the array around them.
    array: Option<u64>,
}

impl JsonRows {
    pub(super) fn new(text: Text, may_be_wrapped: bool) -> Self {
        JsonRows { text, may_be_wrapped, array: None }
    }

    pub(super) fn next(&mut self) -> Result<Option<Row>> {
        loop {
            match (self.text.skip(|byte| byte.is_ascii_whitespace() || byte == b',')?, self.array) {
                (None, None) => return Ok(None),
                (None, Some(_)) => {
                    return Err(Failure::Usage("the array is not closed, so the input may be incomplete".into()));
                }
                (Some(b'['), None) if self.may_be_wrapped => self.array = Some(0),
                (Some(b']'), Some(_)) => self.array = None,
                (Some(_), _) if is_comment(self.text.head("```".len())?) => {
                    self.text.skip(|byte| !b"\r\n".contains(&byte))?;
                    continue;
                }
                (Some(_), _) => return self.row().map(Some),
            }
            self.text.consume(1);
        }
    }

    fn row(&mut self) -> Result<Row> {
        self.array = self.array.map(|records| records + 1);
        let place = Place { element: self.array, ..self.text.place() };
        let (mut scanner, mut bytes) = (Scanner { is_element: self.array.is_some(), ..Scanner::default() }, Vec::new());
        loop {
            let next = self.text.peek()?;
            let end = scanner.scan(next).map_err(|reason| Failure::Usage(format!("{place}: {reason}")))?;
            let length = end.unwrap_or(next.len());
            bytes.extend_from_slice(&next[..length]);
            self.text.consume(length);
            self.text.check_row_size(bytes.len()).map_err(|reason| Failure::Usage(format!("{place}: {reason}")))?;
            if end.is_some() || length == 0 {
                break;
            }
        }
        let text = into_string(bytes);
        let record = serde_json::from_str(&text).map_err(|error| invalid(&error, &text, &scanner, place.line));
        // The objects inside a broken record must not be taken for records.
        if let Err(reason) = &record
            && scanner.in_string
            && (self.array.is_some() || text.contains(['\n', '\r']))
        {
            return Err(Failure::Usage(format!("{place}: {reason}")));
        }
        Ok(Row { place, text, record })
    }
}

/// Reads an input that is one record.
pub(crate) fn read_record(text: Text, of: &ValueType) -> Result<Value> {
    let mut rows = JsonRows::new(text, false);
    let row = rows.next()?.ok_or_else(|| Failure::Usage("the record is empty: write it as JSON".into()))?;
    let record = row.record.and_then(|record| with_digits(record, &row.text, of)).map_err(Failure::Usage)?;
    match rows.next()? {
        None => Ok(record),
        Some(more) => Err(Failure::Usage(format!("{}: more follows the record: use `import` for several", more.place))),
    }
}

/// Parses the JSON in a cell of a table. `None` if it is not JSON.
pub(super) fn parse_cell(cell: &str, of: &ValueType) -> Result<Option<Value>, String> {
    Scanner::default().scan(cell.as_bytes().trim_ascii_start())?;
    serde_json::from_str(cell).ok().map(|parsed| with_digits(parsed, cell, of)).transpose()
}

/// Gives the numbers of a parsed value all digits that they have in its text.
pub(super) fn with_digits(mut parsed: Value, text: &str, of: &ValueType) -> Result<Value, String> {
    if of.restore_digits(&mut parsed, text).is_err() {
        // `UnitPrice` has no known type before it is respelled, but the float `unit_price` can take any number.
        with_float_aliases(of, &parsed)
            .restore_digits(&mut parsed, text)
            .map_err(|error| format!("{error}. {SQLITE_ADVICE}"))?;
    }
    Ok(parsed)
}

/// Adds the names that the record uses for the float fields of its type.
fn with_float_aliases(of: &ValueType, record: &Value) -> ValueType {
    let (ValueType::Struct(fields), Value::Object(members)) = (of, record) else { return of.clone() };
    let floats = [ValueType::Float, ValueType::Option(ValueType::Float.into())];
    let aliases = members.keys().filter_map(|alias| {
        let (_, field) = find_name(alias, fields, |(name, _)| name)?;
        floats.contains(field).then(|| (alias.clone(), field.clone()))
    });
    ValueType::Struct(fields.iter().cloned().chain(aliases).collect())
}

/// Returns a notice if a decimal number in the record looks like a short one that was printed from a float.
pub(super) fn float_notice(record: &Value, of: &ValueType) -> Option<String> {
    let ValueType::Struct(fields) = of else { return None };
    let is_decimal = |field: &ValueType| match field {
        ValueType::Option(inner) => **inner == ValueType::Decimal,
        _ => *field == ValueType::Decimal,
    };
    fields.iter().filter(|(_, field)| is_decimal(field)).find_map(|(name, _)| {
        let long = record[name].as_str().filter(|text| text.trim_end_matches('0').len() > FLOAT_CHARS)?;
        let short = long.parse::<f64>().ok()?.to_string();
        (short.len() < FLOAT_CHARS)
            .then(|| format!("`{name}` keeps all digits of {}, and is not {short}. {SQLITE_ADVICE}", shortened(long)))
    })
}

fn invalid(error: &serde_json::Error, text: &str, scanner: &Scanner, first_line: u64) -> String {
    let message = error.to_string();
    let rest =
        text.lines().nth(error.line().saturating_sub(1)).and_then(|line| line.get(error.column().checked_sub(1)?..));
    let cause = match message.rsplit_once(" at line ") {
        _ if error.is_eof() && scanner.in_string => "a string is not closed",
        _ if error.is_eof() => return "this is not valid JSON: the record is not closed".to_owned(),
        // Python writes these.
        _ if rest.is_some_and(|rest| rest.starts_with("NaN") || rest.starts_with("Infinity")) => {
            "it has no NaN and no Infinity, so write null, or the string \"NaN\", \"inf\" or \"-inf\""
        }
        Some((cause, _)) => cause,
        None => &message,
    };
    let line =
        if error.line() > 1 { format!("line {}, ", first_line + error.line() as u64 - 1) } else { String::new() };
    format!("this is not valid JSON: {cause}, at {line}column {}", error.column())
}

/// Finds the end of one value.
#[derive(Default)]
struct Scanner {
    /// Whether the value is in an array.
    is_element: bool,
    /// The brackets that are not closed yet.
    open: Vec<u8>,
    in_string: bool,
    is_escaped: bool,
    /// Whether the value is no object and no array.
    is_plain: bool,
    /// The last byte outside of strings, and the last of these that is not white space.
    previous: u8,
    previous_sign: u8,
    bytes: usize,
    values: usize,
    objects: usize,
}

impl Scanner {
    /// Returns how many of these bytes belong to the value, if it ends here. Fails if it exceeds a limit.
    fn scan(&mut self, bytes: &[u8]) -> Result<Option<usize>, String> {
        if self.bytes == 0 {
            self.is_plain = !matches!(bytes.first(), Some(b'{' | b'['));
        }
        let end = self.find_end(bytes);
        self.bytes += end.unwrap_or(bytes.len());
        match *self {
            _ if self.open.len() > DEPTH_MAX => {
                Err(format!("the record is nested too deeply: the limit is {DEPTH_MAX} levels"))
            }
            _ if self.objects > OBJECTS_MAX => {
                Err(format!("the record is too large: it has more than {OBJECTS_MAX} objects"))
            }
            _ if self.values > VALUES_MAX => {
                Err(format!("the record is too large: it has more than {VALUES_MAX} values"))
            }
            _ => Ok(end),
        }
    }

    fn find_end(&mut self, bytes: &[u8]) -> Option<usize> {
        let mut at = 0;
        while at < bytes.len() {
            if self.in_string && !self.is_escaped {
                at += memchr3(b'"', b'\\', b'\n', &bytes[at..])?;
            }
            match bytes[at] {
                // A string cannot contain a line break, so the next line begins another record.
                b'\n' if self.in_string => return Some(at),
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' if self.in_string => self.is_escaped = true,
                b'"' => self.in_string = !self.in_string,
                b'\n' | b'\r' if self.is_plain => return Some(at),
                b',' | b']' if self.is_plain && self.is_element => return Some(at),
                _ if self.is_plain => {}
                b'{' if self.begins_next_record() => return Some(at),
                bracket @ (b'{' | b'[') => {
                    self.open.push(bracket);
                    (self.values, self.objects) = (self.values + 1, self.objects + usize::from(bracket == b'{'));
                    if self.open.len() > DEPTH_MAX {
                        return Some(at);
                    }
                }
                b'}' | b']' if self.open.len() <= 1 => return Some(at + 1),
                b'}' | b']' => drop(self.open.pop()),
                b',' => self.values += 1,
                _ => {}
            }
            self.previous = bytes[at];
            if !self.previous.is_ascii_whitespace() {
                self.previous_sign = self.previous;
            }
            at += 1;
        }
        None
    }

    /// Whether an object here begins a line, and cannot be a part of the value. That value is then not closed.
    fn begins_next_record(&self) -> bool {
        matches!(self.previous, b'\n' | b'\r')
            && !matches!((self.previous_sign, self.open.last()), (b':' | b'[', _) | (b',', Some(b'[')))
    }
}
