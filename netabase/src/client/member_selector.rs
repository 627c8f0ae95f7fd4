//! Selects the member that the client uses: finds one, checks it regularly, and leaves it when it fails.
//!
//! Invariants:
//! - The client leaves a member that is silent or refuses it. It pauses before it tries the same one again.
//! - The client leaves a member without a leader only for one with a leader. Without a majority, all members are equally
//!   good, and a change would interrupt the work with eventually consistent records.
//! - Calls fail without waiting only if every member refuses the client permanently, or if some do and the others have not
//!   accepted it for the timeout of a call.
//! - This module does not decide about requests that were in progress at a member.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use libp2p::{Multiaddr, PeerId};
use tokio::sync::mpsc;

use super::ClientTarget;
use super::ask::repeated_error;
use super::connection::{ConnectionState, CurrentMember};
use super::copy::KnownCluster;
use super::failure::RequestFailure;
use super::link::{Link, Renewal};
use super::shared::Shared;
use super::stranger::Stranger;
use crate::cluster::client_message::{ServerError, Welcome};
use crate::cluster::{ErrorFactory, Event, Invite, MembersFile, NetworkSource};
use crate::collections::HashSet;
use crate::error::{Cause, Error};
use crate::machine::{other_consistency, with_other_consistency};
use crate::network::{NetworkEvent, RestrictedPeers};
use crate::schema::RecordId;
use crate::tasks::time::{self, Instant};
use crate::{entropy, tasks};

/// How long a member may be silent before it answers a greeting: this many round trips, within these limits.
const HELLO_ROUND_TRIPS: u32 = 3;
const HELLO_TIMEOUT_MIN: Duration = Duration::from_secs(1);
const HELLO_TIMEOUT_MAX: Duration = Duration::from_secs(8);
/// After this many greetings in a row without a leader, the client looks for a member that has one. It does so at once if the
/// member could not pass commands on.
const LEADERLESS_MAX: u32 = 3;
/// While no member accepts this client, the pause doubles from the first value to the second.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// How many members are remembered of those that a member names.
const MEMBERS_MAX: usize = 64;

pub(super) struct MemberSelector {
    shared: Arc<Shared>,
    events: mpsc::Receiver<NetworkEvent>,
    /// In the order in which they are tried. The member that was left last is at the end.
    members: Vec<PeerId>,
    last_used: Option<PeerId>,
    connection_count: u64,
    /// The members and their addresses, as last received.
    known_members: Vec<(PeerId, Vec<Multiaddr>)>,
    /// A copy stores these, so that it starts offline with the versions after a switch.
    known_versions: BTreeMap<RecordId, u8>,
    members_file: Option<MembersFile>,
    leader: Option<PeerId>,
    hello_timeout: Duration,
    /// The permanent refusals since a member has last accepted this client.
    refusals: Option<Refusals>,
    /// Whether a member has refused this client in the last search, for any reason.
    is_refused: bool,
    stranger: Stranger,
}

struct Refusals {
    since: Instant,
    members: HashSet<PeerId>,
    error: ErrorFactory,
}

impl MemberSelector {
    pub(super) fn new(
        shared: Arc<Shared>,
        events: mpsc::Receiver<NetworkEvent>,
        members_file: Option<MembersFile>,
    ) -> Self {
        let mut members: Vec<PeerId> = shared.target().members.iter().map(|(peer, _)| *peer).collect();
        if !members.is_empty() {
            // Start at a random member, so that clients spread over all of them.
            let first = u64::from_be_bytes(entropy::bytes()) % members.len() as u64;
            members.rotate_left(usize::try_from(first).unwrap_or(0));
        }
        MemberSelector {
            shared,
            events,
            members,
            last_used: None,
            connection_count: 0,
            known_members: Vec::new(),
            known_versions: BTreeMap::new(),
            members_file,
            leader: None,
            hello_timeout: HELLO_TIMEOUT_MIN,
            refusals: None,
            is_refused: false,
            stranger: Stranger::No,
        }
    }

    /// Runs until it is dropped, the client is removed from the cluster, or the network has ended.
    pub(super) async fn run(mut self, mut renewals: mpsc::Receiver<Renewal>) {
        loop {
            let Renewal { invite, source, done } = tokio::select! {
                biased;
                Some(renewal) = renewals.recv() => renewal,
                () = self.select_members() => return,
            };
            self.leave_current();
            self.shared.end_limit_to_scopes();
            let _ = done.send(self.renew(invite, source).await);
        }
    }

    /// Replaces the network by one with the identity of this invite.
    async fn renew(&mut self, mut invite: Invite, source: NetworkSource) -> Result<(), Error> {
        let identity = invite.invite_holder()?;
        let members_file = invite.load_members(&identity, None);
        let earlier = self.shared.target();
        let known = if self.known_members.is_empty() { &earlier.members } else { &self.known_members };
        let (link, events) = Link::open(
            &identity,
            ClientTarget::of(earlier.cluster, known, &invite),
            source,
            self.shared.copy().is_some(),
        )
        .await?;

        for (peer, _) in &link.target.members {
            if !self.members.contains(peer) {
                self.members.push(*peer);
            }
        }
        // The next welcome then updates the new network and the new file.
        self.known_members.clear();
        self.members_file = members_file;
        self.events = events;
        self.shared.replace_link(link);

        // The members have refused only the earlier invite.
        self.refusals = None;
        self.stranger = Stranger::No;
        self.shared.submitter().set_unavailable_error(None);
        self.shared.submitter().set_stall_error(None);
        self.shared.connection().change(&[ConnectionState::Refused], ConnectionState::Looking);
        Ok(())
    }

    fn leave_current(&self) {
        let connection = self.shared.connection().state();
        if let ConnectionState::At(member) = connection {
            self.shared.connection().leave(member);
            self.shared.event_bus().publish(&Event::Disconnected { peer: member.peer });
        }
    }

    async fn select_members(&mut self) {
        let mut pause = PAUSE_MIN;
        let mut refused_since: Option<Instant> = None;
        loop {
            let token = self.shared.token().hash();
            self.is_refused = false;
            match self.find_for_all_or_scopes().await {
                Some((peer, welcome)) => {
                    (pause, self.refusals) = (PAUSE_MIN, None);
                    self.stranger = Stranger::No;
                    refused_since = None;
                    self.shared.event_bus().publish(&Event::Connected { peer });
                    self.use_member(peer, welcome).await;
                    self.shared.event_bus().publish(&Event::Disconnected { peer });
                    self.shared.end_limit_to_scopes();
                    self.move_to_end(peer);
                    self.last_used = Some(peer);
                }
                None if self.shared.has_ended() => return,
                None => {
                    self.refuse_calls_if_refused();
                    // The first connection has its own errors, and so has a refusal with an answer.
                    if self.last_used.is_some() && self.refusals.is_none() && !self.is_refused {
                        self.stranger.update(&self.shared);
                    }
                    let jitter = 0.5 + entropy::fraction();
                    refused_since = self.is_refused.then(|| refused_since.unwrap_or_else(Instant::now));
                    let shared = &self.shared;
                    let rest = async move {
                        time::sleep(pause.mul_f64(jitter)).await;
                        if let Some(since) = refused_since {
                            shared.rest_while_refused(since).await;
                        }
                    };
                    let is_connection = |event: &NetworkEvent| matches!(event, NetworkEvent::Connected(_));
                    tokio::select! {
                        biased;
                        () = shared.token().replaced(token) => refused_since = None,
                        () = rest => {}
                        open = wait_for_event(&mut self.events, is_connection) => {
                            if !open {
                                return;
                            }
                            self.shared.closed_connections().on_connection(Instant::now());
                            refused_since = None;
                        }
                    }
                    pause = (2 * pause).min(PAUSE_MAX);
                }
            }
        }
    }

    /// A device keeps syncing its scopes if the members refuse only its other record types, for example after their switch.
    async fn find_for_all_or_scopes(&mut self) -> Option<(PeerId, Welcome)> {
        if let Some(found) = self.find().await {
            return Some(found);
        }
        let is_mismatch = |refusals: &mut Refusals| matches!((refusals.error)(), Error::SchemaMismatch { .. });
        let is_device = self.shared.is_device();
        let refusals = self.refusals.take_if(|refusals| is_device && is_mismatch(refusals))?;

        self.shared.limit_to_scopes(Arc::clone(&refusals.error));
        let found = self.find().await;
        if found.is_none() {
            self.shared.end_limit_to_scopes();
            // Otherwise the members now refuse something else, such as the token, or none has answered.
            if self.refusals.is_some() {
                self.refusals = Some(refusals);
            }
        }
        found
    }

    /// Returns the first member that accepts this client.
    async fn find(&mut self) -> Option<(PeerId, Welcome)> {
        let (mut has_timed_out, mut is_login_refused) = (false, false);
        for peer in self.members.clone() {
            if !self.shared.network().is_connected(peer) {
                continue;
            }
            let began = Instant::now();
            let answer = self.greet(peer).await;
            is_login_refused |= refuses_login(&answer);
            match answer {
                // This member may be cut off, and not know that the login has ended.
                Ok(Welcome { leader: None, .. }) if is_login_refused => {}
                Ok(welcome) => {
                    let Some(vtable) = with_other_consistency(self.shared.catalog(), &welcome.consistencies()) else {
                        return Some((peer, welcome));
                    };
                    tracing::warn!(%peer, error = %other_consistency(vtable), "a member is incompatible with this client");
                    self.is_refused = true;
                    self.on_permanent_refusal(peer, Arc::new(|| other_consistency(vtable)));
                }
                Err(RequestFailure::Lost) => has_timed_out |= began.elapsed() >= self.hello_timeout,
                Err(RequestFailure::ServerError(ServerError::Elsewhere { reason }))
                    if reason.cause() == Some(&Cause::LoginFailed) =>
                {
                    let error = move || Error::Network { reason: Cause::LoginFailed.into() };
                    self.shared.submitter().set_unavailable_error(Some(Arc::new(error)));
                }
                Err(RequestFailure::ServerError(ServerError::Elsewhere { reason }))
                    if reason.cause() == Some(&Cause::RulesMissing) =>
                {
                    self.on_missing_rules(peer);
                }
                Err(RequestFailure::NotSent) => {}
                // A copy reports a first sync as the reason why it has no member.
                Err(RequestFailure::ServerError(ServerError::Elsewhere { reason }))
                    if reason.cause() != Some(&Cause::FirstSyncPending) => {}
                Err(failure) => {
                    tracing::warn!(%peer, ?failure, "a member refuses this client");
                    self.is_refused = true;
                    // With a new token, return to the member that has the earlier rights of the watches.
                    if self.last_used == Some(peer)
                        && matches!(failure, RequestFailure::ServerError(ServerError::NotAuthorized { .. }))
                    {
                        self.members.sort_by_key(|other| *other != peer);
                    }
                    let removed = failure == RequestFailure::ServerError(ServerError::Removed);
                    if failure.is_permanent() {
                        self.on_permanent_refusal(peer, repeated_error(failure));
                    } else {
                        self.shared.submitter().set_unavailable_error(Some(repeated_error(failure)));
                    }
                    if removed {
                        self.shared.close();
                        return None;
                    }
                }
            }
        }
        // No member has answered in time, so the link may be slow.
        if has_timed_out {
            self.hello_timeout = (2 * self.hello_timeout).min(HELLO_TIMEOUT_MAX);
        }
        None
    }

    /// Greets a member, and adapts the timeout to the round trip.
    async fn greet(&mut self, peer: PeerId) -> Result<Welcome, RequestFailure> {
        let began = Instant::now();
        let welcome = self.shared.greet_peer(peer, self.hello_timeout).await?;
        self.hello_timeout = (HELLO_ROUND_TRIPS * began.elapsed()).clamp(HELLO_TIMEOUT_MIN, HELLO_TIMEOUT_MAX);
        Ok(welcome)
    }

    fn on_permanent_refusal(&mut self, peer: PeerId, error: ErrorFactory) {
        self.shared.submitter().set_unavailable_error(Some(Arc::clone(&error)));
        let first = || Refusals { since: Instant::now(), members: HashSet::default(), error };
        self.refusals.get_or_insert_with(first).members.insert(peer);
    }

    /// The refusal of a member with rules, such as that of the token, says more than this one.
    fn on_missing_rules(&mut self, peer: PeerId) {
        self.is_refused = true;
        if let Some(refusals) = &mut self.refusals {
            refusals.members.insert(peer);
        }
        if self.shared.submitter().unavailable_error().is_none() {
            let error = || Error::Network { reason: Cause::RulesMissing.into() };
            self.shared.submitter().set_unavailable_error(Some(Arc::new(error)));
        }
    }

    fn refuse_calls_if_refused(&self) {
        let Some(Refusals { since, members, error }) = &self.refusals else { return };
        if self.members.iter().all(|peer| members.contains(peer)) || since.elapsed() >= self.shared.timeout() {
            self.shared.refuse_calls(Arc::clone(error));
        }
    }

    /// Uses a member for as long as it answers.
    async fn use_member(&mut self, peer: PeerId, mut welcome: Welcome) {
        tracing::debug!(%peer, "connected");
        self.connection_count += 1;
        let member = CurrentMember { peer, connection_number: self.connection_count };
        self.shared.on_welcome(&welcome);
        self.follow(&welcome);
        self.shared.wake_copy();
        self.shared
            .connection()
            .change(&[ConnectionState::Looking, ConnectionState::Refused], ConnectionState::At(member));
        let shared = Arc::clone(&self.shared);
        let (mut leaderless, mut delayed) = (0, welcome.delayed_requests);
        let is_disconnection =
            |event: &NetworkEvent| matches!(event, NetworkEvent::Disconnected(other) if *other == peer);
        loop {
            let has_refused_commands = tokio::select! {
                biased;
                () = shared.connection().left(member) => return,
                _ = wait_for_event(&mut self.events, is_disconnection) => {
                    shared.connection().leave(member);
                    continue;
                }
                () = shared.connection().leader_missing() => true,
                () = shared.token().new_for(peer) => false,
                () = shared.next_greeting(member, &welcome, self.hello_timeout) => false,
            };
            let answer = tokio::select! {
                biased;
                () = shared.connection().left(member) => return,
                answer = self.greet(peer) => answer,
            };
            let Ok(answer) = answer else {
                shared.connection().leave(member);
                continue;
            };
            welcome = answer;
            shared.on_welcome(&welcome);
            self.follow(&welcome);
            let requests =
                welcome.delayed_requests.saturating_sub(std::mem::replace(&mut delayed, welcome.delayed_requests));
            if requests > 0 {
                tracing::warn!(%peer, requests, "the member delays requests, because this client sends too many");
                shared.event_bus().publish(&Event::SlowedDown { requests });
            }
            leaderless = if welcome.leader.is_none() { leaderless + 1 } else { 0 };
            if leaderless >= LEADERLESS_MAX || (leaderless > 0 && has_refused_commands) {
                if self.prefer_member_with_leader(peer).await {
                    shared.connection().leave(member);
                } else if has_refused_commands {
                    shared.submitter().fail_unproposed();
                }
            }
        }
    }

    /// Looks for another member that has a leader or refuses the login, and makes it the next one to be tried. Returns whether there is one.
    async fn prefer_member_with_leader(&mut self, current: PeerId) -> bool {
        for (index, peer) in self.members.iter().enumerate() {
            if *peer == current || !self.shared.network().is_connected(*peer) {
                continue;
            }
            let answer = self.shared.greet_peer(*peer, self.hello_timeout).await;
            if refuses_login(&answer) || answer.is_ok_and(|welcome| welcome.leader.is_some()) {
                self.members[..=index].rotate_right(1);
                return true;
            }
        }
        false
    }

    /// Updates the leader and the list of members.
    fn follow(&mut self, welcome: &Welcome) {
        if std::mem::replace(&mut self.leader, welcome.leader) != welcome.leader {
            self.shared.event_bus().publish(&Event::LeaderChanged { leader: welcome.leader });
        }
        // A write of a device may have waited for this switch.
        if !self.known_versions.is_empty() && welcome.active != self.known_versions {
            self.shared.compare_soon();
        }
        let has_news = welcome.members != self.known_members || welcome.active != self.known_versions;
        if !welcome.members.is_empty() && has_news {
            self.known_versions.clone_from(&welcome.active);
            self.known_members.clone_from(&welcome.members);
            let members: Vec<_> = self.known_members.iter().map(|member| self.known(member)).collect();
            // `connect` returns after this, so even a client that exits at once has stored them.
            if let Some(file) = &self.members_file {
                file.store(&members);
            }
            self.shared.network().set_allowed_peers(members, &RestrictedPeers::default());
            if let Some(copy) = self.shared.copy() {
                tasks::spawn_local(KnownCluster::of(self.shared.target().cluster, welcome).store_in(Arc::clone(copy)));
            }
        }
        let named = |peer: &PeerId| welcome.members.iter().any(|(member, _)| member == peer);
        if !welcome.members.is_empty() {
            self.members.retain(named);
        }
        for (peer, _) in welcome.members.iter().take(MEMBERS_MAX) {
            if !self.members.contains(peer) {
                self.members.push(*peer);
            }
        }
        self.shared.connection().set_members(self.members.clone());
    }

    /// Returns a member with its addresses. If the current member has none for it, returns those from the time of
    /// connecting.
    fn known(&self, (peer, addresses): &(PeerId, Vec<Multiaddr>)) -> (PeerId, Vec<Multiaddr>) {
        let target = self.shared.target();
        let before = target.members.iter().find(|(known, _)| known == peer).map(|(_, before)| before);
        match before {
            Some(before) if addresses.is_empty() => (*peer, before.clone()),
            _ => (*peer, addresses.clone()),
        }
    }

    fn move_to_end(&mut self, peer: PeerId) {
        let before = self.members.len();
        self.members.retain(|other| *other != peer);
        if self.members.len() < before {
            self.members.push(peer);
        }
    }
}

/// Waits for an event that `is_awaited`, and refuses requests meanwhile. Returns `false` if the network has ended.
async fn wait_for_event(events: &mut mpsc::Receiver<NetworkEvent>, is_awaited: impl Fn(&NetworkEvent) -> bool) -> bool {
    while let Some(event) = events.recv().await {
        match event {
            // Members greet every peer that connects, but a client is not a member.
            NetworkEvent::Request(inbound) => inbound.reply.refuse("a client"),
            event if is_awaited(&event) => return true,
            _ => {}
        }
    }
    false
}

fn refuses_login(answer: &Result<Welcome, RequestFailure>) -> bool {
    matches!(answer, Err(RequestFailure::ServerError(error)) if error.is_login_refused())
}
