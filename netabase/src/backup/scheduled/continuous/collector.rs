//! Keeps the last value of each row that a store has changed since the previous increment.
//!
//! Invariant: it never makes the store wait. If the rows exceed their memory, it drops them, and the backup has a gap.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use tokio::sync::Notify;

use crate::backup::format::{BackupParts, ChangedRows, LEFT_OUT, StoreState};
use crate::collections::HashMap;
use crate::error::Result;
use crate::memory::{Part, Share};
use crate::storage::archive::has_texts;
use crate::storage::layout::{
    META_DESCRIPTOR, SPACE_CHANGE, SPACE_CLOCK, SPACE_FOLD, SPACE_META, SPACE_RECORD, SPACE_ROSTER, SPACE_VERSION,
    change_floor_key, meta_key,
};
use crate::storage::{InlineKey, ObservedRound, ROW_OVERHEAD_BYTES, RowObserver, Rows, Sum, View};
use crate::sync::lock;
use crate::tasks::time::{self, Instant};

/// An increment is due when its rows take this part of their memory. The rest is for those that follow until it is taken.
const DUE_PARTS: usize = 4;

#[derive(Debug)]
pub(in crate::backup::scheduled) struct Collectors {
    pub(in crate::backup::scheduled) replicated: Arc<Collector>,
    pub(in crate::backup::scheduled) eventual: Arc<Collector>,
    /// Notified at the first write after an increment, and when one is urgent.
    pub(super) news: Arc<Notify>,
}

/// Which changes of the history an increment has. With them, it is two or three times as large.
#[derive(Clone, Copy, Debug)]
enum History {
    None,
    /// That of a text has the deleted words, so no backup has it.
    WithoutTexts,
    All,
}

impl History {
    fn is_kept(self, descriptor: Option<&[u8]>) -> bool {
        match self {
            History::None => false,
            History::WithoutTexts => !descriptor.is_some_and(has_texts),
            History::All => true,
        }
    }
}

impl Collectors {
    pub(in crate::backup::scheduled) fn new(keeps_history: bool) -> Self {
        let news = Arc::new(Notify::new());
        let collector = |history| {
            let history = if keeps_history { history } else { History::None };
            Arc::new(Collector { state: Mutex::new(None), history, news: Arc::clone(&news) })
        };
        Collectors { replicated: collector(History::All), eventual: collector(History::WithoutTexts), news }
    }

    /// Looks at the collector of each store that the node has.
    pub(super) fn each<T>(&self, look: impl Fn(&mut Collected) -> T) -> BackupParts<T> {
        BackupParts {
            replicated: lock(&self.replicated.state).as_mut().map(&look),
            eventual: lock(&self.eventual.state).as_mut().map(&look),
        }
    }

    pub(super) fn first_write(&self) -> Option<Instant> {
        self.each(|collected| collected.first_write).iter().flatten().min().copied()
    }
}

#[derive(Debug)]
pub(in crate::backup::scheduled) struct Collector {
    /// `None` until the store is open.
    state: Mutex<Option<Collected>>,
    history: History,
    news: Arc<Notify>,
}

pub(super) struct Collected {
    rows: HashMap<InlineKey, Option<Bytes>>,
    share: Share,
    bytes_max: usize,
    /// The state that the rows continue. `None` if some are missing.
    pub(super) before: Option<StoreState>,
    pub(super) after: StoreState,
    /// The part of the checksum of the store that no backup has.
    roster_sum: Sum,
    pub(super) durable_round: u64,
    /// `None` if the history is left out.
    floor: Option<HistoryFloor>,
    /// `None` while only housekeeping has changed rows.
    first_write: Option<Instant>,
}

/// The row with the floor of the history. A store that has never pruned has none.
#[derive(Clone)]
struct HistoryFloor(Option<Bytes>);

/// The rows that a collector has given away.
pub(super) struct Taken {
    rows: HashMap<InlineKey, Option<Bytes>>,
    pub(super) before: Option<StoreState>,
    pub(super) after: StoreState,
    pub(super) first_write: Option<Instant>,
}

impl RowObserver for Collector {
    fn on_replaced(&self, view: &View) {
        let mut state = lock(&self.state);
        let mut next = Collected::new(view);
        let is_read = next.read_sums(view).and_then(|()| next.read_floor(view, self.history)).is_ok();
        match state.take() {
            None if is_read => next.before = Some(next.after),
            earlier => next.first_write = earlier.and_then(|earlier| earlier.first_write).or(Some(time::now())),
        }
        *state = Some(next);
        self.news.notify_one();
    }

    fn on_round(&self, round: ObservedRound<'_>) {
        let mut state = lock(&self.state);
        let Some(collected) = state.as_mut() else { return };
        let before = (collected.first_write, collected.is_urgent());
        if collected.add(&round, self.history).is_err() || collected.share.used_bytes() > collected.bytes_max {
            collected.drop_rows();
        }
        if (collected.first_write, collected.is_urgent()) != before {
            self.news.notify_one();
        }
    }

    fn on_durable(&self, round: u64) {
        if let Some(collected) = lock(&self.state).as_mut() {
            collected.durable_round = round;
        }
    }
}

impl Collected {
    fn new(view: &View) -> Self {
        Collected {
            rows: HashMap::default(),
            share: view.memory().share(Part::Sync),
            bytes_max: view.memory().budget().collected_bytes(),
            before: None,
            after: StoreState::default(),
            roster_sum: Sum::default(),
            durable_round: view.applied(),
            floor: None,
            first_write: None,
        }
    }

    fn read_sums(&mut self, view: &View) -> Result<()> {
        for (space, sum) in [(SPACE_ROSTER, &mut self.roster_sum), (SPACE_VERSION, &mut self.after.schema_sum)] {
            for row in view.scan_prefix(&[space])? {
                let (key, value) = row?;
                sum.add(&key, &value);
            }
        }
        let key = meta_key(META_DESCRIPTOR);
        if let Some(descriptor) = view.get(&key)? {
            self.after.schema_sum.add(&key, &descriptor);
        }
        self.advance(view.applied(), view.sum());
        Ok(())
    }

    fn read_floor(&mut self, rows: &dyn Rows, history: History) -> Result<()> {
        if history.is_kept(rows.get(&meta_key(META_DESCRIPTOR))?.as_deref()) {
            self.floor = Some(HistoryFloor(rows.get(&change_floor_key())?));
        }
        Ok(())
    }

    fn add(&mut self, round: &ObservedRound<'_>, history: History) -> Result<()> {
        // The store also prunes between rounds.
        if let Some(floor) = &mut self.floor {
            floor.0 = round.before.get(&change_floor_key())?;
        }

        let mut bytes = self.share.used_bytes();
        let mut has_new_schema = false;
        for (key, value) in round.rows {
            let Some((&space, name)) = key.split_first() else { continue };
            let is_descriptor = space == SPACE_META && name == META_DESCRIPTOR.as_bytes();
            if space == SPACE_ROSTER {
                replace_row(&mut self.roster_sum, key, round.before.get(key)?, value);
            } else if space == SPACE_VERSION || is_descriptor {
                let before = round.before.get(key)?;
                if is_descriptor && before != *value {
                    has_new_schema = true;
                    self.floor = history.is_kept(value.as_deref()).then_some(HistoryFloor(None));
                }
                replace_row(&mut self.after.schema_sum, key, before, value);
            }
            if LEFT_OUT.contains(&space) || space == SPACE_META {
                continue;
            }
            match (space, &mut self.floor) {
                (SPACE_CHANGE, None) => continue,
                (SPACE_CHANGE, Some(floor)) if name.is_empty() => {
                    floor.0.clone_from(value);
                    continue;
                }
                _ => {}
            }

            if self.first_write.is_none() && !is_housekeeping(key, value.is_some()) {
                self.first_write = Some(time::now());
            }
            if self.before.is_some() {
                let bytes_of =
                    |value: &Option<Bytes>| key.len() + ROW_OVERHEAD_BYTES + value.as_ref().map_or(0, Bytes::len);
                bytes += bytes_of(value);
                bytes -= self.rows.insert(key.clone(), value.clone()).as_ref().map_or(0, bytes_of);
            }
        }
        self.share.set_used_bytes(bytes);
        self.advance(round.round, round.sum);

        // Only a full backup has the descriptor.
        if has_new_schema {
            self.drop_rows();
        }
        Ok(())
    }

    fn advance(&mut self, round: u64, mut sum: Sum) {
        sum.join(self.roster_sum.negated());
        self.after.round = round;
        self.after.sum = sum;
    }

    fn drop_rows(&mut self) {
        self.rows = HashMap::default();
        self.share.set_used_bytes(0);
        self.before = None;
        self.first_write.get_or_insert_with(time::now);
    }

    /// Returns whether the next increment must not wait for its time.
    pub(super) fn is_urgent(&self) -> bool {
        self.before.is_none() || self.share.used_bytes() > self.bytes_max / DUE_PARTS
    }

    pub(super) fn take(&mut self) -> Taken {
        self.share.set_used_bytes(0);
        if let Some(HistoryFloor(row)) = self.floor.clone() {
            self.rows.insert(change_floor_key().into(), row);
        }
        let rows = HashMap::with_capacity_and_hasher(self.rows.len(), Default::default());
        Taken {
            rows: std::mem::replace(&mut self.rows, rows),
            before: self.before.replace(self.after),
            after: self.after,
            first_write: self.first_write.take(),
        }
    }
}

/// The rows are those of users.
impl std::fmt::Debug for Collected {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Collected").field("before", &self.before).field("after", &self.after).finish_non_exhaustive()
    }
}

impl Taken {
    /// Returns `None` if rows are missing.
    pub(super) fn into_changes(self) -> Option<ChangedRows> {
        let mut rows = Vec::from_iter(self.rows);
        rows.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        let rows = rows.into_iter().map(|(key, value)| (Bytes::copy_from_slice(&key), value)).collect();
        Some(ChangedRows { before: self.before?, after: self.after, rows })
    }
}

fn replace_row(sum: &mut Sum, key: &[u8], before: Option<Bytes>, after: &Option<Bytes>) {
    if let Some(before) = before {
        sum.subtract(key, &before);
    }
    if let Some(after) = after {
        sum.add(key, after);
    }
}

/// Such a change waits for the next write. A restored node repeats it: it advances the expiry clock, joins contributions, and drops
/// old tombstones and requests.
fn is_housekeeping(key: &[u8], is_put: bool) -> bool {
    match key {
        [SPACE_RECORD, ..] => false,
        [SPACE_CLOCK] | [SPACE_FOLD | SPACE_CHANGE, ..] => true,
        _ => !is_put,
    }
}
