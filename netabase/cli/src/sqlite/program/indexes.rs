//! Places the indexes of a table on the fields and on the struct.

use rusqlite::{Connection, Result};

use super::field_type::FieldType;
use super::record::{NamedIndex, Record};
use crate::sqlite::names::Names;
use crate::sqlite::table::{Index, IndexPart};
use crate::sqlite::{Table, quoted};

pub(super) fn add(connection: &Connection, record: &mut Record<'_>, left_out: &mut Vec<String>) -> Result<()> {
    let table = record.table;
    // An index on a field has the name of that field.
    let mut names = Names::default();
    for column in &table.columns {
        names.assign(&column.field, "column");
    }

    for mut index in distinct(record) {
        if let [part] = index.parts[..] {
            let field = &mut record.fields[part.column];
            // A reference brings an index with the exact values.
            if field.reference.is_some() && !part.ignores_case && !index.is_unique {
                continue;
            }
            if !part.ignores_case || field.index.is_none() && field.reference.is_none() {
                field.index = Some(index);
                continue;
            }
        } else if index.is_unique && repeats_nulls(connection, table, &index)? {
            let columns = table.describe(index.columns());
            left_out.push(format!("the uniqueness of {columns}: rows with NULL repeat, and `None` counts as a value"));
            index.is_unique = false;
        }

        let fields: Vec<_> = index.columns().map(|column| table.columns[column].field.as_str()).collect();
        record.indexes.push(NamedIndex { name: names.assign(&fields.join("_"), "index"), index });
    }
    Ok(())
}

/// Returns the indexes without the repetitions that SQLite allows and the derive refuses.
fn distinct(record: &Record<'_>) -> Vec<Index> {
    let key: Vec<_> = record.table.key.iter().map(|&column| IndexPart { column, ignores_case: false }).collect();
    let mut indexes: Vec<Index> = Vec::new();
    for index in &record.table.indexes {
        let mut parts: Vec<IndexPart> = Vec::new();
        for part in &index.parts {
            if parts.iter().all(|earlier| earlier.column != part.column) {
                let is_text = record.fields[part.column].field_type == FieldType::Text;
                parts.push(IndexPart { column: part.column, ignores_case: part.ignores_case && is_text });
            }
        }

        match indexes.iter_mut().find(|earlier| earlier.parts == parts) {
            Some(earlier) => earlier.is_unique |= index.is_unique,
            None if parts == key => {}
            None => indexes.push(Index { parts, is_unique: index.is_unique }),
        }
    }

    // An exact index over one field must stand on that field, so it comes first.
    indexes.sort_by_key(|index| index.parts.iter().any(|part| part.ignores_case));
    indexes
}

/// Whether two rows have the same values in a unique index, which SQLite allows if one value is NULL.
fn repeats_nulls(connection: &Connection, table: &Table, index: &Index) -> Result<bool> {
    let mut nulls = Vec::new();
    let mut groups = Vec::new();
    for part in &index.parts {
        let column = &table.columns[part.column].sql;
        nulls.push(format!("{column} IS NULL"));
        groups.push(format!("{column} COLLATE {}", if part.ignores_case { "NOCASE" } else { "BINARY" }));
    }

    let sql = format!(
        "SELECT 1 FROM {} WHERE {} GROUP BY {} HAVING count(*) > 1",
        quoted(&table.name),
        nulls.join(" OR "),
        groups.join(", "),
    );
    connection.prepare(&sql)?.exists([])
}
