//! Live queries whose results are JSON.

#[cfg(target_family = "wasm")]
mod edits;

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::Stream;
use serde_json::Value;

#[cfg(target_family = "wasm")]
pub use self::edits::JsonLiveEdits;
use super::{JsonQuery, JsonRecords};
use crate::error::{Error, Result};
use crate::handle::Answer;
use crate::handle::live::LiveValues;
use crate::tasks::time;

/// How often a live query looks for the switch of a pending upgrade, which changes no record.
const SWITCH_INTERVAL: Duration = Duration::from_millis(250);

impl JsonRecords {
    /// Returns the result of a query, and again whenever it has changed, as [`Netabase::live`](crate::Netabase::live) does.
    ///
    /// # Cancel safety
    /// Dropping the future ends the live query.
    ///
    /// # Errors
    /// Those of [`watch`](Self::watch).
    pub async fn live(&self, record_type: &str, query: &JsonQuery) -> Result<JsonLive> {
        self.origin("live")?;
        let query = LiveQuery { records: self.clone(), record_type: record_type.to_owned(), query: query.clone() };
        let running = query.clone().start().await?;
        Ok(JsonLive { query, running, restart: None, pause: None })
    }
}

/// A running live query. Dropping it ends the query. Returned by [`JsonRecords::live`].
pub struct JsonLive {
    query: LiveQuery,
    running: Running,
    /// Plans the query again after an upgrade has switched.
    restart: Option<Answer<Running>>,
    pause: Option<Answer<()>>,
}

#[derive(Clone)]
struct LiveQuery {
    records: JsonRecords,
    record_type: String,
    query: JsonQuery,
}

struct Running {
    values: LiveValues,
    /// The version for which the query was planned.
    version: u8,
}

impl LiveQuery {
    async fn start(self) -> Result<Running> {
        let record_type = self.records.record_type(&self.record_type)?;
        let version = self.records.read_version(record_type)?;
        let plan = self.query.plan(&self.records, record_type, version)?;
        let values = LiveValues::start(&self.records.origin("live")?, plan, record_type.vtable).await?;
        Ok(Running { values, version: version.version })
    }
}

impl JsonLive {
    /// Returns the next result, as [`Live::next`](crate::Live::next) does.
    ///
    /// # Cancel safety
    /// This method is cancel safe: no result is lost if you drop the future.
    ///
    /// # Errors
    /// Those of [`Live::next`](crate::Live::next).
    pub async fn next(&mut self) -> Option<Result<Vec<Value>>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// Is ready when the query runs in the version in which records are written.
    fn poll_switch(&mut self, cx: &mut Context<'_>) -> Poll<Result<()>> {
        let LiveQuery { records, record_type, .. } = &self.query;
        let record_type = records.record_type(record_type)?;
        while self.running.version < record_type.vtable.version {
            if let Some(restart) = &mut self.restart {
                let restarted = ready!(Pin::new(restart).poll(cx));
                self.restart = None;
                self.running = restarted?;
                continue;
            }

            let has_switched = records.read_version(record_type).is_ok_and(|it| it.version > self.running.version);
            // The pause also slows down a caller that only logs errors, if the new version lacks the index.
            let pause = self.pause.get_or_insert_with(|| {
                Answer::pending(async {
                    time::sleep(SWITCH_INTERVAL).await;
                    Ok(())
                })
            });
            if Pin::new(pause).poll(cx).is_pending() {
                return if has_switched { Poll::Pending } else { Poll::Ready(Ok(())) };
            }
            self.pause = None;
            self.restart = has_switched.then(|| Answer::pending(self.query.clone().start()));
        }
        Poll::Ready(Ok(()))
    }
}

impl Stream for JsonLive {
    type Item = Result<Vec<Value>>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        match ready!(self.poll_switch(cx)) {
            Err(Error::ShutDown) => return Poll::Ready(None),
            switched => switched?,
        }
        let JsonLive { query, running, .. } = self.get_mut();
        let record_type = query.records.record_type(&query.record_type)?;
        running.values.poll_next(cx).map_ok(|values| values.iter().map(|value| record_type.to_json(value)).collect())
    }
}

impl fmt::Debug for JsonLive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JsonLive").field("record", &self.query.record_type).finish_non_exhaustive()
    }
}
