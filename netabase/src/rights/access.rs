//! The rules of an application, and what they allow one user.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use libp2p::PeerId;

use super::login::{Bearer, LoggedIn, LoginError, LoginRule};
use super::removal_order::Scene;
use super::scope_limits::ScopeLimits;
use super::scope_rule::ScopeRule;
use super::write_rule::{RuleRecords, WriteRule};
use crate::collections::HashMap;
use crate::command::{Login, OwnerId};
use crate::error::Error;
use crate::eventual::{Rights, ScopeAccess, UserRights};
use crate::machine::{OpenTransaction, Settled};
use crate::schema::{Catalog, RecordId, RecordVtable};
use crate::storage::{Rows, View};

/// The user whom a token identifies. Its type belongs to the application.
pub(crate) type User = Arc<dyn Any + Send + Sync>;
type Name = Box<dyn Fn(&User) -> Option<Vec<u8>> + Send + Sync>;
type ReadRule = Box<dyn Fn(&User, &[u8]) -> bool + Send + Sync>;

/// The rules of an application, for stored values.
pub(crate) struct Rules {
    pub(crate) log_in: LoginRule,
    /// Returns the same bytes for all tokens of a user. `None` if there is no such name.
    pub(crate) name: Name,
    pub(crate) reads: HashMap<RecordId, ReadRule>,
    /// The names of the eventually consistent types whose rule in `reads` gets more than the key. The start refuses them.
    pub(crate) eventual_read_by_content: BTreeMap<RecordId, &'static str>,
    pub(crate) writes: HashMap<RecordId, WriteRule>,
    pub(crate) scopes: Option<ScopeRule>,
    pub(crate) scope_limits: ScopeLimits,
    /// The types in which no rule reads what a migration step writes.
    pub(crate) served_during_migrations: BTreeSet<RecordId>,
}

impl Rules {
    /// Fails if the rules contradict each other or the schema.
    pub(crate) fn check(&self) -> Result<(), Error> {
        let checked = self.scopes.as_ref().map_or(Ok(()), |rule| rule.check(|record| self.reads.contains_key(&record)));
        checked
            .and_then(|()| self.check_eventual_reads())
            .map_err(|reason| Error::Configuration { option: "client_rules", reason })
    }

    /// A node that lacks Ada's page lets Bob create one with its key. The merged page has Bob as its owner, and Ada's text.
    fn check_eventual_reads(&self) -> Result<(), String> {
        let Some(name) = self.eventual_read_by_content.values().next() else { return Ok(()) };
        Err(format!(
            "`{name}` is eventually consistent, so the records that two users create under one key merge, and `allow_reads` \
             would show one of them the content of the other: put the owner into the key, and use `allow_reads_by_key` or \
             `allow_scopes`"
        ))
    }

    /// Returns the rights of the user with this token.
    pub(crate) fn access(
        self: &Arc<Self>,
        token: &str,
        client: Option<PeerId>,
        catalog: &Catalog,
        agreed: AgreedView,
    ) -> Result<Access, LoginError> {
        let bearer = Arc::new(Bearer::new(Arc::clone(self), catalog.clone(), agreed, token, client));
        Ok(Access::of(&bearer, bearer.log_in()?))
    }

    pub(super) fn login_reads(&self) -> bool {
        matches!(self.log_in, LoginRule::Reading { .. })
    }

    /// Fails while migration steps may still fill this type. Otherwise returns the round after which its changes are complete.
    pub(super) fn check_settled(&self, catalog: &Catalog, rows: &dyn Rows, record: RecordId) -> Result<u64, Error> {
        if self.served_during_migrations.contains(&record) {
            return Ok(0);
        }
        match Settled::of(catalog, rows, record)? {
            Settled::InRound(round) => Ok(round),
            Settled::NotYet => {
                let name = catalog.record(record).map_or("", |vtable| vtable.name);
                Err(Error::MigrationPending { record: name.to_owned() })
            }
        }
    }
}

impl fmt::Debug for Rules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rules").field("reads", &self.reads.len()).field("writes", &self.writes.len()).finish()
    }
}

/// The rights of one client, or of one caller over HTTP, as of one login.
#[derive(Clone)]
pub(crate) struct Access(Option<Limited>);

#[derive(Clone)]
struct Limited {
    bearer: Arc<Bearer>,
    logged_in: Arc<LoggedIn>,
}

/// Returns the newest view of the agreed records, which rules read.
pub(crate) type AgreedView = Arc<dyn Fn() -> Result<View, Error> + Send + Sync>;

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_unlimited() { "Unlimited" } else { "User" })
    }
}

impl Access {
    /// For nodes and admins, and in a cluster without rules.
    pub(crate) const UNLIMITED: Access = Access(None);

    fn of(bearer: &Arc<Bearer>, logged_in: Arc<LoggedIn>) -> Access {
        Access(Some(Limited { bearer: Arc::clone(bearer), logged_in }))
    }

    fn limits(&self) -> Option<(&Bearer, &User)> {
        self.0.as_ref().map(|limited| (&*limited.bearer, &limited.logged_in.user))
    }

    /// Checks the same token again, which may have expired.
    pub(crate) fn renewed(&self) -> Result<Access, LoginError> {
        let Some(Limited { bearer, .. }) = &self.0 else { return Ok(Access::UNLIMITED) };
        Ok(Access::of(bearer, bearer.log_in()?))
    }

    /// Returns the rights according to the newest agreed records. Call it after taking the rows that they filter.
    pub(crate) fn current(&self) -> Result<Access, Error> {
        match &self.0 {
            Some(Limited { bearer, .. }) if self.login_reads() => {
                Ok(Access::of(bearer, bearer.current().map_err(LoginError::into_error)?))
            }
            _ => Ok(self.clone()),
        }
    }

    /// Returns whether the user depends on agreed records.
    pub(crate) fn login_reads(&self) -> bool {
        self.0.as_ref().is_some_and(|limited| limited.bearer.rules.login_reads())
    }

    /// Returns whether records of this type can be newer than the agreed records that the login has read.
    pub(crate) fn needs_majority_for(&self, vtable: &RecordVtable) -> bool {
        vtable.eventual && self.login_reads()
    }

    /// Makes the commit of a transaction depend on the records that the login has read.
    pub(super) fn bind(&self, transaction: &mut OpenTransaction) {
        if let Some(limited) = &self.0 {
            transaction.set_conditions(Arc::clone(&limited.logged_in.reads));
        }
    }

    /// Returns the rights after each change of the user since `earlier`. `None` if there were too many.
    pub(super) fn changes_since(&self, earlier: &Access) -> Option<Vec<Access>> {
        let (Some(Limited { bearer, logged_in }), Some(earlier)) = (&self.0, &earlier.0) else {
            return Some(Vec::new());
        };
        if !Arc::ptr_eq(bearer, &earlier.bearer) {
            let has_changed = bearer.differ(&earlier.logged_in.user, &logged_in.user);
            return Some(Vec::from_iter(has_changed.then(|| self.clone())));
        }

        let users = logged_in.users_since(&earlier.logged_in)?.iter().cloned();
        Some(users.map(|user| Access::of(bearer, Arc::new(LoggedIn::new(user, logged_in.login)))).collect())
    }

    pub(crate) fn is_unlimited(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn login(&self) -> Option<Login> {
        self.0.as_ref().map(|limited| limited.logged_in.login)
    }

    pub(crate) fn user(&self) -> Option<OwnerId> {
        self.login().map(|login| login.user)
    }

    /// Returns the user, if the rules give all its tokens one name.
    pub(crate) fn named_user(&self) -> Option<OwnerId> {
        self.login().filter(|login| login.user != login.token).map(|login| login.user)
    }

    pub(crate) fn scope_limits(&self) -> Option<ScopeLimits> {
        self.0.as_ref().map(|limited| limited.bearer.rules.scope_limits)
    }

    /// See [`Rules::check_settled`].
    pub(super) fn check_settled(&self, rows: &dyn Rows, record: RecordId) -> Result<u64, Error> {
        self.limits().map_or(Ok(0), |(bearer, _)| bearer.rules.check_settled(&bearer.catalog, rows, record))
    }

    /// Fails while the write rule for an upload could read an unsettled type. It would refuse the upload for good.
    pub(crate) fn check_uploads_settled(&self) -> Result<(), Error> {
        let Some((Bearer { catalog, agreed, .. }, _)) = self.limits() else { return Ok(()) };
        if catalog.records().any(|(record, vtable)| vtable.scope.is_some() && self.write_rule_reads(record)) {
            let view = agreed()?;
            for (record, _) in catalog.records().filter(|(_, vtable)| !vtable.retired) {
                self.check_settled(&view, record)?;
            }
        }
        Ok(())
    }

    /// To a user, a record that the rules hide does not exist.
    pub(crate) fn shown(&self, record: RecordId, value: Option<Bytes>) -> Option<Bytes> {
        value.filter(|value| self.may_read(record, value))
    }

    pub(super) fn may_read(&self, record: RecordId, value: &[u8]) -> bool {
        let Some((Bearer { rules, .. }, user)) = self.limits() else { return true };
        match self.scoped_type(record) {
            Some(vtable) => {
                vtable.stored_rows(value).is_ok_and(|(_, rows)| self.has(ScopeAccess::Read, vtable, &rows.key))
            }
            None => rules.reads.get(&record).is_some_and(|rule| allows(record, || rule(user, value))),
        }
    }

    /// Returns the rights in a scope, or why they are unknown.
    pub(crate) fn in_scope(&self, scope: &[u8]) -> Result<ScopeAccess, String> {
        let Some((Bearer { rules, agreed: view, .. }, user)) = self.limits() else { return Ok(ScopeAccess::Write) };
        let rule =
            rules.scopes.as_ref().ok_or("the nodes have no rule for scopes: call `ClientRules::allow_scopes`")?;
        rule.access(user, scope, || Ok(RuleRecords::View(view()?).settled_for(self)))
    }

    /// Returns a record type if the rule for scopes decides about it.
    pub(crate) fn scoped_type(&self, record: RecordId) -> Option<&'static RecordVtable> {
        self.0.as_ref()?.bearer.rules.scopes.as_ref()?.records.get(&record).copied()
    }

    fn has(&self, needed: ScopeAccess, vtable: &RecordVtable, key: &[u8]) -> bool {
        vtable.scope_of(key).is_some_and(|scope| self.in_scope(scope).is_ok_and(|access| access >= needed))
    }

    pub(crate) fn may_write_any(&self, record: RecordId) -> bool {
        self.0.as_ref().is_none_or(|limited| limited.bearer.rules.writes.contains_key(&record))
    }

    /// Returns whether the rules give users any access to an agreed type.
    pub(crate) fn may_use(&self, record: RecordId) -> bool {
        self.may_write_any(record)
            || self.0.as_ref().is_some_and(|limited| limited.bearer.rules.reads.contains_key(&record))
    }

    /// Returns whether the write rule of a record type reads agreed records.
    pub(crate) fn write_rule_reads(&self, record: RecordId) -> bool {
        self.0
            .as_ref()
            .is_some_and(|limited| matches!(limited.bearer.rules.writes.get(&record), Some(WriteRule::Reading(_))))
    }

    /// Asks the write rule. It reads agreed records through `seen`, or else from the newest view.
    pub(super) fn ask_write_rule(
        &self,
        seen: Option<&mut OpenTransaction>,
        scene: Option<&Arc<Scene>>,
        record: RecordId,
        before: Option<&[u8]>,
        after: Option<&[u8]>,
    ) -> bool {
        let Some((Bearer { rules, agreed: view, .. }, user)) = self.limits() else { return true };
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
        let ask = |records: RuleRecords| {
            allows(record, || rule(user, before, after, records.within(scene).settled_for(self)).unwrap_or_else(deny))
        };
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
        (self.0.as_ref()?.bearer.agreed)().ok().map(|view| view.applied())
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
        self.ask_write_rule(None, None, record, before, after)
    }
}

fn allows(record: RecordId, rule: impl FnOnce() -> bool) -> bool {
    catch_unwind(AssertUnwindSafe(rule)).unwrap_or_else(|_| {
        tracing::error!(?record, "a rule for clients panicked, so the access is denied");
        false
    })
}
