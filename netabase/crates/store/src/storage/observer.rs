//! Lets a continuous backup follow the rows of a store.

use std::collections::BTreeMap;
use std::fmt::Debug;

use bytes::Bytes;

use super::inline_key::InlineKey;
use super::sum::Sum;
use super::view::{Rows, View};

/// The writer of the store calls it, so it must not wait.
pub trait RowObserver: Debug + Send + Sync {
    /// The store has these rows, all of them durable, and no earlier call leads to them.
    fn on_replaced(&self, view: &View);

    /// Readers are about to see this round.
    fn on_round(&self, round: ObservedRound<'_>);

    fn on_durable(&self, round: u64);
}

pub struct ObservedRound<'r> {
    pub round: u64,
    /// The checksum of the store after this round.
    pub sum: Sum,
    /// `None` removes a row.
    pub rows: &'r BTreeMap<InlineKey, Option<Bytes>>,
    pub before: &'r dyn Rows,
}
