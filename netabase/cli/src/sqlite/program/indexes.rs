//! Places the indexes of a table on the fields and on the struct.
//!
//! A unique index gets a function if its fields alone would refuse other rows than SQLite does.

use rusqlite::{Connection, Result};

use super::field_type::FieldType;
use super::logic;
use super::record::{KeyFunction, NamedIndex, Record};
use crate::sqlite::names::Names;
use crate::sqlite::table::{Collation, Index, IndexPart};
use crate::sqlite::{Table, quoted};

const WRITE_A_FUNCTION: &str =
    "To refuse the same rows, add `unique(name = …, with = …, key_type = …)` with a function that returns the key.";

pub(super) fn add(connection: &Connection, record: &mut Record<'_>, functions: &mut Names) -> Result<()> {
    let table = record.table;
    note_differences(record);

    // An index on a field has the name of that field.
    let mut names = Names::default();
    for column in &table.columns {
        names.assign(&column.field, "column");
    }

    for index in distinct(record) {
        let condition = index.filter.as_ref().and_then(|filter| filter.condition.as_ref());
        let filter = condition.and_then(|condition| logic::has_outcome(record, condition, true));
        if index.filter.is_some() && filter.is_none() {
            note_left_out(record, &index.name);
            continue;
        }

        let reason = reason_for_function(connection, record, &index)?;
        if reason.is_none() {
            note_wider_folding(record, &index);
            if fits_its_field(record, &index) {
                place_on_field(record, index);
                continue;
            }
        }

        let fields: Vec<_> = index.columns().map(|column| table.columns[column].field.as_str()).collect();
        let name = names.assign(&if filter.is_some() { index.name.clone() } else { fields.join("_") }, "index");
        let function = reason.map(|reason| KeyFunction {
            name: functions.assign(&format!("{}_by_{name}", table.record_name), "index"),
            reason,
            filter,
        });
        record.indexes.push(NamedIndex { name, index, function });
    }
    Ok(())
}

/// Returns the indexes without the repetitions that SQLite allows and the derive refuses.
fn distinct(record: &Record<'_>) -> Vec<Index> {
    let exact = |&column: &usize| IndexPart { column, collation: Collation::Binary };
    let key: Vec<_> = record.table.key.iter().map(exact).collect();

    let mut indexes: Vec<Index> = Vec::new();
    for index in record.table.indexes.iter().map(|index| simplified(record, index)) {
        match indexes.iter_mut().find(|earlier| earlier.parts == index.parts && earlier.filter == index.filter) {
            Some(earlier) => earlier.is_unique |= index.is_unique,
            None if index.parts == key => {}
            None => indexes.push(index),
        }
    }

    // An exact index over one field must stand on that field, so it comes first.
    indexes.sort_by_key(|index| index.has(Collation::NoCase));
    indexes
}

/// Drops repeated columns, the collations that cannot be kept, and a filter without an effect.
fn simplified(record: &Record<'_>, index: &Index) -> Index {
    let mut parts: Vec<IndexPart> = Vec::new();
    for &IndexPart { column, collation } in &index.parts {
        let is_kept = record.fields[column].field_type == FieldType::Text
            && (collation == Collation::NoCase || collation == Collation::RTrim && index.is_unique);
        if parts.iter().all(|earlier| earlier.column != column) {
            parts.push(IndexPart { column, collation: if is_kept { collation } else { Collation::Binary } });
        }
    }

    // NULL never collides, with or without `WHERE email IS NOT NULL`.
    let filter = index.filter.clone().filter(|filter| !index.columns().any(|column| filter.only_skips_null(column)));

    Index { name: index.name.clone(), parts, is_unique: index.is_unique, filter }
}

/// Returns the comment for the function of this index, if it needs one.
fn reason_for_function(connection: &Connection, record: &Record<'_>, index: &Index) -> Result<Option<String>> {
    if !index.is_unique {
        return Ok(None);
    }

    let has_option = index.columns().any(|column| record.fields[column].is_optional);
    Ok(if let Some(filter) = &index.filter {
        Some(format!("The index has only the records WHERE {}", filter.sql))
    } else if has_option && index.parts.len() > 1 {
        Some("A record with `None` is not in the index, since NULL never collides.".into())
    } else if index.has(Collation::RTrim) {
        Some("Like RTRIM, the index ignores spaces at the end.".into())
    } else if index.has(Collation::NoCase) && collides_in_lowercase(connection, record.table, index)? {
        Some("Like SQLite, the index folds only ASCII letters. With `lowercase`, some rows would collide.".into())
    } else {
        None
    })
}

/// Whether `lowercase` would refuse a row, as it does "été" next to "Été".
fn collides_in_lowercase(connection: &Connection, table: &Table, index: &Index) -> Result<bool> {
    connection.create_collation("netabase_lowercase", |one: &str, other: &str| lowercase(one).cmp(lowercase(other)))?;

    let mut present = Vec::new();
    let mut groups = Vec::new();
    for part in &index.parts {
        let column = &table.columns[part.column].sql;
        let collation = if part.collation == Collation::NoCase { "netabase_lowercase" } else { "BINARY" };
        present.push(format!("{column} NOT NULL"));
        groups.push(format!("{column} COLLATE {collation}"));
    }

    let sql = format!(
        "SELECT 1 FROM {} WHERE {} GROUP BY {} HAVING count(*) > 1",
        quoted(&table.name),
        present.join(" AND "),
        groups.join(", "),
    );
    connection.prepare(&sql)?.exists([])
}

/// Folds a text as an index with `lowercase` does.
fn lowercase(text: &str) -> impl Iterator<Item = char> {
    text.chars().flat_map(char::to_lowercase).map(|letter| if letter == 'ς' { 'σ' } else { letter })
}

fn fits_its_field(record: &Record<'_>, index: &Index) -> bool {
    let [part] = index.parts[..] else { return false };
    let field = &record.fields[part.column];
    part.collation == Collation::Binary || field.index.is_none() && field.reference.is_none()
}

fn place_on_field(record: &mut Record<'_>, index: Index) {
    let field = &mut record.fields[index.parts[0].column];
    // A reference brings an index with the exact values.
    if index.is_unique || field.reference.is_none() {
        field.index = Some(index);
    }
}

fn note_differences(record: &mut Record<'_>) {
    let table = record.table;
    for name in &table.other_uniques {
        note_left_out(record, name);
    }
    if table.resolves_conflicts {
        let comment =
            "Left out: ON CONFLICT. A collision fails here, so remove the other record first, or ignore the error.";
        record.comments.push(comment.into());
    }

    for &column in table.key.iter().filter(|&&column| table.columns[column].is_nullable) {
        let comment = "Unlike SQLite, a key refuses NULL: give each record a value.";
        record.fields[column].comments.push(comment.into());
    }

    let unique_parts = table.indexes.iter().filter(|index| index.is_unique).flat_map(|index| &index.parts);
    for part in unique_parts.filter(|part| part.collation == Collation::Own) {
        let difference = "Left out: the collation of your app. Only texts that are exactly equal collide.";
        record.fields[part.column].note_once([difference, WRITE_A_FUNCTION]);
    }
}

fn note_left_out(record: &mut Record<'_>, index_name: &str) {
    record.comments.extend([format!("Left out: the unique index {index_name:?}."), WRITE_A_FUNCTION.into()]);
}

fn note_wider_folding(record: &mut Record<'_>, index: &Index) {
    for part in index.parts.iter().filter(|part| index.is_unique && part.collation == Collation::NoCase) {
        record.fields[part.column].note_once([
            "Unlike SQLite, `lowercase` also refuses \"été\" next to \"Été\".",
            "To accept both, give the index a function (`with`) that calls `to_ascii_lowercase`.",
        ]);
    }
}
