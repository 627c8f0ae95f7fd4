//! The rules that say what a client may read and write, and their enforcement.
//!
//! ```text
//! greeting with a token ─▶ Rules::log_in ─▶ Access, kept for this client ─▶ checks of every request
//! ```
//! Invariants:
//! - A client that is not logged in reads and writes nothing.
//! - What no rule allows is denied, also if the rule panics.
//! - No answer contains the key of a record that the client may not read. So the position after a page is that of a readable
//!   record, and each page, count and watch reads on until it has found enough of them.
//! - A write to an agreed record is applied only if all records that the rule has seen are unchanged. For an eventually
//!   consistent one, the rule runs inside the commit.

use std::any::Any;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;

use super::older_clients::OlderVersions;
use super::scope_limits::ScopeLimits;
use super::scope_rule::ScopeRule;
use super::write_rule::{RuleRecords, WriteRule};
use crate::cluster::client_message::{Permission, ServerError, TokenHash, token_hash};
use crate::collections::HashMap;
use crate::error::Error;
use crate::eventual::{Rights, ScopeAccess, UserRights};
use crate::level::Level;
use crate::machine::OpenTransaction;
use crate::schema::{RecordId, RecordVtable};
use crate::storage::{View, Views};
use crate::tasks::time::Instant;

/// How long a client stays logged in after its last greeting. Clients greet their member every half second.
const LOGIN_DURATION: Duration = Duration::from_secs(10);

/// The user whom a token identifies. Its type belongs to the application.
pub(crate) type User = Arc<dyn Any + Send + Sync>;
type LogIn = Box<dyn Fn(&str) -> Option<User> + Send + Sync>;
type ReadRule = Box<dyn Fn(&User, &[u8]) -> bool + Send + Sync>;

/// The rules of an application, for stored values.
pub(crate) struct Rules {
    pub(crate) log_in: LogIn,
    pub(crate) reads: HashMap<RecordId, ReadRule>,
    pub(crate) writes: HashMap<RecordId, WriteRule>,
    pub(crate) scopes: Option<ScopeRule>,
    pub(crate) scope_limits: ScopeLimits,
}

impl Rules {
    /// Fails if the rules contradict each other or the schema.
    pub(crate) fn check(&self) -> Result<(), Error> {
        let checked = self.scopes.as_ref().map_or(Ok(()), |rule| rule.check(|record| self.reads.contains_key(&record)));
        checked.map_err(|reason| Error::Configuration { option: "client_rules", reason })
    }

    pub(crate) fn user(&self, token: &str) -> Option<User> {
        catch_unwind(AssertUnwindSafe(|| (self.log_in)(token))).unwrap_or_else(|_| {
            tracing::error!("the login function for clients panicked, so the login is refused");
            None
        })
    }
}

impl fmt::Debug for Rules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rules").field("reads", &self.reads.len()).field("writes", &self.writes.len()).finish()
    }
}

/// The rights of one client.
#[derive(Clone)]
pub(crate) enum Access {
    /// The cluster has no rules, or the client is an admin.
    Unlimited,
    User(Arc<Rules>, User, AgreedView),
}

/// Returns the newest view of the agreed records, which rules read.
pub(crate) type AgreedView = Arc<dyn Fn() -> Result<View, Error> + Send + Sync>;

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_unlimited() { "Unlimited" } else { "User" })
    }
}

impl Access {
    pub(crate) fn is_unlimited(&self) -> bool {
        matches!(self, Access::Unlimited)
    }

    pub(crate) fn may_read(&self, record: RecordId, value: &[u8]) -> bool {
        match self {
            Access::Unlimited => true,
            Access::User(rules, user, _) => match self.scoped_type(record) {
                Some(vtable) => {
                    vtable.stored_rows(value).is_ok_and(|(_, rows)| self.has(ScopeAccess::Read, vtable, &rows.key))
                }
                None => rules.reads.get(&record).is_some_and(|rule| allows(record, || rule(user, value))),
            },
        }
    }

    /// Returns the rights in a scope, or why they are unknown.
    pub(super) fn in_scope(&self, scope: &[u8]) -> Result<ScopeAccess, String> {
        let Access::User(rules, user, view) = self else { return Ok(ScopeAccess::Write) };
        let rule =
            rules.scopes.as_ref().ok_or("the nodes have no rule for scopes: call `ClientRules::allow_scopes`")?;
        rule.access(user, scope, view)
    }

    /// Returns a record type if the rule for scopes decides about it.
    pub(super) fn scoped_type(&self, record: RecordId) -> Option<&'static RecordVtable> {
        let Access::User(rules, ..) = self else { return None };
        rules.scopes.as_ref()?.records.get(&record).copied()
    }

    fn has(&self, needed: ScopeAccess, vtable: &RecordVtable, key: &[u8]) -> bool {
        vtable.scope_of(key).is_some_and(|scope| self.in_scope(scope).is_ok_and(|access| access >= needed))
    }

    pub(crate) fn may_write_any(&self, record: RecordId) -> bool {
        match self {
            Access::Unlimited => true,
            Access::User(rules, ..) => rules.writes.contains_key(&record),
        }
    }

    /// Returns whether the write rule of a record type reads agreed records.
    pub(crate) fn write_rule_reads(&self, record: RecordId) -> bool {
        matches!(self, Access::User(rules, ..) if matches!(rules.writes.get(&record), Some(WriteRule::Reading(_))))
    }

    /// Asks the write rule. It reads agreed records through `seen`, or else from the newest view.
    pub(super) fn ask_write_rule(
        &self,
        seen: Option<&mut OpenTransaction>,
        record: RecordId,
        before: Option<&[u8]>,
        after: Option<&[u8]>,
    ) -> bool {
        let Access::User(rules, user, view) = self else { return true };
        let rule = match rules.writes.get(&record) {
            None => return false,
            Some(WriteRule::Plain(rule)) => return allows(record, || rule(user, before, after)),
            Some(WriteRule::Reading(rule)) => rule,
        };

        // The error may name records that the user may not read, so only the log gets it.
        let deny = |error: Error| {
            tracing::warn!(?record, %error, "a write rule failed, so the write is refused");
            false
        };
        let ask = |records| allows(record, || rule(user, before, after, records).unwrap_or_else(deny));
        view().map_or_else(deny, |view| match seen {
            Some(seen) => RuleRecords::lend(seen, view, ask),
            None => ask(RuleRecords::View(view)),
        })
    }

    /// Returns the rights for a commit of eventually consistent records.
    pub(crate) fn rights(&self) -> Rights {
        (!self.is_unlimited()).then(|| Arc::new(self.clone()) as _)
    }

    /// Returns the round of the agreed records that rules read now.
    pub(super) fn agreed_round(&self) -> Option<u64> {
        let Access::User(_, _, view) = self else { return None };
        view().ok().map(|view| view.applied())
    }
}

impl UserRights for Access {
    fn may_read(&self, record: RecordId, value: &[u8]) -> bool {
        Access::may_read(self, record, value)
    }

    fn may_write_key(&self, record: RecordId, key: &[u8]) -> bool {
        self.may_write_any(record)
            && self.scoped_type(record).is_none_or(|vtable| self.has(ScopeAccess::Write, vtable, key))
    }

    fn may_change(&self, record: RecordId, before: Option<&[u8]>, after: Option<&[u8]>) -> bool {
        self.ask_write_rule(None, record, before, after)
    }
}

fn allows(record: RecordId, rule: impl FnOnce() -> bool) -> bool {
    catch_unwind(AssertUnwindSafe(rule)).unwrap_or_else(|_| {
        tracing::error!(?record, "a rule for clients panicked, so the access is denied");
        false
    })
}

/// A client whose request is being served.
#[derive(Clone, Debug)]
pub(super) struct Client {
    /// With a shared invite, this id is derived from the connection.
    pub(super) peer: PeerId,
    /// The identity of the shared invite, if the client uses one.
    pub(super) shared: Option<PeerId>,
    pub(super) permission: Permission,
    pub(super) access: Access,
    pub(super) level: Level,
    /// `None` if the client has not greeted this member, or no record type has several versions.
    pub(super) older_versions: Option<OlderVersions>,
}

/// Returns an id for one of the clients that share an identity. No peer has its key.
pub(super) fn derived_id(shared: PeerId, number: u64) -> PeerId {
    let hash = blake3::Hasher::new().update(&shared.to_bytes()).update(&number.to_be_bytes()).finalize();
    PeerId::from_bytes(&[&[0, 32], &hash.as_bytes()[..]].concat())
        .expect("an identity multihash of 32 bytes is a peer id")
}

/// The clients that are logged in.
pub(super) struct Logins {
    rules: Option<Arc<Rules>>,
    agreed: AgreedView,
    users: HashMap<PeerId, (User, TokenHash, Instant)>,
}

impl Logins {
    pub(super) fn new(rules: Option<Arc<Rules>>, views: Views) -> Self {
        Logins { rules, agreed: Arc::new(move || Ok(views.view())), users: HashMap::default() }
    }

    pub(super) fn has_rules(&self) -> bool {
        self.rules.is_some()
    }

    /// Checks the token of a greeting.
    pub(super) fn log_in(&mut self, now: Instant, client: PeerId, token: &str) -> Result<(), ServerError> {
        let Some(rules) = &self.rules else { return Ok(()) };
        let Some(user) = rules.user(token) else {
            self.users.remove(&client);
            return Err(ServerError::NotAuthorized {
                reason: "the login was refused: connect with a valid `token`, or renew it with `set_token`".into(),
            });
        };
        self.users.insert(client, (user, token_hash(token), now + LOGIN_DURATION));
        Ok(())
    }

    pub(super) fn access(&self, now: Instant, client: PeerId, permission: Permission) -> Result<Access, ServerError> {
        match (&self.rules, self.users.get(&client)) {
            (None, _) => Ok(Access::Unlimited),
            _ if permission == Permission::Admin => Ok(Access::Unlimited),
            (Some(rules), Some((user, _, until))) if *until > now => {
                Ok(Access::User(Arc::clone(rules), Arc::clone(user), Arc::clone(&self.agreed)))
            }
            _ => Err(ServerError::Elsewhere { reason: "this client is not logged in".into() }),
        }
    }

    /// Returns what identifies the user of a client for limits. `None` if it has not logged in, and so is not limited.
    pub(super) fn token(&self, client: PeerId) -> Option<TokenHash> {
        self.users.get(&client).map(|(_, token, _)| *token)
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.users.retain(|_, (.., until)| *until > now);
    }
}
