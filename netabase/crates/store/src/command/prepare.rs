//! The steps that prepare a schema upgrade (`machine::prepare`). In a cluster, from protocol level 3 on.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::schema::{Fingerprint, IndexId, RecordId, StepDeclaration};
use crate::storage::{StepFailure, UpgradePlan, Violations};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrepareCommand {
    /// The step has no effect on another preparation.
    pub run: u64,
    pub step: PrepareStep,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PrepareStep {
    Begin(UpgradePlan),
    /// The results for some records of one type, as of this round.
    Checked {
        record: RecordId,
        round: u64,
        records: Vec<CheckedRecord>,
    },
    /// Returns some of the records whose target was removed to the unchecked ones.
    FindOrphans,
    /// The result of a check that has begun after this round.
    Report {
        round: u64,
        violations: Vec<Violations>,
    },
    /// An operator asks for a new report, and perhaps ends the trial.
    Request {
        approves: bool,
    },
    Freeze,
    /// Activates all new versions, unless a record is unchecked.
    Switch,
    /// Removes some rows of the check, and after the last one the preparation itself.
    Drop,
    /// Like `Switch`, but the unchecked records stay in their versions until they are corrected. Only the logs of 0.1.3 have it.
    SwitchDespiteViolations,
    /// Begins to drop a switched preparation. `Drop` does not: a deposed leader may have sent it before the switch.
    End,
    /// Like `Switch`, with the hash of the new versions. A node that defines them otherwise stops. From protocol level 4 on.
    SwitchTo(Fingerprint),
    /// Like `SwitchTo`, and begins these migration steps. From protocol level 5 on.
    SwitchWithSteps(Fingerprint, Vec<StepDeclaration>),
    /// Like `Report`, if a migration step has failed in the rehearsal. From protocol level 6 on.
    ReportFailure {
        round: u64,
        violations: Vec<Violations>,
        failure: StepFailure,
    },
}

impl PrepareStep {
    pub(crate) fn failure(&self) -> Option<&StepFailure> {
        match self {
            PrepareStep::ReportFailure { failure, .. } => Some(failure),
            _ => None,
        }
    }
}

/// A key that a record will have in an index with a new constraint.
pub(crate) type Claim = (IndexId, Bytes);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckedRecord {
    pub key: Bytes,
    /// `None` if the record violates the new version.
    pub claims: Option<Vec<Claim>>,
}
