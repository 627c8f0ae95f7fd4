//! The running backend of a handle.

use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;

use super::Answer;
use super::backend::{Backend, Running, refused_on_client};
use crate::error::Result;
use crate::read::StoredType;

/// The node or the client connection behind a handle, which runs as long as a clone exists. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Origin(pub(crate) Arc<dyn Running>);

impl Deref for Origin {
    type Target = dyn Running;

    fn deref(&self) -> &Self::Target {
        &*self.0
    }
}

impl Origin {
    pub(crate) fn backend(&self) -> &dyn Backend {
        &*self.0
    }

    /// Fails on a client, which cannot do what `call` does.
    pub(super) fn check_node(&self, call: &str) -> Result<()> {
        if self.is_client() { Err(refused_on_client(call)) } else { Ok(()) }
    }

    /// Returns the stored value under `key`.
    pub(super) fn get(&self, record: StoredType, key: Vec<u8>) -> Answer<Option<Bytes>> {
        self.records(record.vtable).get(record, key)
    }
}
