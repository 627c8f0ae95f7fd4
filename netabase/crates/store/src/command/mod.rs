//! The commands on which a cluster can agree, and their encoding.
//!
//! ```text
//! handle --Command--> [EncodedCommand] --BatchBuilder--> body --EntryIds--> Entry --consensus--> machine
//! ```
//! The sender of a command encodes it once. The leader copies the bytes of its own and of forwarded commands into the
//! body of an entry, without encoding them again.

mod outcome;
mod prepare;
mod write;

#[cfg(feature = "client")]
mod batch;
#[cfg(feature = "client")]
#[expect(clippy::module_inception, reason = "the module of the command type itself")]
mod command;
#[cfg(feature = "client")]
mod conversion;
#[cfg(feature = "client")]
mod encoded;
#[cfg(feature = "client")]
mod entry;
#[cfg(feature = "client")]
mod membership;
#[cfg(feature = "client")]
mod numbers;
#[cfg(feature = "client")]
mod removal;
#[cfg(feature = "client")]
mod transaction;
#[cfg(feature = "client")]
mod wire;

pub(crate) use outcome::{Applied, Outcome, Refusal, truncate_reason};
pub(crate) use prepare::{CheckedRecord, Claim, PrepareCommand, PrepareStep};
pub(crate) use write::{RECORD_BYTES_CEILING, RequestId, Write};

#[cfg(feature = "client")]
pub(crate) use self::{
    batch::{BATCH_BYTES, Batch, BatchBuilder, COMMANDS_MAX, entry_bytes_max, single_command_body_bytes},
    command::{Action, Command, SessionId},
    conversion::{Conversion, ConvertedValue},
    encoded::EncodedCommand,
    entry::{Entry, EntryId, EntryIds},
    membership::{
        ADDRESS_BYTES_MAX, ADDRESSES_MAX, InviteHash, MemberId, MemberRole, MembershipChange, Seal, VOTERS_MAX,
        VoteLogId,
    },
    numbers::{NumbersCommand, NumbersStep},
    outcome::MembershipRefusal,
    removal::{RemovalCommand, RemovalStep},
    transaction::{
        Digest, HIDDEN_ROWS_MAX, IdempotentRequest, RANGE_ROWS_MAX, RangeRead, Read, Transaction, VALUE_BYTES_MAX,
    },
};

/// The type and the key of one record.
pub(crate) type RecordKey = (crate::schema::RecordId, bytes::Bytes);
