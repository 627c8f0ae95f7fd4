//! The outcome of an action: `apply` decides it, identically on every node, and records it in the session.

use serde::{Deserialize, Serialize};

use super::{LossOfChanges, RESULTS_MIB_MAX, Write};
use crate::error::Overload;
use crate::receipt::Receipt;
use crate::schema::{IndexId, RecordId};
use crate::{Error, schema::Catalog};

/// Recorded under the session and the number, and returned again if the command is repeated.
pub type Outcome = Result<Applied, Refusal>;

/// The write was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(u64, Found)", into = "(u64, Found)")]
pub struct Applied {
    /// The round in which it was applied.
    pub round: u64,
    /// Whether there was a record with the same key before. For a transaction, this refers to its only write.
    pub existed: bool,
    /// The result of [`Action::TakeNumber`](super::Action::TakeNumber), how many eventual records a step has removed, the
    /// bits for [`of_write`](Self::of_write), or the `StampChange` of a write with merged fields.
    pub number: Option<u64>,
    /// Whether this is the recorded outcome of an earlier command. Set only for a request id with a [`Call`](super::Call).
    pub is_repetition: bool,
}

impl Applied {
    pub fn new(round: u64, existed: bool) -> Applied {
        Applied { round, existed, number: None, is_repetition: false }
    }

    /// Returns the outcome of the write at this position in a bulk transaction.
    pub fn of_write(self, position: usize) -> Applied {
        let bit = Applied::bit_of_write(position);
        Applied::new(self.round, self.number.is_some_and(|existed| existed & bit != 0))
    }

    /// Returns the bit of `number` that is set if the record of that write existed.
    pub(crate) fn bit_of_write(position: usize) -> u64 {
        u32::try_from(position).ok().and_then(|position| 1_u64.checked_shl(position)).unwrap_or(0)
    }
}

impl From<Applied> for Receipt {
    fn from(applied: Applied) -> Self {
        Receipt::new(applied.round, applied.existed, applied.is_repetition)
    }
}

/// The rest of an [`Applied`] in rows and messages. The first two variants have the bytes of a `bool`, as at protocol level 1.
#[derive(Serialize, Deserialize)]
enum Found {
    Nothing,
    Record,
    Number(u64),
    Repetition { existed: bool },
    RecordAndNumber(u64),
}

impl From<Applied> for (u64, Found) {
    fn from(Applied { round, existed, number, is_repetition }: Applied) -> Self {
        if is_repetition {
            return (round, Found::Repetition { existed });
        }
        if existed {
            return (round, number.map_or(Found::Record, Found::RecordAndNumber));
        }
        (round, number.map_or(Found::Nothing, Found::Number))
    }
}

impl From<(u64, Found)> for Applied {
    fn from((round, found): (u64, Found)) -> Self {
        match found {
            Found::Nothing => Applied::new(round, false),
            Found::Record => Applied::new(round, true),
            Found::Number(number) => Applied { number: Some(number), ..Applied::new(round, false) },
            Found::RecordAndNumber(number) => Applied { number: Some(number), ..Applied::new(round, true) },
            Found::Repetition { existed } => Applied { is_repetition: true, ..Applied::new(round, existed) },
        }
    }
}

/// The write was refused and is never applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// Another record has the same key in a unique index.
    UniqueViolation { record: RecordId, index: IndexId },
    /// An insert found a record with the same key.
    AlreadyExists { record: RecordId },
    /// The schema in use has no record type with this id.
    UnknownRecord { record: RecordId },
    /// The value of the write, or the stored value that it would replace, cannot be decoded.
    Undecodable { record: RecordId, reason: String },
    /// The value has a later version than the active one.
    NotActive { record: RecordId, active: u8 },
    /// The value has an earlier version than any stored row may have.
    Outdated { record: RecordId, version: u8, active: u8 },
    /// A record or range that the transaction had read has changed.
    Conflict,
    /// The roster does not allow this change.
    MembershipChange(MembershipRefusal),
    /// The rules for clients forbid the write. The member that got it decides this, not the log.
    NotAllowed { record: RecordId },
    /// The record refers to one that does not exist.
    MissingReference { record: RecordId, index: IndexId },
    /// A record of this type refers to one that would be removed, and does not cascade.
    StillReferenced { record: RecordId, index: IndexId },
    /// The removal would take too many records with it. Those of this type should be removed first.
    CascadeTooLarge { record: RecordId, index: IndexId },
    /// A large removal has marked a record of this write. The submitter sends it again. From protocol level 3 on.
    Locked,
    /// A transaction needs some rounds without writes to this record type. The submitter sends it again. From protocol level 3 on.
    Held,
    /// With what the member of a client has added, the command exceeds a log entry. That member decides this. From protocol level 3 on.
    TooLarge { record: RecordId, bytes_max: u64 },
    /// The request id was used with another token, and the rules cannot tell whether by this user. From protocol level 4 on.
    OtherToken,
    /// The request id was used for another call. From protocol level 5 on. From level 7 on, only if that call was refused, and for
    /// a group.
    OtherCall,
    /// The write would have to wait for a step that has failed. Its key and reason are not for clients. From protocol level 5 on.
    MigrationFailed { step: String },
    /// A copy of eventually consistent records refuses the write. From protocol level 7 on.
    WouldLose { record: RecordId, loss: LossOfChanges },
    /// The check of the app refuses the value. A member or a copy decides this, not the log. From protocol level 6 on.
    CheckFailed { record: RecordId, reason: String },
    /// Another call under the request id has succeeded. From protocol level 7 on.
    ReusedId { first: Applied },
    /// The owner of a new request id has no space for its result. From protocol level 7 on.
    RequestsFull,
}

/// Why a membership change was refused. The roster is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MembershipRefusal {
    /// The invite was never issued, was revoked, or was discarded because of many later ones.
    UnknownInvite,
    /// Another member has used the invite, or the member that used it was removed.
    UsedInvite,
    /// There is no such member.
    NotAMember,
    /// The cluster would have no voter left.
    LastVoter,
    /// The cluster has the maximum number of members of this kind.
    TooMany,
    /// The member was removed, and needs an invite to join again.
    Departed,
    /// From protocol level 4 on.
    TooManySharedInvites,
}

/// The most bytes of a recorded reason, which is replicated state.
const REASON_BYTES_MAX: usize = 200;

/// Truncates a reason to the recorded length.
pub fn truncate_reason(mut reason: String) -> String {
    if reason.len() > REASON_BYTES_MAX {
        let end = (0..=REASON_BYTES_MAX).rev().find(|at| reason.is_char_boundary(*at));
        reason.truncate(end.unwrap_or(0));
    }
    reason
}

impl Refusal {
    pub fn undecodable(record: RecordId, reason: String) -> Self {
        Refusal::Undecodable { record, reason: truncate_reason(reason) }
    }

    /// Returns the refusal of a put or an insert by the check of this program.
    pub fn of_check(write: &Write, catalog: &Catalog) -> Option<Self> {
        let (Write::Put { record, value } | Write::Insert { record, value }) = write else { return None };
        let reason = catalog.record(*record)?.failed_check(value)?;
        Some(Refusal::CheckFailed { record: *record, reason })
    }

    /// Returns the error for the caller of the write.
    pub fn into_error(self, catalog: &Catalog) -> Error {
        let name =
            |record: RecordId| catalog.record(record).map_or_else(|| format!("{record:?}"), |r| r.name.to_owned());
        let index_name = |record: RecordId, index: IndexId| {
            let known = catalog.record(record).and_then(|vtable| vtable.newest_with_index(index)?.index(index));
            known.map_or_else(|| "(added by a newer program)".to_owned(), |index| index.name.to_owned())
        };
        match self {
            Refusal::UniqueViolation { record, index } => {
                Error::UniqueViolation { record: name(record), index: index_name(record, index) }
            }
            Refusal::MissingReference { record, index } => {
                Error::MissingReference { record: name(record), index: index_name(record, index) }
            }
            Refusal::StillReferenced { record, index } => {
                Error::StillReferenced { record: name(record), index: index_name(record, index) }
            }
            Refusal::CascadeTooLarge { record, index } => {
                Error::CascadeTooLarge { record: name(record), index: index_name(record, index) }
            }
            Refusal::Outdated { record, version, active } => Error::SchemaMismatch {
                ours: format!("`{}` version {version}", name(record)),
                theirs: format!("`{}` version {active}, which is in use; update this program", name(record)),
            },
            Refusal::AlreadyExists { record } => Error::AlreadyExists { record: name(record) },
            Refusal::UnknownRecord { record } => Error::UpgradePending { record: name(record), active: None },
            Refusal::NotActive { record, active } => {
                Error::UpgradePending { record: name(record), active: Some(active) }
            }
            Refusal::Undecodable { record, reason } => Error::Codec { record: name(record), reason },
            Refusal::CheckFailed { record, reason } => Error::CheckFailed { record: name(record), reason },
            Refusal::Conflict | Refusal::Locked | Refusal::Held => Error::Conflict,
            Refusal::TooLarge { bytes_max, .. } => Error::TransactionTooLarge {
                reason: format!(
                    "with what the node adds, such as the fields that this program lacks, it exceeds {bytes_max} bytes: split it"
                ),
            },
            Refusal::OtherToken => Error::InvalidCall {
                call: "request_id",
                reason: "this id was used with another token: read whether your write has happened, and else take a new id. \
                         To recognise a new token, nodes need `ClientRules::name_users`".to_owned(),
            },
            Refusal::OtherCall => Error::InvalidCall {
                call: "request_id",
                reason: "an earlier call under this id was refused, and this one differs from it. Neither has happened: take a new \
                         id for each write".to_owned(),
            },
            Refusal::ReusedId { first } => {
                Error::RequestIdReused { first: Applied { is_repetition: true, ..first }.into() }
            }
            Refusal::RequestsFull => Error::Overloaded { cause: Overload::RequestIds, limit: RESULTS_MIB_MAX },
            Refusal::MigrationFailed { step } => Error::MigrationFailed {
                step,
                key: None,
                reason: "this write must follow it, and so was refused. `netabase doctor` or `status().migrations` of a node \
                         names the cause".to_owned(),
            },
            Refusal::WouldLose { record, loss } => {
                Error::InvalidCall { call: loss.call(), reason: format!("this `{}` was not stored, since {loss}", name(record)) }
            }
            Refusal::MembershipChange(refusal) => refusal.into_error(),
            Refusal::NotAllowed { record } => Error::NotAuthorized {
                reason: format!("the rules of the cluster do not allow this client to write this `{}`", name(record)).into(),
            },
        }
    }

    /// Removes the text of the reason, which may differ between programs.
    pub(crate) fn clear_reason(&mut self) {
        if let Refusal::Undecodable { reason, .. } = self {
            reason.clear();
        }
    }

    /// Returns the size with which the reason is counted, which is the same on every node.
    pub(crate) fn reason_bytes(&self) -> usize {
        match self {
            // Not the real length: the text may come from a user's `Deserialize` and differ between programs.
            Refusal::Undecodable { .. } => REASON_BYTES_MAX,
            Refusal::MigrationFailed { step } => step.len(),
            _ => 0,
        }
    }
}

impl MembershipRefusal {
    /// Returns the error for the caller that requested the change.
    pub fn into_error(self) -> Error {
        let invite = |reason: &str| Error::InvalidInvite { reason: reason.to_owned() };
        let call = |call: &'static str, reason: &str| Error::InvalidCall { call, reason: reason.to_owned() };
        match self {
            MembershipRefusal::UnknownInvite => {
                invite("the cluster does not know it, since it was revoked or never issued: request a new one")
            }
            MembershipRefusal::UsedInvite => {
                invite("it was used already, and each invite admits one member only: request a new one")
            }
            MembershipRefusal::TooManySharedInvites => call(
                "shared_invite",
                "the cluster has 256 valid shared invites: give the same one to all clients, create one for each with `invite`, or revoke one",
            ),
            MembershipRefusal::Departed => Error::Removed,
            MembershipRefusal::NotAMember => call("remove_member", "no member of the cluster has this id"),
            MembershipRefusal::LastVoter => call(
                "remove_member",
                "it is the only voter: invite another voter first, or shut the node down to end the cluster",
            ),
            MembershipRefusal::TooMany => {
                call("invite", "the cluster has the maximum number of members of this kind: remove one first")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_is_truncated_between_characters() {
        let Refusal::Undecodable { reason, .. } = Refusal::undecodable(RecordId(1), "€".repeat(100)) else {
            panic!("unexpected refusal")
        };
        assert_eq!(reason, "€".repeat(66));
    }
}
