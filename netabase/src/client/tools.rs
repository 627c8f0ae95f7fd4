//! The reads of a client without record types.

use bytes::Bytes;

use super::read::first_keys;
use super::shared::Shared;
use crate::cluster::Window;
use crate::cluster::client_message::{AskType, Example};
use crate::error::{Error, Result};
use crate::schema::{Question, RecordId};
use crate::tasks::time;

impl Shared {
    pub(crate) async fn example(&self, record: RecordId, version: u8) -> Result<Option<Bytes>> {
        self.read(Example { record, version }).await
    }

    /// Lets a member decode these values. Returns the answer for each, or why it is invalid.
    pub(crate) async fn ask_type(
        &self,
        record: RecordId,
        question: Question,
        values: &[Bytes],
    ) -> Result<Vec<Result<Bytes, String>>> {
        let mut answers = Vec::with_capacity(values.len());
        let mut window = Window::new(self.submitter().memory.budget());
        while let Some(rest) = values.get(answers.len()..).filter(|rest| !rest.is_empty()) {
            let mut weight = 0;
            let fits = |value: &&Bytes| {
                let has_room = weight < window.bytes();
                weight += Window::weight(value.len());
                has_room
            };
            let values = first_keys(rest).iter().take_while(fits).cloned().collect();

            let began = time::now();
            let more = self.read(AskType { record, question, values }).await?;
            window.on_done(weight, weight, time::now() - began);
            if more.is_empty() {
                return Err(Error::Network { reason: "the member sent an invalid answer".into() });
            }
            answers.extend(more);
        }
        Ok(answers)
    }
}
