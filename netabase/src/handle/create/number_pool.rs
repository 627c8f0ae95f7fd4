//! Keeps a block of numbers while transactions that create records follow each other, so that each of them takes one sync.
//!
//! The rest of a block is given back when they pause, and at a shutdown. After a crash, it is a gap.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::NumberBlock;
use crate::cluster::Submitter;
use crate::error::Result;
use crate::handle::Origin;
use crate::schema::RecordId;
use crate::sync::lock;
use crate::tasks::{self, time, time::Instant};

/// A series ends after this long without a number.
const PAUSE: Duration = Duration::from_millis(200);
/// A shorter series takes each number from the log, and so keeps the order of keys among all nodes.
const SERIES_MIN: u16 = 16;
const BLOCK_MAX: u16 = 1_024;

#[derive(Debug, Default)]
pub(crate) struct NumberPool {
    series: Mutex<BTreeMap<RecordId, Series>>,
    reserving: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
struct Series {
    length: u16,
    last_use: Instant,
    block: Option<NumberBlock>,
}

impl NumberPool {
    /// Takes a number if one is at hand.
    pub(in crate::handle) fn take(&self, record: RecordId) -> Option<u64> {
        lock(&self.series).get_mut(&record)?.block.as_mut()?.unused.next()
    }

    /// Drops the numbers at hand, because a record gets a key of the caller's choice.
    pub(in crate::handle) fn end_series(&self, record: RecordId) {
        if let Some(series) = lock(&self.series).get_mut(&record) {
            (series.length, series.block) = (0, None);
        }
    }

    /// Counts a transaction, and returns its first number if the series is long enough.
    pub(in crate::handle) async fn take_in_series(
        self: &Arc<Self>,
        origin: &Origin,
        record: RecordId,
    ) -> Result<Option<u64>> {
        let length = self.with(record, |series| {
            series.length = if series.last_use.elapsed() < PAUSE { BLOCK_MAX.min(series.length + 1) } else { 1 };
            series.last_use = time::now();
            series.length
        });
        let at_hand = self.take(record);
        if at_hand.is_some() || length < SERIES_MIN {
            return Ok(at_hand);
        }

        let Ok(_turn) = time::timeout(PAUSE, self.reserving.lock()).await else { return Ok(None) };
        if let Some(number) = self.take(record) {
            return Ok(Some(number));
        }
        let mut block = NumberBlock::reserve(origin, record, length).await?;
        let first = block.unused.next();
        if self.with(record, |series| series.block.replace(block)).is_none() {
            drop(tasks::spawn(Arc::clone(self).give_back_in_pause(Arc::clone(origin.submitter()?), record)));
        }
        Ok(first)
    }

    async fn give_back_in_pause(self: Arc<Self>, submitter: Arc<Submitter>, record: RecordId) {
        while self.with(record, |series| series.last_use.elapsed() < PAUSE) {
            time::sleep(PAUSE).await;
        }
        if let Some(block) = self.with(record, |series| series.block.take()) {
            block.give_back(&submitter).await;
        }
    }

    pub(in crate::handle) async fn give_back_all(&self, submitter: &Arc<Submitter>) {
        let blocks = Vec::from_iter(lock(&self.series).values_mut().filter_map(|series| series.block.take()));
        for block in blocks {
            let _ = time::timeout(PAUSE, block.give_back(submitter)).await;
        }
    }

    fn with<T>(&self, record: RecordId, access: impl FnOnce(&mut Series) -> T) -> T {
        access(lock(&self.series).entry(record).or_insert_with(|| Series {
            length: 0,
            last_use: time::now(),
            block: None,
        }))
    }
}
