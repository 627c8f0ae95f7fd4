//! The reads of a client without record types.

use bytes::Bytes;

use super::read::first_keys;
use super::shared::Shared;
use crate::cluster::Window;
use crate::cluster::client_message::Request;
use crate::cluster::tool_message::ToolRequest;
use crate::error::{Error, Result};
use crate::schema::{Question, RecordId};
use crate::tasks::time;

impl Shared {
    /// Whether the member completes drafts, and makes up examples.
    pub(crate) fn completes_drafts(&self) -> bool {
        self.check_member_level().is_ok()
    }

    pub(crate) async fn example(&self, record: RecordId, version: u8) -> Result<Option<Bytes>> {
        self.read(|| Request::Tool(ToolRequest::Example { record, version })).await
    }

    #[cfg(feature = "tools")]
    pub(crate) async fn has_check(&self, record: RecordId) -> Result<bool> {
        if !self.member_supports(crate::level::Level::SIXTH) {
            return Ok(false);
        }
        self.read(|| Request::Tool(ToolRequest::HasCheck { record })).await
    }

    /// Returns the records that the current member cannot convert. One of an earlier release, or with rules for this client, names none.
    #[cfg(feature = "tools")]
    pub(crate) async fn stuck_at_member(&self) -> Result<Vec<crate::cluster::tool_message::StuckRecords>> {
        if !self.member_supports(crate::level::Level::THIRD) {
            return Ok(Vec::new());
        }
        match self.read(|| Request::Tool(ToolRequest::Stuck)).await {
            Err(Error::NotAuthorized { .. }) => Ok(Vec::new()),
            stuck => stuck,
        }
    }

    /// Lets a member decode these values. Returns the answer for each, or why it is invalid.
    pub(crate) async fn ask_type(
        &self,
        record: RecordId,
        question: Question,
        values: &[Bytes],
    ) -> Result<Vec<Result<Bytes, String>>> {
        let mut answers = Vec::with_capacity(values.len());
        let mut window = Window::new(self.submitter.memory.budget());
        while let Some(rest) = values.get(answers.len()..).filter(|rest| !rest.is_empty()) {
            let request = |values| match question {
                Question::Key => ToolRequest::Keys { record, values },
                Question::Complete => ToolRequest::Complete { record, values },
                Question::Check => ToolRequest::Check { record, values },
            };
            let mut weight = 0;
            let fits = |value: &&Bytes| {
                let has_room = weight < window.bytes();
                weight += Window::weight(value.len());
                has_room
            };
            let asked: Vec<Bytes> = first_keys(rest).iter().take_while(fits).cloned().collect();

            let began = time::now();
            let more: Vec<_> = self.read(|| Request::Tool(request(asked.clone()))).await?;
            window.on_done(weight, weight, time::now() - began);
            if more.is_empty() {
                return Err(Error::Network { reason: "the member sent an invalid answer".into() });
            }
            answers.extend(more);
        }
        Ok(answers)
    }
}
