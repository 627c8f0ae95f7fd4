//! Turns the simple checks of a table into one function, and names the others next to their fields.

use rusqlite::{Connection, Result};

use super::logic;
use super::record::{Check, Clause, Record};
use crate::sqlite::names::Names;
use crate::sqlite::quoted;

pub(super) fn add(connection: &Connection, record: &mut Record<'_>, functions: &mut Names) -> Result<()> {
    let table = record.table;
    let mut clauses = Vec::new();
    for rule in &table.checks {
        let sql = &rule.sql;
        let refusal = rule.condition.as_ref().and_then(|condition| logic::has_outcome(record, condition, false));
        let violations = format!("SELECT * FROM {} WHERE NOT ({sql})", quoted(&table.name));

        let remedy = match refusal {
            None => "To refuse the same rows, test that in the function of `#[netabase(check = …)]`.".to_owned(),
            // An app can turn its checks off. The import would refuse the rows from that time.
            Some(_) if connection.prepare(&violations)?.exists([])? => {
                format!("Some rows violate it. Correct them, and print the program again. To find them: {violations}")
            }
            Some(refusal) if refusal == logic::NEVER => continue,
            Some(refusal) => {
                clauses.push(Clause { sql: sql.clone(), refusal });
                continue;
            }
        };

        let comments = match rule.columns.first() {
            Some(&column) => &mut record.fields[column].comments,
            None => &mut record.comments,
        };
        comments.extend([format!("Left out: CHECK ({sql})"), remedy]);
    }

    if !clauses.is_empty() {
        let function = functions.assign(&format!("check_{}", table.record_name), "check");
        record.check = Some(Check { function, clauses });
    }
    Ok(())
}
