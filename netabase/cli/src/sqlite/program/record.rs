//! The struct of a table.

use std::collections::HashSet;

use heck::ToUpperCamelCase;
use rusqlite::{Connection, Result};

use super::field_type::{FieldType, TypeChoice};
use crate::sqlite::Table;
use crate::sqlite::table::Index;

/// The types that the program uses without a path, or that the derive generates for its enum.
const RESERVED_TYPES: &str =
    "Box Deserialize Netabase NetabaseSchema Option Result Serialize String Tables TablesKey TablesLogEntry Vec";

pub(super) struct Record<'a> {
    pub(super) table: &'a Table,
    pub(super) name: String,
    /// In the order of the columns.
    pub(super) fields: Vec<Field>,
    /// The indexes that stand on the struct.
    pub(super) indexes: Vec<NamedIndex>,
    /// The size of the texts and blobs in the largest row.
    pub(super) row_bytes_max: usize,
}

pub(super) struct Field {
    pub(super) field_type: FieldType,
    pub(super) is_optional: bool,
    pub(super) index: Option<Index>,
    pub(super) reference: Option<Reference>,
    pub(super) comments: Vec<String>,
}

pub(super) struct NamedIndex {
    /// Without `by_`.
    pub(super) name: String,
    pub(super) index: Index,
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
        let declared = table.columns.iter().map(|column| FieldType::declared(&column.declared_type));
        let mut choices: Vec<_> = declared.map(TypeChoice::new).collect();
        if table.has_generated_key {
            choices[table.key[0]] = TypeChoice::new(&[FieldType::Unsigned]);
        }

        let mut row_bytes_max = 0;
        let mut statement = connection.prepare(&table.select())?;
        let mut rows = statement.query([])?;
        while let Some(row) = rows.next()? {
            let mut row_bytes = 0;
            for (position, choice) in choices.iter_mut().enumerate() {
                let value = row.get_ref(position)?;
                choice.add(value);
                row_bytes += value.as_bytes().map_or(0, <[u8]>::len);
            }
            row_bytes_max = row_bytes_max.max(row_bytes);
        }

        let mut fields = Vec::new();
        for (column, choice) in table.columns.iter().zip(choices) {
            let mut comments = Vec::new();
            if column.is_added {
                comments.push("The table has no usable primary key, so its rows are numbered.".into());
            }
            match choice.rejected() {
                Some(FieldType::Unsigned) => comments.push("Not `generated`, since some keys are negative.".into()),
                Some(rejected) => comments.push(format!("Some values do not fit `{}`.", rejected.rust())),
                None => {}
            }
            if choice.turns_numbers_into_text() {
                comments.push("The numbers in this column become text.".into());
            }

            let is_optional = column.is_nullable;
            fields.push(Field { field_type: choice.best(), is_optional, index: None, reference: None, comments });
        }
        Ok(Record { table, name: table.record_name.to_upper_camel_case(), fields, indexes: Vec::new(), row_bytes_max })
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
