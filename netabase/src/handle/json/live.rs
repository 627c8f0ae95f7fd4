//! Live queries whose results are JSON.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::Stream;
use serde_json::Value;

use super::{JsonQuery, JsonRecords};
use crate::error::Result;
use crate::handle::live::LiveValues;
use crate::schema::RecordDescriptor;

impl JsonRecords {
    /// Returns the result of a query, and again whenever it has changed, as [`Netabase::live`](crate::Netabase::live) does.
    ///
    /// # Cancel safety
    /// Dropping the future ends the live query.
    ///
    /// # Errors
    /// Those of [`watch`](Self::watch).
    pub async fn live(&self, record_type: &str, query: &JsonQuery) -> Result<JsonLive> {
        let record_type = self.record_type(record_type)?;
        let plan = query.plan(record_type, self.read_version(record_type)?)?;
        let values = LiveValues::start(&self.origin()?, plan, record_type.vtable).await?;
        Ok(JsonLive { values, descriptor: record_type.descriptor.clone() })
    }
}

/// A running live query. Dropping it ends the query. Returned by [`JsonRecords::live`].
pub struct JsonLive {
    values: LiveValues,
    descriptor: RecordDescriptor,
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
}

impl Stream for JsonLive {
    type Item = Result<Vec<Value>>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let JsonLive { values, descriptor } = self.get_mut();
        values.poll_next(cx).map_ok(|values| values.iter().map(|value| descriptor.to_json(value)).collect())
    }
}

impl fmt::Debug for JsonLive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JsonLive").field("record", &self.descriptor.name).finish_non_exhaustive()
    }
}
