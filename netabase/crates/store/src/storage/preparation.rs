//! The state of a schema upgrade, from its first check until all records are converted. `machine::prepare` writes it, and queries
//! read it to name the record that prevents a new index.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::engine::StoreError;
use super::layout::{self, UpgradeRow};
use super::view::Rows;
use crate::Error;
use crate::schema::{IndexId, RecordId, codec};

/// The first byte of the row. No row with the versions of a record type begins with it.
const MARKER: u8 = 0;
/// The first byte of the row of a failed step.
const FAILED_STEP_VERSION: u8 = 1;

/// What an upgrade changes. This is plain data, so the old program can read it, too.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradePlan {
    pub(crate) rising: Vec<RisingType>,
    pub retired: Vec<RecordId>,
}

impl UpgradePlan {
    pub fn is_empty(&self) -> bool {
        self.rising.is_empty() && self.retired.is_empty()
    }

    pub(crate) fn rising(&self, record: RecordId) -> Option<&RisingType> {
        self.rising.iter().find(|rising| rising.record == record)
    }
}

/// A record type that is new, or gets a new version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RisingType {
    pub(crate) record: RecordId,
    pub(crate) version: u8,
    /// Those of the new version that the stored index rows do not enforce already.
    pub(crate) constraints: Vec<Constraint>,
}

impl RisingType {
    pub(crate) fn changes_ttl(&self) -> bool {
        self.constraints.iter().any(|constraint| constraint.index == IndexId::expiry())
    }
}

/// An index that is unique, refers to other records, or has the expiry times.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Constraint {
    pub(crate) index: IndexId,
    pub(crate) unique: bool,
    pub(crate) target: Option<RecordId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpgradePhase {
    Checking,
    /// Puts to the rising types wait, so that the check catches up with them.
    Frozen,
    Switched,
    /// The rows of the check are being removed.
    Dropping,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preparation {
    /// Identifies the check of one leader. The next one starts over, since its program may convert in another way.
    pub run: u64,
    pub plan: UpgradePlan,
    pub phase: UpgradePhase,
    /// The last round whose writes `violations` covers. `None` before the first complete check.
    pub checked_round: Option<u64>,
    pub violations: Vec<Violations>,
    /// The round in which an operator last asked for a check.
    pub requested_round: u64,
    /// Whether an operator has ended the trial. A violation takes that back.
    pub is_approved: bool,
    /// Set if the last report was that of a failed rehearsal, from protocol level 6 on. `violations` then describes it, too.
    /// It has a row of its own, since the stores of earlier releases lack it.
    #[serde(skip)]
    pub failed_step: Option<StepFailure>,
}

/// Why a migration step cannot continue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepFailure {
    pub step: String,
    /// The type that `key` belongs to, or else the source of the step.
    pub record: RecordId,
    pub key: Option<String>,
    pub reason: String,
}

impl StepFailure {
    /// Returns the error after the switch.
    pub fn to_error(&self) -> Error {
        self.with_remedy("No retired value was erased, and a corrected program continues there")
    }

    /// Returns the error of a rehearsal.
    pub fn to_refusal(&self) -> Error {
        self.with_remedy(
            "This was a rehearsal, and has changed no record: correct the step, or correct the data with the previous program",
        )
    }

    pub(crate) fn encode(&self) -> Bytes {
        codec::encode(&(FAILED_STEP_VERSION, self)).expect("plain data always encodes").into()
    }

    pub(crate) fn decode(row: &[u8]) -> Result<StepFailure, Error> {
        match codec::decode(row) {
            Ok((FAILED_STEP_VERSION, failure)) => Ok(failure),
            _ => Err(invalid_state()),
        }
    }

    fn with_remedy(&self, remedy: &str) -> Error {
        let reason = format!("{}. {remedy}", self.reason);
        Error::MigrationFailed { step: self.step.clone(), key: self.key.clone(), reason }
    }
}

/// The records of one type that prevent the switch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violations {
    /// The stored name of the type.
    pub name: String,
    pub records: u64,
    /// The key, the cause and the remedy for the first one.
    pub reason: String,
    /// The records that cause the first one.
    pub(crate) causes: Vec<Cause>,
}

/// A record as the check has seen it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cause {
    row_key: Bytes,
    /// The round of its last write. `None` if it was missing.
    round: Option<u64>,
}

impl Cause {
    pub(crate) fn of(rows: &(impl Rows + ?Sized), row_key: Bytes) -> Result<Cause, Error> {
        let round = rows.get(&row_key)?.as_ref().and_then(layout::split_record_value).map(|(round, _)| round);
        Ok(Cause { row_key, round })
    }
}

impl Violations {
    /// A violation without a second record is one of the conversion. No step could read that record.
    pub(crate) fn can_step_correct(&self) -> bool {
        self.causes.len() > 1
    }

    /// Returns `false` once a write may have corrected the first one.
    pub(crate) fn still_hold(&self, rows: &(impl Rows + ?Sized)) -> Result<bool, Error> {
        for cause in &self.causes {
            if Cause::of(rows, cause.row_key.clone())? != *cause {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub fn to_error(&self) -> Error {
        self.with_remedy(". A cluster then continues by itself, and a trial when you finish it")
    }

    pub(crate) fn with_remedy(&self, remedy: &str) -> Error {
        Error::ConversionStuck {
            record: self.name.clone(),
            records: self.records,
            reason: self.reason.clone() + remedy,
        }
    }
}

impl Preparation {
    /// Whether the old versions are still in use, and writes must be checked.
    pub fn is_checking(&self) -> bool {
        matches!(self.phase, UpgradePhase::Checking | UpgradePhase::Frozen)
    }

    /// Returns why the last report has refused the switch.
    pub fn refusal(&self) -> Option<Error> {
        let of_step = self.failed_step.as_ref().map(StepFailure::to_refusal);
        of_step.or_else(|| self.violations.first().map(Violations::to_error))
    }

    pub(super) fn load(rows: &(impl Rows + ?Sized)) -> Result<Option<Preparation>, Error> {
        rows.get(&layout::preparation_key())?.map(|row| Preparation::decode(&row)).transpose()
    }

    /// Returns the version to which a record type has switched, if its records have other expiry times in it.
    pub(super) fn version_with_new_ttl(&self, record: RecordId) -> Option<u8> {
        let rising = self.plan.rising(record).filter(|_| self.phase == UpgradePhase::Switched)?;
        rising.changes_ttl().then_some(rising.version)
    }

    /// Fails if a record prevents the pending upgrade.
    pub fn check_not_stuck(rows: &(impl Rows + ?Sized)) -> Result<(), Error> {
        let Some(preparation) = Preparation::load(rows)? else { return Ok(()) };
        for violations in preparation.violations {
            if violations.still_hold(rows)? {
                return Err(violations.to_error());
            }
        }
        Ok(())
    }

    pub fn encode(&self) -> Bytes {
        codec::encode(&(MARKER, self)).expect("plain data always encodes").into()
    }

    pub fn decode(row: &[u8]) -> Result<Preparation, Error> {
        match codec::decode(row) {
            Ok((MARKER, preparation)) => Ok(preparation),
            _ => Err(invalid_state()),
        }
    }
}

fn invalid_state() -> Error {
    StoreError::Damaged("the state of the schema upgrade is invalid".to_owned()).into_error()
}

/// Returns the index and the index key of each claim of a record.
pub(super) fn claims_of(
    rows: &(impl Rows + ?Sized),
    record: RecordId,
    key: &[u8],
) -> Result<Vec<(IndexId, Bytes)>, Error> {
    rows.get(&UpgradeRow::Claims.key(record, key))?.map_or(Ok(Vec::new()), |row| decode_claims(&row))
}

pub(crate) fn decode_claims(row: &[u8]) -> Result<Vec<(IndexId, Bytes)>, Error> {
    codec::decode(row).map_err(|_| StoreError::Damaged("the claims of a record are invalid".to_owned()).into_error())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixture of the failed step.
    #[test]
    fn a_stored_failure_of_a_rehearsal_stays_valid() {
        let row = [1, 1, b's', 7, 1, 1, b'k', 1, b'r'];
        let failure = StepFailure { step: "s".into(), record: RecordId(7), key: Some("k".into()), reason: "r".into() };
        assert_eq!(StepFailure::decode(&row).unwrap(), failure);
        assert_eq!(failure.encode(), row[..]);
    }
}
