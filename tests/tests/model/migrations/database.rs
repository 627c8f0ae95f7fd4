//! Stores the rows of SQLite as records, and reads records as such rows.

use netabase::store::Store;
use netabase::{Netabase, Query, RecordOf, RecordStatus, Schema};
use netabase_tests::wait_until;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::releases::release_6;
use super::sqlite::Row;
use crate::Checked;

pub(super) enum Database<S: Schema> {
    Store(Box<Store<S>>),
    Node(Netabase<S>),
}

impl<S: Schema> Database<S> {
    pub(super) async fn load<R: RecordOf<S> + DeserializeOwned>(&self, rows: &[Row]) -> Checked {
        let records: Vec<R> = serde_json::from_value(rows.into())?;
        match self {
            Database::Store(store) => store.put_records(records)?,
            Database::Node(db) => db.put_records(records).await?,
        };
        Ok(())
    }

    pub(super) async fn dump<R: RecordOf<S> + Serialize>(&self, query: Query<R>) -> Checked<Vec<Row>> {
        let records = match self {
            Database::Store(store) => store.query(query)?,
            Database::Node(db) => db.query(query).await?,
        };
        Ok(serde_json::from_value(serde_json::to_value(records)?)?)
    }
}

/// Waits until the last release has converted all records, and removed those of its retired types.
pub(super) async fn wait_for_erasure(db: &Netabase<release_6::App>) {
    let is_done = |record: &RecordStatus| match record.name.as_str() {
        "device" | "profile" => record.active.is_none(),
        _ => record.oldest == record.active,
    };
    wait_until(|| async { db.status().await.is_ok_and(|status| status.records.iter().all(is_done)) }).await;
}
