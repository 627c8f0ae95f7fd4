//! Random writes and queries on random schemas must have the same results as in SQLite, where each index is a view.

#![allow(clippy::duplicated_attributes, reason = "a field may be in two indexes")]

use netabase::testing::{Cluster, Simulation};
use netabase::{Error, JsonQuery, JsonRecords, NetabaseSchema, Result, Schema};
use netabase_tests::random_schema::{Index, Kind, Part, RandomSchema};
use netabase_tests::{HandleKind, Random};
use rusqlite::Connection;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::select::select;

include!(concat!(env!("OUT_DIR"), "/random_schemas.rs"));

const TEXTS: [&str; 8] = ["", "a", "A", "ab", "aB", "a b", "b", "東"];
/// Stands for `None` in the views, and sorts before each number.
const NONE: i32 = -1_000;

fn pick<'a, T>(random: &mut Random, choices: &'a [T]) -> &'a T {
    &choices[random.below(choices.len() as u64) as usize]
}

fn element(random: &mut Random, kind: Kind) -> Value {
    if kind.is_text() { json!(pick(random, &TEXTS)) } else { json!(pick(random, &[-300, -1, 0, 1, 256, i32::MAX])) }
}

fn field(random: &mut Random, kind: Kind) -> Value {
    match kind {
        Kind::Numbers | Kind::Texts => (0..random.below(4)).map(|_| element(random, kind)).collect(),
        Kind::Optional if random.below(3) == 0 => Value::Null,
        _ => element(random, kind),
    }
}

/// Returns the SQL for a value that is compared with this part of an index.
fn literal(value: &Value, part: &Part) -> String {
    match value {
        Value::Null => NONE.to_string(),
        Value::String(text) if part.is_lowercase => format!("lower('{text}')"),
        Value::String(text) => format!("'{text}'"),
        number => number.to_string(),
    }
}

/// Returns a view with the columns `id`, `k0`, `k1` and so on.
fn view(Index { name, parts, .. }: &Index) -> String {
    let (mut columns, mut from) = (String::new(), "row".to_owned());
    for (position, part) in parts.iter().enumerate() {
        let mut value = format!("record ->> 'f{}'", part.field);
        if part.kind.is_list() {
            from += &format!(", json_each(record, '$.f{}')", part.field);
            value = "value".into();
        }
        let value = if part.is_lowercase { format!("lower({value})") } else { format!("coalesce({value}, {NONE})") };
        columns += &format!(", {value} AS k{position}");
    }
    let condition = if parts.len() == 1 { format!("k0 != {NONE}") } else { "true".into() };
    format!("CREATE VIEW {name} AS SELECT DISTINCT row.id AS id{columns} FROM {from} WHERE {condition};")
}

fn columns(index: &Index, direction: &str) -> String {
    (0..index.parts.len()).map(|position| format!("k{position}{direction}")).collect::<Vec<_>>().join(", ")
}

/// Returns a selection in this index, and the SQL from `FROM` on that selects its rows.
fn selection(random: &mut Random, index: &Index) -> (JsonQuery, String) {
    let (mut query, mut sql) = (JsonQuery::index(&index.name), format!("FROM {} WHERE true", index.name));
    let (position, mut leading) = (random.below(index.parts.len() as u64) as usize, Vec::new());
    for part in &index.parts[..position] {
        let value = if part.kind.is_list() { element(random, part.kind) } else { field(random, part.kind) };
        sql += &format!(" AND k{} = {}", leading.len(), literal(&value, part));
        leading.push(value);
    }
    if !leading.is_empty() {
        query = query.leading(leading);
    }
    let part = &index.parts[position];
    let (value, other) = (element(random, part.kind), element(random, part.kind));
    let (key, one, two) = (format!("k{position}"), literal(&value, part), literal(&other, part));
    let (query, condition) = match (random.below(6), value.as_str()) {
        (0, _) => (query.equals(value), format!("{key} = {one}")),
        (1, _) => (query.from(value), format!("{key} >= {one}")),
        (2, _) => (query.below(value), format!("{key} < {one}")),
        (3, _) => (query.from(value).below(other), format!("{key} >= {one} AND {key} < {two}")),
        (4, Some(text)) => (query.starts_with(text), format!("substr({key}, 1, length({one})) = {one}")),
        _ => (query, "true".into()),
    };
    (query, format!("{sql} AND {condition}"))
}

async fn compare_query(
    db: &JsonRecords,
    sqlite: &Connection,
    schema: &RandomSchema,
    random: &mut Random,
) -> Result<usize> {
    let index = pick(random, &schema.indexes);
    let (mut query, mut sql) = selection(random, index);
    for _ in 0..random.below(3) {
        let other = pick(random, &schema.indexes);
        let ((other, other_sql), is_negated) = (selection(random, other), random.below(2) == 0);
        query = if is_negated { query.and_not(other) } else { query.and(other) };
        sql += &format!(" AND id {} IN (SELECT id {other_sql})", if is_negated { "NOT" } else { "" });
    }
    let direction = *pick(random, &["", " DESC"]);
    if !direction.is_empty() {
        query = query.reverse();
    }
    let order = if index.keyword == "filter" { String::new() } else { columns(index, direction) + ", " };
    let numbered = format!("SELECT id, row_number() OVER (ORDER BY {order}id{direction}) AS number {sql}");
    let expected = select(sqlite, &format!("SELECT id FROM ({numbered}) GROUP BY id ORDER BY min(number)"));
    let ids = |records: Vec<Value>| records.iter().filter_map(|record| record["id"].as_u64()).collect::<Vec<_>>();
    assert_eq!(ids(db.query("row", &query).await?), expected, "{numbered}");
    assert_eq!(db.count("row", &query).await?, expected.len() as u64, "{numbered}");
    assert_eq!(ids(db.query("row", &query.limit(3)).await?), expected[..expected.len().min(3)], "{numbered}");
    Ok(expected.len())
}

async fn compare_write(
    db: &JsonRecords,
    sqlite: &Connection,
    schema: &RandomSchema,
    random: &mut Random,
) -> Result<()> {
    let execute = |sql: &str| sqlite.execute_batch(sql).unwrap_or_else(|error| panic!("{error}"));
    let id = random.below(30);
    if random.below(30) == 0 {
        let index = pick(random, &schema.indexes);
        let (query, sql) = selection(random, index);
        execute(&format!("DELETE FROM row WHERE id IN (SELECT id {sql})"));
        assert_eq!(db.remove_records("row", &query).await?, sqlite.changes(), "{sql}");
        return Ok(());
    }
    let mut record = json!({ "id": id });
    for (position, &kind) in schema.fields.iter().enumerate() {
        record[format!("f{position}")] = field(random, kind);
    }
    execute(&format!("BEGIN; INSERT OR REPLACE INTO row VALUES ({id}, '{record}')"));
    let has_twice = |index: &Index| {
        !select(sqlite, &format!("SELECT id FROM {} GROUP BY {} HAVING count(*) > 1", index.name, columns(index, "")))
            .is_empty()
    };
    match (
        db.put_record("row", &record).await,
        schema.indexes.iter().any(|index| index.keyword == "unique" && has_twice(index)),
    ) {
        (Ok(_), false) => execute("COMMIT"),
        (Err(Error::UniqueViolation { .. }), true) => execute("ROLLBACK"),
        different => panic!("{record}: {different:?}"),
    }
    Ok(())
}

fn compare<S: Schema>(seed: u64) {
    let schema = RandomSchema::of(seed);
    println!("{}", schema.source("Row"));
    Simulation::seeds(1).run(async |mut random| -> Result<()> {
        let cluster = Cluster::<S>::start(1).await?;
        let db = [HandleKind::Node, HandleKind::Client][seed as usize % 2].of(&cluster).await?.json()?;
        let sqlite = Connection::open_in_memory().expect("SQLite starts");
        let views: String = schema.indexes.iter().map(view).collect();
        sqlite
            .execute_batch(&format!("CREATE TABLE row (id INTEGER PRIMARY KEY, record); {views}"))
            .expect("valid SQL");
        let mut found = 0;
        for _ in 0..150 {
            compare_write(&db, &sqlite, &schema, &mut random).await?;
            found += compare_query(&db, &sqlite, &schema, &mut random).await?;
        }
        assert!(found > 20, "the queries found only {found} records");
        drop(db);
        cluster.shutdown().await
    });
}
