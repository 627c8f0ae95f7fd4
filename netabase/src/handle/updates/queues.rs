//! The batches of updates that wait for their turn. `updates.rs` runs them.

use std::sync::{Mutex, Weak};

use bytes::Bytes;
use futures::future::{BoxFuture, WeakShared};

use crate::collections::HashMap;
use crate::command::RecordKey;
use crate::error::{Error, Result};
use crate::receipt::Receipt;

/// Gets the stored value, and returns the new one, or `None` to write nothing.
pub(super) type Update = dyn Fn(Option<&[u8]>) -> Result<Option<Bytes>> + Send + Sync;

/// The newest batch of each record. Updates inside a transaction have batches of their own, because those must not wait for
/// a place on a client.
#[derive(Debug, Default)]
pub(crate) struct UpdateQueues(pub(super) Mutex<HashMap<(RecordKey, bool), NewestBatch>>);

#[derive(Debug)]
pub(super) struct NewestBatch {
    pub(super) updates: Weak<Mutex<Updates>>,
    pub(super) outcome: Option<WeakShared<BoxFuture<'static, BatchOutcome>>>,
}

pub(super) struct Updates {
    /// A caller that was cancelled has dropped its update.
    pub(super) all: Vec<Weak<Update>>,
    pub(super) is_open: bool,
}

#[derive(Clone, Copy)]
pub(super) enum BatchOutcome {
    /// The first `count` updates have happened. The others did not fit.
    Committed { receipt: Receipt, count: usize },
    /// All callers get this error.
    Failed(fn() -> Error),
    /// Nothing was written, possibly because of a single update.
    Refused,
}
