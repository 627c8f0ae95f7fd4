//! Builds a node from the files of its directory: checks whose directory it is, then opens the log and the store.
//!
//! Invariants:
//! - The node metadata file is written last when a directory is created.
//! - Chosen rounds are replayed without a gap (D7).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use libp2p::{Multiaddr, PeerId};
use tokio::sync::mpsc;

use super::bootstrap_options::{BootstrapOptions, BootstrapResult};
use super::damage::DamageReports;
use super::eventual_starts::{self, EVENTUAL_IS_OLDER, REFETCH_EVENTUAL};
use super::lost_votes::lost_vote_report;
use super::lost_votes::start_log_at_store;
use super::metadata::{NodeMetadata, Recovery};
use super::options::{Limits, Tuning};
use super::replay::replay;
use super::volume::Volume;
use super::{first_sync, format_5, snapshot_files};
use crate::backup::RowObservers;
use crate::cluster::{
    Epoch, Founder, Genesis, Incarnation, NetworkSource, Recall, Round, Submitter, TemporaryNetworks,
};
use crate::command::{EntryIds, MemberId, VoteLogId, owned_entry_bytes_max};
use crate::consensus::{
    Addresses, ConsensusTask, ConsensusTaskParts, EpochConfig, EpochContext, IdentityStore, Installation, Log,
    LogOwner, ReadQueue, Replica, Report, add_missing, incarnations_in, member_id, voters_of,
};
use crate::directory::{FULL_BYTES, JOURNAL, check_store};
use crate::error::{Error, Result, damaged_directory};
use crate::event::Hub;
use crate::machine::{Machine, Rehearsals, Roster, Step};
use crate::memory::Part;
use crate::network::{
    Identity, IdentityInternal as _, Network, NetworkEvent, NetworkLimits, NetworkLimitsInternal as _, Sockets,
};
use crate::rights::{FirstSync, Rules, Turns};
use crate::schema::Catalog;
use crate::storage::{Engine, Store, StoreError, StoreKind, Surroundings};
use crate::sync::lock;
use crate::{entropy, tasks};

/// The configuration and the dependencies of a node.
#[derive(Debug)]
pub(crate) struct NodeParts {
    pub(crate) catalog: Catalog,
    /// The migration steps that the catalog declares.
    pub(crate) steps: Vec<Step>,
    /// `Needed` until a single node has rehearsed its upgrade.
    pub(crate) rehearsals: Rehearsals,
    pub(crate) identity: Identity,
    pub(crate) bootstrap_options: BootstrapOptions,
    /// Fetch all records again from the other members, unless that was done through this round already.
    pub(crate) rebuild: Option<u64>,
    pub(crate) volume: Arc<dyn Volume>,
    pub(crate) network_source: NetworkSource,
    /// Opens connections under other identities, to join a cluster and to recall members.
    pub(crate) temporary_networks: TemporaryNetworks,
    /// The addresses at which other nodes reach this one, if they differ from those it listens on.
    pub(crate) announced: Vec<Multiaddr>,
    pub(crate) store: StoreKind,
    pub(crate) limits: Limits,
    pub(crate) network_limits: NetworkLimits,
    pub(crate) tuning: Tuning,
    pub(crate) client_rules: Option<Arc<Rules>>,
    /// Whether clients may access everything, also if the cluster has had rules.
    pub(crate) is_open_to_clients: bool,
    pub(crate) observers: RowObservers,
    /// `false` in tests that script each round of the log.
    pub(crate) announces_recall_secret: bool,
}

/// The opened contents of a directory, consistent with each other.
pub(super) struct OpenedDirectory {
    pub(super) metadata: NodeMetadata,
    pub(super) log: Log,
    pub(super) machine: Machine,
    /// A snapshot that is in the store, but not yet recorded in the log.
    pub(super) installing: Option<Installation>,
    /// Whether this node has just lost its vote state, so that its log restarts at the round of its store.
    pub(super) votes_reset: bool,
    /// Whether this is the first start in this directory.
    pub(super) is_new: bool,
    /// The round that the cluster had reached when it admitted this node; 0 if the node was a member before this start.
    pub(super) admitted: Round,
}

impl NodeParts {
    /// Opens the files. Sends nothing to other nodes.
    pub(super) async fn open(
        &mut self,
        arrival: Option<BootstrapResult>,
        damage: &DamageReports,
    ) -> Result<OpenedDirectory> {
        format_5::remove_reserve_file(&*self.volume)?;
        // Opening the files can require some free space, too.
        if self.volume.free_bytes().is_some_and(|free| free < FULL_BYTES)
            && let Some(reserve_file) = self.volume.reserve_file()
            && reserve_file.remove()?
        {
            tracing::warn!("disk full: released the reserve file to start");
        }
        let me = self.identity.peer_id();
        let (is_new, admitted) = (arrival.is_some(), arrival.as_ref().map_or(0, |arrival| arrival.admission.applied));
        let mut metadata = match (arrival, NodeMetadata::read(&*self.volume)?) {
            (Some(BootstrapResult { incarnation, admission }), _) => {
                let others = admission.peers.into_iter().filter(|(peer, _)| *peer != me).collect();
                NodeMetadata {
                    left: self.bootstrap_options.cluster_to_leave.into_iter().collect(),
                    resets: format_5::resets_of_new_directory(&admission.genesis),
                    ..NodeMetadata::new(admission.genesis, incarnation, me, others)
                }
            }
            (None, Some(metadata)) => self.check_metadata(metadata, me)?,
            (None, None) => return Err(Error::ShutDown),
        };
        let installing = snapshot_files::resume(&*self.volume, self.store)?;
        // A rebuild replaces the store, and serves nothing from it.
        if !self.rebuild.is_some_and(|round| metadata.needs_rebuild(round)) {
            check_store(&*self.volume)?;
        }
        let machine = self.open_machine(&mut metadata, !is_new && installing.is_none()).await?;
        let metadata = match self.rebuild {
            // A new directory fetches all records anyway.
            Some(round) if is_new => NodeMetadata { rebuilt: round, ..metadata },
            Some(round) if metadata.needs_rebuild(round) => self.mark_for_rebuild(metadata, round, &machine)?,
            _ => metadata,
        };
        let owner = metadata.log_owner();
        if is_new {
            return Ok(OpenedDirectory {
                admitted,
                ..self.create_directory(metadata.with_new_start(), owner, machine)?
            });
        }
        // Before the format of the log rises: an earlier release must refuse the directory, and not take the log for a lost one.
        metadata.write(&*self.volume)?;
        self.open_existing(metadata.with_new_start(), owner, machine, installing, damage).await
    }

    /// Reports an `eventual.redb` that has missed a start, and counts this one. Such a file needs a first sync, too.
    fn check_eventual_store(
        engine: Option<Arc<dyn Engine>>,
        metadata: &mut NodeMetadata,
        needs_sync: bool,
        damage: &DamageReports,
    ) -> Result<FirstSync> {
        let Some(engine) = engine else { return Ok(FirstSync::new(true)) };
        let mut eventual = Store::open(engine)?;
        let is_older = eventual_starts::is_older(metadata, Some(&eventual))?;
        if is_older {
            damage.report(format!("{EVENTUAL_IS_OLDER}. {REFETCH_EVENTUAL}"));
        }
        if is_older || needs_sync {
            first_sync::begin(&mut eventual)?;
        }
        eventual_starts::count_start(metadata, &mut eventual)?;
        first_sync::load(&eventual)
    }

    /// Returns the metadata of a directory that was used before. Fails if the directory belongs to another node or
    /// cluster, or if this node may not start with it.
    fn check_metadata(&self, metadata: NodeMetadata, me: PeerId) -> Result<NodeMetadata> {
        if metadata.peer != me {
            return Err(Error::DataDirectory {
                reason: format!(
                    "it belongs to node {}, but this node is {me}: correct `data_dir`, or use the `identity.key` \
                     of that node. If that key is lost, join the cluster with an empty directory and a new invite, \
                     and remove the old member. If there is no other member, copy the records with `netabase \
                     backup` and `netabase restore`",
                    metadata.peer
                )
                .into(),
            });
        }
        if let Some(round) =
            metadata.quarantine.filter(|_| !self.rebuild.is_some_and(|round| metadata.needs_rebuild(round)))
        {
            return Err(Error::Quarantined { round });
        }
        match &self.bootstrap_options.admission {
            None if metadata.departed => Err(Error::Removed),
            None => Ok(metadata),
            Some(admission) if admission.genesis.cluster == metadata.cluster() => {
                let metadata = NodeMetadata { peers: admission.peers.clone(), departed: false, ..metadata };
                metadata.write(&*self.volume)?;
                Ok(metadata)
            }
            Some(admission) => Err(Error::DataDirectory {
                reason: format!(
                    "it belongs to cluster {}, but the invite is for cluster {}: use another directory",
                    metadata.cluster(),
                    admission.genesis.cluster
                )
                .into(),
            }),
        }
    }

    /// Creates the files of a new directory.
    fn create_directory(&self, metadata: NodeMetadata, owner: LogOwner, machine: Machine) -> Result<OpenedDirectory> {
        // The log first writes to its journal after the metadata file names a cluster.
        let journal_bytes = self.volume.read_file(JOURNAL).and_then(|journal| Ok(journal.len()?));
        if machine.applied() > 0 || journal_bytes.map_err(StoreError::into_error)? > 0 {
            return Err(damaged_directory("it holds records, but its file `node` is missing"));
        }
        // A directory without a node metadata file has never voted, so the log of an interrupted first start can be
        // replaced.
        self.volume.rename_unusable_log()?;
        let log = self.new_log(owner)?;
        metadata.write(&*self.volume)?;
        Ok(OpenedDirectory { metadata, log, machine, installing: None, votes_reset: false, is_new: true, admitted: 0 })
    }

    /// Replays the chosen rounds, starts the network and builds the member.
    pub(super) async fn member(mut self, opened: OpenedDirectory, damage: &Arc<DamageReports>) -> Result<BuiltNode> {
        let OpenedDirectory { mut metadata, log, mut machine, installing, votes_reset, is_new, admitted } = opened;
        // A removed node returns with its old directory, whose roster may still name it.
        let readmitted = self.bootstrap_options.admission.as_ref().map_or(0, |admission| admission.applied);
        let admitted = admitted.max(readmitted);
        machine.set_observer(self.observers.replicated.clone());
        if let Some(Installation { round, .. }) = installing {
            // The last step of an installation that a crash interrupted (D10). The marker may be removed only after it.
            start_log_at_store(&log, &machine, round).await?;
            snapshot_files::finish(&*self.volume)?;
        } else if votes_reset {
            start_log_at_store(&log, &machine, machine.applied()).await?;
        }
        let kept = machine.store().durable_round();
        let rebuilding = metadata.quarantine.is_some() || machine.must_start_from_snapshot();
        let snapshot_files = snapshot_files::NodeSnapshotFiles::new(
            Arc::clone(&self.volume),
            self.store,
            self.catalog.clone(),
            metadata.cluster(),
            founding_roster(&metadata),
        );
        let me = self.identity.peer_id();
        let submitter = Submitter::new(self.catalog.clone(), self.tuning.cluster.request_timeout, self.volume.memory());
        let submitter = Arc::new(submitter.of_node());
        let (reads, readers) = ReadQueue::new(self.tuning.cluster.request_timeout);
        let views = machine.views();
        let replica = Arc::new(Replica::new(
            me,
            machine,
            log.clone(),
            Arc::clone(&submitter),
            self.tuning.cluster.checkpoint_rounds,
        ));
        replica.note_rules(self.client_rules.is_some());
        replay(&replica, &log, &metadata, &*self.volume).await?;
        let roster = replica.roster();
        let log = if log.epoch().0 == roster.epoch {
            log
        } else {
            // The node stopped after it had applied a seal and before its log entered the next epoch.
            let entered = log.enter(Epoch(roster.epoch), roster.sealed).await;
            let entered = entered.map_err(|_| Error::DataDirectory {
                reason: "its consensus log cannot enter the epoch after its last seal: check the disk, then start \
                         this node again"
                    .into(),
            })?;
            replica.enter(entered.clone());
            entered
        };

        // The founders of a new cluster have nothing to fetch. If a first start has ended early, its admission is unknown.
        let has_joined = if is_new { admitted > 0 } else { metadata.eventual_starts == 0 && replica.applied() == 0 };
        // After the replay: a start that fails has no status, so it must leave this damage for the next one to report.
        let has_eventual_types = self.catalog.only_eventual()?.is_some();
        let eventual_engine = has_eventual_types.then(|| self.volume.open_eventual_store()).transpose()?;
        let first_sync =
            Self::check_eventual_store(eventual_engine.clone(), &mut metadata, has_joined || rebuilding, damage)?;
        // If the disk is full or has failed, the member handles that.
        metadata.log_generation = log.next_generation().await.unwrap_or(metadata.log_generation);
        metadata.has_key_file =
            self.volume.read_file(Identity::FILE).is_ok_and(|file| file.len().is_ok_and(|bytes| bytes > 0));
        metadata.write(&*self.volume)?;

        let addresses = self.addresses(&metadata);
        self.temporary_networks.search_for(metadata.cluster());
        let (network, events) = self.connect(addresses.members(&roster)).await?;
        // Otherwise the clients that return during a restart would count as nodes.
        network.set_allowed_peers(addresses.members(&roster), &addresses.restricted_peers(&roster));
        let record_bytes_max = self.limits.record_bytes();
        let own_incarnations = metadata.incarnations(&self.identity);
        let config = EpochConfig {
            cluster: metadata.cluster(),
            epoch: log.epoch(),
            incarnation: own_incarnations.in_epoch(&roster, me),
            own_incarnations,
            me,
            voters: voters_of(&roster),
            incarnations: incarnations_in(&roster),
            genesis: metadata.genesis.clone(),
            start: metadata.starts.last().copied().unwrap_or_default(),
            record_bytes_max,
            entry_bytes_max: owned_entry_bytes_max(record_bytes_max),
            vote_timeout: self.tuning.cluster.vote_timeout,
            memory: self.volume.memory().clone(),
        };
        let context = Arc::new(EpochContext::new(config, network.clone(), log, Arc::clone(&replica)));
        let hub = Hub::new(views.clone(), replica.follow());
        let surroundings = {
            let volume = Arc::clone(&self.volume);
            let hub = Arc::clone(&hub);
            Arc::new(move || Surroundings::now(volume.free_bytes(), hub.unread_round()))
        };
        let log_file_bytes = {
            let volume = Arc::clone(&self.volume);
            Arc::new(move || volume.log_file_bytes())
        };
        let watched = self.volume.watched_files();
        let parts = ConsensusTaskParts {
            context: Arc::clone(&context),
            submitter: Arc::clone(&submitter),
            readers,
            timing: self.tuning.cluster.timing,
            addresses: addresses.clone(),
            ids: EntryIds::new(entropy::bytes()),
            schema: self.catalog.summary(),
            vote_log: VoteLogId { incarnation: own_incarnations.announced.0, ..metadata.vote_log() },
            starts: metadata.starts.clone(),
            admitted,
            just_admitted: is_new || self.bootstrap_options.admission.is_some(),
            store_is_durable: self.is_durable(self.store),
            snapshot_round: kept,
            snapshot_files: Arc::new(snapshot_files),
            log_bytes_max: self.tuning.cluster.log_bytes_max,
            surroundings,
            log_file_bytes,
            has_lost_store: Arc::new(move || watched.as_ref().is_some_and(|files| files.has_lost_store())),
            rebuilding,
            identity_store: Box::new(MetadataStore {
                metadata: Mutex::new(metadata.clone()),
                volume: Arc::clone(&self.volume),
                identity: self.identity.clone(),
                damage: Arc::clone(damage),
            }),
        };
        let (member, inbox, local_status) = ConsensusTask::new(parts);
        let (volume, genesis, recovery) = (self.volume, metadata.genesis, metadata.recovery);
        let shared = SharedParts {
            erasure_failure: Arc::default(),
            first_sync,
            removal_turns: Turns::new(1),
            local_status,
            submitter,
            reads,
            replica,
            views,
            network,
            volume,
            admitted,
            genesis,
            addresses,
            recovery,
        };
        Ok(BuiltNode {
            member,
            hub,
            inbox,
            events,
            temporary_networks: self.temporary_networks,
            eventual_engine,
            shared,
        })
    }

    /// Collects the addresses of the other nodes from the options and from the node metadata file.
    fn addresses(&self, metadata: &NodeMetadata) -> Addresses {
        let mut told: BTreeMap<PeerId, Vec<Multiaddr>> = BTreeMap::new();
        for (peer, addresses) in self.bootstrap_options.known_peers.iter().chain(&metadata.peers) {
            add_missing(told.entry(*peer).or_default(), addresses.iter().cloned());
        }
        Addresses {
            told,
            listed: self.bootstrap_options.founders.clone(),
            announced: self.announced.clone(),
            recallers: self.identity.recallers().into(),
            recalled_by: Vec::new(),
            left_clusters: metadata.left.clone(),
        }
    }

    /// Starts the network, or returns the one that is already running.
    pub(super) async fn connect(
        &mut self,
        peers: Vec<(PeerId, Vec<Multiaddr>)>,
    ) -> Result<(Network, mpsc::Receiver<NetworkEvent>)> {
        let source = std::mem::replace(&mut self.network_source, NetworkSource::dialling(Sockets::System));
        let limits = self.limits.raise(self.network_limits, &self.catalog);
        let limits = limits.with_queue_bytes_max(self.volume.memory().budget().bytes_of(Part::Queues));
        let (network, events, driver) = source.start(&self.identity, peers, None, limits).await?;
        tasks::spawn_local(driver);
        Ok((network, events))
    }
}

/// Returns the members with which the log begins.
pub(super) fn founding_roster(metadata: &NodeMetadata) -> Roster {
    let vote_log = |founder: &Founder| {
        let is_known = founder.incarnation != Incarnation::UNKNOWN;
        (member_id(&founder.peer), is_known.then_some(VoteLogId { incarnation: founder.incarnation.0, resets: 0 }))
    };
    let vote_logs: BTreeMap<MemberId, Option<VoteLogId>> = metadata.genesis.founders.iter().map(vote_log).collect();
    Roster::founded(vote_logs.keys().cloned(), metadata.genesis.records.clone())
        .with_vote_logs(|id| *vote_logs.get(id)?)
}

/// A member that is ready to run.
pub(super) struct BuiltNode {
    pub(super) member: ConsensusTask,
    pub(super) hub: Arc<Hub>,
    pub(super) inbox: mpsc::Receiver<Report>,
    pub(super) events: mpsc::Receiver<NetworkEvent>,
    pub(super) temporary_networks: TemporaryNetworks,
    /// `None` without eventually consistent record types. It stays open, since each opening checks the whole file.
    pub(super) eventual_engine: Option<Arc<dyn Engine>>,
    pub(super) shared: SharedParts,
}

/// The parts of a member that its tasks and its handles use.
pub(super) struct SharedParts {
    pub(super) local_status: tokio::sync::watch::Receiver<crate::consensus::LocalStatus>,
    pub(super) submitter: Arc<Submitter>,
    pub(super) reads: ReadQueue,
    pub(super) erasure_failure: super::eraser::ErasureFailure,
    pub(super) first_sync: FirstSync,
    pub(super) removal_turns: Arc<Turns>,
    pub(super) replica: Arc<Replica>,
    pub(super) views: crate::storage::Views,
    pub(super) network: Network,
    pub(super) volume: Arc<dyn Volume>,
    pub(super) admitted: Round,
    pub(super) genesis: Genesis,
    pub(super) addresses: Addresses,
    pub(super) recovery: Option<Recovery>,
}

/// Writes the changes that the member makes to the node metadata file.
struct MetadataStore {
    metadata: Mutex<NodeMetadata>,
    volume: Arc<dyn Volume>,
    identity: Identity,
    damage: Arc<DamageReports>,
}

impl MetadataStore {
    fn change(&self, change: impl FnOnce(NodeMetadata) -> NodeMetadata) -> Result<()> {
        let mut metadata = lock(&self.metadata);
        let changed = change(metadata.clone());
        changed.write(&*self.volume)?;
        *metadata = changed;
        Ok(())
    }
}

impl IdentityStore for MetadataStore {
    fn reset_votes(&self, vote_log: VoteLogId, reason: &str) -> Result<()> {
        self.change(|metadata| metadata.votes_reset(vote_log, reason))
    }

    fn report_lost_vote(&self, reason: &str) {
        self.damage.report(lost_vote_report(reason));
    }

    fn quarantine(&self, round: Round) -> Result<()> {
        self.change(|metadata| NodeMetadata { quarantine: Some(round), ..metadata })
    }

    fn release(&self) -> Result<()> {
        self.change(NodeMetadata::rebuilt)
    }

    fn depart(&self) -> Result<()> {
        self.change(|metadata| NodeMetadata { departed: true, ..metadata })
    }

    fn supersede(&self, recall: &Recall) -> Result<Option<String>> {
        let metadata = lock(&self.metadata).clone();
        let me = Founder { peer: metadata.peer, incarnation: metadata.incarnation };
        let was_there =
            recall.incarnation != metadata.incarnation && self.identity.has_made_incarnation(&recall.incarnation.0);
        if !metadata.genesis.founders.contains(&me)
            || metadata.left.contains(&recall.admission.genesis.cluster)
            || !was_there
        {
            return Ok(None);
        }
        self.change(|metadata| NodeMetadata { superseded: Some(recall.admission.clone()), ..metadata })?;
        Ok(Some(self.volume.archive_path(&metadata.cluster().to_string())))
    }

    fn record_start(&self, start: u64) -> Result<()> {
        self.change(|metadata| metadata.with_start(start))
    }
}
