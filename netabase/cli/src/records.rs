//! The commands that read and write records of one type.

use std::io::{self, Read};

use netabase::{Cursor, JsonEntry, JsonQuery, JsonRecords, RemovedRecord};
use serde_json::{Value, json};

use crate::arguments::{Order, RecordName, Selection};
use crate::failure::{Failure, Result};
use crate::import::{self, Text};
use crate::output::{RecordTable, cell, note, print_json, print_text, record_text, table};
use crate::session::Session;

/// The default number of records in a table.
const TABLE_RECORDS: usize = 100;

impl Session<'_> {
    /// Returns the records, with the latest writes to this type if the nodes agree on them.
    pub(crate) async fn latest(&self, record_type: &str) -> Result<&JsonRecords> {
        let records = self.inspector.records();
        if !records.describe(record_type)?.eventual {
            self.catch_up().await?;
        }
        Ok(records)
    }

    pub(crate) async fn get(&self, RecordName { record_type, key }: RecordName) -> Result {
        let records = self.latest(&record_type).await?;
        let key = records.parse_key(&record_type, None, &key)?;
        let value_type = records.field_types(&record_type).await?;
        let record = records.get_record(&record_type, &key).await?.ok_or(Failure::NotFound { record_type, key })?;
        self.options.print(&record, || record_text(&record, &value_type))
    }

    pub(crate) async fn query(&self, selection: &Selection, order: &Order) -> Result {
        let name = &selection.record_type;
        let records = self.latest(name).await?;
        let query = order.sort(selection.query(records)?);
        if self.options.json {
            let print = |page: Vec<JsonEntry>| print_json(page.iter().map(|entry| &entry.record));
            return read_pages(records, name, &query, order.limit, print).await.map(drop);
        }
        let mut found = RecordTable::new(records.describe(name)?.fields);
        let collect = |page: Vec<JsonEntry>| {
            page.iter().for_each(|entry| found.add(&entry.record));
            Ok(())
        };
        let has_more = read_pages(records, name, &query, order.limit.or(Some(TABLE_RECORDS)), collect).await?;
        print_text(&found.into_text())?;
        if has_more && order.limit.is_none() {
            eprintln!("These are the first {TABLE_RECORDS} records. For more, add --limit or --json.");
        }
        Ok(())
    }

    pub(crate) async fn live(&self, selection: &Selection, order: &Order) -> Result {
        let name = &selection.record_type;
        let records = self.latest(name).await?;
        let limit = order.limit.or((!self.options.json).then_some(TABLE_RECORDS));
        let query = limit.into_iter().fold(order.sort(selection.query(records)?), JsonQuery::limit);
        let (fields, mut live) = (records.describe(name)?.fields, records.live(name, &query).await?);
        while let Some(found) = live.next().await.transpose()? {
            self.options.print(&found, || {
                let mut table = RecordTable::new(fields.clone());
                found.iter().for_each(|record| table.add(record));
                table.into_text() + "\n"
            })?;
        }
        Ok(())
    }

    pub(crate) async fn count(&self, selection: &Selection, by: Option<usize>) -> Result {
        let name = &selection.record_type;
        let records = self.latest(name).await?;
        let query = selection.query(records)?;
        let Some(fields) = by else { return print_json([records.count(name, &query).await?]) };
        let groups = records.count_by(name, &query, fields).await?;
        if self.options.json {
            return print_json(groups.iter().map(|(value, records)| json!({"value": value, "records": records})));
        }
        let rows: Vec<_> = groups.iter().map(|(value, records)| vec![cell(value), records.to_string()]).collect();
        print_text(&table(&["value".to_owned(), "records".to_owned()], rows))
    }

    pub(crate) async fn explain(&self, selection: &Selection, order: &Order) -> Result {
        let records = self.latest(&selection.record_type).await?;
        let query = order.limit.into_iter().fold(order.sort(selection.query(records)?), JsonQuery::limit);
        let plan = records.explain(&selection.record_type, &query).await?;
        self.options.print(&plan, || plan.to_string())
    }

    pub(crate) async fn watch(&self, selection: &Selection, current: bool, after: Option<Cursor>) -> Result {
        let name = &selection.record_type;
        let records = self.latest(name).await?;
        let query = selection.query(records)?;
        if self.options.dir.is_some() && after.is_none() {
            if current {
                let print = |entry: &JsonEntry| {
                    self.options.print(entry, || change_text(&entry.key, None, Some(&entry.record)))
                };
                read_pages(records, name, &query, None, |page| page.iter().try_for_each(print)).await?;
            }
            eprintln!("The node is stopped, so no changes follow. `netabase history` shows the last ones.");
            return Ok(());
        }
        let mut changes = match current || after.is_some() {
            true => records.watch(name, &query, after).await?,
            false => records.watch_from_now(name, &query).await?,
        };
        while let Some(change) = changes.next().await.transpose()? {
            self.options.print(&change, || match change.has_left {
                true => format!("{}  left the selection", cell(&change.key)),
                false => change_text(&change.key, change.previous.as_ref(), change.record.as_ref()),
            })?;
        }
        Ok(())
    }

    pub(crate) async fn history(&self, record_type: &str, key: Option<String>, limit: usize) -> Result {
        let records = self.latest(record_type).await?;
        let key = key.map(|key| records.parse_key(record_type, None, &key)).transpose()?;
        let mut writes = records.history(record_type, key.as_ref(), limit.saturating_add(1)).await?.into_iter();
        if writes.as_slice().is_empty() && self.options.dir.is_some() {
            note("No such writes are recorded. A `Store` keeps no history; only a node does.");
        }
        for write in writes.by_ref().take(limit) {
            let change = || change_text(&write.key, write.previous.as_ref(), write.record.as_ref());
            self.options.print(&write, || format!("round {}  {}", write.round, change()))?;
        }
        if writes.next().is_some() {
            eprintln!("There are earlier writes. A higher --limit shows them.");
        } else {
            note_history_start(records.history_start(record_type).await?);
        }
        Ok(())
    }

    pub(crate) async fn put(&self, record_type: &str, record: Option<String>) -> Result {
        let record = self.read_record(record_type, record).await?;
        let receipt = self.inspector.records().put_record(record_type, &record).await?;
        let text = if receipt.existed() { "Replaced." } else { "Created." };
        self.options.print(&json!({"round": receipt.round(), "existed": receipt.existed()}), || text.into())
    }

    pub(crate) async fn patch(&self, RecordName { record_type, key }: RecordName, patch: Option<String>) -> Result {
        let records = self.inspector.records();
        let key = records.parse_key(&record_type, None, &key)?;
        let patch = self.read_record(&record_type, patch).await?;

        let updated = records.update_record(&record_type, &key, &patch).await?;
        let receipt = updated.ok_or(Failure::NotFound { record_type, key })?;
        self.options.print(&json!({"round": receipt.round()}), || "Changed.".into())
    }

    pub(crate) async fn move_record(
        &self,
        RecordName { record_type, key }: RecordName,
        patch: Option<String>,
    ) -> Result {
        let records = self.inspector.records();
        let key = records.parse_key(&record_type, None, &key)?;
        let patch = self.read_record(&record_type, patch).await?;

        records.move_record(&record_type, &key, &patch).await?.ok_or(Failure::NotFound { record_type, key })?;
        self.options.print(&json!({"moved": true}), || "Moved.".into())
    }

    pub(crate) async fn trash(&self, record_type: &str) -> Result {
        let records = self.inspector.records();
        let removed = records.trash(record_type, &JsonQuery::all()).await?;
        if self.options.json {
            return print_json(removed.iter().map(RemovedRecord::record));
        }
        let mut found = RecordTable::new(records.describe(record_type)?.fields);
        removed.iter().for_each(|removed| found.add(removed.record()));
        print_text(&found.into_text())
    }

    pub(crate) async fn restore_from_trash(&self, record_type: &str, key: &str) -> Result {
        let records = self.inspector.records();
        let key = records.parse_key(record_type, None, key)?;
        if records.restore_from_trash(record_type, &key).await?.is_none() {
            let reason =
                format!("the trash has no `{record_type}` with the key {key}: leave out `--restore` to list it");
            return Err(Failure::Usage(reason));
        }
        self.options.print(&json!({"restored": true}), || "Restored.".into())
    }

    pub(crate) async fn create(&self, record_type: &str, record: Option<String>) -> Result {
        let records = self.inspector.records();
        let record = records.with_new_key(record_type, self.read_record(record_type, record).await?).await?;
        let value_type = records.field_types(record_type).await?;
        records.insert_record(record_type, &record).await?;
        self.options.print(&record, || record_text(&record, &value_type))
    }

    pub(crate) async fn remove_records(&self, selection: &Selection, is_confirmed: bool) -> Result {
        let name = &selection.record_type;
        let records = self.latest(name).await?;
        let query = selection.query(records)?;
        if !is_confirmed {
            let selected = records.count(name, &query).await?;
            return Err(Failure::Usage(format!("this selects {selected} of the records: add `--yes` to remove them")));
        }
        let removed = records.remove_records(name, &query).await?;
        self.options.print(&json!({"records": removed}), || format!("Removed {removed}."))
    }

    pub(crate) async fn remove_record(&self, RecordName { record_type, key }: RecordName) -> Result {
        let records = self.inspector.records();
        let key = records.parse_key(&record_type, None, &key)?;
        let receipt = records.remove_record(&record_type, &key).await?;
        if !receipt.existed() {
            return Err(Failure::NotFound { record_type, key });
        }
        self.options.print(&json!({"round": receipt.round()}), || "Removed.".into())
    }

    async fn read_record(&self, record_type: &str, argument: Option<String>) -> Result<Value> {
        let of = self.inspector.records().field_types(record_type).await?;
        let input: Box<dyn Read> = match argument {
            Some(text) => Box::new(io::Cursor::new(text)),
            None => Box::new(io::stdin().lock()),
        };
        import::read_record(Text::new(input, None, self.inspector.records().record_bytes_max()?)?, &of)
    }
}

pub(crate) fn note_history_start(round: u64) {
    if round > 1 {
        note(&format!("The history was cut: it lacks the writes before round {round}."));
    }
}

/// Passes the result of a query to `each`, page by page. Returns whether the limit has ended it.
pub(crate) async fn read_pages(
    records: &JsonRecords,
    record_type: &str,
    query: &JsonQuery,
    limit: Option<usize>,
    mut each: impl FnMut(Vec<JsonEntry>) -> Result,
) -> Result<bool> {
    let (mut left, mut token) = (limit.unwrap_or(usize::MAX), None);
    while left > 0 {
        let page = records.page(record_type, &query.clone().limit(left), token.as_ref()).await?;
        left -= page.records.len();
        each(page.records)?;
        let Some(next) = page.next else { return Ok(false) };
        token = Some(next);
    }
    Ok(true)
}

fn change_text(key: &Value, before: Option<&Value>, after: Option<&Value>) -> String {
    let change = match (before, after) {
        (_, None) => "removed".to_owned(),
        (Some(before), Some(after)) if before == after => "stored unchanged".to_owned(),
        (Some(before), Some(Value::Object(after))) => {
            let changed = after.iter().filter(|(name, new)| before[name] != **new);
            changed.map(|(name, new)| format!("{name}: {} → {new}", before[name])).collect::<Vec<_>>().join(", ")
        }
        (_, Some(after)) => after.to_string(),
    };
    format!("{}  {change}", cell(key))
}
