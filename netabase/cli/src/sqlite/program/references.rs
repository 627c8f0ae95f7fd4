//! Turns foreign keys into references, as far as the rows can then be imported.

use std::collections::HashSet;

use rusqlite::{Connection, Result};

use super::field_type::FieldType;
use super::record::{OnRemoval, Record, Reference};
use crate::sqlite::{ForeignKey, Table, quoted};

pub(super) fn add(connection: &Connection, records: &mut [Record<'_>], left_out: &mut Vec<String>) -> Result<()> {
    let mut foreign_keys = Vec::new();
    for (source, record) in records.iter().enumerate() {
        foreign_keys.extend(record.table.foreign_keys.iter().map(|foreign_key| (source, foreign_key)));
    }
    // The last reference of a cycle becomes an `Option`, which a key field should not be. So those come first.
    foreign_keys.sort_by_key(|(source, foreign_key)| !records[*source].table.key.contains(&foreign_key.columns[0]));

    for (source, foreign_key) in foreign_keys {
        let table = records[source].table;
        let target = foreign_key.target;
        let from = table.describe(foreign_key.columns.iter().copied());
        let reference = format!("the reference from {from} to {:?}", records[target].table.name);
        if let Some(obstacle) = obstacle(connection, records, source, foreign_key)? {
            left_out.push(format!("{reference}: {obstacle}"));
            continue;
        }

        let on_removal = on_removal(table, foreign_key).unwrap_or_else(|| {
            left_out.push(format!("ON DELETE {} of {reference}: such a removal fails", foreign_key.on_delete));
            OnRemoval::Refuse
        });
        let closes_cycle = requires(records, target, source);
        let field = &mut records[source].fields[foreign_key.columns[0]];
        field.reference = Some(Reference { target, on_removal });
        // They concern the type, which the target now decides.
        field.comments.clear();
        if closes_cycle && !field.is_optional {
            field.is_optional = true;
            field
                .comments
                .push("An `Option`, since the references form a cycle, and one record must come first.".into());
        }
    }

    for source in 0..records.len() {
        for column in 0..records[source].fields.len() {
            records[source].fields[column].field_type = final_type(records, source, column);
        }
    }
    Ok(())
}

/// Returns why the foreign key cannot be a reference.
fn obstacle(
    connection: &Connection,
    records: &[Record<'_>],
    source: usize,
    foreign_key: &ForeignKey,
) -> Result<Option<String>> {
    let table = records[source].table;
    let target = records[foreign_key.target].table;
    let [column] = foreign_key.columns[..] else { return Ok(Some("it has several columns".into())) };
    if foreign_key.target_columns != target.key {
        return Ok(Some("it does not refer to the key".into()));
    }
    if records[source].fields[column].reference.is_some() {
        return Ok(Some("the column has another reference".into()));
    }
    if table.key.contains(&column) && requires(records, foreign_key.target, source) {
        return Ok(Some("the keys form a cycle".into()));
    }

    // SQLite checks foreign keys only on request. With `+`, only the type of the key converts values, as in that check.
    let value = &table.columns[column].sql;
    let key = &target.columns[target.key[0]].sql;
    let sql = format!(
        "SELECT count(*) FROM {} WHERE {value} NOT NULL AND +{value} COLLATE BINARY NOT IN (SELECT {key} COLLATE BINARY FROM {})",
        quoted(&table.name),
        quoted(&target.name),
    );
    let orphans: i64 = connection.query_row(&sql, [], |row| row.get(0))?;
    Ok((orphans > 0).then(|| format!("the target is missing for {orphans} of the rows")))
}

/// `None` if Netabase has no such rule for this column.
fn on_removal(table: &Table, foreign_key: &ForeignKey) -> Option<OnRemoval> {
    let column = foreign_key.columns[0];
    let mut compound = table.indexes.iter().filter(|index| index.is_unique && index.parts.len() > 1);
    let could_collide = compound.any(|index| index.columns().any(|indexed| indexed == column));
    match foreign_key.on_delete.as_str() {
        "NO ACTION" | "RESTRICT" => Some(OnRemoval::Refuse),
        "CASCADE" => Some(OnRemoval::Cascade),
        "SET NULL" if table.columns[column].is_nullable && !could_collide => Some(OnRemoval::Clear),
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
