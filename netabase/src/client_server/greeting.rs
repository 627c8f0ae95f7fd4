//! Answers the greeting of a client: compares the schemas, logs it in, and reports the state of the cluster.
//!
//! The member repeats a greeting by itself while the client rests, and while the next one may be waiting behind a large message. So
//! the token is checked as often as ever.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use libp2p::PeerId;

use super::client::Client;
use super::in_use::ClientsInUse;
use super::logins::{LOGIN_DURATION, Logins};
use super::older_clients::OlderClients;
use super::parts::ClientServerParts;
use crate::cluster::client_message::{Hello, Permission, Rest, ServerError, Welcome};
use crate::collections::HashMap;
use crate::rights::LoginError;
use crate::schema::RecordId;
use crate::tasks::time::{self, Instant};

const REPEAT_INTERVAL: Duration = Duration::from_millis(500);
const REST_MAX: Duration = Duration::from_secs(30);
/// No message takes longer.
const REPEAT_TIME_MAX: Duration = Duration::from_secs(600);

pub(super) struct Greeting {
    pub(super) hello: Hello,
    /// The identity of the connection, which clients with a shared invite have in common.
    pub(super) from: PeerId,
    pub(super) permission: Permission,
}

/// What this member has learned from greetings.
pub(super) struct Clients {
    parts: Rc<ClientServerParts>,
    pub(super) logins: RefCell<Logins>,
    pub(super) older: RefCell<OlderClients>,
    pub(super) in_use: ClientsInUse,
    /// The last accepted greeting of each client, and when it has last greeted or rested.
    greetings: RefCell<HashMap<PeerId, (Greeting, Instant)>>,
}

impl Clients {
    pub(super) fn new(parts: &Rc<ClientServerParts>) -> Self {
        Clients {
            parts: Rc::clone(parts),
            logins: RefCell::new(Logins::new(&parts.gate)),
            older: RefCell::default(),
            in_use: ClientsInUse::default(),
            greetings: RefCell::default(),
        }
    }

    pub(super) fn expire(&self, now: Instant) {
        self.greetings.borrow_mut().retain(|peer, (greeting, heard_at)| {
            let silence = now.saturating_duration_since(*heard_at);
            let may_be_delayed = (2 * REPEAT_INTERVAL..REPEAT_TIME_MAX).contains(&silence)
                && self.parts.network.has_moved_within(greeting.from, LOGIN_DURATION);
            if may_be_delayed { self.answer(*peer, greeting).is_ok() } else { silence < LOGIN_DURATION }
        });
        self.logins.borrow_mut().expire(now);
        self.older.borrow_mut().expire(now);
    }

    pub(super) async fn greet(&self, peer: PeerId, greeting: Greeting) -> Result<Welcome, ServerError> {
        let token = greeting.hello.token.clone();
        let welcome = self.hello(peer, greeting);
        if welcome.as_ref().is_err_and(ServerError::is_login_refused) && !self.is_refusal_final(peer, &token).await {
            // The client greets again. Logging it in here could replace a later token.
            return Err(ServerError::Elsewhere { reason: "the member may lack records that the login reads".into() });
        }
        welcome
    }

    /// An app logs its user out after a refusal, so the cause must not be that this member lags.
    async fn is_refusal_final(&self, peer: PeerId, token: &str) -> bool {
        let gate = &self.parts.gate;
        if !gate.login_reads() || matches!(gate.log_in(token, peer), Err(LoginError::Refused)) {
            return true;
        }
        self.parts.confirm().await.is_ok()
            && matches!(gate.log_in(token, peer), Err(LoginError::Refused | LoginError::RefusedAfterReads))
    }

    fn hello(&self, peer: PeerId, mut greeting: Greeting) -> Result<Welcome, ServerError> {
        self.greetings.borrow_mut().remove(&peer);
        let welcome = self.answer(peer, &greeting)?;
        if !self.parts.gate.has_rules() {
            greeting.hello.token = String::new();
        }
        self.greetings.borrow_mut().insert(peer, (greeting, Instant::now()));
        Ok(welcome)
    }

    /// Waits, and returns whether the client must greet again.
    pub(super) async fn rest(&self, client: &Client, Rest { news, wait_ms }: Rest) -> bool {
        let end = Instant::now() + Duration::from_millis(wait_ms.into()).min(REST_MAX);
        while Instant::now() < end {
            time::sleep_until(end.min(Instant::now() + REPEAT_INTERVAL)).await;
            let Some((greeting, _)) = self.greetings.borrow_mut().remove(&client.peer) else { return true };
            let is_served =
                self.parts.check_still_admitted(client).is_ok() && !self.parts.local_status.borrow().rebuilding;
            if !is_served || !self.hello(client.peer, greeting).is_ok_and(|welcome| welcome.news() == news) {
                return true;
            }
        }
        false
    }

    fn answer(&self, peer: PeerId, greeting: &Greeting) -> Result<Welcome, ServerError> {
        let Greeting { ref hello, permission, .. } = *greeting;
        if hello.cluster != self.parts.cluster {
            return Err(ServerError::OtherCluster { cluster: self.parts.cluster });
        }
        let catalog = &self.parts.catalog;
        let versions = self.parts.replica.versions();
        if let Some((member, client)) = catalog.unreadable_for(&hello.schema, &versions.stored()) {
            return Err(ServerError::SchemaMismatch { member, client });
        }
        if let Some(name) = hello.schema.first_missing_in(&catalog.summary()) {
            let (member, client) = (format!("no `{name}`"), format!("with `{name}`"));
            return Err(ServerError::SchemaMismatch { member, client });
        }
        let older = self.older.borrow_mut().greet(Instant::now(), peer, catalog, &hello.schema);
        let eventual = catalog.records().filter(|(_, known)| known.eventual);
        let eventual = eventual.map(|(id, known)| (id, older.get(&id).copied().unwrap_or(known.version))).collect();
        if permission != Permission::Admin {
            self.logins.borrow_mut().log_in(Instant::now(), &self.parts.gate, peer, hello)?;
        }
        let access = self.logins.borrow().access(Instant::now(), peer, permission)?;
        self.in_use.note(peer, &access, hello.has_stored_key);

        let mut active = versions.all_active();
        if self.parts.is_trial {
            active.insert(RecordId::TRIAL, 1);
        }
        if versions.preparation().is_some_and(|it| !it.violations.is_empty()) {
            // One record holds all types back.
            let rising =
                self.parts.catalog.records().filter(|(record, it)| versions.active(*record) < Some(it.version));
            active.extend(rising.map(|(_, vtable)| (RecordId::failed_check(vtable.name), 1)));
        }
        let local_status = self.parts.local_status.borrow().clone();
        Ok(Welcome {
            permission,
            may_copy: permission == Permission::Write && !self.parts.gate.has_rules(),
            user: access.named_user(),
            record_bytes_max: self.parts.record_bytes_max as u64,
            members: self.parts.addresses.nodes_from(&self.parts.network, &self.parts.replica.roster()),
            epoch: local_status.epoch.0,
            voters: local_status.voters.iter().copied().collect(),
            // A client leaves a member without a leader.
            leader: local_status.working_leader().filter(|_| !local_status.is_stalled),
            applied: self.parts.replica.applied(),
            durable: local_status.durable,
            active,
            eventual,
            known: local_status.known,
            delayed_requests: 0,
        })
    }
}
