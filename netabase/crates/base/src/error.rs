//! The public error type, with one variant for each case that a caller can handle differently.

mod handle_kind;
mod internal;
mod key_problem;
mod node_failure;
mod overload;
mod reason;
mod repair;

use std::error::Error as StdError;
use std::fmt;

pub use self::handle_kind::HandleKind;
pub use self::internal::{ErrorInternal, is_disk_full};
pub use self::key_problem::{KeyProblem, key_error};
pub use self::node_failure::NodeFailure;
pub use self::overload::Overload;
pub use self::reason::{Cause, Reason};
pub use self::repair::{REPAIR_EVENTUAL, damaged_directory, lost_log_advice, repair_advice, store_advice};
use crate::receipt::Receipt;

/// The result of a Netabase operation.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why an operation failed.
///
/// The message says what happened and what to do. Each variant says whether a write may have happened, and
/// [`Error::may_have_happened`] answers this in code.
///
/// Handle errors as follows:
///
/// - [`NoQuorum`](Error::NoQuorum), [`Overloaded`](Error::Overloaded) or [`Conflict`](Error::Conflict): nothing was
///   written, so retry later.
/// - [`Timeout`](Error::Timeout), [`ConnectionLost`](Error::ConnectionLost) or [`NotDurable`](Error::NotDurable): the
///   write may have happened. Read the record before you write it again, or name the call with `request_id` and repeat
///   it.
/// - [`UniqueViolation`](Error::UniqueViolation), [`AlreadyExists`](Error::AlreadyExists) or
///   [`Aborted`](Error::Aborted): nothing was written. Handle these cases in your program.
/// - Any other variant: follow the message. The program, its configuration or the machine needs a change.
///
/// ```
/// # use netabase::prelude::*;
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
/// # struct Account { #[netabase(key)] id: u64, #[netabase(unique)] email: String }
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> netabase::Result<()> {
/// # let directory = tempfile::tempdir().expect("a temporary directory");
/// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
/// # db.put_record(Account { id: 1, email: "ada@example.org".into() }).await?;
/// match db.put_record(Account { id: 2, email: "ada@example.org".into() }).await {
///     Ok(_) => println!("welcome"),
///     Err(Error::UniqueViolation { .. }) => println!("this address already has an account"),
///     Err(error) if error.may_have_happened() => println!("please check whether your account exists"),
///     Err(error) => return Err(error),
/// }
/// # db.shutdown().await
/// # }
/// ```
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// No majority of the voters has decided on the operation. Nothing was written. Usually too few of them can be reached.
    /// `Status::stalls` of a node names the cause.
    ///
    /// Members do not answer strangers. So a client also gets this if its invite was revoked while it was disconnected.
    #[error(
        "no quorum has confirmed the operation, so it did not happen: retry. If that lasts, `netabase doctor` or \
         `status().stalls` of a node names the cause; on a client, also check that it can reach a node, and that its invite \
         was not revoked. A handle from `stale()` reads without a quorum"
    )]
    NoQuorum,

    /// The outcome was not known in time. A write may have happened.
    #[error("the operation timed out, but a write may have happened: read the record before you write it again")]
    Timeout,

    /// The node or client stopped before the outcome was known, or a client lost its member during a write to an eventually
    /// consistent record. A write may have happened.
    #[error(
        "the node stopped or the connection to the cluster ended before the outcome was known, so a write may have \
         happened: read the record before you write it again. If the node has failed, `db.failure()` has the cause"
    )]
    ConnectionLost,

    /// Another record has the same value in a unique index. Nothing was written.
    #[error("another `{record}` already has this value of the unique index `{index}`")]
    UniqueViolation {
        /// The stored name of the record type.
        record: String,
        /// The name of the unique index.
        index: String,
    },

    /// `insert_record` or `restore_record` found a record with this key. Nothing was written.
    #[error(
        "the `{record}` with this key already exists: use another key to keep both, or `update_record` to change it. If its key is \
         generated, `create_record` stores a new one"
    )]
    AlreadyExists {
        /// The stored name of the record type.
        record: String,
    },

    /// The function of `#[netabase(check = …)]` has refused the record. Nothing was written.
    #[error("this `{record}` is not valid: {reason}")]
    CheckFailed {
        /// The stored name of the record type.
        record: String,
        /// The error of the function, up to 1,024 bytes.
        reason: String,
    },

    /// A field with `references` names a record that does not exist. Nothing was written.
    #[error("the `{index}` of this `{record}` refers to a record that does not exist: store that record first")]
    MissingReference {
        /// The stored name of the record type that was written.
        record: String,
        /// The name of the index on that field.
        index: String,
    },

    /// Another record refers to the one that was to be removed, without `cascade`. The record remains.
    #[error(
        "the `{index}` of one `{record}` still refers to a record that would be removed: change or remove that `{record}` first"
    )]
    StillReferenced {
        /// The stored name of the type of the other record.
        record: String,
        /// The name of the index on its field.
        index: String,
    },

    /// The cascades of a transaction exceed 256 records or 4 MiB, so nothing was written. Outside of transactions, a cascade can
    /// have any size. Records that lose a reference count, too, and may have 512 KiB.
    #[error(
        "the removal would concern more than 256 records, remove more than 4 MiB or change more than 512 KiB in one step, \
         among others through the `{index}` of `{record}`: remove the record outside of a transaction"
    )]
    CascadeTooLarge {
        /// The stored name of a record type that refers to the removed record.
        record: String,
        /// The name of the index on its field.
        index: String,
    },

    /// Each time the transaction ran, other writes changed what it had read. Nothing was written.
    /// Check that its closure writes through `tx` and not `db`.
    #[error(
        "other writes changed what the transaction read each time it ran, so it did not happen: read less in it, or \
         change the same records from fewer callers at a time"
    )]
    Conflict,

    /// The lease of a lock has expired, or the lock was released. Nothing was written.
    #[error("the lock `{name}` is no longer held: stop the work that needs it, and acquire it again")]
    LockLost {
        /// The name of the lock.
        name: String,
    },

    /// The closure of a transaction aborted it with [`Error::abort`]. Nothing was written. [`Error::aborted`] returns the reason.
    #[error("the transaction was aborted: {0}")]
    Aborted(#[source] Box<dyn StdError + Send + Sync>),

    /// The transaction wrote or read more than is allowed. Nothing was written. Split it.
    #[error("the transaction is too large and was not sent: {reason}")]
    TransactionTooLarge {
        /// The value that exceeds the limit, and the limit.
        reason: String,
    },

    /// The closure of a transaction exceeded its time limit in two runs in a row. Nothing was written.
    #[error(
        "the transaction took longer than its limit of {limit:?}, twice in a row, so it did not happen: do slow work \
         before the transaction, or split it"
    )]
    TransactionTooSlow {
        /// How long one run of the closure may take.
        limit: std::time::Duration,
    },

    /// `put_records` failed at a record. All earlier records were written. Some of the later ones may have been
    /// written, too.
    #[error(
        "record {index} of the batch failed, and {} {} written{}: {source}",
        counted(*applied, "record"),
        if *applied == 1 { "was" } else { "were" },
        shown_unknown(*unknown)
    )]
    Batch {
        /// The number of records that are known to be written.
        applied: u64,
        /// The position of the first failed record in the input, counted from 0.
        index: u64,
        /// The number of other records whose outcome is unknown: they may have been written.
        unknown: u64,
        /// Why this record failed.
        #[source]
        source: Box<Error>,
    },

    /// `update_records` has stopped. Its earlier steps stay.
    #[error(
        "the update has stopped{}, and {} {} changed{}: {source}",
        key.as_ref().map_or(String::new(), |key| format!(" at the key {key}")),
        counted(*changed, "record"),
        if *changed == 1 { "was" } else { "were" },
        shown_unknown(*unknown)
    )]
    UpdateFailed {
        /// The number of records that are known to be changed.
        changed: u64,
        /// The number of records that may have been changed, too.
        unknown: u64,
        /// The key of the record that was refused, if that is the cause.
        key: Option<String>,
        /// The cause.
        #[source]
        source: Box<Error>,
    },

    /// Too many operations are waiting, or there is no space for another request id. Nothing was done. Writes wait for a full queue
    /// instead of returning this error.
    #[error("{}", cause.message(*limit))]
    Overloaded {
        /// What is full.
        cause: Overload,
        /// Its capacity: operations for a queue, and MiB for request ids.
        limit: usize,
    },

    /// Another call under this request id has succeeded. This call has written nothing.
    #[error(
        "an earlier call under this request id has happened, and this one differs from it, so it was not made: take a new id for \
         each write. If this is a retry with fresh values, such as a time, do not write again, and give such calls a `fingerprint`"
    )]
    RequestIdReused {
        /// The receipt of the earlier call.
        first: Receipt,
    },

    /// The role of this client or the rules for clients forbid the call. Nothing was written. Check the invite and the token.
    #[error("not authorized: {reason}")]
    NotAuthorized {
        /// The node that refused, and its requirement.
        reason: Reason,
    },

    /// The invite is damaged, expired, revoked, already used by another node or client, or for another purpose. Get a new one.
    #[error("the invite cannot be used: {reason}")]
    InvalidInvite {
        /// The fault of the invite, and how to correct it.
        reason: String,
    },

    /// The schema of this program differs from that of the data directory, the backup or another node.
    #[error("{}", schema_mismatch(.ours, .theirs))]
    SchemaMismatch {
        /// The record types that differ, in this program: with the fields that differ, or with a fingerprint. A remedy may
        /// follow after a semicolon, or with one line for each step. An alternative may follow after an empty line.
        ours: String,
        /// The same for the other schema.
        theirs: String,
    },

    /// A stored value cannot be decoded, a new one cannot be encoded, or an old program cannot make this edit. Nothing was
    /// written. Check the type of the value and your `From`, or update that program.
    #[error("the `{record}` cannot be stored or read: {reason}")]
    Codec {
        /// The stored name of the record type.
        record: String,
        /// The message of the codec.
        reason: String,
    },

    /// The changes with which a watch should start are no longer kept.
    #[error(
        "changes before round {oldest} were discarded: start the watch at that round, or with the current records \
         (`with_current()`)"
    )]
    Compacted {
        /// The oldest round from which a watch can start.
        oldest: u64,
    },

    /// A watch was read too slowly: some of its changes were discarded before they were read. It continues with the
    /// oldest changes that are left.
    ///
    /// The watch of a client also returns this error if the client had to change its member, and the records have
    /// `consistency = "eventual"`. It continues with the newest changes at the other member.
    ///
    /// Under `ClientRules`, it also does so if a change of the token or of the rights shows or hides watched records.
    #[error("{}: re-read the watched records", shown_missed(*missed))]
    Lagged {
        /// The number of rounds whose changes were lost. 0 after a change of the member or of the rights of a client.
        missed: u64,
    },

    /// The record type, or this version of it, cannot be written yet: some member of the cluster cannot read it.
    /// Nothing was written.
    #[error(
        "`{record}` cannot be written{} yet, because its upgrade has not finished: start the new program on every member \
         (`status()` lists those that are missing, and records in the way), end a trial with `finish_upgrade`, then retry{}",
        shown_version(*active),
        if active.is_none() { ". If the nodes have retired this type, upgrade this program instead" } else { "" }
    )]
    UpgradePending {
        /// The stored name of the record type.
        record: String,
        /// The version that is written at the moment; `None` if the cluster does not have this record type yet, or has retired it.
        active: Option<u8>,
    },

    /// The index is new and not built yet, and this query cannot do without it.
    #[error(
        "the index `{index}` of `{record}` is not built yet: call `wait_for_index` first, or search without the index. \
         Before that, all nodes must run the new program, and a trial must end with `finish_upgrade`. A `Store` builds it when \
         it is opened again"
    )]
    IndexNotReady {
        /// The stored name of the record type.
        record: String,
        /// The name of the index.
        index: String,
    },

    /// An upgrade cannot finish or build its new index, because some records cannot be converted to the new version of their type.
    /// They can still be read, stored again and removed by their keys. A cluster then continues by itself, and a trial when you finish
    /// it. A `Store` and a single node refuse to start, and leave the records to the previous program.
    #[error("the upgrade of `{record}` cannot finish, because {records} of the records cannot be converted: {reason}")]
    ConversionStuck {
        /// The stored name of the record type.
        record: String,
        /// The number of records that cannot be converted.
        records: u64,
        /// The key of the first of them, the cause, and the remedy.
        reason: String,
    },

    /// A migration step has failed, or cannot run. Usually its rehearsal has failed, and nothing has changed. If it has failed after
    /// the switch, a cluster also refuses other writes to the types that the migration changes with this error, until it succeeds.
    #[error(
        "the migration step `{step}` has stopped{}: {reason}",
        key.as_ref().map_or_else(String::new, |key| format!(" at the key {key}"))
    )]
    MigrationFailed {
        /// The name of the step.
        step: String,
        /// The key of the record. `None` if no single record is the cause, and in the error of another write.
        key: Option<String>,
        /// The error of the closure or another cause, and the remedy.
        reason: String,
    },

    /// A user of `ClientRules` cannot use this record type until the migration steps have ended. Nothing was written.
    /// If that lasts, finish the rollout or the trial, or correct a failed step.
    #[error("the rules for clients cannot decide about `{record}` until the migration steps have ended: retry later")]
    MigrationPending {
        /// The stored name of the record type.
        record: String,
    },

    /// The record, with its key, is larger than the limit. Nothing was written.
    #[error(
        "the `{record}` takes {bytes} bytes, more than the limit of {bytes_max}: make it smaller, or raise \
         `Limits::record_bytes_max` on every node"
    )]
    RecordTooLarge {
        /// The stored name of the record type.
        record: String,
        /// The size of the record in bytes.
        bytes: usize,
        /// The limit in bytes.
        bytes_max: usize,
    },

    /// A method was called with an invalid argument, at a time when it cannot work, or on the wrong kind of handle. In the last
    /// case, the reason names the right kind. Nothing was written.
    #[error("`{call}` failed: {reason}")]
    InvalidCall {
        /// The name of the method.
        call: &'static str,
        /// The fault, and a valid alternative.
        reason: String,
    },

    /// An option is invalid. Nothing was written.
    #[error("the option `{option}` cannot be used: {reason}")]
    Configuration {
        /// The name of the option.
        option: &'static str,
        /// The fault, and a valid alternative.
        reason: String,
    },

    /// The data directory cannot be used: it is locked, damaged, or belongs to something else.
    #[error("the data directory cannot be used: {reason}")]
    DataDirectory {
        /// The fault, and how to correct it.
        reason: Reason,
    },

    /// The encryption key is missing, or does not fit a file or a backup. That is no damage, and
    /// no file was changed.
    #[error("the encryption key does not fit: {reason}")]
    EncryptionKey {
        /// The cause, for a program that asks its user for a password.
        problem: KeyProblem,
        /// The file, the cause and the remedy.
        reason: String,
    },

    /// The disk failed or is full. Nothing was written. Acknowledged records can still be read. See `netabase::docs::recovery`.
    #[error("storage failed: {reason}")]
    Storage {
        /// The cause, and how to continue.
        reason: String,
        /// The underlying error; `None` if there is none.
        #[source]
        source: Option<Box<dyn StdError + Send + Sync>>,
    },

    /// The disk failed while a write was fsynced: any write of a `Store`, or an eventually consistent one of a node or a copy. The
    /// write may have happened.
    #[error(
        "the disk failed during the write, which may have happened: reopen the store, and read the record before you \
         write it again: {source}"
    )]
    NotDurable {
        /// How the disk failed.
        #[source]
        source: Box<Error>,
    },

    /// The network cannot be used. Nothing was written.
    #[error("the network failed: {reason}")]
    Network {
        /// The failed operation, and how to continue.
        reason: Reason,
    },

    /// This node or client was removed from the cluster. It no longer votes, writes or receives records.
    #[error("this node or client was removed from the cluster: to return, ask a member for a new invite")]
    Removed,

    /// A majority of the voters holds other records than this node, or its records do not match their checksum. Its disk or
    /// memory must have changed some, so the node has stopped and its records can no longer be read.
    #[error(
        "the records of this node differed from their checksum or from those of a majority of the voters at round {round}, \
         so the node stopped: check its disk and memory, then start it with `rebuild({round})` to fetch all records again"
    )]
    Quarantined {
        /// The round at which the difference was detected. The damage itself may be older.
        round: u64,
    },

    /// This node belongs to another, running cluster. It had lost its data directory and founded a new cluster in the
    /// meantime, which has ended now.
    #[error(
        "this node is a member of cluster {cluster}, so the cluster that it had founded in the meantime has ended: \
         start the node again to rejoin; the records of the ended cluster are kept in `{aside}`"
    )]
    Superseded {
        /// The id of the cluster to which the node belongs.
        cluster: String,
        /// The directory to which the next start moves the records of the ended cluster.
        aside: String,
    },

    /// The node or client has been shut down. Nothing was written. Start or connect again.
    #[error("the node or client has been shut down")]
    ShutDown,
}

/// Shows the message, since programs print this if `main` returns the error.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

fn schema_mismatch(ours: &str, theirs: &str) -> String {
    let (ours, alternative) = ours.split_at(ours.rfind("\n\n").unwrap_or(ours.len()));
    let (ours, remedy) = match ours.split_once('\n') {
        Some((ours, steps)) => (ours, format!(":\n{steps}")),
        None => (ours, general_remedy(ours, theirs).to_owned()),
    };
    format!("the schemas differ (this program: {ours}, the stored data or the peer: {theirs}){remedy}{alternative}")
}

/// Returns the end of the message of [`Error::SchemaMismatch`]. It would contradict a remedy for the specific difference.
fn general_remedy(ours: &str, theirs: &str) -> &'static str {
    // The semicolon in `[u8; 4]` starts no remedy.
    let has_remedy = |text: &str| text.split("; ").skip(1).any(|rest| !rest.starts_with(char::is_numeric));
    if has_remedy(ours) || has_remedy(theirs) {
        return "";
    }
    ": use the program that wrote the data, or declare the change: `name` on a renamed struct, `since` on a new field, \
     `retyped` on a field with another type, `version` and `from` for the rest"
}

impl Error {
    /// Returns whether the write that returned this error may have happened.
    ///
    /// If `false`, it did not happen and never will. If `true`, its outcome is unknown: read the record before you
    /// write it again, or repeat the call under the same `request_id`.
    ///
    /// For [`Error::Batch`], the answer is about the whole batch: `false` means that none of its records was written.
    ///
    /// ```
    /// use netabase::Error;
    /// assert!(Error::Timeout.may_have_happened());
    /// assert!(!Error::NoQuorum.may_have_happened());
    /// ```
    #[must_use]
    pub fn may_have_happened(&self) -> bool {
        match self {
            Error::Timeout | Error::ConnectionLost | Error::NotDurable { .. } => true,
            Error::UpdateFailed { changed, unknown, .. } => *changed > 0 || *unknown > 0,
            Error::Batch { applied, unknown, source, .. } => *applied > 0 || *unknown > 0 || source.may_have_happened(),
            _ => false,
        }
    }

    /// Creates the error with which the closure of a transaction aborts it. Nothing of the transaction is written, and
    /// the caller gets the reason.
    ///
    /// ```
    /// use netabase::Error;
    /// let error = Error::abort("no such account");
    /// assert_eq!(error.to_string(), "the transaction was aborted: no such account");
    /// ```
    pub fn abort(reason: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        Error::Aborted(reason.into())
    }

    /// Returns the reason given to [`Error::abort`], if it has this type.
    ///
    /// ```
    /// use netabase::Error;
    /// #[derive(Debug, PartialEq, thiserror::Error)]
    /// #[error("{missing} missing")]
    /// struct TooLittle { missing: i64 }
    ///
    /// let error = Error::abort(TooLittle { missing: 5 });
    /// assert_eq!(error.aborted::<TooLittle>(), Some(&TooLittle { missing: 5 }));
    /// assert!(Error::NoQuorum.aborted::<TooLittle>().is_none());
    /// ```
    #[must_use]
    pub fn aborted<E: StdError + 'static>(&self) -> Option<&E> {
        match self {
            Error::Aborted(reason) => reason.downcast_ref(),
            _ => None,
        }
    }
}

/// Aborts a transaction with an error of your application: call `.or_abort()?` on any result inside the closure.
///
/// ```
/// use netabase::{Error, prelude::*};
///
/// let age: netabase::Result<u8> = "three".parse().or_abort();
/// assert!(age.unwrap_err().aborted::<std::num::ParseIntError>().is_some());
/// ```
pub trait OrAbort<T> {
    /// Returns the value, or converts the error.
    ///
    /// # Errors
    /// [`Error::Aborted`] with the original error, if there is one.
    fn or_abort(self) -> Result<T>;
}

impl<T, E: Into<Box<dyn StdError + Send + Sync>>> OrAbort<T> for Result<T, E> {
    fn or_abort(self) -> Result<T> {
        self.map_err(Error::abort)
    }
}

/// Returns a number with its noun: `1 row`, `2 rows`.
pub fn counted(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

fn shown_unknown(unknown: u64) -> String {
    if unknown == 0 { String::new() } else { format!(" ({unknown} more may have been written)") }
}

fn shown_missed(missed: u64) -> String {
    if missed == 0 {
        return "the client now uses another member or has other rights, so the watch may have missed changes"
            .to_owned();
    }
    format!("the watch was read too slowly, and the changes of {} were discarded", counted(missed, "round"))
}

fn shown_version(active: Option<u8>) -> String {
    active.map_or_else(String::new, |active| format!(" in a later version than {active}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_may_have_happened_unless_no_record_was_written() {
        let batch =
            |applied, unknown, source| Error::Batch { applied, index: applied, unknown, source: Box::new(source) };
        assert!(!batch(0, 0, Error::NoQuorum).may_have_happened());
        assert!(batch(0, 0, Error::Timeout).may_have_happened());
        assert!(batch(3, 0, Error::NoQuorum).may_have_happened());
        let unknown = batch(0, 2, Error::NoQuorum);
        assert!(unknown.may_have_happened());
        assert!(unknown.to_string().contains("0 records were written (2 more may have been written)"), "{unknown}");
    }
}
