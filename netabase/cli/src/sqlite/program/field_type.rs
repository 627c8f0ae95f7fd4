//! The Rust types of columns. SQLite stores any value in any column, so the declared type only proposes candidates.

use rusqlite::types::ValueRef;

use crate::sqlite::{TimeUnit, UnitEvidence};

const DECIMAL_DIGITS_MAX: usize = 28;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum FieldType {
    Bool,
    Unsigned,
    Integer,
    Float,
    Decimal,
    Date,
    LocalTime,
    UtcTime,
    Text,
    Bytes,
}

impl FieldType {
    /// Returns the types that match the declared one, the best one first.
    pub(super) fn declared(declared_type: &str) -> &'static [FieldType] {
        let has = |words: &[&str]| words.iter().any(|word| declared_type.contains(word));
        match declared_type {
            "BIT" | "BOOL" | "BOOLEAN" | "TINYINT(1)" => &[Self::Bool],
            "DATE" => &[Self::Date, Self::LocalTime, Self::UtcTime],
            _ if has(&["DATETIME", "TIMESTAMP"]) => &[Self::LocalTime, Self::Date, Self::UtcTime],
            _ if has(&["INT"]) => &[Self::Integer],
            _ if has(&["CHAR", "CLOB", "TEXT"]) => &[Self::Text],
            _ if has(&["BLOB", "BINARY"]) => &[Self::Bytes],
            _ if has(&["REAL", "FLOA", "DOUB"]) => &[Self::Float],
            _ if has(&["DECIMAL", "NUMERIC", "MONEY"]) => &[Self::Decimal],
            _ => &[],
        }
    }

    /// Whether the import converts the value to this type without a loss.
    fn holds(self, value: ValueRef<'_>) -> bool {
        match (self, value) {
            (_, ValueRef::Null) | (Self::Bytes, _) => true,
            (Self::Bool, ValueRef::Integer(0 | 1) | ValueRef::Text(b"t" | b"f" | b"true" | b"false")) => true,
            (Self::Unsigned, ValueRef::Integer(number)) => number >= 0,
            (Self::Integer | Self::Decimal | Self::Text, ValueRef::Integer(_)) => true,
            (Self::Float, ValueRef::Integer(number)) => number.unsigned_abs() <= 1 << f64::MANTISSA_DIGITS,
            (Self::Float, ValueRef::Real(number)) => number.is_finite(),
            (Self::Decimal, ValueRef::Real(number)) => {
                number.is_finite() && number.to_string().len() <= DECIMAL_DIGITS_MAX
            }
            (Self::UtcTime, ValueRef::Integer(number)) => TimeUnit::evident(number).is_some(),
            (Self::Text, ValueRef::Real(_)) => true,
            (_, ValueRef::Text(bytes)) => str::from_utf8(bytes).is_ok_and(|text| self.holds_text(text)),
            _ => false,
        }
    }

    fn holds_text(self, text: &str) -> bool {
        match self {
            Self::Text => true,
            Self::Date => is_time(&format!("{text} 00:00:00")),
            Self::LocalTime => is_time(text),
            // Another offset would be lost.
            Self::UtcTime => {
                is_time(["Z", " +00:00", "+00:00"].iter().find_map(|zone| text.strip_suffix(zone)).unwrap_or(text))
            }
            _ => false,
        }
    }

    pub(super) fn rust(self) -> &'static str {
        match self {
            Self::Bool => "bool",
            Self::Unsigned => "u64",
            Self::Integer => "i64",
            Self::Float => "f64",
            Self::Decimal => "rust_decimal::Decimal",
            Self::Date => "chrono::NaiveDate",
            Self::LocalTime => "chrono::NaiveDateTime",
            Self::UtcTime => "chrono::DateTime<chrono::Utc>",
            Self::Text => "String",
            Self::Bytes => "Vec<u8>",
        }
    }

    pub(super) fn is_copy(self) -> bool {
        !matches!(self, Self::Text | Self::Bytes)
    }

    /// Returns the name and the version of its crate. Netabase has a feature of the same name.
    pub(super) fn dependency(self) -> Option<(&'static str, &'static str)> {
        match self {
            Self::Decimal => Some(("rust_decimal", "1")),
            Self::Date | Self::LocalTime | Self::UtcTime => Some(("chrono", "0.4")),
            _ => None,
        }
    }
}

/// Whether the text is a time that exists, such as `2024-02-29 12:00:00.5`.
fn is_time(text: &str) -> bool {
    let shape = text.replace(|letter: char| letter.is_ascii_digit(), "0").replace('T', " ");
    if !shape.ends_with('0') || !"0000-00-00 00:00:00.000000000".starts_with(&shape) {
        return false;
    }

    // humantime refuses years before 1970, but the calendar repeats every 400 years.
    let Some((year, rest)) = text.split_once('-') else { return false };
    year.parse::<u16>()
        .is_ok_and(|year| humantime::parse_rfc3339_weak(&format!("{}-{rest}", 2000 + year % 400)).is_ok())
}

/// Narrows down the type of a column, value by value.
pub(super) struct TypeChoice {
    declared: &'static [FieldType],
    /// The types that hold all values so far, the best one first.
    candidates: Vec<FieldType>,
    has_value: bool,
    pub(super) has_number: bool,
    pub(super) has_text: bool,
    time_units: UnitEvidence,
}

impl TypeChoice {
    pub(super) fn new(declared: &'static [FieldType]) -> TypeChoice {
        let candidates = [declared, &[FieldType::Integer, FieldType::Float, FieldType::Text]].concat();
        let time_units = UnitEvidence::default();
        TypeChoice { declared, candidates, has_value: false, has_number: false, has_text: false, time_units }
    }

    pub(super) fn add(&mut self, value: ValueRef<'_>) {
        self.has_value |= value != ValueRef::Null;
        self.has_number |= matches!(value, ValueRef::Integer(_) | ValueRef::Real(_));
        self.has_text |= matches!(value, ValueRef::Text(_));
        if let ValueRef::Integer(number) = value {
            self.time_units.add(number);
        }
        self.candidates.retain(|candidate| candidate.holds(value));
    }

    pub(super) fn best(&self) -> FieldType {
        match self.declared {
            [] if !self.has_value => FieldType::Text,
            // Later rows can have texts with or without a zone, or Unix times. Only this type takes all of them.
            [FieldType::LocalTime, ..] if !self.has_value => FieldType::UtcTime,
            _ => self.candidates.first().copied().unwrap_or(FieldType::Bytes),
        }
    }

    /// Returns what the user must know about the best type.
    pub(super) fn comments(&self) -> Vec<String> {
        let best = self.best();
        let mut comments = Vec::new();
        match self.declared.first() {
            _ if self.declared.contains(&best) => {}
            Some(FieldType::Unsigned) => comments.push("Not `generated`, since some keys are negative.".into()),
            Some(rejected) => comments.push(format!("Some values do not fit `{}`.", rejected.rust())),
            None => {}
        }

        if self.declared.first() == Some(&FieldType::LocalTime) && !self.declared.contains(&best) {
            comments.push(match best {
                FieldType::Integer => "For Unix times, write `chrono::DateTime<chrono::Utc>`, and import with `--time-unit`.",
                _ => "For times with an offset, write `chrono::DateTime<chrono::FixedOffset>`. The import names each misfit.",
            }.into());
        }
        if self.has_number && matches!(best, FieldType::Text | FieldType::Bytes) {
            comments.push("The numbers in this column become text.".into());
        }
        if best == FieldType::UtcTime && matches!(self.time_units, UnitEvidence::Mixed { .. }) {
            comments
                .push("The column mixes seconds and milliseconds. Convert them to one unit before the import.".into());
        }
        comments
    }
}
