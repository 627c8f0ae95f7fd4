//! The rule of an application that says what a user may do in a scope.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::access::User;
use super::write_rule::RuleRecords;
use crate::error::{Error, Result};
use crate::eventual::ScopeAccess;
use crate::schema::{RecordId, RecordVtable, ScopeVtable};

/// Gets the encoded scope, and the agreed records.
type Rule = Box<dyn Fn(&User, &[u8], RuleRecords) -> Result<ScopeAccess> + Send + Sync>;

pub(crate) struct ScopeRule {
    /// The type of the scopes that the rule takes.
    pub(crate) scope: ScopeVtable,
    /// The record types with a scope.
    pub(crate) records: BTreeMap<RecordId, &'static RecordVtable>,
    pub(crate) rule: Rule,
}

impl ScopeRule {
    /// Fails if the rule does not fit the record types, or if one of them has a rule for reads, too.
    pub(super) fn check(&self, has_read_rule: impl Fn(RecordId) -> bool) -> Result<(), String> {
        let scope = self.records.values().find_map(|vtable| vtable.scope);
        let scope = scope.ok_or("`allow_scopes` needs a record type with `#[netabase(key, scope)]`: add one")?;
        scope.check_same(&self.scope).map_err(|reason| format!("{reason}: change the type in `allow_scopes`"))?;
        match self.records.iter().find(|(record, _)| has_read_rule(**record)) {
            Some((_, vtable)) => Err(format!(
                "a device gets every `{}` of its scopes, so a rule for reads cannot hide one: remove that rule",
                vtable.name
            )),
            None => Ok(()),
        }
    }

    /// Returns the rights of a user, or why they are unknown. The reason has nothing about records.
    pub(super) fn access(
        &self,
        user: &User,
        scope: &[u8],
        records: impl FnOnce() -> Result<RuleRecords>,
    ) -> Result<ScopeAccess, String> {
        match catch_unwind(AssertUnwindSafe(|| (self.rule)(user, scope, records()?))) {
            Ok(Ok(access)) => return Ok(access),
            Ok(Err(error @ Error::MigrationPending { .. })) => return Err(error.to_string()),
            Ok(Err(error)) => tracing::warn!(%error, "the rule for scopes failed, so the access is refused"),
            Err(_) => tracing::error!("the rule for scopes panicked, so the access is refused"),
        }
        Err("the rule for scopes has failed: see the log of the member".to_owned())
    }
}
