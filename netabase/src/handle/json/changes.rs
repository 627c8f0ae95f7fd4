//! Changes of records as JSON.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::Stream;
use serde::{Serialize, Serializer};
use serde_json::Value;

use super::{JsonQuery, JsonRecords, ShownVersion};
use crate::error::{Error, Result};
use crate::event::{Event, Start};
use crate::handle::change::Cursor;
use crate::handle::watch::Source;
use crate::schema::{KeyForm, RecordDescriptor, key_to_json};
use crate::storage::ChangePosition;

/// A write that a watch reports, as JSON.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct JsonChange {
    /// The key of the record.
    pub key: Value,
    /// The stored record. `None` if it was removed, has expired, or has left the selection.
    pub record: Option<Value>,
    /// The record before the change, if the query selected it.
    pub previous: Option<Value>,
    /// Whether `record` is `None` although the record still exists. JSON has this field only if it is true.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_left: bool,
    /// The position of the change. A watch can continue after it. In JSON, it is a string.
    #[serde(serialize_with = "to_text")]
    pub cursor: Cursor,
}

fn to_text<S: Serializer>(cursor: &Cursor, serializer: S) -> std::result::Result<S::Ok, S::Error> {
    serializer.collect_str(cursor)
}

impl JsonRecords {
    /// Reports the changes to the records that a query selects, as [`Netabase::watch`](crate::Netabase::watch) does. Starts with
    /// the current records, or after a cursor.
    ///
    /// After the cursor of a current record, the remaining ones follow. That is faster if you also pass the record to
    /// [`JsonQuery::after`]. `reverse` concerns only the current records. For a list with a `limit`, use [`live`](Self::live).
    ///
    /// ```
    /// # use netabase::{JsonQuery, prelude::*};
    /// # use serde::{Deserialize, Serialize};
    /// # use serde_json::json;
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64, city: String }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
    /// let records = db.json()?;
    /// records.put_record("account", &json!({"id": 7, "city": "Paris"})).await?;
    /// let mut changes = records.watch("account", &JsonQuery::all(), None).await?;
    /// assert_eq!(changes.next().await.expect("the node runs")?.record, Some(json!({"id": 7, "city": "Paris"})));
    ///
    /// db.remove_record::<Account>(7).await?;
    /// let change = changes.next().await.expect("the node runs")?;
    /// assert_eq!((change.key, change.record), (json!(7), None));
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// Dropping the future ends the watch.
    ///
    /// # Errors
    /// The errors of [`Netabase::watch`](crate::Netabase::watch) and of [`query`](Self::query).
    pub async fn watch(&self, record_type: &str, query: &JsonQuery, after: Option<Cursor>) -> Result<JsonChanges> {
        self.origin("watch")?;
        self.start_watch(record_type, query, after, Start::Current).await
    }

    /// Like [`watch`](Self::watch), but reports only the changes from now on.
    ///
    /// # Cancel safety
    /// Dropping the future ends the watch.
    ///
    /// # Errors
    /// Those of [`watch`](Self::watch).
    pub async fn watch_from_now(&self, record_type: &str, query: &JsonQuery) -> Result<JsonChanges> {
        self.origin("watch_from_now")?;
        self.start_watch(record_type, query, None, Start::Now).await
    }

    async fn start_watch(
        &self,
        record_type: &str,
        query: &JsonQuery,
        after: Option<Cursor>,
        without_cursor: Start,
    ) -> Result<JsonChanges> {
        let record_type = self.record_type(record_type)?;
        let version = self.written_version(record_type)?;
        let mut plan = query.plan(self, record_type, version)?;
        let refused = |reason: &str| Error::InvalidCall { call: "watch", reason: reason.to_owned() };
        if plan.limit.is_some() {
            return Err(refused("a watch reports all selected records: remove `limit`, or use `live`"));
        }
        if plan.reverse && without_cursor == Start::Now {
            return Err(refused("a watch reports changes in the order of the writes: remove `reverse`"));
        }

        let start = match (after, plan.after.take()) {
            (None, Some(_)) => {
                return Err(refused(
                    "`after` in its query continues an earlier watch: also pass the cursor, or use `above`",
                ));
            }
            (None, None) => without_cursor,
            (Some(cursor), Some(last)) if cursor.position() == ChangePosition::of_current(cursor.round()) => {
                let (index_key, key) = last.keys();
                Start::Rest { base: cursor.round(), last: Some((index_key.to_vec(), key.to_vec().into())) }
            }
            (Some(cursor), _) => cursor.start(),
        };
        let source = self.source(record_type).watch(record_type.vtable).start(plan, start, after).await?;
        Ok(JsonChanges {
            source,
            descriptor: record_type.descriptor.clone(),
            version: record_type.shown,
            key: version.key.clone(),
        })
    }
}

/// A running watch. Dropping it ends the watch. Returned by [`JsonRecords::watch`].
pub struct JsonChanges {
    pub(super) source: Source,
    descriptor: RecordDescriptor,
    version: ShownVersion,
    key: KeyForm,
}

impl JsonChanges {
    /// Waits for the next change. Returns `None` when the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe: no change is lost if you drop the future.
    ///
    /// # Errors
    /// Those of [`Changes::next`](crate::Changes::next).
    pub async fn next(&mut self) -> Option<Result<JsonChange>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// Returns the next of the records with which the watch starts, or `None` once they are complete, as
    /// [`Changes::next_current`](crate::Changes::next_current) does.
    ///
    /// # Cancel safety
    /// This method is cancel safe: no record is lost if you drop the future.
    ///
    /// # Errors
    /// Those of [`Changes::next_current`](crate::Changes::next_current).
    pub async fn next_current(&mut self) -> Result<Option<Value>> {
        Ok(self.source.next_current().await?.map(|value| self.to_json(&value)))
    }

    /// Returns a cursor after everything that this watch has returned, as [`Changes::cursor`](crate::Changes::cursor) does.
    #[must_use]
    pub fn cursor(&self) -> Option<Cursor> {
        self.source.cursor()
    }

    pub(super) fn to_json(&self, value: &[u8]) -> Value {
        self.descriptor.to_json(&self.version.convert(value))
    }

    /// Converts the last event of the source, with the stored values for which `is_shown` holds.
    pub(super) fn shown(&self, event: &Event) -> Result<JsonChange> {
        let change = &event.change;
        let key = key_to_json(&self.key, &change.key)
            .map_err(|error| Error::Codec { record: self.descriptor.name.clone(), reason: error.to_string() })?;
        let previous = change.before.as_ref().map(|(_, value)| self.to_json(value));
        let record = change.after.as_deref().map(|value| self.to_json(value));
        Ok(JsonChange { key, record, previous, has_left: event.has_left, cursor: self.source.cursor_of(event) })
    }
}

impl Stream for JsonChanges {
    type Item = Result<JsonChange>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.source.poll_next(cx).map(|next| next.map(|event| self.shown(&event?)))
    }
}

impl fmt::Debug for JsonChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JsonChanges").field("record", &self.descriptor.name).finish_non_exhaustive()
    }
}
