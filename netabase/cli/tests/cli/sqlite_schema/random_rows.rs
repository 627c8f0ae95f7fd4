//! Writes random rows to SQLite and to the printed structs of `rules.sql`. Both must accept and refuse the same ones.
//!
//! `NETABASE_SEED` repeats a run.

use std::collections::HashSet;

use netabase::testing::{Cluster, Random, Simulation};
use netabase::{JsonQuery, JsonRecords};
use rusqlite::types::Value as SqlValue;
use rusqlite::{ErrorCode, params_from_iter};
use serde_json::json;

use super::*;

const STEPS: usize = 1_000;

struct Table {
    name: &'static str,
    /// The number of columns in the key, which come first.
    key_length: usize,
    /// Each with a list of values. The lists are short, so that rows often collide.
    columns: Vec<(&'static str, Value)>,
}

fn tables() -> Vec<Table> {
    let id = || json!([1, 2, 3, 4, 5]);
    let reference = || json!([null, null, 1, 2, 3, 4, 5]);
    let number = || json!([null, 1, 2]);

    let owner = vec![
        ("id", id()),
        ("email", json!([null, "a@x", "A@X", "b@x", "c@x", "d@x", "e@x"])),
        ("tenant", number()),
        ("nick", json!([null, "al", "AL", "Él", "él"])),
    ];
    let tag = vec![
        ("name", json!(["a", "A", "b", "c", "C", "d"])),
        ("code", json!([null, null, "x", "x ", " x", "X"])),
        ("label", json!([null, "Été", "été", "éTé"])),
        ("rank", number()),
    ];
    let item = vec![
        ("id", id()),
        ("owner", reference()),
        ("parent", reference()),
        ("slot", number()),
        ("is_open", json!([true, false])),
    ];
    let line = vec![("item", id()), ("number", json!([1, 2])), ("buyer", reference())];
    let offer = vec![
        ("id", id()),
        ("low", json!([null, -2, -1, 0, 1, 1])),
        ("high", json!([null, 0, 1])),
        ("price", json!([null, null, "0.49", "0.5", "3", "10", "10.01"])),
        ("weight", json!([null, 0.5, 0.75, 2.0])),
        ("state", json!([null, "new", "NEW", "it's", "Sold", "old"])),
        ("type", json!(["", "a", "éé", " ab ", "abc", "x", " x"])),
    ];

    vec![
        Table { name: "owner", key_length: 1, columns: owner },
        Table { name: "tag", key_length: 1, columns: tag },
        Table { name: "item", key_length: 1, columns: item },
        Table { name: "line", key_length: 2, columns: line },
        Table { name: "offer", key_length: 1, columns: offer },
    ]
}

impl Table {
    fn random_record(&self, random: &mut Random) -> Value {
        let mut record = json!({});
        for (name, values) in &self.columns {
            let count = values.as_array().map_or(0, Vec::len);
            record[*name] = values[random.index(count)].clone();
        }
        record
    }

    fn key(&self, record: &Value) -> Value {
        match &self.columns[..self.key_length] {
            [(only, _)] => record[*only].clone(),
            several => several.iter().map(|(name, _)| record[*name].clone()).collect(),
        }
    }

    /// Returns the first `count` values of the record, for `?1`, `?2` and so on.
    fn parameters(&self, record: &Value, count: usize) -> impl rusqlite::Params {
        let value = |(name, _): &(&str, Value)| match &record[*name] {
            Value::Bool(truth) => SqlValue::from(*truth),
            Value::Number(number) if number.is_f64() => number.as_f64().into(),
            Value::Number(number) => number.as_i64().into(),
            other => other.as_str().map(str::to_owned).into(),
        };
        params_from_iter(self.columns[..count].iter().map(value).collect::<Vec<_>>())
    }

    /// Selects the row in which the first `count` columns are exactly the parameters.
    fn condition(&self, count: usize) -> String {
        let equal = |(position, (name, _)): (usize, &(&str, Value))| format!("{name} IS ?{position} COLLATE BINARY");
        (1..).zip(&self.columns[..count]).map(equal).collect::<Vec<_>>().join(" AND ")
    }

    fn put(&self, sqlite: &Connection, record: &Value) -> rusqlite::Result<usize> {
        let count = self.columns.len();
        let names = self.columns.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
        let values = (1..=count).map(|position| format!("?{position}")).collect::<Vec<_>>().join(", ");

        let update =
            format!("UPDATE {} SET ({names}) = ({values}) WHERE {}", self.name, self.condition(self.key_length));
        let insert = format!("INSERT INTO {} ({names}) VALUES ({values})", self.name);
        match sqlite.execute(&update, self.parameters(record, count))? {
            0 => sqlite.execute(&insert, self.parameters(record, count)),
            updated => Ok(updated),
        }
    }

    fn remove(&self, sqlite: &Connection, record: &Value) -> rusqlite::Result<usize> {
        let delete = format!("DELETE FROM {} WHERE {}", self.name, self.condition(self.key_length));
        sqlite.execute(&delete, self.parameters(record, self.key_length))
    }

    async fn assert_same_rows(&self, sqlite: &Connection, records: &JsonRecords) -> Result {
        let stored = records.query(self.name, &JsonQuery::all()).await?;
        let rows: i64 = sqlite.query_row(&format!("SELECT count(*) FROM {}", self.name), [], |row| row.get(0))?;
        assert_eq!(stored.len() as i64, rows, "{}: {stored:?}", self.name);

        let count = self.columns.len();
        let mut select = sqlite.prepare(&format!("SELECT 1 FROM {} WHERE {}", self.name, self.condition(count)))?;
        for record in &stored {
            assert!(select.exists(self.parameters(record, count))?, "SQLite lacks the {} {record}", self.name);
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_compared_structs_are_the_printed_ones_and_take_the_rows_of_their_file() -> Result {
    let root = tempfile::tempdir()?;
    let file = create(&root, include_str!("rules.sql"))?;
    assert_eq!(Cli::default().text(&format!("schema {file}")).await?, include_str!("rules.rs").trim_end());

    let db = start::<rules::Tables>(&root.path().join("node")).await?;
    assert_eq!(Cli::of(&db, Role::Admin).await?.text(&format!("import {file}")).await?, "Stored 2 records.");
    Ok(db.shutdown().await?)
}

#[test]
fn the_printed_structs_accept_and_refuse_the_same_rows_as_sqlite() {
    Simulation::seeds(1).run(compare_writes);
}

async fn compare_writes(mut random: Random) -> Result {
    let cluster = Cluster::<rules::Tables>::start(1).await?;
    let records = cluster.node(0).json()?;

    let sqlite = Connection::open_in_memory()?;
    sqlite.execute_batch(include_str!("rules.sql"))?;
    sqlite.execute_batch("PRAGMA foreign_keys = ON; DELETE FROM tag")?;

    let tables = tables();
    let mut accepting_tables = HashSet::new();
    let mut kinds_of_errors = HashSet::new();
    for step in 0..STEPS {
        let table = &tables[random.index(tables.len())];
        let record = table.random_record(&mut random);
        let is_removal = random.below(6) == 0;
        let (theirs, ours) = if is_removal {
            (table.remove(&sqlite, &record), records.remove_record(table.name, &table.key(&record)).await)
        } else {
            (table.put(&sqlite, &record), records.put_record(table.name, &record).await)
        };

        match (theirs, ours) {
            (Ok(0), Ok(_)) => {}
            // A removal can cascade, and clear references.
            (Ok(_), Ok(_)) if is_removal => {
                for table in &tables {
                    table.assert_same_rows(&sqlite, &records).await?;
                }
            }
            (Ok(_), Ok(_)) => {
                accepting_tables.insert(table.name);
            }
            (Err(theirs), Err(ours)) if theirs.sqlite_error_code() == Some(ErrorCode::ConstraintViolation) => {
                kinds_of_errors.insert(std::mem::discriminant(&ours));
            }
            outcomes => panic!("step {step}, {} {record}, removal: {is_removal}: {outcomes:?}", table.name),
        }
    }

    assert_eq!(accepting_tables.len(), tables.len());
    // They are `Codec` for NULL, `UniqueViolation`, `MissingReference`, `StillReferenced` and `CheckFailed`.
    assert_eq!(kinds_of_errors.len(), 5);
    Ok(cluster.shutdown().await?)
}
