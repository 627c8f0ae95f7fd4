//! Reads at a member: one value, or many from one read snapshot, page by page.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;

use super::ask::into_error;
use super::failure::{ReadFailure, RequestFailure};
use super::older_member::{SCANNED_RECORDS_MAX, select_among};
use super::shared::{CurrentMember, PendingGet, Shared};
use crate::batch_size::batch_size;
use crate::cluster::client_message::{
    Confirmed, Count, Hash, LeaseRef, Page, PageWithTargets, Read, RecordedCall, Request, ServerError, Values,
    WatchedChange, Welcome,
};
use crate::cluster::tool_message::{BACKUP_LEASE, Entries, ToolRequest};
use crate::command::{Call, RequestId};
use crate::entropy;
use crate::error::{Error, Result};
use crate::level::Level;
use crate::machine::Recorded;
use crate::network::Channel;
use crate::read::{LoadPlan, LoadedValues};
use crate::schema::{After, EncodedGroups, KeyForm, Plan, RecordId, codec};
use crate::storage::{Explained, Group, PageKeys, Pages, groups_of_values, records_to_total, totals_of_values};
use crate::sync::lock;
use crate::tasks::time;

/// How long a member may take to count or hash all rows.
const LONG_TIMEOUT: Duration = Duration::from_secs(120);
/// Gets without an answer are sent a second time after this. One request serves many callers, and they would all fail at
/// their timeout if it was lost.
const GET_AGAIN: Duration = Duration::from_secs(2);
/// How often a read starts over after its snapshot was lost.
const SNAPSHOT_RETRIES_MAX: u32 = 8;
/// How many keys one request contains, and how many bytes they may have.
const KEYS_MAX: usize = 4_096;
const KEYS_BYTES_MAX: usize = 1 << 20;

/// The values of one page, and where the next page continues; `None` if this is the last one.
pub(crate) type Rows = (VecDeque<Bytes>, Option<After>);

/// Reads records at the member that a client uses. Does not keep the client running.
#[derive(Clone, Debug)]
pub(crate) struct MemberReader {
    pub(crate) shared: Arc<Shared>,
    /// Whether reads include every write that was acknowledged anywhere before the call.
    pub(crate) linearizable: bool,
}

impl MemberReader {
    /// Returns the value under this key.
    pub(crate) async fn get(&self, record: RecordId, key: Vec<u8>) -> Result<Option<Bytes>> {
        let (value, answer) = oneshot::channel();
        let get = PendingGet { record, key: key.into(), value };
        let queues = &self.shared.gets;
        let queue = if self.linearizable { &queues.linearizable } else { &queues.local };
        queue.send(get).await.map_err(|_| self.shared.end_error())?;
        let value = answer.await.unwrap_or(Err(ReadFailure::Ended));
        value.map_err(|failure| self.shared.read_error(failure))
    }

    /// Returns the values under these keys, all as of one round.
    pub(crate) async fn get_all(&self, record: RecordId, keys: Vec<Vec<u8>>) -> Result<Vec<Option<Bytes>>> {
        let keys: Vec<Bytes> = keys.into_iter().map(Bytes::from).collect();
        let values = self.first_values(record, first_keys(&keys)).await;
        let values = values.map_err(|failure| self.shared.read_error(failure))?;
        if values.len() >= keys.len() {
            return Ok(values);
        }
        let keys: Arc<[Bytes]> = keys.into();
        let keys = &keys;
        self.shared.from_one_snapshot(|mut snapshot| async move { snapshot.get(record, Arc::clone(keys)).await }).await
    }

    /// Returns the values under as many of these keys as fit into one answer.
    pub(super) async fn first_values(
        &self,
        record: RecordId,
        keys: &[Bytes],
    ) -> Result<Vec<Option<Bytes>>, ReadFailure> {
        let request = || self.request(self.shared.get_of(record, keys));
        let read = || self.shared.read_within(self.shared.timeout, request);
        let read_again = async {
            time::sleep(GET_AGAIN).await;
            while self.shared.is_transferring(GET_AGAIN) {
                time::sleep(GET_AGAIN).await;
            }
            // In a box, so that the future of a get stays small.
            Box::pin(read()).await
        };
        let Values { applied, values } = tokio::select! {
            biased;
            answer = read() => answer?,
            answer = read_again => answer?,
        };
        self.shared.raise_seen_round(applied);
        Ok(values)
    }

    /// Returns the values that a plan selects, all as of one round.
    pub(crate) async fn query(&self, plan: Plan) -> Result<Vec<Bytes>> {
        let (values, next) = self.page(plan.clone()).await?;
        if next.is_none() {
            return Ok(values.into());
        }
        match self.query_in_snapshot(&plan).await {
            Err(error) => self.scan_after(error, &plan).await,
            values => values,
        }
    }

    async fn query_in_snapshot(&self, plan: &Plan) -> Result<Vec<Bytes>> {
        self.shared.from_one_snapshot(|mut snapshot| async move { snapshot.query(plan.clone()).await }).await
    }

    /// Runs a plan here, if it has failed because the member's index has other keys. Otherwise returns the error.
    async fn scan_after(&self, error: Error, plan: &Plan) -> Result<Vec<Bytes>> {
        let Some(vtable) = self.shared.scannable(plan, &error) else { return Err(error) };
        let all = Plan::all(plan.record);
        if self.count_at_member(&all).await? > SCANNED_RECORDS_MAX as u64 {
            return Err(error);
        }
        let values = self.query_in_snapshot(&all).await?;
        select_among(values, plan, vtable)
    }

    /// Returns the first values that a plan selects.
    pub(crate) async fn page(&self, plan: Plan) -> Result<Rows> {
        self.shared.check_plan(&plan)?;
        let request = || self.request(Read::Page { plan: plan.clone() });
        let Page { applied, values, next } = match self.shared.read(request).await {
            Ok(page) => page,
            Err(error) => return Ok((self.scan_after(error, &plan).await?.into(), None)),
        };
        self.shared.raise_seen_round(applied);
        Ok((values.into(), next))
    }

    pub(crate) async fn count(&self, plan: Plan) -> Result<u64> {
        match self.count_at_member(&plan).await {
            Err(error) => Ok(self.scan_after(error, &plan).await?.len() as u64),
            count => count,
        }
    }

    async fn count_at_member(&self, plan: &Plan) -> Result<u64> {
        self.shared.check_plan(plan)?;
        let request = || self.request(Read::Count { plan: plan.clone() });
        let Count { applied, count } = self.shared.read_long(request).await?;
        self.shared.raise_seen_round(applied);
        Ok(count)
    }

    /// Returns a page and the values to which it refers, all as of one round. That takes one request if they fit into its answer.
    pub(crate) async fn load(&self, load: &LoadPlan) -> Result<LoadedValues> {
        if load.links.is_empty() {
            return self.query(load.plan().clone()).await.map(LoadedValues::of);
        }
        self.shared.check_plan(load.plan())?;
        if let Some(loaded) = self.load_at_once(load).await? {
            return Ok(loaded);
        }
        self.shared.from_one_snapshot(|snapshot| snapshot.load(load)).await?
    }

    /// Returns `None` if the answer is incomplete. As the first request of a read, it makes a later snapshot recent enough.
    async fn load_at_once(&self, load: &LoadPlan) -> Result<Option<LoadedValues>> {
        // Until a member is known, it seems to support everything.
        self.shared.member_until(time::now() + self.shared.timeout).await?;
        if !self.shared.member_supports(Level::THIRD) {
            return self.page(Plan { limit: Some(0), ..Plan::all(load.plan().record) }).await.map(|_| None);
        }

        let links: Vec<_> = load.links.iter().map(|link| (link.index, link.record)).collect();
        let request = || self.request(Read::Load { plan: load.plan().clone(), links: links.clone() });
        let PageWithTargets { page, targets } = self.shared.read(request).await?;
        self.shared.raise_seen_round(page.applied);

        let mut loaded = LoadedValues::of(page.values);
        for (record, keys, values) in targets {
            loaded.add(record, keys.into_iter().map(Vec::from).collect(), values);
        }
        for link in &load.links {
            if load
                .keys(link, &loaded.selected)?
                .into_iter()
                .any(|key| !loaded.referenced.contains_key(&(link.record, key)))
            {
                return Ok(None);
            }
        }
        Ok(page.next.is_none().then_some(loaded))
    }

    /// A member below protocol level 3 always reads the rows that the plan names.
    pub(crate) async fn explain(&self, plan: Plan) -> Result<Explained> {
        let is_plain = plan.conditions.is_empty() && plan.order.is_none();
        self.shared.member_until(time::now() + self.shared.timeout).await?;
        if is_plain || !self.shared.member_supports(Level::THIRD) {
            self.shared.check_plan(&plan)?;
            return Ok(Explained::of_range(&plan, self.count(Explained::own_rows(&plan)).await?));
        }
        self.read_plan(&plan, Read::Explain { plan: plan.clone() }).await
    }

    pub(crate) async fn keys(&self, plan: Plan) -> Result<PageKeys> {
        self.read_plan(&plan, Read::Keys { plan: plan.clone() }).await
    }

    pub(crate) async fn groups(&self, plan: Plan, form: KeyForm) -> Result<Vec<Group>> {
        let error = match self.read_plan(&plan, Read::Groups { plan: plan.clone(), form: form.clone() }).await {
            Err(error) => error,
            groups => return groups,
        };
        let Some(vtable) = self.shared.scannable(&plan, &error) else { return Err(error) };
        let values = self.scan_after(error, &plan.whole()).await?;
        groups_of_values(&values, &plan, vtable, &form)
    }

    pub(crate) async fn totals(&self, plan: Plan) -> Result<EncodedGroups> {
        let error = match self.read_plan(&plan, Read::Totals { plan: plan.clone() }).await {
            Err(error) => error,
            totals => return totals,
        };
        let Some(vtable) = self.shared.scannable(&plan, &error) else { return Err(error) };
        totals_of_values(&self.scan_after(error, &records_to_total(&plan)).await?, &plan, vtable)
    }

    /// Returns 0 if the member is below protocol level 3.
    pub(crate) async fn last_number(&self, record: RecordId) -> Result<u64> {
        if !self.shared.member_supports(Level::THIRD) {
            return Ok(0);
        }
        self.shared.read(|| self.request(Read::LastNumber { record })).await
    }

    async fn read_plan<T: DeserializeOwned>(&self, plan: &Plan, read: Read) -> Result<T> {
        self.shared.check_member_level()?;
        self.shared.check_plan(plan)?;
        let (applied, answer) = self.shared.read_long(|| self.request(read.clone())).await?;
        self.shared.raise_seen_round(applied);
        Ok(answer)
    }

    fn request(&self, read: Read) -> Request {
        Request::Read { seen: self.shared.seen(), linearizable: self.linearizable, view: None, read }
    }
}

impl Shared {
    /// Makes later reads include everything that was acknowledged anywhere before the call.
    pub(crate) async fn confirm_reads(&self) -> Result<()> {
        let confirmed: Confirmed = self.read(|| Request::Confirm).await?;
        self.raise_seen_round(confirmed.applied);

        // Otherwise this client would write the old version after a switch, until its next regular greeting.
        if self.awaits_upgrade() {
            self.on_welcome(&self.greet().await?);
        }
        Ok(())
    }

    /// Returns the status of the member.
    pub(crate) async fn greet(&self) -> Result<Welcome> {
        self.read(|| self.hello()).await
    }

    /// Returns the recorded outcome of a call with a request id; `None` if the call has not run yet.
    pub(crate) async fn recorded(&self, id: RequestId, call: Option<Call>) -> Result<Option<Recorded>> {
        let read = || call.map_or(Read::Recorded { id }, |call| Read::RecordedFor { id, call });
        let ask = || Request::Read { seen: self.seen(), linearizable: false, view: None, read: read() };
        let RecordedCall { applied, recorded } = self.read(ask).await?;
        self.raise_seen_round(applied);
        Ok(recorded)
    }

    /// Returns the round and the hash of the replicated state at the member.
    pub(crate) async fn state_hash(&self) -> Result<(u64, [u8; 32])> {
        let ask = || Request::Read { seen: self.seen(), linearizable: false, view: None, read: Read::Hash };
        let Hash { applied, hash } = self.read_long(ask).await?;
        self.raise_seen_round(applied);
        Ok((applied, hash))
    }

    pub(crate) async fn entries(&self, plan: &Plan) -> Result<Entries> {
        self.check_plan(plan)?;
        let request = || Request::Tool(ToolRequest::Entries { seen: self.seen(), plan: plan.clone() });
        let entries: Entries = self.read_long(request).await?;
        self.raise_seen_round(entries.applied);
        Ok(entries)
    }

    pub(crate) async fn history(
        &self,
        record: RecordId,
        key: Option<Bytes>,
        before: Option<crate::storage::ChangePosition>,
        limit: usize,
    ) -> Result<Vec<WatchedChange>> {
        if before.is_some() && !self.member_supports(Level::FOURTH) {
            return Err(Error::InvalidCall {
                call: "history",
                reason: "this node has only one page: update it".into(),
            });
        }

        let limit = u32::try_from(limit).unwrap_or(u32::MAX);
        let request = |seen, key| match before {
            None => ToolRequest::History { seen, record, key, limit },
            Some(before) => ToolRequest::HistoryBefore { seen, record, key, before, limit },
        };
        self.read_long(|| Request::Tool(request(self.seen(), key.clone()))).await
    }

    /// `None` if the member has an earlier release, which does not tell.
    pub(crate) async fn history_start(&self, record: RecordId) -> Result<Option<u64>> {
        if !self.member_supports(Level::FIFTH) {
            return Ok(None);
        }
        self.read(|| Request::Tool(ToolRequest::HistoryStart { record })).await.map(Some)
    }

    /// Returns the plain fields of a record in a later version than that of this program. A member of an earlier release does not tell.
    pub(crate) async fn later_fields(&self, record: RecordId, key: Bytes) -> Result<Option<Bytes>> {
        if !self.member_supports(Level::FIFTH) {
            return Ok(None);
        }
        let read = Read::LaterFields { record, key };
        self.read(|| Request::Read { seen: self.seen(), linearizable: false, view: None, read: read.clone() }).await
    }

    /// Like `read`, for requests that read many rows.
    pub(super) async fn read_long<T: DeserializeOwned>(&self, request: impl Fn() -> Request) -> Result<T> {
        self.read_within(LONG_TIMEOUT, request).await.map_err(|failure| self.read_error(failure))
    }

    /// Reads from one snapshot of one member. If the snapshot is lost, starts over at the next member.
    async fn from_one_snapshot<T, Fut>(self: &Arc<Self>, read: impl Fn(ReadSnapshot) -> Fut) -> Result<T>
    where
        Fut: Future<Output = Result<T, RequestFailure>>,
    {
        let _turn = self.read_snapshots.acquire().await.map_err(|_| Error::ShutDown)?;
        for _ in 0..SNAPSHOT_RETRIES_MAX {
            let deadline = time::now() + self.timeout;
            let member = self.member_until(deadline).await?;
            match read(ReadSnapshot::new(Arc::clone(self), member)).await {
                Ok(all) => return Ok(all),
                Err(RequestFailure::ServerError(ServerError::NoLease | ServerError::Overloaded { .. })) => {}
                Err(failure) if self.is_retryable(member, &failure) => {}
                Err(failure) => return Err(into_error(failure)),
            }
        }
        Err(Error::Network {
            reason: "no member kept a read snapshot until everything was read: read less at once, or page by page \
                     with `db.stream`"
                .into(),
        })
    }
}

/// A read snapshot: a view that the member keeps for this client.
struct ReadSnapshot {
    shared: Arc<Shared>,
    member: CurrentMember,
    id: u64,
    asked: bool,
}

impl ReadSnapshot {
    fn new(shared: Arc<Shared>, member: CurrentMember) -> Self {
        ReadSnapshot { shared, member, id: u64::from_be_bytes(entropy::bytes()), asked: false }
    }

    /// The inner error is not one of the snapshot.
    async fn load(mut self, load: &LoadPlan) -> Result<Result<LoadedValues>, RequestFailure> {
        let mut loaded = LoadedValues::of(self.query(load.plan().clone()).await?);
        for link in &load.links {
            let keys = match load.keys(link, &loaded.selected) {
                Ok(keys) => keys,
                Err(error) => return Ok(Err(error)),
            };
            let values = self.get(link.record, keys.iter().cloned().map(Bytes::from).collect()).await?;
            loaded.add(link.record, keys, values);
        }
        Ok(Ok(loaded))
    }

    async fn get(&mut self, record: RecordId, keys: Arc<[Bytes]>) -> Result<Vec<Option<Bytes>>, RequestFailure> {
        let mut all = Vec::with_capacity(keys.len());
        while let Some(rest) = keys.get(all.len()..).filter(|rest| !rest.is_empty()) {
            let Values { applied, values } = self.ask(self.shared.get_of(record, first_keys(rest))).await?;
            self.shared.raise_seen_round(applied);
            if values.is_empty() {
                return Err(RequestFailure::Lost);
            }
            all.extend(values);
        }
        Ok(all)
    }

    async fn query(&mut self, plan: Plan) -> Result<Vec<Bytes>, RequestFailure> {
        let mut plan = Pages::for_snapshot(plan);
        let mut all = Vec::new();
        loop {
            let Page { applied, values, next } = self.ask(Read::Page { plan: plan.clone() }).await?;
            self.shared.raise_seen_round(applied);
            plan = rest(plan, values.len(), &next);
            all.extend(values);
            if next.is_none() {
                return Ok(all);
            }
        }
    }

    async fn ask<T: DeserializeOwned>(&mut self, read: Read) -> Result<T, RequestFailure> {
        let new = !std::mem::replace(&mut self.asked, true);
        // The first request outside of the snapshot was linearizable, if the read is. So `seen` is enough here.
        let view = Some(LeaseRef { id: self.id, new });
        let request = Request::Read { seen: self.shared.seen(), linearizable: false, view, read };
        self.shared.ask(self.member, &request, self.shared.timeout).await
    }
}

impl Drop for ReadSnapshot {
    fn drop(&mut self) {
        self.shared.release(self.member.peer, self.id);
    }
}

impl Shared {
    fn get_of(&self, record: RecordId, keys: &[Bytes]) -> Read {
        let keys = keys.to_vec();
        let has_retired_fields = self.catalog.record(record).is_some_and(|vtable| vtable.has_retired_fields);
        if has_retired_fields && self.active(RecordId::LEVEL) >= Some(Level::THIRD.number()) {
            Read::GetAsWritten { record, keys }
        } else {
            Read::Get { record, keys }
        }
    }

    /// Ends a lease or a cancellable request at the member. Does not wait for the answer.
    pub(crate) fn release(&self, member: libp2p::PeerId, id: u64) {
        let request = Request::Release { leases: vec![id] };
        if let Ok(payload) = codec::encode(&request) {
            let answer = self.network().request(member, Channel::Client, payload.into(), self.timeout);
            if id == BACKUP_LEASE {
                *lock(&self.backup_release) = Some(Box::pin(async { drop(answer.await) }));
            }
        }
    }
}

/// Returns the rest of a plan after a page with this many rows.
pub(super) fn rest(plan: Plan, rows: usize, next: &Option<After>) -> Plan {
    Plan { limit: plan.limit.map(|limit| limit.saturating_sub(rows)), after: next.clone(), offset: 0, ..plan }
}

/// Returns the first keys that fit into one request, at least one.
pub(super) fn first_keys(keys: &[Bytes]) -> &[Bytes] {
    let mut bytes = 0;
    let fits = |key: &&Bytes| {
        bytes += key.len();
        bytes <= KEYS_BYTES_MAX
    };
    let fitting = keys.iter().take(batch_size(KEYS_MAX)).take_while(fits).count().max(1);
    &keys[..fitting.min(keys.len())]
}
