//! One pass of the check: converts records on trial, and counts those that violate the new version. It runs the user's code.

use std::ops::Bound;

use bytes::Bytes;

use crate::Error;
use crate::batch_size::batch_size;
use crate::collections::HashMap;
use crate::command::{CheckedRecord, Claim, PrepareStep, truncate_reason};
use crate::machine::claims::{Clash, clash};
use crate::machine::write_rules::WriteRules;
use crate::schema::{IndexId, RecordId, RecordVtable, ValueVersion, expiry_key};
use crate::storage::layout::{self, UpgradeRow};
use crate::storage::{Cause, RisingType, Rows, RowsExt, UpgradePlan, View, Violations, as_slice};

/// How many records one step reads, and for how many it has a result. Most records need none.
const STEP_READS: usize = 4_096;
const STEP_RESULTS: usize = 256;
/// With the claims of one more record, a step still fits into the smallest log entry.
const STEP_BYTES: usize = 128 << 10;
const CLAIM_BYTES_MAX: usize = 768 << 10;
const FURTHER_REASONS_MAX: usize = 9;
/// What an index row takes besides its two keys.
const INDEX_ROW_BYTES: usize = 8;

pub(super) struct Pass {
    /// Whether it reads all records, and not only the unchecked ones.
    reads_all: bool,
    /// The record types whose duplicates and missing references are left to migration steps.
    migrated: Vec<RecordId>,
    /// The round after which it has begun.
    pub(super) round: u64,
    /// The position of the record type in the plan.
    position: usize,
    /// The keys of the rows of that type that are left. Its end is fixed, so that steady inserts cannot prolong the pass.
    rest: Option<(Bound<Bytes>, Bytes)>,
    /// The number of records that it has read.
    pub(super) reads: usize,
    pub(super) findings: Findings,
}

/// What a pass has found out about the records.
#[derive(Clone, Debug, Default)]
pub(in crate::machine) struct Findings {
    pub(in crate::machine) violations: Vec<Violations>,
    /// The key, the cause and the remedy for some violations besides the first one, each with its type.
    pub(in crate::machine) further_reasons: Vec<String>,
    /// About how much the conversion adds to the rows.
    pub(in crate::machine) growth_bytes: u64,
}

impl Findings {
    fn add(&mut self, violation: Violations, rust_name: &str) {
        if !self.violations.is_empty() && self.further_reasons.len() < FURTHER_REASONS_MAX {
            self.further_reasons.push(format!("`{rust_name}`: {}", violation.reason));
        }
        match self.violations.last_mut().filter(|known| known.name == violation.name) {
            Some(known) => known.records += 1,
            None => self.violations.push(violation),
        }
    }
}

impl Pass {
    pub(super) fn new(view: &View, reads_all: bool, migrated: Vec<RecordId>) -> Pass {
        Pass {
            reads_all,
            migrated,
            round: view.applied(),
            position: 0,
            rest: None,
            reads: 0,
            findings: Findings::default(),
        }
    }

    /// Returns `None` at the end.
    pub(super) fn next(
        &mut self,
        view: &View,
        rules: &WriteRules,
        plan: &UpgradePlan,
        record_bytes_max: usize,
    ) -> Result<Option<PrepareStep>, Error> {
        while let Some(rising) = plan.rising.get(self.position) {
            if let Some(vtable) = rules.vtable(rising.record) {
                let mut step = Step::new(view, rules, rising, vtable, record_bytes_max);
                let records = self.check_next(&mut step)?;
                self.findings.growth_bytes += step.growth_bytes;
                if let Some(records) = records {
                    return Ok(Some(PrepareStep::Checked { record: rising.record, round: view.applied(), records }));
                }
            }
            self.position += 1;
        }
        Ok(None)
    }

    /// Returns `None` if no record of this type is left.
    fn check_next(&mut self, step: &mut Step<'_>) -> Result<Option<Vec<CheckedRecord>>, Error> {
        let view = step.view;
        let record = step.rising.record;
        let prefix =
            if self.reads_all { layout::record_key(record, &[]) } else { UpgradeRow::Unchecked.key(record, &[]) };
        let (lower, last) = match self.rest.take() {
            Some(rest) => rest,
            None => match view.scan(Bound::Included(&prefix), as_slice(&layout::successor(&prefix)), true)?.next() {
                Some(row) => (Bound::Included(prefix.clone()), row?.0),
                None => return Ok(None),
            },
        };

        let mut records = Vec::new();
        let mut bytes = 0;
        for row in view.scan(as_slice(&lower), Bound::Included(&last), false)?.take(batch_size(STEP_READS)) {
            let (row_key, _) = row?;
            let key = row_key.slice(prefix.len()..);
            self.rest = Some((Bound::Excluded(row_key), last.clone()));
            self.reads += 1;

            let claims = match step.check(&key)? {
                Checked::Valid(claims) => Some(claims),
                Checked::Violates(violation) if self.migrated.contains(&record) && violation.can_step_correct() => {
                    Some(step.possible_claims(&key)?)
                }
                Checked::Violates(violation) => {
                    self.findings.add(violation, step.rules.rust_name(record));
                    None
                }
            };
            if self.reads_all && claims.as_ref().is_some_and(Vec::is_empty) {
                continue;
            }
            bytes += key.len() + claims.as_deref().map_or(0, claim_bytes);
            records.push(CheckedRecord { key, claims });
            if records.len() == STEP_RESULTS || bytes >= STEP_BYTES {
                break;
            }
        }
        Ok(self.rest.is_some().then_some(records))
    }
}

/// Returns about how much the conversion of a record type to its newest version adds to these rows. Runs the user's code.
pub fn conversion_growth(view: &View, rules: &WriteRules, vtable: &RecordVtable) -> Result<u64, Error> {
    let record = RecordId::named(vtable.name);
    let rising = RisingType { record, version: vtable.version, constraints: Vec::new() };
    let mut step = Step::new(view, rules, &rising, vtable, usize::MAX);
    for row in view.scan_prefix(&layout::record_prefix(record))? {
        let (_, value) = layout::split_record_value(&row?.1).unwrap_or_default();
        // A record that cannot be converted stays as it is.
        let _ = step.claims(&value);
    }
    Ok(step.growth_bytes)
}

fn claim_bytes(claims: &[Claim]) -> usize {
    claims.iter().map(|(_, index_key)| size_of::<u128>() + index_key.len()).sum()
}

pub(super) enum Checked {
    Valid(Vec<Claim>),
    Violates(Violations),
}

pub(super) struct Step<'s> {
    view: &'s View,
    rules: &'s WriteRules,
    rising: &'s RisingType,
    vtable: &'s RecordVtable,
    record_bytes_max: usize,
    /// The unique claims of this step, which the view lacks, each with the key of its record.
    taken: HashMap<Claim, Bytes>,
    ignores_stored_claims: bool,
    growth_bytes: u64,
}

impl<'s> Step<'s> {
    pub(super) fn new(
        view: &'s View,
        rules: &'s WriteRules,
        rising: &'s RisingType,
        vtable: &'s RecordVtable,
        record_bytes_max: usize,
    ) -> Self {
        let taken = HashMap::default();
        Step { view, rules, rising, vtable, record_bytes_max, taken, ignores_stored_claims: false, growth_bytes: 0 }
    }

    /// For a step that reads all records. The stored claims may then be those of another upgrade.
    pub(super) fn ignoring_stored_claims(self) -> Self {
        Step { ignores_stored_claims: true, ..self }
    }

    pub(super) fn check(&mut self, key: &Bytes) -> Result<Checked, Error> {
        let record = self.rising.record;
        let Some((_, value)) = self.view.record(record, self.vtable, key)? else {
            return self.claims_of_expired(key).map(Checked::Valid);
        };
        let claims = match self.claims(&value) {
            Ok(claims) => claims,
            Err(reason) => {
                return self.violation(key, None, self.rules.unconvertible(record, key, truncate_reason(reason)));
            }
        };

        for claim @ (index, index_key) in &claims {
            let clash = match self.taken.get(claim) {
                Some(holder) => Clash::Taken(holder.clone()),
                None => match clash(self.view, self.rising, key, claim)? {
                    Some(Clash::Taken(_)) if self.ignores_stored_claims => continue,
                    Some(clash) => clash,
                    None => continue,
                },
            };
            let name = self.vtable.newest_with_index(*index).and_then(|it| it.index(*index)).map_or("?", |it| it.name);
            return match clash {
                Clash::Taken(holder) => {
                    let reason = self.rules.duplicate(record, [&holder, key], name);
                    self.violation(key, Some(layout::record_key(record, &holder)), reason)
                }
                Clash::Orphan(target) => {
                    let mut reason = self.rules.orphan(record, key, name, (target, index_key));
                    if self.view.versions_of(target)?.is_none() {
                        reason.push_str(
                            ". That type is new, so only a step can store such a record before the upgrade ends (`Migrations::seed`)",
                        );
                    }
                    self.violation(key, Some(layout::record_key(target, index_key)), reason)
                }
            };
        }

        self.take(key, &claims);
        Ok(Checked::Valid(claims))
    }

    fn take(&mut self, key: &Bytes, claims: &[Claim]) {
        let is_unique = |(index, _): &&Claim| self.rising.constraints.iter().any(|it| it.unique && it.index == *index);
        self.taken.extend(claims.iter().filter(is_unique).map(|claim| (claim.clone(), key.clone())));
    }

    /// Returns the claims of a violating record that clash with nothing.
    fn possible_claims(&mut self, key: &Bytes) -> Result<Vec<Claim>, Error> {
        let Some((_, value)) = self.view.stored(self.rising.record, key)? else { return Ok(Vec::new()) };
        let mut possible = Vec::new();
        for claim in self.claims(&value).unwrap_or_default() {
            if !self.taken.contains_key(&claim) && clash(self.view, self.rising, key, &claim)?.is_none() {
                possible.push(claim);
            }
        }
        self.take(key, &possible);
        Ok(possible)
    }

    /// An expired record is removed, and never converted. It claims its old expiry time, so that no new `ttl` brings it back.
    fn claims_of_expired(&self, key: &[u8]) -> Result<Vec<Claim>, Error> {
        let stored = self.view.stored(self.rising.record, key)?.filter(|_| self.rising.changes_ttl());
        let expires_at_ms = stored.and_then(|(_, value)| self.vtable.expires_at_ms(&value));
        Ok(Vec::from_iter(expires_at_ms.map(|at_ms| (IndexId::expiry(), Bytes::copy_from_slice(&expiry_key(at_ms))))))
    }

    fn claims(&mut self, value: &[u8]) -> Result<Vec<Claim>, String> {
        let converted = self.rules.convert(self.rising.record, self.rising.version, value)?;
        if converted.len() > self.record_bytes_max {
            return Err(format!(
                "it would take {} bytes, and `Limits::record_bytes_max` is {}",
                converted.len(),
                self.record_bytes_max
            ));
        }

        let (version, rows) = self.vtable.stored_rows(&converted)?;
        let old = ValueVersion::of(value).number().and_then(|number| self.vtable.at(number));
        self.growth_bytes += converted.len().saturating_sub(value.len()) as u64;

        let mut claims = Vec::new();
        for (index, index_keys) in version.indexes.iter().map(|it| IndexId::named(it.name)).zip(rows.index_keys) {
            if old.is_some_and(|old| old.index(index).is_none()) {
                let row_bytes = index_keys.iter().map(|index_key| index_key.len() + rows.key.len() + INDEX_ROW_BYTES);
                self.growth_bytes += row_bytes.sum::<usize>() as u64;
            }
            if self.rising.constraints.iter().any(|constraint| constraint.index == index) {
                claims.extend(index_keys.into_iter().map(|index_key| (index, index_key.into())));
            }
        }
        if claim_bytes(&claims) > CLAIM_BYTES_MAX {
            return Err(format!("its new unique values and references exceed {} KiB", CLAIM_BYTES_MAX >> 10));
        }
        Ok(claims)
    }

    /// `other` is the row key of the second record that causes it.
    fn violation(&self, key: &[u8], other: Option<Bytes>, reason: String) -> Result<Checked, Error> {
        let row_keys = other.into_iter().chain([layout::record_key(self.rising.record, key)]);
        let causes = row_keys.map(|row_key| Cause::of(self.view, row_key)).collect::<Result<_, _>>()?;
        Ok(Checked::Violates(Violations { name: self.vtable.name.to_owned(), records: 1, reason, causes }))
    }
}
