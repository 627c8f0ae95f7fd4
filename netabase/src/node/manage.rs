//! The calls that tools make on a running node.

use std::io::Write;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::LocalBoxFuture;
use libp2p::PeerId;

use super::Node;
use super::Volume;
use super::volume::SnapshotFile;
use crate::backup::{NodeRecords as _, has_room_for_copy, must_choose};
use crate::client_server::{ManagedNode, Spool, WriteBackup};
use crate::clock;
use crate::cluster::tool_message::{Health, PeerHealth, StuckRecords};
use crate::cluster::{Invite, Role, Round};
use crate::command::InviteHash;
use crate::error::Result;
use crate::eventual::{ClusterNodes as _, stuck_records};
use crate::machine::{PlannedChange, Versions};
use crate::schema::Catalog;
use crate::storage::View;
use crate::storage::archive::RandomAccessFile;
use crate::tasks::time;

/// The connections to a machine that has lost its power stay open for half a minute. The doctor ignores them after this time.
const SILENCE_MAX: Duration = Duration::from_secs(5);

impl Node {
    pub(crate) fn stuck(&self) -> Result<Vec<StuckRecords>> {
        let eventual = self.eventual()?.map(|exchanged| exchanged.records.view());
        stuck_in(&self.program().catalog, &self.replica()?.versions(), eventual.as_ref())
    }
}

impl ManagedNode for Node {
    #[expect(clippy::disallowed_methods, reason = "reports the time, so that the doctor finds a wrong clock")]
    fn health(&self) -> Result<Health> {
        let (replica, volume, status) = (self.replica()?, self.volume()?, self.local_status());
        let (log, free_bytes) = (replica.log(), volume.free_bytes());
        let is_silent = |peer| self.network().silent_since(peer).is_some_and(|since| time::now() > since + SILENCE_MAX);
        let peer = |peer| PeerHealth {
            peer,
            is_connected: self.network().is_connected(peer) && !is_silent(peer),
            // Without the incarnation, which is a secret of the nodes.
            seen: log.durable(|log| log.seen(&peer)).map(|seen| (seen.start, seen.durable)),
        };
        let (store_bytes, log_bytes) = volume.file_bytes();
        let lost_files = volume.watched_files().map(|files| files.lost()).unwrap_or_default();

        Ok(Health {
            clock_ms: clock::now_ms(),
            leads: status.has_quorum,
            has_leader: status.working_leader().is_some(),
            votes: status.votes,
            applied: replica.applied(),
            differs: status.differs.or_else(|| self.damaged_rows().map(|_| replica.applied())),
            is_disk_full: status.full || self.submitter().space_error().is_some(),
            free_bytes,
            store_bytes,
            log_bytes,
            schema: self.program().catalog.summary(),
            peers: replica.list().into_iter().filter(|peer| *peer != self.peer_id()).map(peer).collect(),
            connections: self.network().connections(),
            round_trips: self.network().round_trips(),
            stalls: status.stalls.to_vec(),
            stuck: self.stuck().map_err(Into::into),
            lost_files: lost_files.iter().map(|name| name.display().to_string()).collect(),
            backups: self.backups().status(),
        })
    }

    fn damaged_rows(&self) -> Option<String> {
        let (replica, eventual) = self.status_sources().ok()?;
        let store = replica.machine().store().scrubbed().upgrade()?;
        let is_damaged = store.has_found_damage() || eventual.is_some_and(|exchanged| exchanged.records.is_damaged());
        self.damage().pop().filter(|_| is_damaged)
    }

    fn invite(&self, role: Role, shared_for: Option<Duration>) -> LocalBoxFuture<'_, Result<Invite>> {
        match shared_for {
            None => Box::pin(self.membership().invite(role)),
            Some(lasts) => Box::pin(self.membership().shared_invite(role, lasts)),
        }
    }

    fn revoke(&self, invite: InviteHash) -> LocalBoxFuture<'_, Result<()>> {
        Box::pin(self.membership().revoke(invite))
    }

    fn remove_member(&self, member: PeerId) -> LocalBoxFuture<'_, Result<()>> {
        Box::pin(self.membership().remove_member(member))
    }

    fn move_leader(&self, to: PeerId) -> LocalBoxFuture<'_, Result<()>> {
        Box::pin(self.membership().move_leader(to))
    }

    fn upgrade(&self, finishes: bool) -> LocalBoxFuture<'_, Result<()>> {
        Box::pin(self.upgrades().upgrade(finishes))
    }

    fn planned_changes(&self) -> LocalBoxFuture<'_, Result<Vec<PlannedChange>>> {
        Box::pin(self.upgrades().planned_changes())
    }

    fn forget_history(&self) -> LocalBoxFuture<'_, Result<()>> {
        Box::pin(self.forget_history())
    }

    fn backup_spool(&self) -> Option<Arc<dyn Spool>> {
        let volume = self.volume().ok()?;
        let file = volume.open_snapshot_file(SnapshotFile::Backup).ok()?;
        // The open file stays usable without its name.
        volume.remove_snapshot_file(SnapshotFile::Backup).ok()?;
        Some(Arc::new(BackupSpool { file, volume: Arc::downgrade(&volume) }))
    }

    fn begin_backup(&self, has_chosen: bool) -> LocalBoxFuture<'_, Result<(Round, WriteBackup)>> {
        Box::pin(async move {
            if !has_chosen && self.volume()?.encryption().is_on() {
                return Err(must_choose());
            }
            let parts = self.backup_parts()?;
            let round = parts.round();
            let write = move |writer: &mut dyn Write| parts.write(writer, &|| true).map_err(|error| error.to_string());
            Ok((round, Box::new(write) as WriteBackup))
        })
    }
}

#[derive(Debug)]
struct BackupSpool {
    file: RandomAccessFile,
    volume: Weak<dyn Volume>,
}

impl Spool for BackupSpool {
    fn file(&self) -> &RandomAccessFile {
        &self.file
    }

    fn has_room(&self) -> bool {
        let Some(volume) = self.volume.upgrade() else { return false };
        self.file.len().is_ok_and(|bytes| has_room_for_copy(&*volume, bytes))
    }
}

/// Returns the records that cannot be converted, from both stores of a node, and the one at which a migration step has failed.
pub(super) fn stuck_in(catalog: &Catalog, versions: &Versions, eventual: Option<&View>) -> Result<Vec<StuckRecords>> {
    let mut all = Vec::new();
    for (record, vtable) in catalog.records() {
        let agreed = versions.stuck(record);
        let stuck = match eventual.filter(|_| vtable.eventual) {
            Some(view) => stuck_records(view, record)?,
            None => agreed.map(|(records, reason)| (records, reason.to_owned())),
        };
        all.extend(stuck.map(|(records, reason)| StuckRecords { name: vtable.name.to_owned(), records, reason }));
    }

    if let Some(failure) = versions.migration().and_then(|migration| migration.failure.as_ref()) {
        let name = catalog.record(failure.record).map_or("?", |vtable| vtable.name).to_owned();
        all.retain(|stuck| stuck.name != name);
        all.push(StuckRecords { name, records: 1, reason: failure.to_error().to_string() });
    }
    Ok(all)
}
