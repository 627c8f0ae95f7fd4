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
//! - A write to a record on which the nodes agree is applied only if the record is still the one that the rule has seen.

use std::any::Any;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;

use crate::cluster::client_message::{Permission, ServerError};
use crate::collections::HashMap;
use crate::level::Level;
use crate::schema::RecordId;
use crate::tasks::time::Instant;

/// How long a client stays logged in after its last greeting. Clients greet their member every half second.
const LOGIN_DURATION: Duration = Duration::from_secs(10);

/// The user whom a token identifies. Its type belongs to the application.
pub(crate) type User = Arc<dyn Any + Send + Sync>;
type LogIn = Box<dyn Fn(&str) -> Option<User> + Send + Sync>;
type ReadRule = Box<dyn Fn(&User, &[u8]) -> bool + Send + Sync>;
/// Gets the stored value before and after the write.
type WriteRule = Box<dyn Fn(&User, Option<&[u8]>, Option<&[u8]>) -> bool + Send + Sync>;

/// The rules of an application, for stored values.
pub(crate) struct Rules {
    pub(crate) log_in: LogIn,
    pub(crate) reads: HashMap<RecordId, ReadRule>,
    pub(crate) writes: HashMap<RecordId, WriteRule>,
}

impl Rules {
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
#[derive(Clone, Debug)]
pub(crate) enum Access {
    /// The cluster has no rules, or the client is an admin.
    Unlimited,
    User(Arc<Rules>, User),
}

impl Access {
    pub(crate) fn is_unlimited(&self) -> bool {
        matches!(self, Access::Unlimited)
    }

    pub(crate) fn may_read(&self, record: RecordId, value: &[u8]) -> bool {
        match self {
            Access::Unlimited => true,
            Access::User(rules, user) => {
                rules.reads.get(&record).is_some_and(|rule| allows(record, || rule(user, value)))
            }
        }
    }

    pub(crate) fn may_write_any(&self, record: RecordId) -> bool {
        match self {
            Access::Unlimited => true,
            Access::User(rules, _) => rules.writes.contains_key(&record),
        }
    }

    pub(crate) fn may_write(&self, record: RecordId, before: Option<&[u8]>, after: Option<&[u8]>) -> bool {
        match self {
            Access::Unlimited => true,
            Access::User(rules, user) => {
                rules.writes.get(&record).is_some_and(|rule| allows(record, || rule(user, before, after)))
            }
        }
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
}

/// Returns an id for one of the clients that share an identity. No peer has its key.
pub(super) fn derived_id(shared: PeerId, number: u64) -> PeerId {
    let hash = blake3::Hasher::new().update(&shared.to_bytes()).update(&number.to_be_bytes()).finalize();
    PeerId::from_bytes(&[&[0, 32], &hash.as_bytes()[..]].concat())
        .expect("an identity multihash of 32 bytes is a peer id")
}

/// The clients that are logged in.
#[derive(Debug)]
pub(super) struct Logins {
    rules: Option<Arc<Rules>>,
    users: HashMap<PeerId, (User, Instant)>,
}

impl Logins {
    pub(super) fn new(rules: Option<Arc<Rules>>) -> Self {
        Logins { rules, users: HashMap::default() }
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
        self.users.insert(client, (user, now + LOGIN_DURATION));
        Ok(())
    }

    pub(super) fn access(&self, now: Instant, client: PeerId, permission: Permission) -> Result<Access, ServerError> {
        match (&self.rules, self.users.get(&client)) {
            (None, _) => Ok(Access::Unlimited),
            _ if permission == Permission::Admin => Ok(Access::Unlimited),
            (Some(rules), Some((user, until))) if *until > now => Ok(Access::User(Arc::clone(rules), Arc::clone(user))),
            _ => Err(ServerError::Elsewhere { reason: "this client is not logged in".into() }),
        }
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.users.retain(|_, (_, until)| *until > now);
    }
}
