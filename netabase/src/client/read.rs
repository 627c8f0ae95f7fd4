//! Reads at a member: one value, or many from one read snapshot, page by page.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;

use super::ask::into_error;
use super::connection::CurrentMember;
use super::failure::{ReadFailure, RequestFailure};
use super::older_member::{SCANNED_RECORDS_MAX, select_among};
use super::shared::{PendingGet, Shared};
use crate::batch_size::batch_size;
use crate::cluster::client_message::{
    Age, Confirm, Execute, Facts, FindRecorded, Get, LeaseRef, Load, PageWithTargets, ReadTrash, Release, Request,
    ServerError, Source, StateHash, Welcome,
};
use crate::cluster::rpc::{Head, Rpc};
use crate::command::{Call, RequestId};
use crate::entropy;
use crate::error::{Error, Result};
use crate::eventual::{RecordFacts, TrashPage, TrashQuery};
use crate::machine::Recorded;
use crate::network::Channel;
use crate::read::execute::{Count, Values};
use crate::read::{Found, LoadPlan, LoadedValues, Read, ReadKind};
use crate::schema::{Plan, RecordId};
use crate::storage::Pages;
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

/// Reads records at the member that a client uses. Does not keep the client running.
#[derive(Clone, Debug)]
pub(crate) struct MemberReader {
    pub(crate) shared: Arc<Shared>,
    pub(crate) age: Age,
}

impl MemberReader {
    /// Returns the value under this key.
    pub(crate) async fn get(&self, record: RecordId, key: Vec<u8>) -> Result<Option<Bytes>> {
        let (value, answer) = oneshot::channel();
        let get = PendingGet { record, key: key.into(), value };
        self.shared.get_queue(self.age).send(get).await.map_err(|_| self.shared.end_error())?;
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
        let read = || self.shared.read_within(self.shared.timeout(), self.shared.get_of(self.source(), record, keys));
        let read_again = async {
            time::sleep(GET_AGAIN).await;
            while self.shared.is_transferring(GET_AGAIN) {
                time::sleep(GET_AGAIN).await;
            }
            // In a box, so that the future of a get stays small.
            Box::pin(read()).await
        };
        let values = tokio::select! {
            biased;
            answer = read() => answer?,
            answer = read_again => answer?,
        };
        Ok(self.shared.see(values))
    }

    /// Returns the values that a plan selects, all as of one round.
    pub(crate) async fn query(&self, plan: Plan) -> Result<Vec<Bytes>> {
        let first = Values::output(self.execute(plan.clone(), Values {}.into()).await?)?;
        if first.next.is_none() {
            return Ok(first.rows);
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
        if Count::output(self.execute_at_member(&all, &Count {}.into()).await?)? > SCANNED_RECORDS_MAX as u64 {
            return Err(error);
        }
        let values = self.query_in_snapshot(&all).await?;
        select_among(values, plan, vtable)
    }

    pub(crate) async fn execute(&self, plan: Plan, read: Read) -> Result<Found> {
        let error = match self.execute_at_member(&plan, &read).await {
            Err(error) => error,
            found => return found,
        };
        let Some((vtable, records)) = self.shared.scannable(&plan, &error).zip(read.records(&plan)) else {
            return Err(error);
        };
        // In a box, so that the future of a read stays small.
        read.of_values(Box::pin(self.scan_after(error, &records)).await?, &plan, vtable)
    }

    async fn execute_at_member(&self, plan: &Plan, read: &Read) -> Result<Found> {
        plan.check_parts()?;
        let timeout = if matches!(read, Read::Values(_)) { self.shared.timeout() } else { LONG_TIMEOUT };
        let request = Execute { source: self.source(), plan: plan.clone(), read: read.clone() };
        let found =
            self.shared.read_within(timeout, request).await.map_err(|failure| self.shared.read_error(failure))?;
        Ok(self.shared.see(found))
    }

    /// Returns a page and the values to which it refers, all as of one round. That takes one request if they fit into its answer.
    pub(crate) async fn load(&self, load: &LoadPlan) -> Result<LoadedValues> {
        if load.links.is_empty() {
            return self.query(load.plan().clone()).await.map(LoadedValues::of);
        }
        load.plan().check_parts()?;
        if let Some(loaded) = self.load_at_once(load).await? {
            return Ok(loaded);
        }
        self.shared.from_one_snapshot(|snapshot| snapshot.load(load)).await?
    }

    /// Returns `None` if the answer is incomplete. As the first request of a read, it makes a later snapshot recent enough.
    async fn load_at_once(&self, load: &LoadPlan) -> Result<Option<LoadedValues>> {
        let links = load.links.iter().map(|link| (link.index, link.record)).collect();
        let request = Load { source: self.source(), plan: load.plan().clone(), links };
        let PageWithTargets { page, targets } = self.shared.see(self.shared.read(request).await?);

        let mut loaded = LoadedValues::of(page.rows);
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

    fn source(&self) -> Source {
        Source::Newest(self.age)
    }
}

impl Shared {
    /// Makes later reads include everything that was acknowledged anywhere before the call.
    pub(crate) async fn confirm_reads(&self) -> Result<()> {
        self.raise_seen_round(self.read(Confirm {}).await?);

        // Otherwise this client would write the old version after a switch, until its next regular greeting.
        if self.awaits_upgrade() {
            self.on_welcome(&self.greet().await?);
        }
        Ok(())
    }

    /// Returns the status of the member.
    pub(crate) async fn greet(&self) -> Result<Welcome> {
        self.read(self.hello(self.token().text())).await
    }

    /// Returns the recorded outcome of a call with a request id; `None` if the call has not run yet.
    pub(crate) async fn recorded(&self, id: RequestId, call: Option<Call>) -> Result<Option<Recorded>> {
        Ok(self.see(self.read(FindRecorded { id, call }).await?))
    }

    /// Returns the round and the hash of the replicated state at the member.
    pub(crate) async fn state_hash(&self) -> Result<(u64, [u8; 32])> {
        let hash = self.read_long(StateHash {}).await?;
        Ok((hash.applied, self.see(hash)))
    }

    pub(crate) async fn facts(&self, record: RecordId, key: Bytes) -> Result<Option<RecordFacts>> {
        self.read(Facts { record, key }).await
    }

    pub(crate) async fn trash_page(&self, query: TrashQuery) -> Result<TrashPage> {
        self.read_long(ReadTrash { query }).await
    }

    /// Like `read`, for requests that read many rows.
    pub(super) async fn read_long<R: Rpc>(&self, request: R) -> Result<R::Reply> {
        self.read_within(LONG_TIMEOUT, request).await.map_err(|failure| self.read_error(failure))
    }

    /// Reads from one snapshot of one member. If the snapshot is lost, starts over at the next member.
    async fn from_one_snapshot<T, Fut>(self: &Arc<Self>, read: impl Fn(ReadSnapshot) -> Fut) -> Result<T>
    where
        Fut: Future<Output = Result<T, RequestFailure>>,
    {
        let _turn = self.permits().read_snapshot().await;
        for _ in 0..SNAPSHOT_RETRIES_MAX {
            let deadline = time::now() + self.timeout();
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
            let source = self.source();
            let request = self.shared.get_of(source, record, first_keys(rest));
            let values = self.shared.see(self.shared.ask(self.member, request, self.shared.timeout()).await?);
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
            let request = Execute { source: self.source(), plan: plan.clone(), read: Values {}.into() };
            let found = self.shared.see(self.shared.ask(self.member, request, self.shared.timeout()).await?);
            let page = Values::output(found).map_err(|_| RequestFailure::Lost)?;

            let rest = page.rest_of(plan);
            all.extend(page.rows);
            let Some(rest) = rest else { return Ok(all) };
            plan = rest;
        }
    }

    /// The first request of the read, outside of the snapshot, has had its age. The seen round is enough here.
    fn source(&mut self) -> Source {
        Source::Leased(LeaseRef { id: self.id, new: !std::mem::replace(&mut self.asked, true) })
    }
}

impl Drop for ReadSnapshot {
    fn drop(&mut self) {
        self.shared.release(self.member.peer, self.id);
    }
}

impl Shared {
    fn get_of(&self, source: Source, record: RecordId, keys: &[Bytes]) -> Get {
        let as_written = self.catalog().record(record).is_some_and(|vtable| vtable.has_retired_fields);
        Get { source, record, keys: keys.to_vec(), as_written }
    }

    /// Ends a lease or a cancellable request at the member. Does not wait for the answer.
    pub(super) fn release(&self, member: libp2p::PeerId, id: u64) {
        let payload = Request::from(Release { leases: vec![id] }).encode(Head::default());
        drop(self.network().request(member, Channel::Client, payload, self.timeout()));
    }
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
