//! The options of `start()` and their defaults. `cluster_options` has those that only a member of a cluster has.

use std::path::PathBuf;
use std::time::Duration;

use libp2p::{Multiaddr, PeerId};

#[cfg(feature = "paxos")]
use super::cluster_options::{ClusterOptions, ClusterTuning};
#[cfg(feature = "paxos")]
use crate::backup::{self, BackupEncryption};
#[cfg(feature = "paxos")]
use crate::backup::{BackupOptions, BackupPlan};
use crate::command::RECORD_BYTES_CEILING;
use crate::error::{Error, Result};
use crate::memory::{Budget, Memory};
#[cfg(feature = "discovery")]
use crate::network::Discovery;
#[cfg(feature = "discovery")]
use crate::network::DiscoveryInternal as _;
use crate::network::{Identity, IdentityInternal as _, NetworkKey, NetworkLimits, NetworkLimitsInternal as _, Sockets};
use crate::schema::Catalog;
use crate::sealing::Encryption;
use crate::storage::PruningRule;
#[cfg(feature = "paxos")]
use crate::storage::StoreKindInternal as _;

/// Size limits. Give all nodes of a cluster the same ones. They can be raised one node at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    pub(super) record_bytes_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Limits { record_bytes_max: 1 << 20 }
    }
}

impl Limits {
    /// Sets the largest record, in bytes of its stored form. The default is 1 MiB, the maximum 16 MiB.
    #[must_use]
    pub fn record_bytes_max(mut self, bytes: usize) -> Self {
        self.record_bytes_max = bytes;
        self
    }

    pub(crate) fn record_bytes(self) -> usize {
        self.record_bytes_max
    }

    fn check(self) -> Result<()> {
        if (1..=RECORD_BYTES_CEILING).contains(&self.record_bytes_max) {
            Ok(())
        } else {
            Err(Error::Configuration {
                option: "limits",
                reason: format!(
                    "`record_bytes_max` is {}: set it to a value from 1 to {RECORD_BYTES_CEILING}",
                    self.record_bytes_max
                ),
            })
        }
    }
}

/// Timeouts, and how much memory and log a node keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tuning {
    cache_bytes: Option<usize>,
    pub(crate) scrub_interval: Duration,
    pub(crate) upgrade_trial: bool,
    pub(crate) history: PruningRule,
    #[cfg(feature = "paxos")]
    pub(crate) cluster: ClusterTuning,
}

impl Default for Tuning {
    fn default() -> Self {
        Tuning {
            cache_bytes: None,
            scrub_interval: Duration::from_secs(3_600),
            upgrade_trial: false,
            history: PruningRule::HISTORY,
            #[cfg(feature = "paxos")]
            cluster: ClusterTuning::default(),
        }
    }
}

impl Tuning {
    /// For tests, with the cargo feature `testing`: gives each store a cache of this size, instead of its part of the memory budget.
    #[cfg(feature = "testing")]
    #[must_use]
    pub fn cache_bytes(mut self, bytes: usize) -> Self {
        self.cache_bytes = Some(bytes);
        self
    }

    /// Sets the cap of a node's [history](crate::docs::storage#pruning), in bytes: at least 4 MiB, and 64 MiB by default. Above it,
    /// the node drops the oldest changes, even those of the last day and those that a watch has not read. Agreed and eventually
    /// consistent records each have a history of this size. Snapshots and backups contain the history.
    #[must_use]
    pub fn history_bytes_max(mut self, bytes: u64) -> Self {
        self.history.bytes_max = bytes.max(PruningRule::HISTORY.bytes_min);
        self
    }

    /// Sets how much [history](crate::docs::storage#pruning) a node keeps even if it is older than a day, if its disk has room. The
    /// default is 4 MiB. No node keeps more than [`history_bytes_max`](Self::history_bytes_max).
    #[must_use]
    pub fn history_bytes_min(mut self, bytes: u64) -> Self {
        self.history.bytes_min = bytes;
        self
    }

    /// Sets the pause between two [checks of all stored rows](crate::docs::damage#while-a-node-runs). The default is an hour. The
    /// first check begins at most 10 seconds after the start, and each reads at most 4 MiB of rows per second.
    ///
    /// A check compares the rows of the store and of `eventual.redb` with their
    /// [checksum](crate::docs::storage#checksums). If they differ, the node reports `Event::DamageFound`. With a
    /// damaged store, it also stops with `Error::Quarantined` as soon as it is connected to a majority of the voters
    /// without itself. Start it with the `rebuild(round)` that the error names. Until it stops, it can return a wrong
    /// record. The only voter keeps running, so that you can save its records.
    #[must_use]
    pub fn scrub_interval(mut self, interval: Duration) -> Self {
        self.scrub_interval = interval;
        self
    }

    /// Keeps the old schema in use until you call `finish_upgrade`, so that the old program can return. Set it on every voter. By
    /// default, an upgrade finishes by itself. See [Try it first](crate::docs::migrations#try-it-first).
    #[must_use]
    pub fn upgrade_trial(mut self, is_trial: bool) -> Self {
        self.upgrade_trial = is_trial;
        self
    }

    /// Returns the memory of a node with this option, and with the parts that this tuning replaces.
    pub(crate) fn memory(&self, memory_bytes: Option<usize>, limits: Limits, catalog: &Catalog) -> Result<Memory> {
        let has_types = |is_eventual| catalog.records().any(|(_, vtable)| vtable.eventual == is_eventual);
        let budget = Budget::of_node(memory_bytes, limits.record_bytes())?;
        let budget = budget.with_two_stores(has_types(true) && has_types(false)).with_cache_bytes(self.cache_bytes);
        #[cfg(feature = "paxos")]
        let budget = budget.with_write_buffer_bytes(self.cluster.write_buffer_bytes);
        Ok(Memory::new(budget))
    }
}

/// All options of `start()`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Options {
    pub(crate) data_dir: PathBuf,
    pub(crate) listen: Vec<String>,
    pub(crate) peers: Vec<String>,
    /// The key of the private network that replaces the cluster.
    pub(crate) private_network: Option<NetworkKey>,
    pub(crate) identity: Option<Identity>,
    pub(crate) encryption: Encryption,
    pub(crate) limits: Limits,
    pub(crate) memory_bytes: Option<usize>,
    pub(crate) network_limits: NetworkLimits,
    pub(crate) tuning: Tuning,
    #[cfg(feature = "discovery")]
    pub(crate) discovery: Discovery,
    #[cfg(feature = "paxos")]
    pub(crate) cluster: ClusterOptions,
    #[cfg(feature = "paxos")]
    pub(crate) backups: BackupOptions,
    #[cfg(feature = "paxos")]
    pub(crate) backup_encryption: Option<BackupEncryption>,
}

impl Options {
    pub(crate) fn check(&self) -> Result<()> {
        if self.private_network.is_some() {
            self.check_private_network()?;
        }
        #[cfg(feature = "paxos")]
        self.cluster.check()?;
        #[cfg(feature = "paxos")]
        self.cluster.store.check_encryption(&self.encryption)?;
        self.limits.check()?;
        self.network_limits.check()
    }

    pub(crate) fn memory(&self, catalog: &Catalog) -> Result<Memory> {
        self.tuning.memory(self.memory_bytes, self.limits, catalog)
    }

    /// Checks the option `backups`.
    #[cfg(feature = "paxos")]
    pub(crate) fn backup_plan(&self) -> Result<Option<BackupPlan>> {
        self.backups.plan(Some(&self.data_dir), self.backup_encryption(), self.tuning.cluster.backup_delay)
    }

    /// Returns `None` if the node writes no backups, since its files are encrypted and the caller has not chosen.
    #[cfg(feature = "paxos")]
    pub(crate) fn backup_encryption(&self) -> Option<BackupEncryption> {
        backup::choose(self.backup_encryption.as_ref(), self.encryption.is_on())
    }

    /// Returns the key pair of the node. Creates one in a new directory.
    pub(crate) fn load_identity(&self) -> Result<Identity> {
        self.identity
            .clone()
            .map_or_else(|| Identity::load_or_create_with(&self.data_dir.join(Identity::FILE), &self.encryption), Ok)
    }

    /// Returns the sockets of this node, and starts the discovery of other nodes if it is on.
    #[cfg(feature = "discovery")]
    pub(crate) fn sockets(&self, me: PeerId) -> Result<Sockets> {
        self.discovery.sockets(me, Some(&self.data_dir), &self.encryption)
    }

    /// Returns the sockets of this node.
    #[cfg(not(feature = "discovery"))]
    pub(crate) fn sockets(&self, _: PeerId) -> Result<Sockets> {
        Ok(Sockets::System)
    }

    /// Refuses options that have no effect in a private network.
    fn check_private_network(&self) -> Result<()> {
        #[cfg(feature = "paxos")]
        self.cluster.check_private_network(&self.tuning)?;
        let mut addresses = self.listen.iter().chain(&self.peers);
        match addresses.find(|address| address.contains("/quic")) {
            None => Ok(()),
            Some(address) => Err(Error::Configuration {
                option: "private_network",
                reason: format!("`{address}` is a QUIC address, and only TCP checks the key: use a TCP address"),
            }),
        }
    }

    /// Returns the addresses to listen on. A cluster of one node needs none.
    pub(crate) fn listen_addresses(&self) -> Result<Vec<Multiaddr>> {
        self.listen
            .iter()
            .map(|address| {
                address.parse().map_err(|error| Error::Configuration {
                    option: "listen",
                    reason: format!(
                        "`{address}` is not a valid address ({error}): write it like `/ip4/127.0.0.1/tcp/4001` or \
                         `/ip4/127.0.0.1/udp/4001/quic-v1`"
                    ),
                })
            })
            .collect()
    }

    /// Returns the other nodes that the operator listed.
    pub(crate) fn peers(&self) -> Result<Vec<(PeerId, Vec<Multiaddr>)>> {
        parse_peers("peers", &self.peers)
    }
}

/// Parses full addresses and groups them by peer.
pub(super) fn parse_peers(option: &'static str, texts: &[String]) -> Result<Vec<(PeerId, Vec<Multiaddr>)>> {
    let mut peers: Vec<(PeerId, Vec<Multiaddr>)> = Vec::new();
    for text in texts {
        let (peer, address) = crate::network::parse_peer_address(option, text)?;
        // A peer may be listed with several addresses.
        match peers.iter_mut().find(|(known, _)| *known == peer) {
            Some((_, addresses)) => addresses.push(address),
            None => peers.push((peer, vec![address])),
        }
    }
    Ok(peers)
}
