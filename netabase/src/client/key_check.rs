//! Finds out which indexes a hand-written `From` changes, if only the client has that code.
//!
//! The client reads all records once, as a watch does, and compares their keys in both versions. Before each later query, it
//! compares those of the records that were written since.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;

use super::connection::CurrentMember;
use super::failure::RequestFailure;
use super::shared::Shared;
use crate::cluster::client_message::{ServerError, TokenHash, Watch, Watched};
use crate::event::Start;
use crate::network::ClusterId;
use crate::schema::{IndexId, KeyChange, LazyKeys, Lookup, Plan, RecordId, RecordVtable};
use crate::sync::lock;
use crate::tasks::time;

/// How long the member may look for current records. It answers as soon as it has some, or has read all.
const CURRENT_WAIT_MS: u32 = 250;
/// How long a call waits for the page of another one. That may be a live query whose caller does not poll it for a long time.
const TURN_TIMEOUT: Duration = Duration::from_secs(1);

/// The result of the comparisons so far.
#[derive(Clone, Default)]
pub(super) struct Compared {
    /// The indexes in which some record had other keys.
    pub(super) changed: BTreeSet<IndexId>,
    pub(super) has_records: bool,
}

/// Compares the client's version of a record type with one earlier version.
pub(super) struct KeyCheck {
    record: RecordId,
    vtable: &'static RecordVtable,
    /// Each index that may have changed, in both versions.
    indexes: Vec<(IndexId, [Lookup; 2])>,
    /// Keeps concurrent calls from reading the same page of all records.
    turn: tokio::sync::Mutex<()>,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    compared: Compared,
    /// Where to continue. `None` starts with all records.
    next: Option<(ClusterId, Start)>,
    /// Another user may read other records.
    token: TokenHash,
}

impl KeyCheck {
    pub(super) fn new(record: RecordId, vtable: &'static RecordVtable, version: u8) -> KeyCheck {
        let ids = vtable.indexes.iter().chain(vtable.filters).map(|index| IndexId::named(index.name));
        let indexes = ids.filter_map(|id| {
            let counterpart = vtable.counterpart(id, version).filter(|it| it.change == KeyChange::Possible)?;
            Some((id, [Lookup::new(vtable, id), Lookup::new(vtable.at(version)?, counterpart.id())]))
        });
        KeyCheck {
            record,
            vtable,
            indexes: indexes.collect(),
            turn: tokio::sync::Mutex::default(),
            progress: Mutex::default(),
        }
    }

    /// Compares the records that the member has now. A cancelled call keeps its progress.
    pub(super) async fn catch_up(&self, shared: &Shared, member: CurrentMember) -> Result<Compared, RequestFailure> {
        let token = shared.token_hash();
        if std::mem::replace(&mut lock(&self.progress).token, token) != token {
            lock(&self.progress).next = None;
        }

        // Steady writes must not keep the loop running, so it ends at a fixed round. Answers have only that of agreed records.
        let mut last_round = None;
        if self.vtable.eventual
            && let Some(Watched { next: Start::At(end), .. }) = self.read(shared, member, None, Start::Now).await?
        {
            last_round = Some(end.round.saturating_sub(1));
        }

        let mut takes_turns = true;
        while lock(&self.progress).compared.changed.len() < self.indexes.len() {
            takes_turns &= !matches!(lock(&self.progress).next, Some((_, Start::At(_))));
            let turn = if takes_turns { time::timeout(TURN_TIMEOUT, self.turn.lock()).await.ok() } else { None };
            takes_turns = turn.is_some();

            let before = lock(&self.progress).next.clone();
            let (log, start) = before.clone().unzip();
            let start = start.unwrap_or(Start::Current);
            let watched = self.read(shared, member, log, start.clone()).await?;

            let mut progress = lock(&self.progress);
            if progress.next == before {
                progress.next = watched.as_ref().map(|watched| (watched.log, watched.next.clone()));
            }
            let Some(watched) = watched else { continue };
            for value in watched.events.iter().filter_map(|change| change.after.as_ref()) {
                self.compare(value, &mut progress.compared);
            }

            let last_round = *last_round.get_or_insert(watched.applied);
            let is_done = matches!(watched.next, Start::At(place) if place.round > last_round || watched.next == start);
            if is_done {
                break;
            }
        }
        Ok(lock(&self.progress).compared.clone())
    }

    /// Returns `None` if the member lacks some of the changes.
    async fn read(
        &self,
        shared: &Shared,
        member: CurrentMember,
        log: Option<ClusterId>,
        start: Start,
    ) -> Result<Option<Watched>, RequestFailure> {
        let wait_ms = if matches!(start, Start::Now | Start::At(_)) { 0 } else { CURRENT_WAIT_MS };
        let request = Watch { plan: Plan::all(self.record), log, start, wait_ms, follower: None, is_stale: true };
        match shared.ask_unchanged(member, request, shared.timeout()).await {
            Ok(watched) => Ok(Some(watched).filter(|it| it.lagged.is_none() && log.is_none_or(|log| log == it.log))),
            Err(RequestFailure::ServerError(ServerError::Compacted { .. })) => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    fn compare(&self, value: &[u8], compared: &mut Compared) {
        compared.has_records = true;
        for (id, lookups) in &self.indexes {
            // A record that cannot be converted shows nothing about the index.
            if let [Ok(ours), Ok(theirs)] = lookups.map(|lookup| LazyKeys::new(self.vtable, value).take(lookup))
                && ours != theirs
            {
                compared.changed.insert(*id);
            }
        }
    }
}
