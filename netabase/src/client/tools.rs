//! The reads of a client without record types.

use bytes::Bytes;

use super::read::first_keys;
use super::shared::Shared;
use crate::client_server::message::{Request, WatchedChange};
use crate::client_server::tool_message::{Entries, ToolRequest};
use crate::error::{Error, Result};
use crate::schema::{Plan, RecordId};

impl Shared {
    pub(crate) async fn entries(&self, plan: &Plan) -> Result<Entries> {
        let request = || Request::Tool(ToolRequest::Entries { seen: self.seen(), plan: plan.clone() });
        let entries: Entries = self.read_long(request).await?;
        self.note_seen(entries.applied);
        Ok(entries)
    }

    pub(crate) async fn history(
        &self,
        record: RecordId,
        key: Option<Bytes>,
        limit: usize,
    ) -> Result<Vec<WatchedChange>> {
        let limit = u32::try_from(limit).unwrap_or(u32::MAX);
        self.read_long(|| Request::Tool(ToolRequest::History { seen: self.seen(), record, key: key.clone(), limit }))
            .await
    }

    /// Lets a member decode these values. Returns the key of each, or why it is invalid.
    pub(crate) async fn keys(&self, record: RecordId, values: &[Bytes]) -> Result<Vec<Result<Bytes, String>>> {
        let mut keys = Vec::with_capacity(values.len());
        while let Some(rest) = values.get(keys.len()..).filter(|rest| !rest.is_empty()) {
            let more: Vec<_> =
                self.read(|| Request::Tool(ToolRequest::Keys { record, values: first_keys(rest).to_vec() })).await?;
            if more.is_empty() {
                return Err(Error::Network { reason: "the member sent an invalid answer".into() });
            }
            keys.extend(more);
        }
        Ok(keys)
    }
}
