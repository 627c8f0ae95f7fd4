//! Keeps the scopes of a device equal to those of its member.
//!
//! One comparison always waits at the member. Meanwhile the scopes take turns with one upload and one page each, so a large
//! scope delays no other one.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{LocalBoxFuture, OptionFuture};

use super::contact::{Contact, Undecided};
use super::message::{AHEAD_MS_MAX, Answer, Known, Request, Standing, Upload};
use super::{ScopeId, ScopeState, States};
use crate::error::{Error, Result};
use crate::eventual::EventualRecords;
use crate::eventual::local_copy::{Subscription, subscriptions};
use crate::eventual::row::{HybridTime, Row, Vector};
use crate::eventual::session::Pace;
use crate::schema::{RecordId, codec};
use crate::tasks::time::{self, Instant};

/// How long a comparison waits at the member.
const COMPARE_WAIT: Duration = Duration::from_secs(10);
/// The pause after a failure.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// The connection of a device.
#[expect(async_fn_in_trait, reason = "its callers stay on one thread")]
pub trait MemberLink {
    type Member: Copy;

    /// Returns the member that the client uses. Fails with `ConnectionLost` if none answers, and with `ShutDown` or `Removed`
    /// for good.
    async fn member(&self) -> Result<Self::Member>;

    /// Resolves when the client has left this member.
    async fn left(&self, member: Self::Member);

    /// Returns the newest version in which the member takes records of this type.
    fn accepted_version(&self, record: RecordId) -> Option<u8>;

    /// Sends a request that may wait this long at the member. Fails with `ConnectionLost` if there is no answer.
    async fn ask(&self, member: Self::Member, request: Bytes, wait: Duration) -> Result<Bytes>;
}

/// Runs until the client or the committer ends.
pub(in crate::eventual) async fn follow<L: MemberLink>(link: &L, records: &EventualRecords, states: &States) {
    let mut undecided = BTreeMap::new();
    loop {
        let ended = async {
            let member = link.member().await?;
            let mut session = Session {
                link,
                member,
                records,
                contacts: BTreeMap::new(),
                undecided: &mut undecided,
                clock: (0, Instant::now()),
                downloads: Pace::new(),
                uploads: Pace::new(),
            };
            tokio::select! {
                biased;
                () = link.left(member) => Ok(()),
                ended = session.run(states) => ended,
            }
        };
        match ended.await {
            Err(Error::ShutDown | Error::Removed) => return states.set(BTreeMap::new()),
            Ok(()) | Err(Error::ConnectionLost) => states.set(BTreeMap::new()),
            Err(error) => {
                let blocked = |it: &Subscription| (it.id(), ScopeState::Blocked { reason: error.to_string() });
                states.set(subscriptions(&records.view()).iter().flatten().map(blocked).collect());
            }
        }
        time::sleep(RETRY_DELAY).await;
    }
}

/// The work with one member.
struct Session<'s, L: MemberLink> {
    link: &'s L,
    member: L::Member,
    records: &'s EventualRecords,
    contacts: BTreeMap<ScopeId, Contact>,
    undecided: &'s mut BTreeMap<ScopeId, Undecided>,
    /// The clock of the member in milliseconds, and when its answer arrived.
    clock: (u64, Instant),
    downloads: Pace,
    uploads: Pace,
}

/// A comparison that waits at the member.
struct Comparison<'s> {
    scopes: Vec<Known>,
    answer: LocalBoxFuture<'s, Result<Answer>>,
}

impl<'s, L: MemberLink> Session<'s, L> {
    async fn run(&mut self, states: &States) -> Result<()> {
        let (mut rounds, mut comparison) = (self.records.durable_rounds(), None::<Comparison<'s>>);
        loop {
            rounds.mark_unchanged();
            let (subscriptions, now) = (subscriptions(&self.records.durable_view())?, Instant::now());
            let mut earlier = std::mem::take(&mut self.contacts);
            self.contacts
                .extend(subscriptions.iter().map(|it| (it.id(), earlier.remove(&it.id()).unwrap_or_default())));
            self.publish(&subscriptions, states)?;
            let has_answer =
                |known: &Known| self.contacts.get(&ScopeId::of(&known.scope)).is_some_and(|it| it.standing.is_some());
            let is_current =
                |it: &Comparison<'_>| it.scopes.iter().map(|it| &it.scope).eq(subscriptions.iter().map(|it| &it.scope));
            if !comparison.as_ref().is_some_and(is_current) {
                let scopes = self.known(&subscriptions)?;
                let wait = if scopes.iter().all(has_answer) { COMPARE_WAIT } else { Duration::ZERO };
                let request = Request::Compare { scopes: scopes.clone(), wait_ms: wait.as_millis() as u32 };
                comparison = (!scopes.is_empty()).then(|| Comparison { scopes, answer: self.ask(&request, wait) });
            }
            let mut has_asked = false;
            for subscription in subscriptions.iter().filter(|it| !it.is_clearing() && !it.is_denied) {
                match self.take_turn(subscription).await? {
                    Turn::Idle => {}
                    Turn::Asked => has_asked = true,
                    Turn::Unavailable => {
                        self.contact(subscription.id()).standing = None;
                        (has_asked, comparison) = (true, None);
                    }
                }
            }
            let due = self.contacts.values().filter_map(|contact| contact.due_after(now)).min();
            let answer = tokio::select! {
                biased;
                Some(answer) = OptionFuture::from(comparison.as_mut().map(|it| &mut it.answer)) => answer?,
                () = std::future::ready(()), if has_asked => continue,
                Some(()) = OptionFuture::from(due.map(time::sleep_until)) => continue,
                changed = rounds.changed() => if changed.is_ok() { continue } else { return Err(Error::ShutDown) },
            };
            self.on_compared(comparison.take().map(|it| it.scopes).unwrap_or_default(), answer).await?;
        }
    }

    fn contact(&mut self, scope: ScopeId) -> &mut Contact {
        self.contacts.entry(scope).or_default()
    }

    fn ask(&self, request: &Request, wait: Duration) -> LocalBoxFuture<'s, Result<Answer>> {
        let (link, member, request) = (self.link, self.member, codec::encode(request));
        let ask = async move {
            let answer = link.ask(member, request.map_err(|_| invalid())?.into(), wait).await?;
            codec::decode(&answer).map_err(|_| invalid())
        };
        ask.boxed_local()
    }

    fn publish(&mut self, subscriptions: &[Subscription], states: &States) -> Result<()> {
        let (view, now, mut all) = (self.records.durable_view(), Instant::now(), BTreeMap::new());
        for subscription in subscriptions {
            let contact = self.contact(subscription.id());
            let is_complete =
                !contact.must_fetch(&subscription.vector(&view)?) && subscription.missed == Vector::default();
            all.extend(contact.state(now, is_complete).map(|state| (subscription.id(), state)));
        }
        states.set(all);
        Ok(())
    }

    /// Returns what this device assumes about its scopes: the last answer of the member, or else that it has the same writes.
    fn known(&self, subscriptions: &[Subscription]) -> Result<Vec<Known>> {
        let view = self.records.durable_view();
        let known = |subscription: &Subscription| {
            let standing = match self.contacts.get(&subscription.id()).and_then(|contact| contact.standing.clone()) {
                Some(standing) => standing,
                None if subscription.is_denied => Standing::Denied,
                None => Standing::of(&subscription.vector(&view)?),
            };
            Ok(Known { scope: subscription.scope.clone(), is_denied: subscription.is_denied, standing })
        };
        subscriptions.iter().map(known).collect()
    }

    async fn on_compared(&mut self, scopes: Vec<Known>, answer: Answer) -> Result<()> {
        let Answer::Compared { changed, now_ms } = answer else { return Err(invalid()) };
        let mut changed = BTreeMap::from_iter(changed);
        self.clock = (now_ms, Instant::now());
        for (position, Known { scope, is_denied, standing }) in (0..).zip(scopes) {
            let (scope, changed) = (ScopeId::of(&scope), changed.remove(&position));
            let denies = match changed.as_ref().unwrap_or(&standing) {
                Standing::Denied => true,
                Standing::Allowed(_) => false,
                Standing::Blocked(_) => is_denied,
            };
            if denies != is_denied {
                self.records.change(move |batch| batch.set_denied(scope, denies)).await?;
            }
            // A page or an upload may have brought a later standing than the one in the request.
            let contact = self.contact(scope);
            contact.standing = changed.or(contact.standing.take()).or(Some(standing));
        }
        Ok(())
    }

    /// Sends the next upload of a scope, and asks for its next page.
    async fn take_turn(&mut self, subscription: &Subscription) -> Result<Turn> {
        let (scope, now) = (subscription.id(), Instant::now());
        if !self.contact(scope).is_allowed() {
            return Ok(Turn::Idle);
        }
        let above = subscription.vector(&self.records.durable_view())?;
        let must_fetch = self.contact(scope).must_fetch(&above);
        let downloaded = match self.contact(scope) {
            _ if subscription.is_leaving => Turn::Idle,
            _ if must_fetch => self.fetch(subscription, above).await?,
            contact if subscription.missed != Vector::default() && contact.may_ask_names(now) => {
                self.compare_names(subscription).await?
            }
            _ => Turn::Idle,
        };
        // Half of what the member allows, since the time of its answer is not exact.
        let member_ms = self.clock.0.saturating_add(self.clock.1.elapsed().as_millis() as u64);
        let time_max = HybridTime::of_clock(member_ms.saturating_add(AHEAD_MS_MAX / 2));
        if downloaded == Turn::Unavailable || !self.contact(scope).may_upload(now) {
            return Ok(downloaded);
        }
        let (undecided, bytes_max) = (self.undecided.entry(scope).or_default(), self.uploads.next_bytes());
        let view = self.records.durable_view();
        let accepted_version = |record| self.link.accepted_version(record);
        let upload = Subscription::upload(&view, scope, undecided.records(), bytes_max, time_max, accepted_version)?;
        drop(view);
        let Some(mut upload) = upload else {
            if undecided.end_pass() {
                self.contact(scope).delay_upload(now + Contact::RETRY_DELAY, None);
            }
            return Ok(downloaded);
        };
        if undecided.insists(now) {
            upload.above = Vector::default();
        }
        self.upload(scope, upload).await
    }

    async fn upload(&mut self, scope: ScopeId, upload: Upload) -> Result<Turn> {
        self.uploads.on_page(upload.records.iter().flatten().map(Row::bytes).sum());
        match self.ask(&Request::Upload(upload.clone()), Duration::ZERO).await? {
            Answer::Decided(decided) => {
                self.clock = (decided.now_ms, Instant::now());
                self.undecided.entry(scope).or_default().note(Instant::now(), &upload, &decided);
                self.contact(scope).standing = Some(Standing::of(&decided.vector));
                self.records.change(move |batch| batch.settle(&upload, decided)).await?;
            }
            Answer::Later { reason, wait_ms } => {
                self.contact(scope).delay_upload(Instant::now() + Duration::from_millis(wait_ms.into()), Some(reason));
            }
            other => return Turn::of_other(&other),
        }
        Ok(Turn::Asked)
    }

    async fn fetch(&mut self, subscription: &Subscription, above: Vector) -> Result<Turn> {
        let (id, scope, bytes_max) = (subscription.id(), subscription.scope.clone(), self.downloads.next_bytes());
        self.downloads.on_page(bytes_max);
        let request = Request::Fetch { scope, above: above.clone(), bytes_max: bytes_max as u32 };
        let page = match self.ask(&request, Duration::ZERO).await? {
            Answer::Page(page) => page,
            other => return Turn::of_other(&other),
        };
        if page.dropped != Vector::default() {
            self.contact(id).names_from = Default::default();
        }
        let (mut own, theirs) = (above.clone(), page.is_last.then(|| page.covered.clone()));
        page.covered.iter().for_each(|(writer, sequence)| _ = own.raise(writer, sequence));
        let stored = self.records.change(move |batch| batch.receive_scope(id, &above, page)).await?;
        stored.map_err(|refused| Error::Network {
            reason: format!("a record of the member cannot be stored: {refused}"),
        })?;
        theirs.inspect(|theirs| self.contact(id).on_last_page(theirs, &own));
        Ok(Turn::Asked)
    }

    async fn compare_names(&mut self, subscription: &Subscription) -> Result<Turn> {
        let (id, scope, bytes_max) = (subscription.id(), subscription.scope.clone(), self.downloads.next_bytes());
        self.downloads.on_page(bytes_max);
        let from = self.contact(id).names_from;
        match self.ask(&Request::Names { scope, from, bytes_max: bytes_max as u32 }, Duration::ZERO).await? {
            // This member may still have the removed records.
            Answer::Names(names) if !names.vector.covers_all(&subscription.missed) => {
                self.contact(id).delay_names(Instant::now());
            }
            Answer::Names(names) => {
                let next = self.records.change(move |batch| batch.compare_names(id, from, &names)).await?;
                self.contact(id).names_from = next.unwrap_or_default();
            }
            other => return Turn::of_other(&other),
        }
        Ok(Turn::Asked)
    }
}

/// What happened in the turn of a scope.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    Idle,
    /// There may be more to do at once.
    Asked,
    /// The rights have changed.
    Unavailable,
}

impl Turn {
    fn of_other(answer: &Answer) -> Result<Turn> {
        if matches!(answer, Answer::Unavailable) { Ok(Turn::Unavailable) } else { Err(invalid()) }
    }
}

fn invalid() -> Error {
    Error::Network {
        reason: "a message about scopes is invalid: run the same release on the device and the nodes".to_owned(),
    }
}
