//! The keys that the runs of one closure generate.
//!
//! Each run uses the same keys again, so that a conflict uses none up. Numbers come in growing blocks of
//! 1, 16, 256 and so on, and the commit gives the rest back.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use futures::future::join_all;

use crate::cluster::Submitter;
use crate::error::Result;
use crate::handle::Origin;
use crate::handle::create::{NumberBlock, new_key};
use crate::schema::{Generator, Key, RecordId};
use crate::sync::lock;

/// A block has this many numbers more for each that the transaction has used.
const BLOCK_GROWTH: usize = 15;

#[derive(Default)]
pub(in crate::handle) struct GeneratedKeys {
    of_type: std::sync::Mutex<BTreeMap<RecordId, Keys>>,
    /// Concurrent calls in one closure share a block.
    taking: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct Keys {
    /// Those of earlier runs that this run has not used yet.
    unused: VecDeque<Vec<u8>>,
    used: Vec<Vec<u8>>,
    block: Option<NumberBlock>,
}

impl Keys {
    fn take(&mut self) -> Option<Vec<u8>> {
        let key = self.unused.pop_front().or_else(|| Some(self.block.as_mut()?.unused.next()?.to_bytes()))?;
        self.used.push(key.clone());
        Some(key)
    }
}

impl GeneratedKeys {
    pub(super) async fn take(&self, origin: &Origin, record: RecordId, generator: Generator) -> Result<Vec<u8>> {
        let _turn = self.taking.lock().await;
        loop {
            if let Some(key) = self.with(record, Keys::take) {
                return Ok(key);
            }

            let used = self.with(record, |keys| keys.used.len());
            let has_blocks = generator == Generator::Number;
            let pool = origin.in_cluster("transaction")?.number_pool();
            let pooled =
                if has_blocks && used == 0 { pool.take_in_series(origin, record).await? } else { pool.take(record) };
            if let Some(number) = pooled {
                self.with(record, |keys| keys.unused.push_back(number.to_bytes()));
            } else if has_blocks && used > 0 {
                let more = u16::try_from(used * BLOCK_GROWTH).unwrap_or(u16::MAX);
                let block = NumberBlock::reserve(origin, record, more).await?;
                self.with(record, |keys| keys.block = Some(block));
            } else {
                let key = new_key(origin, record, generator).await?;
                self.with(record, |keys| keys.unused.push_back(key));
            }
        }
    }

    /// Moves the keys to the next run.
    pub(super) fn for_next_run(&self) -> GeneratedKeys {
        let mut of_type = std::mem::take(&mut *lock(&self.of_type));
        for keys in of_type.values_mut() {
            keys.unused = keys.used.drain(..).chain(keys.unused.drain(..)).collect();
        }
        GeneratedKeys { of_type: of_type.into(), ..GeneratedKeys::default() }
    }

    /// Gives back the reserved numbers that no run has used.
    pub(super) async fn give_back(&self, submitter: &Arc<Submitter>) {
        let blocks: Vec<_> = lock(&self.of_type).values_mut().filter_map(|keys| keys.block.take()).collect();
        join_all(blocks.into_iter().map(|block| block.give_back(submitter))).await;
    }

    fn with<T>(&self, record: RecordId, access: impl FnOnce(&mut Keys) -> T) -> T {
        access(lock(&self.of_type).entry(record).or_default())
    }
}
