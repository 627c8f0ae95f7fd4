//! Limits the writes to eventually consistent records that are in progress, and numbers them.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::cluster::client_message::{WRITES_MAX, WriteId};
use crate::entropy;
use crate::error::{Error, Overload, Result};
use crate::sync::lock;

/// The maximum size of the writes that are sent at the same time, except for a single larger one. More would delay the regular
/// question whether the member is alive.
const SENT_BYTES_MAX: u32 = 512 << 10;

/// The slots in which writes are sent: see [`WriteId`].
pub(super) struct WriteSlots {
    client: u64,
    last_number: AtomicU64,
    /// The slot that was used last is used first: the member then knows more often whether it has received a write.
    free: Mutex<Vec<u8>>,
    permits: Semaphore,
    sent_bytes: Semaphore,
}

impl WriteSlots {
    pub(super) fn new() -> Self {
        WriteSlots {
            client: u64::from_be_bytes(entropy::bytes()),
            last_number: AtomicU64::new(0),
            free: Mutex::new((0..=u8::MAX).take(WRITES_MAX).collect()),
            permits: Semaphore::new(WRITES_MAX),
            sent_bytes: Semaphore::new(SENT_BYTES_MAX as usize),
        }
    }

    pub(super) async fn take(&self) -> Result<WriteSlot<'_>> {
        let permit = self.permits.acquire().await.map_err(|_| Error::ShutDown)?;
        // There are as many permits as slots, so this never fails.
        let slot = lock(&self.free).pop().ok_or(Error::Overloaded { cause: Overload::Queue, limit: WRITES_MAX })?;
        Ok(WriteSlot { slots: self, slot, _permit: permit })
    }

    /// Waits until a write of this size may be sent.
    pub(super) async fn reserve(&self, bytes: usize) -> Result<SemaphorePermit<'_>> {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).clamp(1, SENT_BYTES_MAX);
        self.sent_bytes.acquire_many(bytes).await.map_err(|_| Error::ShutDown)
    }
}

/// A slot that is in use. It is free again when this is dropped.
pub(super) struct WriteSlot<'s> {
    slots: &'s WriteSlots,
    slot: u8,
    _permit: SemaphorePermit<'s>,
}

impl WriteSlot<'_> {
    pub(super) fn next_id(&self) -> WriteId {
        let number = self.slots.last_number.fetch_add(1, Ordering::Relaxed) + 1;
        WriteId { client: self.slots.client, slot: self.slot, number, repeated: false }
    }
}

impl Drop for WriteSlot<'_> {
    fn drop(&mut self) {
        lock(&self.slots.free).push(self.slot);
    }
}
