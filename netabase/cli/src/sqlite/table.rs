//! A table of a SQLite file. Keys and indexes refer to its columns by their positions.

use super::condition::{Condition, Operand};

/// The maximum number of fields in a key or an index of Netabase.
pub(super) const KEY_FIELDS_MAX: usize = 6;

pub(crate) struct Table {
    pub(crate) name: String,
    /// The stored name of the printed struct: `invoice_line` for `InvoiceLine`.
    pub(crate) record_name: String,
    pub(crate) columns: Vec<Column>,
    /// Never empty: a table without a usable primary key gets its rowid as a last column.
    pub(crate) key: Vec<usize>,
    /// Whether SQLite numbers new rows in the key.
    pub(crate) has_generated_key: bool,
    /// The highest number that `AUTOINCREMENT` has assigned, also to a row that was deleted.
    pub(crate) sequence: Option<i64>,
    pub(super) indexes: Vec<Index>,
    /// The names of the unique indexes that have an expression or too many columns.
    pub(super) other_uniques: Vec<String>,
    pub(crate) foreign_keys: Vec<ForeignKey>,
    pub(super) checks: Vec<Rule>,
    /// Whether it has `ON CONFLICT REPLACE` or `IGNORE`.
    pub(super) resolves_conflicts: bool,
}

impl Table {
    pub(super) fn position(&self, column_name: &str) -> Option<usize> {
        self.columns.iter().position(|column| column.name.eq_ignore_ascii_case(column_name))
    }
}

pub(crate) struct Column {
    pub(crate) name: String,
    /// The expression that selects it.
    pub(crate) sql: String,
    /// The name of the printed field, without `r#`: `unit_price` for `Unit Price`.
    pub(crate) field: String,
    /// In upper case, and empty if there is none.
    pub(crate) declared_type: String,
    pub(crate) is_nullable: bool,
    pub(super) collation: Collation,
    /// Whether it stands in for a primary key, and is no column of the file.
    pub(crate) is_added: bool,
}

/// How SQLite compares texts.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Collation {
    Binary,
    /// Ignores the case of ASCII letters.
    NoCase,
    /// Ignores spaces at the end.
    RTrim,
    /// A function of the app.
    Own,
}

impl Collation {
    pub(super) fn named(name: &str) -> Collation {
        match name.to_ascii_uppercase().as_str() {
            "BINARY" => Collation::Binary,
            "NOCASE" => Collation::NoCase,
            "RTRIM" => Collation::RTrim,
            _ => Collation::Own,
        }
    }
}

/// The condition of a check or of a partial index.
#[derive(Clone, PartialEq)]
pub(super) struct Rule {
    /// Without comments.
    pub(super) sql: String,
    /// The columns that it mentions, in the order of its text.
    pub(super) columns: Vec<usize>,
    /// `None` if it is not simple.
    pub(super) condition: Option<Condition>,
}

impl Rule {
    /// Whether it is `column IS NOT NULL`.
    pub(super) fn only_skips_null(&self, column: usize) -> bool {
        self.condition == Some(Condition::IsNull(Operand::Column(column)).negated())
    }
}

pub(super) struct Index {
    pub(super) name: String,
    pub(super) parts: Vec<IndexPart>,
    pub(super) is_unique: bool,
    /// Only a unique index has one. Other partial indexes are left out.
    pub(super) filter: Option<Rule>,
}

impl Index {
    pub(super) fn columns(&self) -> impl Iterator<Item = usize> {
        self.parts.iter().map(|part| part.column)
    }

    pub(super) fn has(&self, collation: Collation) -> bool {
        self.parts.iter().any(|part| part.collation == collation)
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(super) struct IndexPart {
    pub(super) column: usize,
    /// `lower(email)` counts as `email COLLATE NOCASE`.
    pub(super) collation: Collation,
}

pub(crate) struct ForeignKey {
    pub(crate) columns: Vec<usize>,
    /// The position of the table in the catalog.
    pub(crate) target: usize,
    pub(crate) target_columns: Vec<usize>,
    /// As in SQL, such as `SET NULL`.
    pub(crate) on_delete: String,
}
