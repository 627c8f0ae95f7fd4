//! Questions to the Rust types of the records. A tool has no such types, so it asks a member.
//!
//! Each question fails in the directory of a stopped node, which has neither the types nor a member.

use bytes::Bytes;
#[cfg(feature = "client")]
use futures::FutureExt as _;

use super::check::Answer;
use crate::error::Result;
use crate::handle::json::{JsonRecords, RecordType};
use crate::schema::Question;

impl JsonRecords {
    #[cfg(feature = "client")]
    fn client_without_types(&self) -> Option<&crate::client::Client> {
        self.backend.as_client().filter(|_| !self.catalog.has_types())
    }

    #[cfg(feature = "tools")]
    pub(super) async fn has_check(&self, record_type: RecordType<'_>) -> Result<bool> {
        if let Some(client) = self.client_without_types() {
            return client.shared.has_check(record_type.id).boxed().await;
        }
        self.origin("write")?;
        Ok(record_type.vtable.check.is_some())
    }

    /// Returns a made-up value that the type accepts.
    pub(super) async fn example_value(&self, record_type: RecordType<'_>, version: u8) -> Result<Option<Bytes>> {
        #[cfg(feature = "client")]
        if let Some(client) = self.client_without_types() {
            return client.shared.example(record_type.id, version).boxed().await;
        }
        self.origin("write")?;
        Ok(record_type.vtable.example(version))
    }

    /// Returns one answer for each value.
    pub(super) async fn ask(
        &self,
        record_type: RecordType<'_>,
        question: Question,
        values: &[Bytes],
    ) -> Result<Vec<Answer>> {
        #[cfg(feature = "client")]
        if let Some(client) = self.client_without_types() {
            return client.shared.ask_type(record_type.id, question, values).boxed().await;
        }
        self.origin("write")?;
        Ok(values.iter().map(|value| record_type.vtable.answer(question, value)).collect())
    }
}
