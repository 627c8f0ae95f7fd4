//! A table of a SQLite file. Keys and indexes refer to its columns by their positions.

use super::names::quoted;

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
    pub(crate) indexes: Vec<Index>,
    pub(crate) foreign_keys: Vec<ForeignKey>,
}

impl Table {
    /// Returns the statement that reads all columns in their order.
    pub(crate) fn select(&self) -> String {
        let columns: Vec<_> = self.columns.iter().map(|column| column.sql.as_str()).collect();
        format!("SELECT {} FROM {}", columns.join(", "), quoted(&self.name))
    }

    /// Returns `"Track" ("Name", "Album")`, with the names escaped.
    pub(super) fn describe(&self, columns: impl Iterator<Item = usize>) -> String {
        let names: Vec<_> = columns.map(|column| format!("{:?}", self.columns[column].name)).collect();
        format!("{:?} ({})", self.name, names.join(", "))
    }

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
    /// Whether it stands in for a primary key, and is no column of the file.
    pub(crate) is_added: bool,
}

pub(crate) struct Index {
    pub(crate) parts: Vec<IndexPart>,
    pub(crate) is_unique: bool,
}

impl Index {
    pub(super) fn columns(&self) -> impl Iterator<Item = usize> {
        self.parts.iter().map(|part| part.column)
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) struct IndexPart {
    pub(crate) column: usize,
    pub(crate) ignores_case: bool,
}

pub(crate) struct ForeignKey {
    pub(crate) columns: Vec<usize>,
    /// The position of the table in the catalog.
    pub(crate) target: usize,
    pub(crate) target_columns: Vec<usize>,
    /// As in SQL, such as `SET NULL`.
    pub(crate) on_delete: String,
}
