//! Turns foreign keys into references, as far as the rows can then be imported. A comment on the field names each
//! difference, with its remedy.

use std::collections::HashSet;

use rusqlite::{Connection, Result};

use super::field_type::FieldType;
use super::record::{OnRemoval, Record, Reference};
use crate::output::counted;
use crate::sqlite::table::Collation;
use crate::sqlite::{ForeignKey, quoted};

const CHECK_IN_TRANSACTION: &str =
    "To refuse the same rows, test it in each transaction that writes this record or removes its target.";

/// Why a foreign key cannot be a reference.
struct Obstacle {
    cause: String,
    remedy: String,
}

pub(super) fn add(connection: &Connection, records: &mut [Record<'_>]) -> Result<()> {
    let mut foreign_keys = Vec::new();
    for (source, record) in records.iter().enumerate() {
        foreign_keys.extend(record.table.foreign_keys.iter().map(|foreign_key| (source, foreign_key)));
    }
    // The last reference of a cycle becomes an `Option`, which a key field should not be. So those come first.
    foreign_keys.sort_by_key(|(source, foreign_key)| !records[*source].table.key.contains(&foreign_key.columns[0]));

    // They are added last, since a reference clears the comments of its field.
    let mut left_out = Vec::new();
    for (source, foreign_key) in foreign_keys {
        match obstacle(connection, records, source, foreign_key)? {
            Some(obstacle) => left_out.push((source, foreign_key, obstacle)),
            None => add_reference(records, source, foreign_key),
        }
    }
    for (source, foreign_key, Obstacle { cause, remedy }) in left_out {
        let difference = format!("Left out: the reference to {:?}. {cause}.", records[foreign_key.target].table.name);
        records[source].fields[foreign_key.columns[0]].comments.extend([difference, remedy]);
    }

    for source in 0..records.len() {
        for column in 0..records[source].fields.len() {
            records[source].fields[column].field_type = final_type(records, source, column);
        }
    }
    Ok(())
}

fn add_reference(records: &mut [Record<'_>], source: usize, foreign_key: &ForeignKey) {
    let column = foreign_key.columns[0];
    let target = foreign_key.target;
    let mut comments = Vec::new();

    let on_removal = on_removal(&records[source], foreign_key).unwrap_or_else(|| {
        let rule = &foreign_key.on_delete;
        comments.push(format!("Left out: ON DELETE {rule}. Such a removal fails, so change this field first."));
        OnRemoval::Refuse
    });
    let is_checked = records[source].table.checks.iter().any(|check| check.columns.contains(&column));
    if is_checked && matches!(on_removal, OnRemoval::Clear) {
        comments.push("Unlike SET NULL, `clear` runs no check. If `None` can fail one, remove `clear`.".into());
    }

    let target_table = records[target].table;
    if target_table.columns[target_table.key[0]].collation != Collation::Binary {
        comments.push("Unlike SQLite, a reference ignores the collation of its target: write the exact key.".into());
    }

    let closes_cycle = requires(records, target, source);
    let field = &mut records[source].fields[column];
    if closes_cycle && !field.is_optional {
        field.is_optional = true;
        comments.push("An `Option`, since the references form a cycle, and one record must come first.".into());
        comments.push("Unlike SQLite, it accepts `None`: fill it in the transaction that writes both records.".into());
    }

    field.reference = Some(Reference { target, on_removal });
    // The earlier ones concern the type, which the target now decides.
    field.comments = comments;
}

fn obstacle(
    connection: &Connection,
    records: &[Record<'_>],
    source: usize,
    foreign_key: &ForeignKey,
) -> Result<Option<Obstacle>> {
    let table = records[source].table;
    let target = records[foreign_key.target].table;
    let because = |cause: &str| Ok(Some(Obstacle { cause: cause.into(), remedy: CHECK_IN_TRANSACTION.into() }));

    let [column] = foreign_key.columns[..] else { return because("It has several columns") };
    if foreign_key.target_columns != target.key {
        return because("It does not refer to the key");
    }
    if records[source].fields[column].reference.is_some() {
        return because("The column has another reference");
    }
    if table.key.contains(&column) && requires(records, foreign_key.target, source) {
        return because("The keys form a cycle");
    }

    // SQLite checks foreign keys only on request. With `+`, only the type of the key converts values, as in that check.
    let value = &table.columns[column].sql;
    let key = &target.columns[target.key[0]].sql;
    let orphans = format!(
        "FROM {} WHERE {value} NOT NULL AND +{value} COLLATE BINARY NOT IN (SELECT {key} COLLATE BINARY FROM {})",
        quoted(&table.name),
        quoted(&target.name),
    );
    let count: i64 = connection.query_row(&format!("SELECT count(*) {orphans}"), [], |row| row.get(0))?;
    Ok((count > 0).then(|| Obstacle {
        cause: format!("No key equals the value of {}", counted(count.unsigned_abs(), "row")),
        remedy: format!("Correct such rows, and print the program again. To find them: SELECT * {orphans}"),
    }))
}

/// `None` if Netabase has no such rule for this column.
fn on_removal(record: &Record<'_>, foreign_key: &ForeignKey) -> Option<OnRemoval> {
    let column = foreign_key.columns[0];
    // `None` takes a record out of each unique index over this field, but can bring it into a partial one.
    let mut filters = record.table.indexes.iter().filter_map(|index| index.filter.as_ref());
    let could_collide = filters.any(|filter| filter.columns.contains(&column) && !filter.only_skips_null(column));

    match foreign_key.on_delete.as_str() {
        "NO ACTION" | "RESTRICT" => Some(OnRemoval::Refuse),
        "CASCADE" => Some(OnRemoval::Cascade),
        "SET NULL" if record.fields[column].is_optional && !could_collide => Some(OnRemoval::Clear),
        _ => None,
    }
}

/// Whether references without an `Option` lead from one record type to the other, or both are the same.
fn requires(records: &[Record<'_>], from: usize, to: usize) -> bool {
    let mut reached = HashSet::new();
    let mut pending = vec![from];
    while let Some(record) = pending.pop() {
        if reached.insert(record) {
            let required = records[record].fields.iter().filter(|field| !field.is_optional);
            pending.extend(required.filter_map(|field| Some(field.reference?.target)));
        }
    }
    reached.contains(&to)
}

/// A reference has the type of its target's key, which can be a reference too. `obstacle` keeps keys from forming a cycle.
fn final_type(records: &[Record<'_>], record: usize, column: usize) -> FieldType {
    let field = &records[record].fields[column];
    match field.reference {
        Some(Reference { target, .. }) => final_type(records, target, records[target].table.key[0]),
        None => field.field_type,
    }
}
