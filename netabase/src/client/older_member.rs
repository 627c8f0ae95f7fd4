//! Queries at a member whose program lacks this client's version of a record type, and so cannot convert records to it.
//!
//! | The index in the member's version | The client |
//! | --- | --- |
//! | has the same keys | uses the member's name for it |
//! | may have other keys | compares the keys of all records (`key_check`), and uses the index while they are equal |
//! | has other keys | reads all records, and selects among them |
//! | does not exist | fails with `IndexNotReady` |

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use super::connection::CurrentMember;
use super::failure::RequestFailure;
use super::key_check::KeyCheck;
use super::shared::Shared;
use crate::cluster::client_message::{NewestVersion, Request, ServerError, Watch};
use crate::error::{Error, Result};
use crate::event::Start;
use crate::schema::{After, Condition, IndexId, KeyChange, Plan, RecordId, RecordVtable, Selector};
use crate::storage::not_in_index;
use crate::sync::lock;

/// The most records that a client reads for one query, to select among them itself.
pub(super) const SCANNED_RECORDS_MAX: usize = 250_000;

/// What a client has found out about the versions of its members.
#[derive(Default)]
pub(super) struct OlderMembers {
    /// The newest version of each record type, at the last member that was asked for it.
    versions: Mutex<BTreeMap<RecordId, (CurrentMember, u8)>>,
    key_checks: Mutex<BTreeMap<(RecordId, u8), Arc<KeyCheck>>>,
}

impl Shared {
    /// Returns the plan that this member needs instead of the one in the request, if any.
    pub(super) async fn plan_for(
        &self,
        member: CurrentMember,
        request: &Request,
    ) -> Result<Option<Plan>, RequestFailure> {
        let Some(plan) = request.plan() else { return Ok(None) };

        let mut translated = None;
        if let Some((ours, _)) = self.newer_than_stored(plan) {
            // Boxed, so that the future of every request stays small.
            let for_member = Box::pin(self.translate_if_older(member, request, plan, ours)).await;
            // The cluster may have switched meanwhile. Every member then reads the plan as it is.
            if self.newer_than_stored(plan).is_some() {
                translated = for_member?;
            }
        }

        if plan.conditions.iter().any(Condition::crosses_reference) {
            self.translate_targets(&mut translated.get_or_insert_with(|| plan.clone()).conditions);
        }
        Ok(translated)
    }

    /// States the conditions at the other end of each reference in the stored version, if their indexes have the same keys there.
    fn translate_targets(&self, conditions: &mut [Condition]) {
        for condition in conditions {
            let (reference, target) = match condition {
                Condition::Refers(_, target) => (None, target),
                Condition::ReferredBy(reference, target, _) => (Some(reference), target),
                Condition::Not(inner) => {
                    self.translate_targets(inner);
                    continue;
                }
                _ => continue,
            };
            self.translate_targets(&mut target.conditions);

            let all = target.record.map(|record| Plan { version: target.version, ..Plan::all(record) });
            let Some((ours, stored)) = all.and_then(|all| self.newer_than_stored(&all)) else { continue };
            let mut indexes =
                Condition::leaves(&target.conditions).into_iter().flatten().chain(reference.as_deref().copied());
            if indexes.all(|id| ours.counterpart(id, stored).is_some_and(|it| it.change == KeyChange::None)) {
                reference.into_iter().for_each(|id| *id = earlier_id(*id, ours, stored));
                target.conditions = earlier_conditions(&target.conditions, ours, stored);
                target.version = Some(stored);
            }
        }
    }

    /// Returns the record type, if a plan has failed only because the member's index has other keys.
    pub(super) fn scannable(&self, plan: &Plan, error: &Error) -> Option<&'static RecordVtable> {
        let (ours, stored) = self.newer_than_stored(plan).filter(|_| matches!(error, Error::IndexNotReady { .. }))?;
        plan.index.is_none_or(|index| ours.counterpart(index, stored).is_some()).then_some(ours)
    }

    /// Returns whether a `From` or a new declaration lies between the stored keys and those of the plan.
    pub(super) fn may_change_keys(&self, plan: &Plan) -> bool {
        let Some((ours, stored)) = self.newer_than_stored(plan) else { return false };
        plan.indexes().filter_map(|index| ours.counterpart(index, stored)).any(|it| it.change != KeyChange::None)
    }

    /// Returns the record type and the version in which the member stores it, if the plan has a later version.
    fn newer_than_stored(&self, plan: &Plan) -> Option<(&'static RecordVtable, u8)> {
        let ours = self.catalog().record(plan.record).filter(|ours| ours.before.is_some())?;
        let stored = self.stored_version(plan.record)?;
        (stored < plan.version?).then_some((ours, stored))
    }

    /// Returns whether plans for this record type may rest on an earlier answer of a member.
    pub(super) fn has_asked_for_version(&self, record: RecordId) -> bool {
        lock(&self.older_members().versions).get(&record).is_some()
    }

    /// Returns `None` if the member has this client's version.
    async fn translate_if_older(
        &self,
        member: CurrentMember,
        request: &Request,
        plan: &Plan,
        ours: &'static RecordVtable,
    ) -> Result<Option<Plan>, RequestFailure> {
        let for_version = |version| async move {
            if version >= ours.version {
                return Ok(None);
            }
            self.translate(member, request, plan, ours, version).await.map(Some)
        };

        let known = lock(&self.older_members().versions).get(&plan.record).copied();
        if let Some((_, version)) = known.filter(|(asked, _)| *asked == member) {
            match for_version(version).await {
                // The member may have restarted with a newer program, too quickly for this client to leave it.
                Err(RequestFailure::ServerError(ServerError::IndexNotReady { .. })) => {}
                translated => return translated,
            }
        }

        let version = self.ask_unchanged(member, NewestVersion { record: plan.record }, self.timeout()).await?;
        lock(&self.older_members().versions).insert(plan.record, (member, version));
        for_version(version).await
    }

    async fn translate(
        &self,
        member: CurrentMember,
        request: &Request,
        plan: &Plan,
        ours: &'static RecordVtable,
        version: u8,
    ) -> Result<Plan, RequestFailure> {
        let mut compared = None;
        for id in plan.indexes() {
            let is_usable = match ours.counterpart(id, version).map(|counterpart| counterpart.change) {
                Some(KeyChange::None) => true,
                // Any later write may have other keys. So the watch gets all changes, and filters them.
                _ if matches!(request, Request::Watch(Watch { start: Start::Now | Start::At(_), .. })) => {
                    return Ok(Plan::all(plan.record));
                }
                Some(KeyChange::Possible) => {
                    if compared.is_none() {
                        let check = self.key_check(plan.record, ours, version);
                        compared = Some(check.catch_up(self, member).await?);
                    }
                    // Without a record, nothing shows that the keys of a transaction's own writes are equal.
                    let needs_records = matches!(request, Request::StepPage(_));
                    compared.as_ref().is_some_and(|it| !it.changed.contains(&id) && (it.has_records || !needs_records))
                }
                Some(KeyChange::Declared) | None => false,
            };
            if !is_usable {
                let index = ours.index_or_filter(id).map_or("?", |index| index.name).to_owned();
                let record = ours.name.to_owned();
                return Err(RequestFailure::ServerError(ServerError::IndexNotReady { record, index }));
            }
        }

        let conditions = earlier_conditions(&plan.conditions, ours, version);
        let mut earlier = Plan { conditions, version: Some(version), ..plan.clone() };
        earlier.fields_mut().for_each(|id| *id = earlier_id(*id, ours, version));
        Ok(earlier)
    }

    fn key_check(&self, record: RecordId, ours: &'static RecordVtable, version: u8) -> Arc<KeyCheck> {
        let new = || Arc::new(KeyCheck::new(record, ours, version));
        Arc::clone(lock(&self.older_members().key_checks).entry((record, version)).or_insert_with(new))
    }
}

fn earlier_id(id: IndexId, ours: &RecordVtable, version: u8) -> IndexId {
    ours.counterpart(id, version).map_or(id, |counterpart| counterpart.id())
}

fn earlier_conditions(conditions: &[Condition], ours: &RecordVtable, version: u8) -> Vec<Condition> {
    let earlier = |condition: &Condition| match condition {
        Condition::Has(index, bounds) => Condition::Has(index.map(|id| earlier_id(id, ours, version)), bounds.clone()),
        Condition::In(index, ranges) => Condition::In(index.map(|id| earlier_id(id, ours, version)), ranges.clone()),
        Condition::Refers(id, target) => Condition::Refers(earlier_id(*id, ours, version), target.clone()),
        Condition::Phrase(id, phrase) => Condition::Phrase(earlier_id(*id, ours, version), phrase.clone()),
        Condition::ReferredBy(..) | Condition::Refused(_) => condition.clone(),
        Condition::Not(conditions) => Condition::Not(earlier_conditions(conditions, ours, version)),
        Condition::Layout(id, _) => match ours.counterpart(*id, version) {
            Some(counterpart) => Condition::Layout(counterpart.id(), (counterpart.index.form)().layout()),
            None => condition.clone(),
        },
    };
    conditions.iter().map(earlier).collect()
}

/// Runs a plan on all values of its record type.
pub(super) fn select_among(values: Vec<Bytes>, plan: &Plan, vtable: &RecordVtable) -> Result<Vec<Bytes>> {
    let selector = Selector::new(plan, vtable)?;
    let mut start = match &plan.after {
        Some(after) if plan.sorted_by().is_none() => Some((Vec::new(), after.key().to_vec())),
        Some(After::Row { index_key, key }) => Some((index_key.clone(), key.clone())),
        Some(After::Key(_)) | None => None,
    };

    let mut selected = Vec::new();
    for value in values {
        let key = selector.key_of(&value)?;
        if start.is_none() && plan.after.as_ref().is_some_and(|after| after.key() == key) {
            start = selector.counted_row(&value)?.map(|index_key| (index_key, key.clone()));
        }
        if let Some(index_key) = selector.position(&key, &value)? {
            selected.push(((index_key, key), value));
        }
    }

    if plan.after.is_some() {
        let start = start.ok_or_else(|| not_in_index(vtable))?;
        selected.retain(|(position, _)| if plan.reverse { *position < start } else { *position > start });
    }
    selected.sort_unstable_by(|(one, _), (other, _)| if plan.reverse { other.cmp(one) } else { one.cmp(other) });
    Ok(selected.into_iter().map(|(_, value)| value).skip(plan.offset).take(plan.limit.unwrap_or(usize::MAX)).collect())
}
