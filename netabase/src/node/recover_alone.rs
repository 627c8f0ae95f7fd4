//! Turns the directory of a surviving node into a new cluster of one, after a majority of the voters was lost
//! permanently.
//!
//! ```text
//! store ─copy─▶ store.new ◀─ chosen rounds, then accepted ones          so far the old directory is unchanged
//! ─▶ marker (point of no return) ─▶ swap stores ─▶ set the old log aside ─▶ new log ─▶ metadata file ─▶ remove marker
//! ```
//!
//! Invariants:
//! - Until the marker is durable, the old directory loses nothing.
//! - Once the marker is durable, every start completes the recovery before it does anything else.
//! - No node votes with a log of the old cluster again. The log is kept.
//! - The node metadata file is written last.

use std::ops::Bound;
use std::sync::Arc;

use libp2p::PeerId;
use serde::{Deserialize, Serialize};

pub(super) use self::rounds::OldLogs;
use super::assemble::founding_roster;
use super::join::voters_that_answer;
use super::lost_votes::{UnusableLog, create_log, is_log_older, open_log, start_log_at_store};
use super::metadata::{NodeMetadata, Recovery};
use super::snapshot_files;
use super::volume::{ReplacedStore, SnapshotFile, Volume};
use crate::backup::LEFT_OUT;
use crate::cluster::{Founder, Genesis, Incarnation, Round, TemporaryNetworks};
use crate::command::{BatchBuilder, Entry, EntryIds};
use crate::consensus::{Addresses, Installation, member_id, voters_of};
use crate::directory::check_store;
use crate::error::{Error, ErrorInternal as _, Result};
use crate::machine::{Machine, Roster};
use crate::network::Identity;
use crate::schema::{Catalog, codec};
use crate::storage::archive::ArchiveError;
use crate::storage::{Engine, Store, StoreError, StoreKind, Sum};
use crate::{entropy, tasks};

/// Distinguishes this marker from that of a snapshot installation.
pub(super) const MAGIC: &[u8; 8] = b"netalone";

/// A recovery that must be completed.
#[derive(Debug, Serialize, Deserialize)]
struct RecoveryMarker {
    metadata: Vec<u8>,
    round: Round,
    /// The name of the store's kind.
    kind: String,
}

impl RecoveryMarker {
    fn encode(&self) -> Result<Vec<u8>> {
        let body = codec::encode(self)
            .map_err(|error| Error::storage("the marker of `recover_alone` cannot be encoded", error))?;
        Ok([MAGIC.as_slice(), blake3::hash(&body).as_bytes(), &body].concat())
    }

    /// Returns `None` for the marker of a snapshot installation.
    fn decode(bytes: &[u8]) -> Result<Option<Self>> {
        let Some(rest) = bytes.strip_prefix(MAGIC) else { return Ok(None) };
        let body = rest.split_first_chunk::<32>().filter(|(hash, body)| blake3::hash(body).as_bytes() == *hash);
        let marker = body.and_then(|(_, body)| codec::decode(body).ok());
        marker.map(Some).ok_or_else(|| Error::DataDirectory {
            reason:
                "its file `install` is damaged, and `recover_alone` is not finished: check the disk, then restore the \
                     directory from a backup"
                    .into(),
        })
    }
}

/// Returns the metadata of a directory that was used before.
///
/// # Errors
/// [`Error::Configuration`] if it was not.
pub(crate) fn read_used_metadata(volume: &dyn Volume) -> Result<NodeMetadata> {
    NodeMetadata::read(volume)?.ok_or_else(|| {
        configuration_error(
            "this directory contains nothing to recover: set `data_dir` to the directory of the surviving node",
        )
    })
}

fn configuration_error(reason: impl Into<String>) -> Error {
    Error::Configuration { option: "recover_alone", reason: reason.into() }
}

/// Makes this directory leave the cluster `left`. Does nothing if it left that cluster before. Fails while a majority
/// of the cluster's voters answers.
pub(crate) async fn leave_cluster(
    volume: &Arc<dyn Volume>,
    identity: &Identity,
    catalog: &Catalog,
    kind: StoreKind,
    left: &str,
    temporary_networks: &TemporaryNetworks,
) -> Result<()> {
    complete(&**volume, kind).await?;
    let metadata = read_used_metadata(&**volume)?;
    if metadata.has_left(left) {
        return Ok(());
    }
    let cluster = metadata.cluster();
    if cluster.to_string() != left {
        return Err(configuration_error(format!(
            "this directory belongs to cluster {cluster}: if a majority of its voters is lost permanently, call \
             `recover_alone(\"{cluster}\")`"
        )));
    }
    snapshot_files::resume(&**volume, kind)?;
    let roster = tasks::spawn_blocking({
        let volume = Arc::clone(volume);
        let metadata = metadata.clone();
        let catalog = catalog.clone();
        move || latest_roster(&*volume, &metadata, catalog, kind)
    });
    let roster = roster.await??;
    let (voters, me) = (voters_of(&roster), identity.peer_id());
    let addresses = Addresses { told: metadata.peers.iter().cloned().collect(), ..Addresses::default() };
    let mut others = addresses.members(&roster);
    others.retain(|(peer, addresses)| {
        *peer != me && voters.position(peer).is_some() && temporary_networks.can_reach(addresses)
    });
    if !others.is_empty() {
        let members = voters_that_answer(temporary_networks.open(me), identity, others, catalog).await?;
        let answering = members.iter().filter(|admission| admission.genesis.cluster == cluster).count();
        let with_me = answering + usize::from(metadata.incarnations(identity).votes(&roster, me, metadata.resets));
        if with_me >= voters.majority() {
            return Err(configuration_error(format!(
                "{answering} of the {} voters of this cluster answer, so no majority is lost: start without \
                 `recover_alone`",
                voters.len()
            )));
        }
    }
    recover(volume, identity, catalog.clone(), kind).await
}

/// Returns the roster after the last chosen round. After a crash, the store may still have an earlier one.
fn latest_roster(
    volume: &dyn Volume,
    metadata: &NodeMetadata,
    catalog: Catalog,
    kind: StoreKind,
) -> Result<Arc<Roster>> {
    check_store(volume)?;
    let mut machine = Machine::open(Store::open(volume.open_store(kind)?)?, catalog, founding_roster(metadata))?;
    // Without a flush, the store stays unchanged. The node held the same rounds in memory before it crashed.
    OldLogs::read(volume, metadata)?.apply(&mut machine, usize::MAX, |entry| entry.is_chosen)?;
    Ok(Arc::clone(machine.roster()))
}

/// Turns this directory into a new cluster of one, or completes an interrupted attempt.
pub(crate) async fn recover(
    volume: &Arc<dyn Volume>,
    identity: &Identity,
    catalog: Catalog,
    kind: StoreKind,
) -> Result<()> {
    let me = identity.peer_id();
    if complete(&**volume, kind).await? {
        return Ok(());
    }
    let mut metadata = read_used_metadata(&**volume)?;
    if metadata.peer != me {
        return Err(Error::DataDirectory {
            reason: format!(
                "it belongs to node {}, but this node is {me}: use the `identity.key` of that node",
                metadata.peer
            )
            .into(),
        });
    }
    if let Some(installation) = snapshot_files::resume(&**volume, kind)? {
        // Otherwise its marker would refer to the new store that is created below.
        finish_installation(&**volume, &mut metadata, &catalog, kind, installation).await?;
    }

    let survivor = Survivor { volume: Arc::clone(volume), metadata, me, identity: identity.clone(), catalog, kind };
    let marker = tasks::spawn_blocking(move || {
        // After an error, the unfinished store is useless, and may have filled the disk.
        survivor.prepare().inspect_err(|_| drop(survivor.volume.remove_new_store()))
    });
    volume.write_marker(&marker.await??.encode()?)?;
    complete(&**volume, kind).await.map(drop)
}

/// Records an installed snapshot in the log, as a start would.
async fn finish_installation(
    volume: &dyn Volume,
    metadata: &mut NodeMetadata,
    catalog: &Catalog,
    kind: StoreKind,
    installation: Installation,
) -> Result<()> {
    let machine = Machine::open(Store::open(volume.open_store(kind)?)?, catalog.clone(), founding_roster(metadata))?;
    // The format of this file rises before that of the log.
    metadata.write(volume)?;
    let log = match open_log(volume, metadata.log_owner()) {
        Ok(log) => log,
        Err(UnusableLog::Gone(_)) => return snapshot_files::finish(volume),
        Err(UnusableLog::Failed(error)) => return Err(error),
    };

    if kind != StoreKind::Memory && is_log_older(&log, machine.applied(), Some(installation)) {
        // Record the lost vote state before the next step makes it undetectable (D9).
        let vote_log = metadata.vote_log().next(entropy::bytes());
        *metadata = metadata.clone().votes_reset(vote_log, "its consensus log is older than its records");
        metadata.write(volume)?;
    }
    start_log_at_store(&log, &machine, installation.round).await?;

    log.close().await;
    snapshot_files::finish(volume)
}

/// Completes a recovery that a crash interrupted, before the directory is opened. Returns `false` if there was none.
pub(super) async fn complete(volume: &dyn Volume, kind: StoreKind) -> Result<bool> {
    let Some(marker) = volume.read_marker()?.map(|bytes| RecoveryMarker::decode(&bytes)).transpose()?.flatten() else {
        return Ok(false);
    };
    let of = &marker.kind;
    if *of != format!("{kind:?}") {
        return Err(Error::DataDirectory {
            reason: format!(
                "`recover_alone` was started in it with `StoreKind::{of}`, but it was opened with \
                 `StoreKind::{kind:?}`: \
                 start it with `StoreKind::{of}`"
            )
            .into(),
        });
    }
    let metadata = NodeMetadata::decode(&marker.metadata)?;
    let now = NodeMetadata::read(volume)?;
    // Also if the metadata file is missing: the marker contains everything that is needed.
    if now.as_ref() != Some(&metadata) {
        volume.install_new_store(kind, marker.round, ReplacedStore::Gone)?;
        volume.archive_log(metadata.recovery.as_ref().map_or("left", |recovery| &recovery.left))?;
        let failure =
            "the consensus log of the new cluster cannot be written: check the disk, then start this node again";
        create_log(volume, metadata.log_owner(), marker.round, failure).await?;
        volume.write_metadata(&marker.metadata)?;
        log_recovery(&metadata);
    }
    volume.remove_marker()?;
    volume.remove_snapshot_file(SnapshotFile::IncomingProgress)?;
    volume.remove_snapshot_file(SnapshotFile::Incoming)?;
    Ok(true)
}

fn log_recovery(metadata: &NodeMetadata) {
    let Some(recovery) = &metadata.recovery else { return };
    tracing::warn!(
            left = recovery.left,
            cluster = %metadata.cluster(),
            agreed = recovery.agreed,
            unconfirmed = recovery.unconfirmed,
            dropped = recovery.dropped,
    first_missing_round = recovery.first_missing_round(),
            heard = recovery.heard,
            without_log = recovery.without_log,
            "this node is now a cluster of one: writes from the first missing round on are gone, even acknowledged ones"
        );
}

/// The old directory, which is only read, and the parameters of the recovery.
struct Survivor {
    volume: Arc<dyn Volume>,
    metadata: NodeMetadata,
    me: PeerId,
    identity: Identity,
    catalog: Catalog,
    kind: StoreKind,
}

impl Survivor {
    /// Creates the store of the new cluster next to the old one, durably.
    fn prepare(&self) -> Result<RecoveryMarker> {
        let engine = self.copy()?;
        let store = Store::open(Arc::clone(&engine))?;
        let mut machine = Machine::open(store, self.catalog.clone(), founding_roster(&self.metadata))?;
        let recovery = self.apply_logs(&mut machine)?;

        // A round without commands, so that no store or snapshot of the old cluster has the same last round.
        let body = BatchBuilder::new().finish();
        let entry = Entry { id: EntryIds::new(entropy::bytes()).next(&body), body };
        let round = machine.applied() + 1;
        machine.apply(round, &entry)?;
        machine.flush()?;
        drop(machine);
        discard_old_rows(&*engine).map_err(StoreError::into_error)?;

        let founder = Founder { peer: self.me, incarnation: Incarnation::new(&self.identity) };
        let incarnation = founder.incarnation;
        let genesis = Genesis::new(vec![founder], &self.catalog);
        if self.kind == StoreKind::Memory {
            self.pack(engine, genesis.cluster.0)?;
        }
        let metadata = NodeMetadata::new(genesis, incarnation, self.me, Vec::new()).recovered(&self.metadata, recovery);
        Ok(RecoveryMarker { metadata: metadata.encode()?, round, kind: format!("{:?}", self.kind) })
    }

    /// Applies all rounds that can be kept. Fails if the directory needs no recovery, or a backup.
    fn apply_logs(&self, machine: &mut Machine) -> Result<Recovery> {
        let logs = OldLogs::read(&*self.volume, &self.metadata)?;
        let stored = machine.applied();
        let overlay_bytes_max = self.volume.memory().budget().write_buffer_bytes();
        logs.apply(machine, overlay_bytes_max, |entry| entry.is_chosen)?;
        let agreed = machine.applied();

        let chosen = logs.current.mirror().map(|log| log.chosen());
        if agreed == stored && chosen > Some(stored) {
            return Err(Error::DataDirectory {
                reason: format!(
                    "its records end at round {stored}, but its consensus log begins later: restore it from a backup"
                )
                .into(),
            });
        }
        let roster = machine.roster();
        let votes = self.metadata.incarnations(&self.identity).votes(roster, self.me, self.metadata.resets);
        let has_lost_votes = !votes && roster.is_voter(&member_id(&self.me));
        let without_log = chosen != Some(agreed) || has_lost_votes;
        if !without_log && votes && roster.voters.len() == 1 {
            return Err(configuration_error(
                "this node is the only voter of its cluster, so no majority is lost: start it without `recover_alone`",
            ));
        }

        // A majority had accepted each acknowledged write, and this may be the last copy.
        logs.apply(machine, overlay_bytes_max, |_| true)?;
        let kept = machine.applied();
        if let Some(reason) = logs.current.damage().filter(|_| self.kind == StoreKind::Memory && kept == 0) {
            return Err(Error::DataDirectory {
                reason: format!("{reason}, and its records were kept in memory: restore it from a backup").into(),
            });
        }

        let dropped = logs.rounds_after(kept);
        Ok(Recovery {
            left: self.metadata.cluster().to_string(),
            agreed,
            unconfirmed: kept - agreed,
            dropped: dropped.len() as u64,
            heard: dropped.last().copied().unwrap_or(kept),
            without_log,
        })
    }

    /// Returns the rows of the store in an engine that may be changed.
    fn copy(&self) -> Result<Arc<dyn Engine>> {
        let old = self.volume.open_store(self.kind)?;
        let Some(new) = self.volume.create_new_store(self.kind)? else { return Ok(old) };
        let snapshot = old.snapshot().map_err(StoreError::into_error)?;
        let (mut batch, mut bytes) = (Vec::new(), 0);
        for row in snapshot.scan(Bound::Unbounded, Bound::Unbounded, false).map_err(StoreError::into_error)? {
            let (key, value) = row.map_err(StoreError::into_error)?;
            bytes += key.len() + value.len();
            batch.push((key, Some(value)));
            if bytes >= new.step_bytes() {
                new.write(&mut batch.drain(..), true).map_err(StoreError::into_error)?;
                bytes = 0;
            }
        }
        new.write(&mut batch.into_iter(), true).map_err(StoreError::into_error)?;
        Ok(new)
    }

    /// Writes the snapshot file from which a store in memory is loaded.
    fn pack(&self, engine: Arc<dyn Engine>, cluster: [u8; 16]) -> Result<()> {
        self.volume.remove_snapshot_file(SnapshotFile::IncomingProgress)?;
        self.volume.remove_snapshot_file(SnapshotFile::Incoming)?;
        let file = self.volume.open_snapshot_file(SnapshotFile::Incoming).map_err(StoreError::into_error)?;
        let packed = Store::open(engine)?.durable_state().pack(cluster, &*file, &|| true);
        packed.map(drop).map_err(|error| match error {
            ArchiveError::Disk(error) => StoreError::Io(error).into_error(),
            other => Error::Storage { reason: format!("the records cannot be written: {other}"), source: None },
        })
    }
}

/// Removes the rows that the new cluster does not take over.
fn discard_old_rows(engine: &dyn Engine) -> Result<(), StoreError> {
    let snapshot = engine.snapshot()?;
    let (mut gone, mut sum) = (Vec::new(), Sum::stored(&*snapshot)?);
    for &space in LEFT_OUT {
        for row in snapshot.scan(Bound::Included(&[space]), Bound::Excluded(&[space + 1]), false)? {
            let (key, value) = row?;
            if Sum::covers(&key) {
                sum.subtract(&key, &value);
            }
            gone.push((key, None));
        }
    }
    gone.push(sum.row());
    engine.write(&mut gone.into_iter(), true)
}

mod rounds;
#[cfg(test)]
mod tests;
