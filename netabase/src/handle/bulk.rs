//! Stores many records of one type. Agreed ones share commands, which costs far less than one command for each.
//!
//! Invariant: each record has the outcome that a write of its own would have. The log refuses a command as a whole, so the records
//! of a refused one are sent again, each alone.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use tokio::sync::Semaphore;

use super::encode::{encode, encode_unmarked};
use super::merged_put::put_merged;
use super::origin::Origin;
use super::pipeline::{Grouping, IN_FLIGHT_MAX, Keyed, Outcomes, run_all, run_in_groups};
use super::write::submit;
use super::{Answer, Receipt};
use crate::command::{Transaction, Write};
use crate::error::Result;
use crate::read::StoredType;
use crate::schema::{Key, RecordOf, RecordVtable, Schema};

/// With this many, one round is synced and the next one encoded while a third is applied.
const GROUPED_IN_FLIGHT_MAX: usize = 2_048;
/// A command is no larger than the smallest entry on a slow link, so that the outcomes arrive steadily.
const GROUPING: Grouping = Grouping { writes_max: Transaction::BULK_WRITES_MAX, bytes_max: 32 << 10 };

pub(super) fn put_all<S: Schema, R: RecordOf<S>>(
    origin: Origin,
    mut records: Box<dyn Iterator<Item = R> + Send>,
) -> Answer<Receipt> {
    let encoding = origin.clone();
    if const { R::__VTABLE.merged.is_some() } {
        let sized = std::iter::from_fn(move || {
            let record = records.next()?;
            Some(
                encode_unmarked::<S, R>(&encoding, &record).map(|value| (record.key().to_bytes(), value.len(), record)),
            )
        });
        let window = origin.window();
        let put = move |record| Answer::pending(put_merged::<S, R>(origin.clone(), record));
        return Answer::pending(run_all(sized, IN_FLIGHT_MAX, window, put));
    }

    let stored = StoredType::of::<S, R>();
    let puts = encode_all::<S, R>(encoding, records, move |value| Write::Put { record: stored.id, value });
    Answer::pending(write_all(origin, stored.vtable, puts, |_, outcome| outcome))
}

/// The writes of one call. The box keeps the code that sends them in this crate.
pub(super) type Writes<'w> = Box<dyn Iterator<Item = Result<Keyed<Write>>> + Send + 'w>;

/// Encodes each record when it is about to be sent.
pub(super) fn encode_all<S: Schema, R: RecordOf<S>>(
    origin: Origin,
    records: impl Iterator<Item = R> + Send + 'static,
    write_of: impl Fn(Bytes) -> Write + Send + 'static,
) -> Writes<'static> {
    Box::new(records.map(move |record| {
        let value = encode::<S, R>(&origin, &record)?;
        Ok((record.key().to_bytes(), value.len(), write_of(value)))
    }))
}

/// Makes puts or inserts of one type without merged fields. `judge` gets the position and the outcome of each, in any order.
pub(super) async fn write_all(
    origin: Origin,
    vtable: &'static RecordVtable,
    writes: Writes<'_>,
    judge: impl Fn(usize, Result<Receipt>) -> Result<Receipt> + Send + Sync + 'static,
) -> Result<Receipt> {
    let window = origin.window();
    let sender = Arc::new(Sender { origin, vtable, alone: Semaphore::new(IN_FLIGHT_MAX), judge: Box::new(judge) });
    let send = move |writes| Box::pin(Arc::clone(&sender).send(writes)) as _;
    let writes =
        writes.enumerate().map(|(position, next)| next.map(|(key, bytes, write)| (key, bytes, (position, write))));
    if vtable.eventual {
        run_in_groups(writes, IN_FLIGHT_MAX, window, Grouping::ALONE, send).await
    } else {
        run_in_groups(writes, GROUPED_IN_FLIGHT_MAX, window, GROUPING, send).await
    }
}

type Judge = dyn Fn(usize, Result<Receipt>) -> Result<Receipt> + Send + Sync;

struct Sender {
    origin: Origin,
    vtable: &'static RecordVtable,
    /// For the writes that have a command of their own.
    alone: Semaphore,
    judge: Box<Judge>,
}

impl Sender {
    async fn send(self: Arc<Self>, group: Vec<(usize, Write)>) -> Outcomes {
        let (positions, writes): (Vec<usize>, Vec<Write>) = group.into_iter().unzip();
        #[cfg(feature = "client")]
        if writes.len() > 1
            && let Some(outcomes) =
                Box::pin(super::agreed_write::submit_together(&self.origin, self.vtable, &writes)).await
        {
            return positions
                .into_iter()
                .zip(outcomes)
                .map(|(position, outcome)| (self.judge)(position, outcome))
                .collect();
        }
        join_all(positions.into_iter().zip(writes).map(|(position, write)| self.send_alone(position, write))).await
    }

    async fn send_alone(&self, position: usize, write: Write) -> Result<Receipt> {
        let _permit = self.alone.acquire().await;
        (self.judge)(position, submit(self.origin.clone(), self.vtable, None, write).await)
    }
}
