//! Turns a token into a user. If the login function reads records, this keeps the user as new as those records.
//!
//! ```text
//! take rows ─▶ are the reads of the login unchanged? ─ yes ─▶ the same user ──┬─▶ the rules filter the rows
//!                                                    └ no ──▶ log in again ───┘
//! ```
//! Invariants:
//! - The rows come first. So if they have a record from after the end of a membership, the login sees that end. Nothing depends on
//!   a timer or on a notification, which a snapshot would skip.
//! - Eventually consistent rows can overtake the log. So after taking them, a member first catches up with a majority.
//! - The reads of the login are conditions of each agreed write.
//! - A failure is neither a refusal nor a user without rights. The request fails, and its sender repeats it.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};

use libp2p::PeerId;

use super::access::{AgreedView, Rules, User};
use super::write_rule::RuleRecords;
use crate::command::{Login, OwnerId, RangeRead, Read};
use crate::error::{Cause, Error, Result};
use crate::machine::{OpenTransaction, are_unchanged};
use crate::schema::Catalog;
use crate::storage::{Rows, RowsExt, View};
use crate::sync::lock;

/// A watch that has missed more changes of its user reports a lag without a comparison.
const RECENT_USERS_MAX: usize = 8;

type PlainLogin = Box<dyn Fn(&str) -> Option<User> + Send + Sync>;
type ReadingLogin = Box<dyn Fn(&str, RuleRecords) -> Result<Option<User>> + Send + Sync>;

pub(crate) enum LoginRule {
    Plain(PlainLogin),
    Reading { log_in: ReadingLogin, are_equal: fn(&User, &User) -> bool },
}

#[derive(Debug)]
pub(crate) enum LoginError {
    Refused,
    /// The function has read records first. This member may lack one that was just written, such as a new account.
    RefusedAfterReads,
    Failed(Error),
}

impl From<Error> for LoginError {
    fn from(error: Error) -> Self {
        LoginError::Failed(error)
    }
}

impl LoginError {
    pub(crate) fn into_error(self) -> Error {
        match self {
            LoginError::Failed(error) => error,
            _ => Error::NotAuthorized { reason: Cause::LoginRefused.into() },
        }
    }
}

/// The result of one call of the login function.
pub(super) struct LoggedIn {
    pub(super) user: User,
    pub(super) login: Login,
    pub(super) reads: Arc<[Read]>,
    /// How often the user of this token has changed, and the last results of those changes.
    changes: usize,
    recent_users: Vec<User>,
}

impl LoggedIn {
    pub(super) fn new(user: User, login: Login) -> LoggedIn {
        LoggedIn { user, login, reads: Arc::default(), changes: 0, recent_users: Vec::new() }
    }

    /// Returns the users that the same bearer has had after an earlier login. `None` if they are too many.
    pub(super) fn users_since(&self, earlier: &LoggedIn) -> Option<&[User]> {
        let first = self.recent_users.len().checked_sub(self.changes.saturating_sub(earlier.changes))?;
        self.recent_users.get(first..)
    }
}

/// One token of one client or HTTP request. All of its calls share the last login.
pub(super) struct Bearer {
    pub(super) rules: Arc<Rules>,
    pub(super) catalog: Catalog,
    pub(super) agreed: AgreedView,
    token: String,
    client: Option<PeerId>,
    /// Only for a login that reads. Views are taken under this lock, so an older login never replaces a newer one.
    last: Mutex<Option<LastLogin>>,
}

struct LastLogin {
    logged_in: Arc<LoggedIn>,
    /// The last round in which its reads were unchanged.
    round: u64,
}

impl Bearer {
    pub(super) fn new(
        rules: Arc<Rules>,
        catalog: Catalog,
        agreed: AgreedView,
        token: &str,
        client: Option<PeerId>,
    ) -> Bearer {
        Bearer { rules, catalog, agreed, token: token.to_owned(), client, last: Mutex::default() }
    }

    /// Returns the login for the newest agreed records. Calls the function only if a record that it has read has changed.
    pub(super) fn current(&self) -> Result<Arc<LoggedIn>, LoginError> {
        if let Some(last) = &mut *lock(&self.last) {
            let view = (self.agreed)()?;
            if self.holds_in(&view, last)? {
                last.round = view.applied();
                return Ok(Arc::clone(&last.logged_in));
            }
        }
        self.log_in()
    }

    /// Calls the login function.
    pub(super) fn log_in(&self) -> Result<Arc<LoggedIn>, LoginError> {
        match &self.rules.log_in {
            LoginRule::Plain(log_in) => self.log_in_plainly(log_in),
            LoginRule::Reading { log_in, .. } => self.log_in_with_records(log_in),
        }
    }

    /// The users of a plain login cannot be compared, and count as equal.
    pub(super) fn differ(&self, one: &User, other: &User) -> bool {
        matches!(self.rules.log_in, LoginRule::Reading { are_equal, .. } if !are_equal(one, other))
    }

    fn log_in_plainly(&self, log_in: &PlainLogin) -> Result<Arc<LoggedIn>, LoginError> {
        let call = || log_in(&self.token).map(|user| self.named(user));
        let logged_in = catch_unwind(AssertUnwindSafe(call)).unwrap_or_else(|_| {
            tracing::error!("the login function for clients panicked, so the login is refused");
            None
        });
        logged_in.map(Arc::new).ok_or(LoginError::Refused)
    }

    fn log_in_with_records(&self, log_in: &ReadingLogin) -> Result<Arc<LoggedIn>, LoginError> {
        let mut last = lock(&self.last);
        let view = (self.agreed)()?;
        let mut seen = OpenTransaction::new(view.clone());
        let result = RuleRecords::lend(&mut seen, view.clone(), |records| {
            catch_unwind(AssertUnwindSafe(|| log_in(&self.token, records).map(|user| user.map(|it| self.named(it)))))
        });

        let reads = seen.into_reads();
        self.check_settled(&view, &reads)?;
        let mut logged_in = match result {
            Ok(Ok(Some(logged_in))) => LoggedIn { reads: reads.into(), ..logged_in },
            Ok(Ok(None)) if reads.is_empty() => return Err(LoginError::Refused),
            Ok(Ok(None)) => return Err(LoginError::RefusedAfterReads),
            Ok(Err(error)) => return Err(failure(&error.to_string())),
            Err(_) => return Err(failure("it panicked")),
        };

        if let Some(LastLogin { logged_in: earlier, .. }) = &*last {
            self.note_change(earlier, &mut logged_in);
        }
        let logged_in = Arc::new(logged_in);
        *last = Some(LastLogin { logged_in: Arc::clone(&logged_in), round: view.applied() });
        Ok(logged_in)
    }

    fn note_change(&self, earlier: &LoggedIn, next: &mut LoggedIn) {
        next.changes = earlier.changes;
        next.recent_users.clone_from(&earlier.recent_users);
        if self.differ(&earlier.user, &next.user) {
            next.changes += 1;
            next.recent_users.push(Arc::clone(&next.user));
        }
        if next.recent_users.len() > RECENT_USERS_MAX {
            next.recent_users.remove(0);
        }
    }

    fn named(&self, user: User) -> LoggedIn {
        let token = OwnerId::of("token", self.token.as_bytes());
        let login = Login {
            user: (self.rules.name)(&user).map_or(token, |name| OwnerId::of("user", &name)),
            token,
            client: self.client.map_or(token, |client| OwnerId::of("client", &client.to_bytes())),
        };
        LoggedIn::new(user, login)
    }

    fn check_settled(&self, view: &View, reads: &[Read]) -> Result<()> {
        reads.iter().try_for_each(|read| self.rules.check_settled(&self.catalog, view, read.record()).map(drop))
    }

    /// Returns whether the login would read the same records in this view.
    fn holds_in(&self, view: &View, last: &LastLogin) -> Result<bool> {
        let reads = &*last.logged_in.reads;
        for read in reads {
            if self.may_have_expired(view, read)? {
                return Ok(false);
            }
        }
        if view.applied() == last.round {
            return Ok(true);
        }

        self.check_settled(view, reads)?;
        // Only the log can check the read of a whole type.
        let can_check = !reads.iter().any(|read| matches!(read, Read::WholeType { .. }));
        Ok(can_check && are_unchanged(view, reads, |record| self.catalog.record(record))?)
    }

    /// A record expires before any round removes it.
    fn may_have_expired(&self, view: &View, read: &Read) -> Result<bool> {
        let Some(vtable) = self.catalog.record(read.record()).filter(|vtable| vtable.expires()) else {
            return Ok(false);
        };
        Ok(match read {
            Read::Record { record, key, round } => *round != 0 && view.record(*record, vtable, key)?.is_none(),
            Read::Range(range) => {
                let now = RangeRead { hidden_by_ms: view.read_at_ms().unwrap_or(0), ..range.clone() };
                !are_unchanged(view, &[Read::Range(now)], |_| Some(vtable))?
            }
            Read::WholeType { .. } => true,
            Read::Hidden { .. } | Read::NextNumber { .. } => false,
        })
    }
}

/// The cause may name records that the caller may not read, so only the log gets it.
fn failure(cause: &str) -> LoginError {
    tracing::warn!(cause, "the login function for clients failed");
    LoginError::Failed(Error::Network { reason: Cause::LoginFailed.into() })
}
