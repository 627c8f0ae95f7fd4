//! Finds out which indexes a hand-written `From` changes, if only the client has that code.
//!
//! The client reads all records once, as a watch does, and compares their keys in both versions. Before each later query, it
//! compares those of the records that were written since.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Mutex;

use super::failure::RequestFailure;
use super::shared::{CurrentMember, Shared};
use crate::cluster::client_message::{Request, ServerError, TokenHash, Watched};
use crate::event::Start;
use crate::network::ClusterId;
use crate::schema::{IndexId, KeyChange, LazyKeys, Lookup, Plan, RecordId, RecordVtable};

/// How long the member may look for current records. It answers as soon as it has some, or has read all.
const CURRENT_WAIT_MS: u32 = 250;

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
    /// Numbers the calls of `catch_up`.
    calls: AtomicU64,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    compared: Compared,
    /// Where to continue. `None` starts with all records.
    next: Option<(ClusterId, Start)>,
    /// Another user may read other records.
    token: TokenHash,
    /// The last run began after this many calls, and so serves all of them.
    served_calls: u64,
}

impl KeyCheck {
    pub(super) fn new(record: RecordId, vtable: &'static RecordVtable, version: u8) -> KeyCheck {
        let ids = vtable.indexes.iter().chain(vtable.filters).map(|index| IndexId::named(index.name));
        let indexes = ids.filter_map(|id| {
            let counterpart = vtable.counterpart(id, version).filter(|it| it.change == KeyChange::Possible)?;
            Some((id, [Lookup::new(vtable, id), Lookup::new(vtable.at(version)?, counterpart.id())]))
        });
        KeyCheck { record, vtable, indexes: indexes.collect(), calls: AtomicU64::new(0), progress: Mutex::default() }
    }

    /// Compares the records that the member has now. A cancelled call keeps its progress.
    pub(super) async fn catch_up(&self, shared: &Shared, member: CurrentMember) -> Result<Compared, RequestFailure> {
        let call = self.calls.fetch_add(1, Ordering::AcqRel);
        let mut progress = self.progress.lock().await;
        if call >= progress.served_calls {
            let calls = self.calls.load(Ordering::Acquire);
            self.run(shared, member, &mut progress).await?;
            progress.served_calls = calls;
        }
        Ok(progress.compared.clone())
    }

    async fn run(&self, shared: &Shared, member: CurrentMember, progress: &mut Progress) -> Result<(), RequestFailure> {
        let token = shared.token_hash();
        if std::mem::replace(&mut progress.token, token) != token {
            progress.next = None;
        }

        // Steady writes must not keep the loop running, so it ends at a fixed round. Answers have only that of agreed records.
        let mut last_round = None;
        if self.vtable.eventual
            && let Some(Watched { next: Start::At(end), .. }) = self.read(shared, member, None, Start::Now).await?
        {
            last_round = Some(end.round.saturating_sub(1));
        }

        while progress.compared.changed.len() < self.indexes.len() {
            let (log, start) = progress.next.clone().unzip();
            let start = start.unwrap_or(Start::Current);
            let Some(watched) = self.read(shared, member, log, start.clone()).await? else {
                progress.next = None;
                continue;
            };
            for value in watched.events.iter().filter_map(|change| change.after.as_ref()) {
                self.compare(value, &mut progress.compared);
            }

            let last_round = *last_round.get_or_insert(watched.applied);
            let is_done = matches!(watched.next, Start::At(place) if place.round > last_round || watched.next == start);
            progress.next = Some((watched.log, watched.next));
            if is_done {
                break;
            }
        }
        Ok(())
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
        let request = Request::Watch { seen: shared.seen(), plan: Plan::all(self.record), log, start, wait_ms };
        match shared.ask_unchanged::<Watched>(member, &request, shared.timeout).await {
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
