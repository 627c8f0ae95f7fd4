//! The reads of a client without record types.

use bytes::Bytes;

use super::read::first_keys;
use super::shared::Shared;
use crate::cluster::client_message::{Request, WatchedChange};
use crate::cluster::tool_message::{Entries, ToolRequest};
use crate::error::{Error, Result};
use crate::schema::{Plan, Question, RecordId};

impl Shared {
    pub(crate) async fn entries(&self, plan: &Plan) -> Result<Entries> {
        self.check_index(plan)?;
        let request = || Request::Tool(ToolRequest::Entries { seen: self.seen(), plan: plan.clone() });
        let entries: Entries = self.read_long(request).await?;
        self.raise_seen_round(entries.applied);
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

    /// Whether the member completes drafts, and makes up examples.
    pub(crate) fn completes_drafts(&self) -> bool {
        self.check_member_level().is_ok()
    }

    pub(crate) async fn example(&self, record: RecordId, version: u8) -> Result<Option<Bytes>> {
        self.read(|| Request::Tool(ToolRequest::Example { record, version })).await
    }

    /// Lets a member decode these values. Returns the answer for each, or why it is invalid.
    pub(crate) async fn ask_type(
        &self,
        record: RecordId,
        question: Question,
        values: &[Bytes],
    ) -> Result<Vec<Result<Bytes, String>>> {
        let mut answers = Vec::with_capacity(values.len());
        while let Some(rest) = values.get(answers.len()..).filter(|rest| !rest.is_empty()) {
            let request = |values| match question {
                Question::Key => ToolRequest::Keys { record, values },
                Question::Complete => ToolRequest::Complete { record, values },
            };
            let more: Vec<_> = self.read(|| Request::Tool(request(first_keys(rest).to_vec()))).await?;
            if more.is_empty() {
                return Err(Error::Network { reason: "the member sent an invalid answer".into() });
            }
            answers.extend(more);
        }
        Ok(answers)
    }
}
