//! The options of `start()` that only a member of a cluster has.

use std::sync::Arc;
use std::time::Duration;

use libp2p::{Multiaddr, PeerId};

use super::bootstrap_options::BootstrapOptions;
use super::options::{Limits, Options, Tuning, parse_peers};
use crate::cluster::client_message::frame_bytes_max;
use crate::cluster::{Invite, REQUEST_TIMEOUT, Role};
use crate::command::{VOTERS_MAX, entry_bytes_max};
use crate::consensus::{CHECKPOINT_ROUNDS, OPEN_ROUNDS_MAX, Timing};
use crate::error::{Error, Result};
use crate::eventual::MERGED_BYTES_MAX;
use crate::migrations::StepList;
use crate::network::Channel;
use crate::network::NetworkLimitsInternal as _;
use crate::network::{ClusterId, NetworkLimits, parse_announced_address};
use crate::rights::Rules;
use crate::schema::Catalog;
use crate::storage::StoreKind;

/// Longer than members take to recall a node that does not answer.
pub(crate) const RECALL_WAIT: Duration = Duration::from_millis(1_500);
/// The longest pause between two dials of a member. A recall follows such a dial, and must arrive within `RECALL_WAIT`.
const REDIAL_MAX: Duration = Duration::from_millis(500);

#[derive(Clone, Debug, Default)]
pub(crate) struct ClusterOptions {
    pub(crate) founders: Option<Vec<String>>,
    pub(crate) announce: Vec<String>,
    pub(crate) join: Option<Invite>,
    /// The id of the cluster to leave without taking its records along.
    pub(crate) new_cluster: Option<String>,
    /// The id of the cluster to leave and whose records to keep.
    pub(crate) recover_alone: Option<String>,
    pub(crate) rebuild: Option<u64>,
    /// Whether `start()` returns before the node has caught up with its cluster.
    pub(crate) without_waiting: bool,
    /// Whether the reads of the handle need no majority.
    pub(crate) stale_reads: bool,
    pub(crate) store: StoreKind,
    pub(crate) client_rules: Option<Arc<Rules>>,
    /// Whether clients may access everything, also if the cluster has had rules.
    pub(crate) without_client_rules: bool,
    pub(crate) steps: StepList,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClusterTuning {
    pub(crate) timing: Timing,
    pub(crate) request_timeout: Duration,
    pub(crate) vote_timeout: Duration,
    pub(crate) log_bytes_max: u64,
    pub(crate) write_buffer_bytes: Option<usize>,
    pub(crate) backup_delay: Duration,
    /// Nodes compare checksums of their state every so many rounds; must be the same on all nodes.
    pub(crate) checkpoint_rounds: u64,
}

impl Default for ClusterTuning {
    fn default() -> Self {
        ClusterTuning {
            timing: Timing::default(),
            request_timeout: REQUEST_TIMEOUT,
            vote_timeout: Duration::from_secs(1),
            log_bytes_max: 256 << 20,
            write_buffer_bytes: None,
            backup_delay: Duration::from_secs(10),
            checkpoint_rounds: CHECKPOINT_ROUNDS,
        }
    }
}

impl Tuning {
    /// Sets how long a write waits for its outcome before it returns an error. The default is 10 s.
    /// That time starts again after the write has waited for a large removal or a contended transaction.
    ///
    /// With 10 s or more, a write or a linearizable read waits for up to ten minutes longer while the cluster advances, for example
    /// while a large record crosses a slow link. A shorter timeout is not extended.
    ///
    /// A large removal has this time for each of its rounds, and a transaction for each of its requests. The counts and
    /// hashes of a client have 2 minutes. A read of a client also waits while its bytes move.
    #[must_use]
    pub fn request_timeout(mut self, timeout: Duration) -> Self {
        self.cluster.request_timeout = timeout;
        self
    }

    /// Sets how much of the consensus log is kept for members that lag, in bytes. The default is 256 MiB. A member that
    /// needs older rounds fetches a snapshot of all records instead. Rounds that every member has stored are dropped
    /// regardless of this limit, and a node keeps less [if its disk is nearly full](crate::docs::storage#pruning).
    #[must_use]
    pub fn log_bytes_max(mut self, bytes: u64) -> Self {
        self.cluster.log_bytes_max = bytes;
        self
    }

    /// For tests, with the cargo feature `testing`: lets a node flush its store after this many bytes of writes, from 1 MiB to 1 GiB,
    /// instead of after its part of the memory budget.
    #[cfg(feature = "testing")]
    #[must_use]
    pub fn write_buffer_bytes(mut self, bytes: usize) -> Self {
        self.cluster.write_buffer_bytes = Some(bytes.clamp(1 << 20, 1 << 30));
        self
    }

    /// Sets within which time a [continuous backup](crate::Start::continuous_backup) uploads a write: from 10 ms to a day. The default is
    /// 10 s. A node with steady writes makes about one request per delay.
    #[must_use]
    pub fn backup_delay(mut self, delay: Duration) -> Self {
        self.cluster.backup_delay = delay.clamp(Duration::from_millis(10), Duration::from_secs(86_400));
        self
    }

    /// Sets how often a leader sends heartbeats, and after how much silence the other nodes suspect that it failed. The
    /// defaults are 50 ms and 250 ms. A node then waits for up to 40% of `election_timeout` before it campaigns, so that
    /// the nodes rarely campaign at the same time.
    ///
    /// The timeout is a lower bound: it grows with the measured round trip, so distant nodes need no setting.
    #[must_use]
    pub fn heartbeat(mut self, every: Duration, election_timeout: Duration) -> Self {
        self.cluster.timing.heartbeat = every;
        self.cluster.timing.election_timeout = election_timeout;
        self.cluster.timing.jitter = election_timeout * 2 / 5;
        self
    }
}

/// The most bytes that a message adds to an entry or a record.
const MESSAGE_OVERHEAD_BYTES: usize = 4 << 10;

impl Limits {
    /// Returns the size of the largest eventually consistent record that fits into the messages of a member. It may have been
    /// written while the limit was higher.
    pub(super) fn passed_on_bytes(self) -> usize {
        self.record_bytes_max.max(NetworkLimits::default().payload_bytes_max(Channel::Sync) / 2)
    }

    /// Returns the limits of a member. Those of its channels fit the largest record of this schema.
    pub(super) fn raise(self, configured: NetworkLimits, catalog: &Catalog) -> NetworkLimits {
        let has_merged_fields = catalog.records().any(|(_, vtable)| vtable.merged.is_some());
        let merged_bytes_max = if has_merged_fields { MERGED_BYTES_MAX } else { 0 };
        let entry = entry_bytes_max(self.record_bytes_max) + MESSAGE_OVERHEAD_BYTES;
        let at_least = |channel, bytes: usize| bytes.max(configured.payload_bytes_max(channel));
        configured
            .with_redial_max(REDIAL_MAX)
            // A promise may carry every open round.
            .with_payload_bytes_max(Channel::Paxos, at_least(Channel::Paxos, OPEN_ROUNDS_MAX * entry))
            .with_payload_bytes_max(Channel::Forward, at_least(Channel::Forward, 2 * entry))
            .with_payload_bytes_max(Channel::Sync, at_least(Channel::Sync, 2 * entry))
            .with_payload_bytes_max(Channel::Client, frame_bytes_max(self.record_bytes_max + merged_bytes_max))
    }
}

impl ClusterOptions {
    pub(super) fn check(&self) -> Result<()> {
        if self.new_cluster.is_some() && (self.join.is_some() || self.recover_alone.is_some()) {
            return Err(Error::Configuration {
                option: "new_cluster",
                reason: "a new cluster starts without records: remove `join` and `recover_alone`".into(),
            });
        }
        if self.client_rules.is_some() && self.without_client_rules {
            return Err(Error::Configuration {
                option: "without_client_rules",
                reason: "it contradicts `client_rules`: remove one of them".into(),
            });
        }
        if let Some(invite) = &self.join {
            if self.founders.is_some() {
                return Err(Error::Configuration {
                    option: "join",
                    reason: "a node either founds a cluster or joins one: remove `founders` or `join`".into(),
                });
            }
            invite.check_role("join", &[Role::Voter, Role::Learner])?;
        }
        Ok(())
    }

    /// Refuses options that have no effect in a private network.
    pub(super) fn check_private_network(&self, tuning: &Tuning) -> Result<()> {
        let default = ClusterTuning::default();
        let of_clusters = [
            ("announce", !self.announce.is_empty()),
            ("client_rules", self.client_rules.is_some()),
            ("migrations", !self.steps.steps.is_empty()),
            ("founders", self.founders.is_some()),
            ("join", self.join.is_some()),
            ("new_cluster", self.new_cluster.is_some()),
            ("rebuild", self.rebuild.is_some()),
            ("recover_alone", self.recover_alone.is_some()),
            ("store", self.store != StoreKind::Redb),
            ("without_client_rules", self.without_client_rules),
            ("without_waiting", self.without_waiting),
            ("stale_reads", self.stale_reads),
            ("Tuning::heartbeat", tuning.cluster.timing != default.timing),
            ("Tuning::log_bytes_max", tuning.cluster.log_bytes_max != default.log_bytes_max),
            ("Tuning::request_timeout", tuning.cluster.request_timeout != default.request_timeout),
            ("Tuning::upgrade_trial", tuning.upgrade_trial),
        ];
        match of_clusters.into_iter().find(|(_, is_set)| *is_set) {
            None => Ok(()),
            Some((option, _)) => Err(Error::Configuration {
                option: "private_network",
                reason: format!("a private network is not a cluster: remove `{option}`"),
            }),
        }
    }
}

impl Options {
    /// Returns how a new directory finds or founds its cluster. `is_known` is true if the identity is older than this
    /// directory, so members of an earlier cluster may recall this node.
    pub(crate) fn bootstrap_options(&self, me: PeerId, is_known: bool) -> Result<BootstrapOptions> {
        let peers = self.peers()?;
        let founders = match &self.cluster.founders {
            Some(founders) => parse_peers("founders", founders)?,
            // If other members are named, there is a cluster to find.
            None if !peers.is_empty() || self.cluster.join.is_some() => Vec::new(),
            None => vec![(me, Vec::new())],
        };
        if self.cluster.founders.is_some() && !founders.iter().any(|(peer, _)| *peer == me) {
            return Err(Error::Configuration {
                option: "founders",
                reason: format!(
                    "the list does not contain this node, {me}: add its address, and pass the same list to every \
                     founder"
                ),
            });
        }
        // A seal with more voters would be void, so the cluster could never change its members.
        if founders.len() > VOTERS_MAX {
            return Err(Error::Configuration {
                option: "founders",
                reason: format!(
                    "the list has {} nodes, and a cluster has at most {VOTERS_MAX} voters: list fewer founders, and \
                     let the other nodes join with an invite for `Role::Learner`",
                    founders.len()
                ),
            });
        }
        let cluster_to_leave = self.cluster.new_cluster.as_deref().map(|id| {
            ClusterId::parse(id).ok_or_else(|| Error::Configuration {
                option: "new_cluster",
                reason: format!("`{id}` is not a cluster id: copy it from `Status::cluster`"),
            })
        });
        let cluster_to_leave = cluster_to_leave.transpose()?;
        let BootstrapOptions { founders, mut known_peers, .. } = BootstrapOptions::founded(founders);
        known_peers.extend(peers);
        let waits = is_known && !self.listen.is_empty();
        let recall_wait = if waits { RECALL_WAIT } else { Duration::ZERO };
        Ok(BootstrapOptions { founders, known_peers, cluster_to_leave, recall_wait, ..BootstrapOptions::default() })
    }

    /// Returns the addresses at which other nodes reach this one, if they differ from those it listens on.
    pub(crate) fn announced(&self) -> Result<Vec<Multiaddr>> {
        self.cluster.announce.iter().map(|text| parse_announced_address(text)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_founders_than_a_cluster_has_voters_are_refused() {
        let peers: Vec<PeerId> = (0..=VOTERS_MAX).map(|_| PeerId::random()).collect();
        let address = |host: &str, peer: &PeerId| format!("/dns4/{host}.example/tcp/4001/p2p/{peer}");
        let found = |founders: &[PeerId]| {
            // Each founder is listed with two addresses, and counts once.
            let founders = founders.iter().flat_map(|peer| [address("inside", peer), address("outside", peer)]);
            let cluster = ClusterOptions { founders: Some(founders.collect()), ..ClusterOptions::default() };
            Options { cluster, ..Options::default() }.bootstrap_options(peers[0], false)
        };
        assert_eq!(found(&peers[..VOTERS_MAX]).unwrap().founders.len(), VOTERS_MAX);
        let Err(Error::Configuration { option: "founders", reason }) = found(&peers) else { panic!("it is accepted") };
        assert!(reason.contains("32 nodes") && reason.contains("at most 31 voters"), "{reason}");
    }

    /// The random delay before a campaign stayed at 100 ms. On slow links, where a campaign takes longer than that,
    /// several nodes campaigned at the same time.
    #[test]
    fn the_delay_before_a_campaign_grows_with_the_election_timeout() {
        let tuning = |timeout| Tuning::default().heartbeat(Duration::from_millis(50), Duration::from_millis(timeout));
        assert_eq!(tuning(250), Tuning::default());
        assert_eq!(tuning(2_000).cluster.timing.jitter, Duration::from_millis(800));
    }
}
