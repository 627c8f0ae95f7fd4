//! Combines the gets of many callers into few requests.
//!
//! ```text
//! callers ─ one get each ─▶ queue ─▶ GetSender (client's thread) ─ one request with all waiting keys ─▶ member
//! ```
//! A get is sent immediately if few requests are in progress. Otherwise it waits for one of them to end, together with all
//! gets that arrive meanwhile. So the number of requests does not grow with the number of callers.
//!
//! Each `Age` has a queue of its own: a get that waits for a quorum must not delay those that need none.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::failure::{ReadFailure, RequestFailure};
use super::read::{MemberReader, first_keys};
use super::shared::PendingGet;
use crate::cluster::client_message::ServerError;
use crate::collections::HashMap;
use crate::schema::RecordId;
use crate::tasks;

/// How many requests are in progress before gets are combined.
const REQUESTS_MAX: usize = 4;
/// How many gets are taken from the queue at a time. Further callers wait to enter the queue.
pub(super) const QUEUE_GETS: usize = 1_024;

/// The gets that one request can answer.
type Batch = Vec<PendingGet>;

/// Runs until the client ends.
pub(super) async fn run(reader: MemberReader, mut queue: mpsc::Receiver<PendingGet>) {
    let turns = Arc::new(Semaphore::new(REQUESTS_MAX));
    let mut gets = Vec::new();
    while let Ok(turn) = Arc::clone(&turns).acquire_owned().await {
        if queue.recv_many(&mut gets, QUEUE_GETS).await == 0 {
            return;
        }
        let mut batches: HashMap<RecordId, Batch> = HashMap::default();
        // The others have given up.
        for get in gets.drain(..).filter(|get| !get.value.is_closed()) {
            batches.entry(get.record).or_default().push(get);
        }
        let turn = Arc::new(turn);
        for (record, batch) in batches {
            tasks::spawn_local(send(reader.clone(), record, batch, Arc::clone(&turn)));
        }
    }
}

/// Sends the gets in as few requests as possible, and passes each value on.
async fn send(reader: MemberReader, record: RecordId, batch: Batch, _turn: Arc<OwnedSemaphorePermit>) {
    let keys: Vec<Bytes> = batch.iter().map(|get| get.key.clone()).collect();
    let (mut keys, mut waiting) = (&keys[..], batch.into_iter());
    while !keys.is_empty() {
        match reader.first_values(record, first_keys(keys)).await {
            Ok(values) => {
                // An answer contains at least one value. A member that breaks this rule must not cause an endless loop.
                let answered = values.len().clamp(1, keys.len());
                let values = values.into_iter().map(Ok).chain(std::iter::once(Err(ReadFailure::NoMember)));
                for (value, get) in values.zip(waiting.by_ref().take(answered)) {
                    let _ = get.value.send(value);
                }
                keys = &keys[answered..];
            }
            // The member cannot convert the record with the first key.
            Err(failure @ ReadFailure::Request(RequestFailure::ServerError(ServerError::Codec { .. }))) => {
                if let Some(get) = waiting.next() {
                    let _ = get.value.send(Err(failure));
                }
                keys = &keys[1..];
            }
            Err(failure) => {
                for get in waiting {
                    let _ = get.value.send(Err(failure.clone()));
                }
                return;
            }
        }
    }
}
