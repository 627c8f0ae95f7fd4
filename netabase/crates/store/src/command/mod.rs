//! The commands on which a cluster can agree, and their encoding.
//!
//! ```text
//! handle --Command--> [EncodedCommand] --BatchBuilder--> body --EntryIds--> Entry --consensus--> machine
//! ```
//! The sender of a command encodes it once. The leader copies the bytes of its own and of forwarded commands into the
//! body of an entry, without encoding them again.

mod loss;
mod outcome;
mod prepare;
mod write;

mod batch;
mod call;
#[expect(clippy::module_inception, reason = "the module of the command type itself")]
mod command;
mod computed;
mod conversion;
mod encoded;
mod entry;
mod membership;
mod migration;
mod numbers;
mod owner;
mod removal;
mod request;
mod transaction;
mod turn;
mod wire;

pub use self::batch::{
    BATCH_BYTES, Batch, BatchBuilder, COMMANDS_MAX, entry_bytes_max, owned_entry_bytes_max, single_command_body_bytes,
};
pub use self::call::{Call, CallHashes, CallKind, Fingerprint};
pub use self::command::{Action, Command, ErasureStep, NODE_NUMBER_MIN, SessionId};
pub use self::computed::Computed;
pub use self::conversion::{Conversion, ConvertedValue};
pub use self::encoded::EncodedCommand;
pub use self::entry::{Entry, EntryId, EntryIds};
pub use self::loss::LossOfChanges;
pub use self::membership::{
    ADDRESS_BYTES_MAX, ADDRESSES_MAX, InviteHash, KEPT_CLIENTS_MAX, KeptClient, MemberId, MemberRole, MembershipChange,
    Seal, VOTERS_MAX, VoteLogId,
};
pub use self::migration::{BatchEnd, MigrationChange, MigrationCommand, NoteKind, StepPosition, StepWrite};
pub use self::numbers::{NumbersCommand, NumbersStep};
pub use self::outcome::{Applied, MembershipRefusal, Outcome, Refusal, truncate_reason};
pub use self::owner::{Login, OwnerId, RequestOwner, UserTag};
pub use self::prepare::{PrepareCommand, PrepareStep};
pub use self::removal::{RemovalCommand, RemovalStep};
pub use self::request::{GroupedRequest, IdempotentRequest, RequestsStep, VALUE_BYTES_MAX, WriteRequest};
pub use self::transaction::{Digest, RangeRead, Read, Transaction};
pub use self::turn::TurnRequest;
pub use self::write::{RECORD_BYTES_CEILING, RequestId, Write};

pub(crate) use self::computed::ComputedWrite;
pub(crate) use self::prepare::{CheckedRecord, Claim};
pub(crate) use self::request::RESULTS_MIB_MAX;
pub(crate) use self::transaction::HIDDEN_ROWS_MAX;
pub use self::transaction::RANGE_ROWS_MAX;

/// The type and the key of one record.
pub type RecordKey = (crate::schema::RecordId, bytes::Bytes);
