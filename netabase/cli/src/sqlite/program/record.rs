//! The struct of a table.

use std::collections::HashSet;

use heck::ToUpperCamelCase;
use rusqlite::{Connection, Result};

use super::field_type::{FieldType, TypeChoice};
use crate::sqlite::table::Index;
use crate::sqlite::{Cell, Scan, Table};

/// The types that the program uses without a path, or that the derive generates for its enum.
const RESERVED_TYPES: &str =
    "Box Deserialize Netabase NetabaseSchema Option Result Serialize String Tables TablesKey TablesLogEntry Vec";

const KEYWORDS: &str = "abstract as async await become box break const continue do dyn else enum extern false final fn for \
    gen if impl in let loop macro match mod move mut override priv pub ref return static struct trait true try type typeof \
    unsafe unsized use virtual where while yield";

/// The highest limit for records that a node accepts.
const RECORD_BYTES_MAX: usize = 16 << 20;

pub(super) struct Record<'a> {
    pub(super) table: &'a Table,
    pub(super) name: String,
    /// In the order of the columns.
    pub(super) fields: Vec<Field>,
    /// The indexes that stand on the struct.
    pub(super) indexes: Vec<NamedIndex>,
    pub(super) check: Option<Check>,
    pub(super) comments: Vec<String>,
    /// The size of the texts and blobs in the largest row.
    pub(super) row_bytes_max: usize,
}

pub(super) struct Field {
    pub(super) field_type: FieldType,
    pub(super) is_optional: bool,
    /// Whether SQLite stores some of its values as numbers.
    pub(super) has_number: bool,
    /// The same for texts.
    pub(super) has_text: bool,
    pub(super) index: Option<Index>,
    pub(super) reference: Option<Reference>,
    pub(super) comments: Vec<String>,
}

impl Field {
    /// Adds a difference and its remedy, unless another index has done that.
    pub(super) fn note_once(&mut self, [difference, remedy]: [&str; 2]) {
        if self.comments.iter().all(|comment| comment != difference) {
            self.comments.extend([difference.into(), remedy.into()]);
        }
    }
}

pub(super) struct NamedIndex {
    /// Without `by_`.
    pub(super) name: String,
    pub(super) index: Index,
    pub(super) function: Option<KeyFunction>,
}

/// Computes the key of a record in a unique index.
pub(super) struct KeyFunction {
    pub(super) name: String,
    /// Why the index needs a function.
    pub(super) reason: String,
    /// The code that tells whether a partial index has the record.
    pub(super) filter: Option<String>,
}

pub(super) struct Check {
    pub(super) function: String,
    pub(super) clauses: Vec<Clause>,
}

/// One CHECK of a table.
pub(super) struct Clause {
    pub(super) sql: String,
    /// The code that tells whether it refuses the record.
    pub(super) refusal: String,
}

#[derive(Clone, Copy)]
pub(super) struct Reference {
    /// The position of the record.
    pub(super) target: usize,
    pub(super) on_removal: OnRemoval,
}

#[derive(Clone, Copy)]
pub(super) enum OnRemoval {
    Refuse,
    Cascade,
    Clear,
}

impl<'a> Record<'a> {
    /// Reads all rows to choose the types.
    pub(super) fn read(connection: &Connection, table: &'a Table) -> Result<Record<'a>> {
        // Core Data counts its seconds from 2001, so as Unix times they would be 31 years early.
        let is_core_data = table.columns.iter().any(|column| column.name == "Z_PK");
        let declared = table.columns.iter().map(|column| match column.declared_type.as_str() {
            "TIMESTAMP" if is_core_data => &[FieldType::Float],
            declared_type => FieldType::declared(declared_type),
        });
        let mut choices: Vec<_> = declared.map(TypeChoice::new).collect();
        if table.has_generated_key {
            choices[table.key[0]] = TypeChoice::new(&[FieldType::Unsigned]);
        }

        let mut row_bytes_max = 0;
        let scan = Scan::new(connection, table)?;
        let mut statement = connection.prepare(scan.sql())?;
        let mut rows = statement.query([])?;
        while let Some(row) = rows.next()? {
            let mut row_bytes = 0;
            for (cell, choice) in scan.cells(row)?.into_iter().zip(&mut choices) {
                row_bytes += cell.bytes();
                if let Cell::Value(value) = cell {
                    choice.add(value);
                }
            }
            row_bytes_max = row_bytes_max.max(row_bytes);
        }

        let mut fields = Vec::new();
        for (position, (column, choice)) in table.columns.iter().zip(choices).enumerate() {
            let mut comments = choice.comments();
            if column.is_added {
                comments.insert(0, "The table has no usable primary key, so its rows are numbered.".into());
            }

            fields.push(Field {
                field_type: choice.best(),
                is_optional: column.is_nullable && !table.key.contains(&position),
                has_number: choice.has_number,
                has_text: choice.has_text,
                index: None,
                reference: None,
                comments,
            });
        }

        align_empty_times(&mut fields);

        let mut comments = Vec::new();
        if row_bytes_max > RECORD_BYTES_MAX {
            comments.push("Unlike SQLite, a node refuses a row above 16 MiB: move its large values into files.".into());
        }

        let name = table.record_name.to_upper_camel_case();
        Ok(Record { table, name, fields, indexes: Vec::new(), check: None, comments, row_bytes_max })
    }

    /// Returns the name of a field, with `r#` if it is a keyword.
    pub(super) fn identifier(&self, column: usize) -> String {
        let field = &self.table.columns[column].field;
        if KEYWORDS.split(' ').any(|keyword| keyword == field) { format!("r#{field}") } else { field.clone() }
    }

    /// Returns the code with which a printed function reads a field.
    pub(super) fn access(&self, column: usize) -> String {
        format!("record.{}", self.identifier(column))
    }

    /// Whether the derive certainly gets the stored name from the name of the struct. `Log2024` would not give `log_2024`.
    pub(super) fn implies_stored_name(&self) -> bool {
        let stored = &self.table.record_name;
        let is_plain = |word: &str| {
            word.chars().take(2).filter(|letter| letter.is_lowercase()).count() == 2
                && word.to_upper_camel_case().to_lowercase() == word
        };
        self.name == *stored || self.name == stored.to_upper_camel_case() && stored.split('_').all(is_plain)
    }

    /// Returns its name, and those of the key types that the derive can generate for it.
    fn type_names(&self) -> Vec<String> {
        let fields = self.table.columns.iter().map(|column| &column.field);
        let indexes = fields.chain(self.indexes.iter().map(|index| &index.name));
        let index_keys = indexes.map(|index| format!("{}By{}Key", self.name, index.to_upper_camel_case()));
        index_keys.chain([self.name.clone(), format!("{}Key", self.name)]).collect()
    }
}

/// An app writes the times of one table in one way. So an empty `deleted_at` gets the type of `created_at`.
fn align_empty_times(fields: &mut [Field]) {
    let is_empty = |field: &Field| !field.has_number && !field.has_text;
    let is_stored = |wanted| fields.iter().any(|field| field.field_type == wanted && !is_empty(field));
    if is_stored(FieldType::LocalTime) && !is_stored(FieldType::UtcTime) {
        for field in fields.iter_mut().filter(|field| field.field_type == FieldType::UtcTime) {
            field.field_type = FieldType::LocalTime;
        }
    }
}

/// Renames the struct of `option`, and that of `api_key` next to `api`, whose key type is `ApiKey`.
pub(super) fn make_names_distinct(records: &mut [Record<'_>]) {
    let mut taken: HashSet<_> = RESERVED_TYPES.split(' ').map(String::from).collect();
    for record in records {
        while record.type_names().iter().any(|name| taken.contains(name)) {
            record.name.push_str("Record");
        }
        // The attribute `name` takes only ASCII.
        if !record.implies_stored_name() && !record.table.record_name.is_ascii() {
            record.name.clone_from(&record.table.record_name);
        }
        taken.extend(record.type_names());
    }
}
