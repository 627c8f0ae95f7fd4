//! The requests of a client to its member, on channel `Client`, and their replies.
//!
//! Each call has one request. A reply fits into the channel's limit, since rows and changes are sent in pages.

mod server_error;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use libp2p::{Multiaddr, PeerId};
use serde::{Deserialize, Serialize};

pub(crate) use self::server_error::ServerError;
use super::removal_message::{MarkedRemoval, Roots};
use super::rpc::requests;
use crate::cluster::Round;
use crate::command::{
    Call, MemberRole, Outcome, OwnerId, RecordKey, Refusal, RequestId, SessionId, Write, WriteRequest,
};
use crate::event::Start;
use crate::eventual::{
    Basis, RecordFacts, RecordVersion, TextField, TextOutcome, TextRead, TextSave, TrashPage, TrashQuery,
};
use crate::machine::{CommandAnswer, Consistencies, Recorded, WriteReply};
use crate::network::ClusterId;
use crate::read::execute::PlacedChange;
use crate::read::{Found, Part, Read};
use crate::schema::{IndexId, Plan, Question, RecordId, Summary};
use crate::storage::Ticket;

/// The most bytes of rows or changes in one answer. The last of them may exceed it by any size.
pub(crate) const PAGE_BYTES: usize = crate::storage::PAGE_BYTES;
/// Returns the largest frame of channel `Client`, given the largest value of a record. The largest messages are a change
/// with both values of a record after other changes, and a batch of commands whose last one fills an entry.
pub(crate) const fn frame_bytes_max(value_bytes_max: usize) -> usize {
    const HEADS_BYTES: usize = 1 << 20;
    2 * crate::command::entry_bytes_max(value_bytes_max) + PAGE_BYTES + HEADS_BYTES
}

/// The most leases of one client.
pub(crate) const LEASES_MAX: usize = 64;
/// How long a transaction may read from the view of its lease.
pub(crate) const TRANSACTION_LIFETIME: Duration = Duration::from_secs(5);
/// The most writes to eventually consistent records that one client may have in progress.
pub(crate) const WRITES_MAX: usize = 64;
/// The most commands of one client that may be in progress at a member.
pub(crate) const COMMANDS_IN_PROGRESS_MAX: usize = 4_096;
/// The most unanswered requests of one client. The network has the same limit.
pub(crate) const REQUESTS_MAX: usize = 512;
/// After this time, a member reports the status of commands even if they have no outcome yet.
pub(crate) const SETTLE_TIMEOUT: Duration = Duration::from_secs(2);

requests! {
    enum Request {
        /// The last variant, so that the others have the same bytes in a web page.
        #[cfg(feature = "paxos")]
        Tool(super::tool_message::ToolRequest),
    } as std::convert::identity;

    /// Checks that the client and the member belong together, and asks for the member's status.
    Hello {
        cluster: ClusterId,
        /// The client's record types, each with a short hash of its schema.
        schema: Summary,
        /// Identifies the user, for the rules of the application. Empty if there is none.
        token: String,
        /// The cluster keeps such a client while it is offline.
        has_stored_key: bool,
        /// Of a copy with a new token: the [`Welcome::user`] of the earlier one. The member refuses the token of another user.
        earlier_user: Option<OwnerId>,
    } -> Welcome;
    /// Lets the member repeat the last greeting of a copy for this long. Returns whether its answer has other [`Welcome::news`].
    Rest { news: [u8; 8], wait_ms: u32 } -> bool;
    /// Ends leases, and the unanswered requests that use them or have one of these ids.
    Release { leases: Vec<u64> } -> ();
    /// Ends the session that the client has opened through this member.
    Close {} -> ();

    /// Asks for a round at which reads include everything that was acknowledged before the request.
    Confirm {} -> Round;
    /// The values under these keys, or under as many of them as fit into one answer.
    Get {
        source: Source,
        record: RecordId,
        keys: Vec<Bytes>,
        /// Eventually consistent records then keep the version in which they were written, and so their retired fields.
        as_written: bool,
    } -> AtRound<Vec<Option<Bytes>>>;
    /// Any read of a plan.
    Execute { source: Source, plan: Plan, read: Read } -> AtRound<Found>;
    /// The first values of a plan, with the values of these record types to which they refer in these indexes.
    Load { source: Source, plan: Plan, links: Vec<(IndexId, RecordId)> } -> AtRound<PageWithTargets>;
    /// Waits up to `wait_ms` for the next changes, or records, that a plan selects.
    Watch {
        plan: Plan,
        /// The log in which `start` is a position. The client does not know it before the first answer.
        log: Option<ClusterId>,
        start: Start,
        wait_ms: u32,
        /// With it, the answer reports a change of the user's rights.
        follower: Option<Follower>,
        /// Whether a member that is not fresh may answer.
        is_stale: bool,
    } -> Watched;
    /// The hash of the replicated state.
    StateHash {} -> AtRound<[u8; 32]>;
    /// The outcome of a call with a request id, or a refusal if the id was used for another call. `None` if the call has not run yet,
    /// or its outcome is no longer kept.
    FindRecorded { id: RequestId, call: Option<Call> } -> AtRound<Option<Recorded>>;
    /// The newest version of a record type in the member's program.
    NewestVersion { record: RecordId } -> u8;

    /// Submits commands to the log. First ends the leases of transactions that have sent no `Conclude`.
    Submit { commands: Vec<Bytes>, ended_leases: Vec<u64> } -> Submitted;
    /// Continues to wait for the commands that were [in progress](CommandStatus::InProgress) under this ticket.
    Outcomes { ticket: u64 } -> Submitted;
    /// Checks a large removal and marks its records.
    MarkRemoval { roots: Roots } -> AtRound<MarkedRemoval>;
    /// Waits for the end of that removal, or gives it up if it is not decided.
    EndRemoval { ticket: Ticket } -> Round;

    /// Reads the values under the first of these keys in a transaction, at least one.
    StepGet { writes: StepWrites, keys: Vec<RecordKey> } -> StepResult<Noted<Vec<Option<Bytes>>>>;
    /// Reads the first values of a plan in a transaction.
    StepPage { writes: StepWrites, plan: Plan } -> StepResult<Noted<Part<Bytes>>>;
    /// Makes each write to this record type a conflict. Later pages of it then have no limit.
    DependOnType { writes: StepWrites, record: RecordId } -> StepResult<()>;
    /// Ends a transaction, and returns everything that it has read, as an encoded transaction.
    Conclude { writes: StepWrites } -> StepResult<Bytes>;

    /// Makes a write to an eventually consistent record: once for each `request`, from whichever client it comes.
    WriteEventual { id: WriteId, request: Option<WriteRequest>, basis: SentBasis, write: Write } -> Outcome;
    /// Whether the rules allow the removal of all eventually consistent records that a plan selects.
    IsRemovable { plan: Plan } -> bool;
    /// Removes those of these records that the plan still selects, or none if the rules refuse one. The outcome has their number.
    RemoveEventual { id: WriteId, plan: Plan, keys: Vec<Bytes> } -> Outcome;
    /// The plain fields of a record, if they were written in a later version than the client has.
    Facts { record: RecordId, key: Bytes } -> Option<RecordFacts>;
    /// A text with the identities of its characters, unless its record has the version `last`.
    ReadText { field: TextField, last: Option<RecordVersion> } -> TextRead;
    /// Stores the edits of an editor, once for each `request`.
    SaveText { id: WriteId, request: Option<WriteRequest>, save: TextSave } -> TextOutcome;
    /// An encoded request of a device about its scopes (`eventual::scopes`), and its encoded answer.
    Scopes { waits: bool, request: Bytes } -> Bytes;

    /// For a client without Rust types: the answer for each value, or why it is invalid. Ends early if the reply is full.
    AskType { record: RecordId, question: Question, values: Vec<Bytes> } -> Vec<Result<Bytes, String>>;
    /// A made-up value that this version accepts.
    Example { record: RecordId, version: u8 } -> Option<Bytes>;

    /// The next removed records that can still be restored.
    ReadTrash { query: TrashQuery } -> TrashPage;
}

impl Request {
    /// Returns whether the request changes no record, and may wait at the member for changes, a quorum or its turn.
    pub(crate) fn may_take_long(&self) -> bool {
        matches!(
            self,
            Request::Watch(Watch { wait_ms: 1.., .. })
                | Request::Confirm(_)
                | Request::Rest(_)
                | Request::MarkRemoval(_)
                | Request::EndRemoval(_)
                | Request::Scopes(Scopes { waits: true, .. })
                | Request::Execute(Execute { source: Source::Newest(_), .. })
                | Request::Load(_)
                | Request::StateHash(_)
                | Request::IsRemovable(_)
        )
    }
}

/// The view that a request reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Source {
    Newest(Age),
    Leased(LeaseRef),
}

/// Which acknowledged writes a read of agreed records may lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Age {
    /// Those of the last seconds.
    Fresh,
    /// Any, unless rules limit the client.
    Stale,
    /// None from before the request.
    Linearizable,
}

impl Age {
    /// In the order of their values.
    pub(crate) const ALL: [Age; 3] = [Age::Fresh, Age::Stale, Age::Linearizable];
}

/// A result, and the round of its view. That is 0 for eventually consistent records, since each member numbers its own batches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AtRound<T> {
    pub(crate) applied: Round,
    pub(crate) result: T,
}

pub(crate) type TokenHash = [u8; 32];

pub(crate) fn token_hash(token: &str) -> TokenHash {
    blake3::hash(token.as_bytes()).into()
}

/// Connects the requests of one watch, so that the member can compare the rights of its user with the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Follower {
    /// A random number, chosen at the start of the watch.
    pub(crate) id: [u8; 16],
    /// How many answers with a lag of 0 rounds the watch has received. The member repeats one that was lost.
    pub(crate) notices: u64,
    /// The token with which the watch got its last answer. `None` in the first request.
    pub(crate) token: Option<TokenHash>,
}

/// A lease, identified by a number that the client chose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LeaseRef {
    pub(crate) id: u64,
    /// Create the lease, unless a copy of this request has created it.
    pub(crate) new: bool,
}

/// Identifies a write of a client, so that the member makes it once, however often it arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WriteId {
    /// A random number, chosen at the start of the client.
    pub(crate) client: u64,
    /// A slot has one write at a time.
    pub(crate) slot: u8,
    /// Greater than those of all earlier writes in this slot.
    pub(crate) number: u64,
    /// Whether the client has sent this write to this member before.
    pub(crate) repeated: bool,
}

/// The blake3 hash of a stored value.
pub(crate) type ValueHash = [u8; 32];

pub(crate) type SentBasis = Basis<ValueHash>;

/// The writes of a transaction since its last step. The member applies them before it takes the next one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StepWrites {
    pub(crate) lease: LeaseRef,
    /// The number of the first write.
    pub(crate) first: u32,
    /// An encoded [`Transaction`](crate::command::Transaction).
    pub(crate) bytes: Bytes,
}

/// The result of a step, with what [`Conclude`] would return after it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Noted<T> {
    pub(crate) found: T,
    /// `None` if they are many, or if the member must see each write of this client before its commit.
    pub(crate) notes: Option<Bytes>,
}

impl<T> Noted<T> {
    pub(crate) fn map<U>(self, convert: impl FnOnce(T) -> U) -> Noted<U> {
        Noted { found: convert(self.found), notes: self.notes }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Welcome {
    pub(crate) permission: Permission,
    /// Whether the client may keep a copy of the eventually consistent records.
    pub(crate) may_copy: bool,
    /// `None` unless the rules name the user of the token.
    pub(crate) user: Option<OwnerId>,
    pub(crate) record_bytes_max: u64,
    /// The members, with the addresses that this member has for them.
    pub(crate) members: Vec<(PeerId, Vec<Multiaddr>)>,
    pub(crate) epoch: u64,
    pub(crate) voters: Vec<PeerId>,
    /// `None` also if this member leads and no majority answers it.
    pub(crate) leader: Option<PeerId>,
    pub(crate) applied: Round,
    pub(crate) durable: Round,
    /// The greatest round that the member knows of.
    pub(crate) known: Round,
    /// The version in which each record type is written.
    pub(crate) active: BTreeMap<RecordId, u8>,
    /// The version in which this member returns each type of eventually consistent records: that of its program.
    pub(crate) eventual: BTreeMap<RecordId, u8>,
    /// How many requests of this client had to wait for its rate limit so far.
    pub(crate) delayed_requests: u64,
}

impl Welcome {
    /// Returns a hash of what a resting client must know.
    pub(crate) fn news(&self) -> [u8; 8] {
        let lasting = Welcome { applied: 0, durable: 0, known: 0, delayed_requests: 0, ..self.clone() };
        let hash = blake3::hash(&crate::schema::codec::encode(&lasting).unwrap_or_default());
        std::array::from_fn(|position| hash.as_bytes()[position])
    }

    /// Returns the consistency of each record type that the cluster uses.
    pub(crate) fn consistencies(&self) -> Consistencies {
        self.active
            .keys()
            .chain(self.eventual.keys())
            .map(|record| (*record, self.eventual.contains_key(record)))
            .collect()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PageWithTargets {
    pub(crate) page: Part<Bytes>,
    /// Record types with keys, and the values of as many of them as fit into the answer.
    pub(crate) targets: Vec<(RecordId, Vec<Bytes>, Vec<Option<Bytes>>)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Submitted {
    pub(crate) applied: Round,
    /// In the order of the commands.
    pub(crate) settled: Vec<CommandStatus>,
}

/// The outcome of a command, as far as the member knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum CommandStatus {
    Opened(SessionId),
    Done(Outcome),
    SessionGone,
    Stale,
    TooFarAhead,
    /// The member did not pass the command on, so it did not happen.
    NotTaken,
    /// Like `NotTaken`, because there is no quorum.
    NoQuorum,
    /// The command may still be applied.
    Unknown,
    /// The member keeps the command for [`Outcomes`]. The last progress of the cluster justifies waiting for `patience_ms`.
    InProgress {
        ticket: u64,
        patience_ms: u32,
    },
    /// Like `InProgress`, while the command waits for a lock or for the turn of a transaction.
    Waiting {
        ticket: u64,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Watched {
    pub(crate) applied: Round,
    /// The log that numbers these changes. If the request named another one, the answer starts at the newest change.
    pub(crate) log: ClusterId,
    pub(crate) events: Vec<PlacedChange>,
    /// Where the next request starts.
    pub(crate) next: Start,
    /// The number of rounds whose changes were missed before these events; `None` if none were.
    pub(crate) lagged: Option<u64>,
}

impl Watched {
    /// The value of `lagged` that reports a change of the rights.
    pub(crate) const RIGHTS_CHANGED: Option<u64> = Some(0);
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StepResult<T> {
    /// Why each write that came with the step was refused; `None` if it was not.
    pub(crate) refusals: Vec<Option<Refusal>>,
    /// Whether any write so far was refused because of an expired record, which is removed soon.
    pub(crate) blocked_by_expired: bool,
    /// Whether the view of the run has each write that was acknowledged before its first step.
    pub(crate) is_current: bool,
    pub(crate) result: T,
}

impl<T> StepResult<T> {
    pub(crate) fn map<U>(self, convert: impl FnOnce(T) -> U) -> StepResult<U> {
        StepResult {
            refusals: self.refusals,
            blocked_by_expired: self.blocked_by_expired,
            is_current: self.is_current,
            result: convert(self.result),
        }
    }
}

impl From<CommandAnswer> for CommandStatus {
    fn from(answer: CommandAnswer) -> Self {
        match answer {
            CommandAnswer::Opened { session, .. } => CommandStatus::Opened(session),
            CommandAnswer::Write { reply, .. } => match reply {
                WriteReply::Done(outcome) => CommandStatus::Done(outcome),
                WriteReply::SessionGone => CommandStatus::SessionGone,
                WriteReply::Stale => CommandStatus::Stale,
                WriteReply::TooFarAhead => CommandStatus::TooFarAhead,
            },
        }
    }
}

/// The permission of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) enum Permission {
    Read,
    Write,
    Admin,
}

impl Permission {
    /// Returns `None` for nodes: they read their own records, and reach the leader on another channel.
    pub(crate) fn of(role: MemberRole) -> Option<Permission> {
        match role {
            MemberRole::Client => Some(Permission::Write),
            MemberRole::Reader => Some(Permission::Read),
            MemberRole::Admin => Some(Permission::Admin),
            MemberRole::Voter | MemberRole::Learner => None,
        }
    }

    pub(crate) fn check_admin(self) -> Result<(), ServerError> {
        match self {
            Permission::Admin => Ok(()),
            Permission::Read | Permission::Write => Err(ServerError::NotAuthorized {
                reason: "only an admin manages the cluster: connect with an invite for an admin".into(),
            }),
        }
    }

    pub(crate) fn check_write(self) -> Result<(), ServerError> {
        match self {
            Permission::Write | Permission::Admin => Ok(()),
            Permission::Read => Err(ServerError::NotAuthorized {
                reason: "this client is a reader: connect with an invite for a client to write".into(),
            }),
        }
    }
}
