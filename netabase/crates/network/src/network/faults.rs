//! The faults that a test injects into the network between its peers, over memory or over sockets.
//!
//! Only decides: the transport asks about each message, or each read and write, and acts on the answer.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::Duration,
};

use libp2p::PeerId;

use crate::simulated::Random;

/// How a partition appears to the peers that it separates.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum PartitionMode {
    /// Connections stay open but carry nothing: requests end in `Timeout`.
    #[default]
    Silent,
    /// Connections are closed: the node gets `Disconnected`, pending requests end in `ConnectionLost`, and new ones in
    /// `NotConnected`.
    Closed,
}

#[derive(Debug)]
pub(crate) struct Faults {
    /// The group of each peer during a partition. Peers without a group form one more group.
    groups: BTreeMap<PeerId, usize>,
    partition_mode: PartitionMode,
    /// Links that carry nothing, as (sender, receiver).
    blocked: BTreeSet<(PeerId, PeerId)>,
    delay: Range<Duration>,
    random: Random,
}

impl Faults {
    /// Starts without faults. All random choices follow from `seed`.
    pub(crate) fn new(seed: u64) -> Self {
        Faults {
            groups: BTreeMap::new(),
            partition_mode: PartitionMode::default(),
            blocked: BTreeSet::new(),
            delay: Duration::ZERO..Duration::ZERO,
            random: Random::new(seed),
        }
    }

    /// Separates the groups from each other. Peers in none of them form one more group. Replaces an earlier partition.
    pub(crate) fn partition(&mut self, groups: &[&[PeerId]]) {
        self.groups =
            groups.iter().zip(1..).flat_map(|(peers, group)| peers.iter().map(move |peer| (*peer, group))).collect();
    }

    /// Sets how partitions appear, including a present one.
    pub(crate) fn set_partition_mode(&mut self, partition_mode: PartitionMode) {
        self.partition_mode = partition_mode;
    }

    /// Drops or holds back everything that `from` sends to `to`, until `heal`.
    pub(crate) fn block(&mut self, from: PeerId, to: PeerId) {
        self.blocked.insert((from, to));
    }

    /// Ends the partition and unblocks all links.
    pub(crate) fn heal(&mut self) {
        self.groups.clear();
        self.blocked.clear();
    }

    pub(crate) fn set_delay(&mut self, delay: Range<Duration>) {
        self.delay = delay;
    }

    /// Whether no partition separates the two peers.
    pub(crate) fn together(&self, a: PeerId, b: PeerId) -> bool {
        self.groups.get(&a) == self.groups.get(&b)
    }

    /// Whether connections between the two peers stay open, even if they carry nothing.
    pub(crate) fn keeps_open(&self, a: PeerId, b: PeerId) -> bool {
        self.partition_mode == PartitionMode::Silent || self.together(a, b)
    }

    /// Whether messages of `from` reach `to`.
    pub(crate) fn passes(&self, from: PeerId, to: PeerId) -> bool {
        self.together(from, to) && !self.blocked.contains(&(from, to))
    }

    /// Whether any delay is set.
    pub(crate) fn delays(&self) -> bool {
        !self.delay.end.max(self.delay.start).is_zero()
    }

    pub(crate) fn draw_delay(&mut self) -> Duration {
        let span = self.delay.end.saturating_sub(self.delay.start).as_nanos() as u64;
        if span == 0 { self.delay.start } else { self.delay.start + Duration::from_nanos(self.random.below(span)) }
    }

    /// Draws whether an event happens that has this probability.
    pub(crate) fn happens(&mut self, per_thousand: u64) -> bool {
        per_thousand > 0 && self.random.happens(per_thousand)
    }
}
