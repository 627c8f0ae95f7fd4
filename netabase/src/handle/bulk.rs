//! Stores many records of one type. Agreed ones share commands, which costs far less than one command for each.
//!
//! Invariant: each record has the outcome that a write of its own would have. The log refuses a command as a whole, so the records
//! of a refused one are sent again, each alone.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use tokio::sync::Semaphore;

use super::encode::encode;
use super::origin::Origin;
use super::pipeline::{Grouping, IN_FLIGHT_MAX, Keyed, Outcomes, run_in_groups};
use super::placeholder::Placeholder;
use super::write::submit;
use super::{Answer, Receipt};
use crate::command::{Transaction, Write};
use crate::error::Result;
use crate::eventual::Basis;
use crate::read::StoredType;
use crate::schema::{Key, OnePlaceholder, RecordOf, RecordVtable, Schema, is_placeholder};

/// With this many, one round is synced and the next one encoded while a third is applied.
const GROUPED_IN_FLIGHT_MAX: usize = 2_048;
/// A command is no larger than the smallest entry on a slow link, so that the outcomes arrive steadily.
const GROUPING: Grouping = Grouping { writes_max: Transaction::BULK_WRITES_MAX, bytes_max: 32 << 10 };

pub(super) fn put_all<S: Schema, R: RecordOf<S>>(
    origin: Origin,
    records: Box<dyn Iterator<Item = R> + Send>,
) -> Answer<Receipt> {
    let stored = StoredType::of::<S, R>();
    let puts = encode_all::<S, R>(origin.clone(), records, move |value| Write::Put { record: stored.id, value });
    let sender = Sender::new(origin, stored.vtable, Box::new(|_, outcome| outcome));
    Answer::pending(Sender { checks_placeholder: stored.vtable.generated, ..sender }.send_all(puts))
}

/// The writes of one call. The box keeps the code that sends them in this crate.
pub(super) type Writes<'w> = Box<dyn Iterator<Item = Result<Keyed<Write>>> + Send + 'w>;

/// Encodes each record when it is about to be sent.
pub(super) fn encode_all<S: Schema, R: RecordOf<S>>(
    origin: Origin,
    records: impl Iterator<Item = R> + Send + 'static,
    write_of: impl Fn(Bytes) -> Write + Send + 'static,
) -> Writes<'static> {
    let mut placeholder = OnePlaceholder::of::<R>();
    Box::new(records.map(move |record| {
        let key = record.key().to_bytes();
        placeholder.check(&key)?;
        let value = encode::<S, R>(&origin, &record)?;
        Ok((key, value.len(), write_of(value)))
    }))
}

/// Makes puts or inserts of one type. `judge` gets the position and the outcome of each, in any order.
pub(super) async fn write_all(
    origin: Origin,
    vtable: &'static RecordVtable,
    writes: Writes<'_>,
    judge: impl Fn(usize, Result<Receipt>) -> Result<Receipt> + Send + Sync + 'static,
) -> Result<Receipt> {
    Sender::new(origin, vtable, Box::new(judge)).send_all(writes).await
}

/// Does the same for the inserts of an import.
pub(super) async fn import_all(
    origin: Origin,
    vtable: &'static RecordVtable,
    inserts: Writes<'_>,
    judge: impl Fn(usize, Result<Receipt>) -> Result<Receipt> + Send + Sync + 'static,
) -> Result<Receipt> {
    Sender { is_import: true, ..Sender::new(origin, vtable, Box::new(judge)) }.send_all(inserts).await
}

type Judge = dyn Fn(usize, Result<Receipt>) -> Result<Receipt> + Send + Sync;

struct Sender {
    origin: Origin,
    vtable: &'static RecordVtable,
    /// Whether a write under the placeholder of a generated key needs a record. That of an import does not.
    checks_placeholder: bool,
    is_import: bool,
    /// For the writes that have a command of their own.
    alone: Semaphore,
    judge: Box<Judge>,
}

/// A write that waits for its command.
struct Queued {
    position: usize,
    write: Write,
    placeholder: Option<Box<Placeholder>>,
}

impl Sender {
    fn new(origin: Origin, vtable: &'static RecordVtable, judge: Box<Judge>) -> Sender {
        Sender {
            origin,
            vtable,
            checks_placeholder: false,
            is_import: false,
            alone: Semaphore::new(IN_FLIGHT_MAX),
            judge,
        }
    }

    async fn send_all(self, writes: Writes<'_>) -> Result<Receipt> {
        let Sender { vtable, checks_placeholder, .. } = self;
        let queue = move |position: usize, (key, bytes, write): Keyed<Write>| {
            let placeholder = (checks_placeholder && is_placeholder(&key))
                .then(|| Box::new(Placeholder { record: StoredType { id: write.record(), vtable }, key: key.clone() }));
            (key, bytes, Queued { position, write, placeholder })
        };
        let writes = writes.enumerate().map(move |(position, next)| next.map(|next| queue(position, next)));

        let window = self.origin.window();
        let sender = Arc::new(self);
        let send = move |group| Box::pin(Arc::clone(&sender).send(group)) as _;
        if vtable.eventual {
            run_in_groups(writes, IN_FLIGHT_MAX, window, Grouping::ALONE, send).await
        } else {
            run_in_groups(writes, GROUPED_IN_FLIGHT_MAX, window, GROUPING, send).await
        }
    }

    async fn send(self: Arc<Self>, group: Vec<Queued>) -> Outcomes {
        #[cfg(feature = "client")]
        if group.len() > 1 && group.iter().all(|queued| queued.placeholder.is_none()) {
            let writes: Vec<Write> = group.iter().map(|queued| queued.write.clone()).collect();
            let together = Box::pin(super::agreed_write::submit_together(&self.origin, self.vtable, writes));
            if let Some(outcomes) = together.await {
                return group
                    .iter()
                    .zip(outcomes)
                    .map(|(queued, outcome)| (self.judge)(queued.position, outcome))
                    .collect();
            }
        }
        join_all(group.into_iter().map(|queued| self.send_alone(queued))).await
    }

    async fn send_alone(&self, Queued { position, write, placeholder }: Queued) -> Result<Receipt> {
        let _permit = self.alone.acquire().await;
        let origin = self.origin.clone();
        let submitted = if self.vtable.eventual && self.is_import {
            Answer::pending(async move { origin.write_eventual(None, Basis::Import, write).await.map(Receipt::local) })
        } else {
            submit(origin, self.vtable, None, write)
        };
        let outcome = Placeholder::guard(placeholder.map(|boxed| *boxed), &self.origin, submitted).await;
        (self.judge)(position, outcome)
    }
}
