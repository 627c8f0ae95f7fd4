//! Questions to the Rust types of the records. A tool has no such types, so it asks a member.

use bytes::Bytes;
use futures::future::BoxFuture;

use super::check::Answer;
use crate::error::Result;
use crate::handle::json::JsonRecords;
use crate::read::StoredType;
use crate::schema::Question;

pub(super) trait RustTypes: Sync {
    #[cfg(feature = "tools")]
    fn has_check(&self, record: StoredType) -> BoxFuture<'_, Result<bool>>;

    /// Returns a made-up value that the type accepts.
    fn example(&self, record: StoredType, version: u8) -> BoxFuture<'_, Result<Option<Bytes>>>;

    /// Returns one answer for each value.
    fn ask<'a>(
        &'a self,
        record: StoredType,
        question: Question,
        values: &'a [Bytes],
    ) -> BoxFuture<'a, Result<Vec<Answer>>>;
}

impl JsonRecords {
    /// Fails in the directory of a stopped node, which has neither the types nor a member.
    pub(super) fn rust_types(&self) -> Result<&dyn RustTypes> {
        #[cfg(feature = "client")]
        if let Some(client) = self.backend.as_client().filter(|_| !self.catalog.has_types()) {
            return Ok(client);
        }
        self.origin("write")?;
        Ok(&ThisProgram)
    }
}

struct ThisProgram;

impl RustTypes for ThisProgram {
    #[cfg(feature = "tools")]
    fn has_check(&self, record: StoredType) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move { Ok(record.vtable.check.is_some()) })
    }

    fn example(&self, record: StoredType, version: u8) -> BoxFuture<'_, Result<Option<Bytes>>> {
        Box::pin(async move { Ok(record.vtable.example(version)) })
    }

    fn ask<'a>(
        &'a self,
        record: StoredType,
        question: Question,
        values: &'a [Bytes],
    ) -> BoxFuture<'a, Result<Vec<Answer>>> {
        Box::pin(async move { Ok(values.iter().map(|value| record.vtable.answer(question, value)).collect()) })
    }
}

#[cfg(feature = "client")]
impl RustTypes for crate::client::Client {
    #[cfg(feature = "tools")]
    fn has_check(&self, record: StoredType) -> BoxFuture<'_, Result<bool>> {
        Box::pin(self.shared.has_check(record.id))
    }

    fn example(&self, record: StoredType, version: u8) -> BoxFuture<'_, Result<Option<Bytes>>> {
        Box::pin(self.shared.example(record.id, version))
    }

    fn ask<'a>(
        &'a self,
        record: StoredType,
        question: Question,
        values: &'a [Bytes],
    ) -> BoxFuture<'a, Result<Vec<Answer>>> {
        Box::pin(self.shared.ask_type(record.id, question, values))
    }
}
