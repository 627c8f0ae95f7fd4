//! Where the value of a merged field comes from, and what its clones have stored since. This exists only in memory.
//!
//! ```text
//! read "tea" ─▶ edit "tea, mlk" ─▶ put a clone ─▶ edit "tea, milk" ─▶ put a clone
//!                                  stores ", mlk"                     stores "i"
//! ```
//! A value has gone through *states*, which it shares with its clones. A put marks all of them as stored, and sends the changes since the
//! last one that was stored before. So an older clone stores nothing, and two clones that were changed apart keep the changes of each other.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Poll, Waker};

use bytes::Bytes;

use super::stamp::Stamp;
use crate::sync::lock;

/// One field of one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    /// The hash of the record type and the key.
    pub(super) record: u64,
    pub(super) field: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Origin {
    /// The program has built the value, or has decoded it from a binary format.
    #[default]
    Program,
    Read(Place),
    /// serde has read it from a format such as JSON, which has no room for changes.
    TextFormat,
}

/// It is boxed, so that it hardly enlarges the records and the enums of an application.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct Provenance(Option<Box<Lineage>>);

#[derive(Clone, Debug, Default)]
struct Lineage {
    origin: Origin,
    /// That of the read.
    stamp: Stamp,
    edits: u64,
    /// The oldest one first.
    earlier: Vec<Arc<State>>,
    current: Arc<State>,
    puts: Arc<Mutex<Puts>>,
}

#[derive(Debug, Default)]
struct State {
    /// The encoded value without changes. It is known once a put has had this very state.
    value: OnceLock<Bytes>,
    stored_in: Mutex<BTreeSet<Place>>,
    /// The stamps after the puts of this very state.
    stamps: Mutex<BTreeMap<Place, Stamp>>,
}

/// The puts of all clones.
#[derive(Debug, Default)]
struct Puts {
    /// The places that have a put in progress, with the puts that wait for it.
    waiting: BTreeMap<Place, Vec<Waker>>,
    /// The state of each put whose outcome is unknown.
    doubtful: BTreeMap<Place, Arc<State>>,
    last_place: Option<Place>,
}

impl Provenance {
    pub(super) fn of(origin: Origin) -> Self {
        Provenance(Some(Box::new(Lineage { origin, ..Lineage::default() })))
    }

    pub(super) fn of_read(place: Place, stamp: Stamp) -> Self {
        Provenance(Some(Box::new(Lineage { origin: Origin::Read(place), stamp, ..Lineage::default() })))
    }

    /// Returns the stamp of the read, if that was in this place.
    pub(super) fn read_stamp(&self, place: Place) -> Option<Stamp> {
        self.0.as_ref().filter(|lineage| lineage.origin == Origin::Read(place)).map(|lineage| lineage.stamp.clone())
    }

    /// Returns where a clone was stored last, or else where the value was read.
    pub(super) fn last_place(&self) -> Option<Place> {
        let lineage = self.0.as_ref()?;
        let read = if let Origin::Read(place) = lineage.origin { Some(place) } else { None };
        lock(&lineage.puts).last_place.or(read)
    }

    pub(super) fn origin(&self) -> Origin {
        self.0.as_ref().map(|lineage| lineage.origin).unwrap_or_default()
    }

    pub(super) fn is_edited(&self) -> bool {
        self.0.as_ref().is_some_and(|lineage| lineage.edits > 0)
    }

    /// Returns whether both are clones of one value, and this one has had more edits.
    pub(super) fn is_later_than(&self, other: &Provenance) -> bool {
        let both = self.0.as_ref().zip(other.0.as_ref());
        both.is_some_and(|(own, other)| Arc::ptr_eq(&own.puts, &other.puts) && own.edits > other.edits)
    }

    /// Returns whether a put has stored this value, or an earlier state of it.
    pub(super) fn was_stored(&self) -> bool {
        self.newest_first().any(|state| state.value.get().is_some() && !lock(&state.stored_in).is_empty())
    }

    /// Returns the stamp of the last put in this place, or else that of the read.
    pub(super) fn last_stamp(&self, place: Place) -> Option<Stamp> {
        self.newest_first()
            .find_map(|state| lock(&state.stamps).get(&place).cloned())
            .or_else(|| self.read_stamp(place))
    }

    fn newest_first(&self) -> impl Iterator<Item = &Arc<State>> {
        self.0.iter().flat_map(|lineage| lineage.earlier.iter().chain([&lineage.current]).rev())
    }

    /// Must be called for each change to the value.
    pub(super) fn note_edit(&mut self) {
        let lineage = self.0.get_or_insert_default();
        lineage.edits += 1;
        let is_needed = |state: &Arc<State>| Arc::strong_count(state) > 1 || state.value.get().is_some();
        if !is_needed(&lineage.current) && lock(&lineage.current.stored_in).is_empty() {
            return;
        }

        lineage.earlier.push(std::mem::take(&mut lineage.current));
        lineage.earlier.retain(is_needed);
        // A put builds on the last stored state, so an editor keeps one earlier value, and not one for each key.
        let is_base = |state: &Arc<State>| state.value.get().is_some() && !lock(&state.stored_in).is_empty();
        if let Some(last) = lineage.earlier.iter().rposition(is_base) {
            let places = lock(&lineage.earlier[last].stored_in).len();
            lineage.earlier.extract_if(..last, |state| lock(&state.stored_in).len() <= places).for_each(drop);
        }
    }

    /// Waits until no clone is being stored in this place. Returns `None` if a put has nothing to store there.
    pub(super) async fn take_turn(&self, place: Place) -> Option<Turn> {
        let lineage = self.0.clone().filter(|lineage| lineage.edits > 0 || lineage.origin != Origin::Read(place))?;
        poll_fn(|context| lock(&lineage.puts).poll_turn(place, context.waker())).await;

        let earlier_doubt = lock(&lineage.puts).doubtful.get(&place).cloned();
        Some(Turn { lineage, place, earlier_doubt })
    }
}

impl Puts {
    fn poll_turn(&mut self, place: Place, waker: &Waker) -> Poll<()> {
        if let Some(waiting) = self.waiting.get_mut(&place) {
            waiting.push(waker.clone());
            return Poll::Pending;
        }
        self.waiting.insert(place, Vec::new());
        Poll::Ready(())
    }
}

/// The right to store a value in one place. Dropping it lets the next put begin.
pub(super) struct Turn {
    lineage: Box<Lineage>,
    place: Place,
    earlier_doubt: Option<Arc<State>>,
}

impl Turn {
    fn newest_first(&self) -> impl Iterator<Item = &Arc<State>> {
        [&self.lineage.current].into_iter().chain(self.lineage.earlier.iter().rev())
    }

    /// Takes the current value. Returns the last known one whose changes are stored.
    pub(super) fn saved_value(&self, current: Bytes) -> Option<&Bytes> {
        self.lineage.current.value.get_or_init(|| current);
        self.newest_first()
            .filter(|state| lock(&state.stored_in).contains(&self.place))
            .find_map(|state| state.value.get())
    }

    /// Returns the stamp after the last put on which this value builds.
    pub(super) fn saved_stamp(&self) -> Option<Stamp> {
        self.newest_first().find_map(|state| lock(&state.stamps).get(&self.place).cloned())
    }

    /// Returns whether an earlier put may have stored the same changes.
    pub(super) fn may_repeat(&self) -> bool {
        self.earlier_doubt.is_some()
    }

    /// Returns whether the value was changed after a put whose outcome is unknown.
    pub(super) fn builds_on_doubt(&self) -> bool {
        self.earlier_doubt
            .as_ref()
            .is_some_and(|doubt| self.lineage.earlier.iter().any(|state| Arc::ptr_eq(state, doubt)))
    }

    pub(super) fn on_send(&self) {
        lock(&self.lineage.puts).doubtful.insert(self.place, Arc::clone(&self.lineage.current));
    }

    pub(super) fn on_stored(&self, stamp: Stamp) {
        lock(&self.lineage.current.stamps).insert(self.place, stamp);
        lock(&self.lineage.puts).last_place = Some(self.place);
        lock(&self.lineage.puts).doubtful.remove(&self.place);
        for state in self.newest_first() {
            lock(&state.stored_in).insert(self.place);
        }
    }

    pub(super) fn on_refused(&self) {
        let doubtful = &mut lock(&self.lineage.puts).doubtful;
        doubtful.remove(&self.place);
        doubtful.extend(self.earlier_doubt.clone().map(|doubt| (self.place, doubt)));
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let waiting = lock(&self.lineage.puts).waiting.remove(&self.place);
        waiting.into_iter().flatten().for_each(Waker::wake);
    }
}
