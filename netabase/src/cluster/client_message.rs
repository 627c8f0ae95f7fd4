//! All messages between a client and a member, on channel `Client`. A new one needs a protocol level (`level`).
//!
//! A request is one [`Request`]. Its answer is `Result<T, ServerError>`, with the `T` that the variant names. Both are
//! encoded with `schema::codec`. Each fits into the channel's limit, since rows and changes are sent in pages.

mod server_error;

use std::time::Duration;

use bytes::Bytes;
use libp2p::{Multiaddr, PeerId};
use serde::{Deserialize, Serialize};

pub(crate) use self::server_error::ServerError;
use super::removal_message::Roots;
use super::tool_message::ToolRequest;
use crate::cluster::Round;
use crate::collections::SortedMap;
use crate::command::{Call, MemberRole, Outcome, Refusal, RequestId, SessionId, Write};
use crate::event::Start;
use crate::eventual::{RecordVersion, TextField, TextSave};
use crate::machine::{CommandAnswer, Consistencies, Recorded, WriteReply};
use crate::network::ClusterId;
use crate::schema::{After, IndexId, KeyForm, Plan, RecordId, Summary};
use crate::storage::{ChangePosition, Ticket};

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

/// The reasons with which a member refuses every request of a client from now on. Clients recognise them by their text.
pub(crate) const INVITE_EXPIRED: &str = "the shared invite has expired: ask for a new one";
pub(crate) const NOT_A_CLIENT: &str = "not a client of this cluster";
/// The login function has returned no user.
pub(crate) const LOGIN_REFUSED: &str =
    "the login was refused: connect with a valid `token`, or renew it with `set_token`";
/// The login function has returned an error. Clients recognise this by its text.
pub(crate) const LOGIN_FAILED: &str = "the login function has failed: retry later, and see the log of the node";
/// Why a new node does not serve some requests yet. Clients recognise this by its text, too.
pub(crate) const FIRST_SYNC_PENDING: &str =
    "the node has not finished its first sync of the eventually consistent records: use another node, or retry later";

/// A request of a client. `seen` is the greatest round that the client has seen; the answer must not be older.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Checks that the client and the member belong together, and asks for the member's status: [`Welcome`].
    Hello(Hello),
    /// Reads from the view of a lease, or from the newest view. With `linearizable`, the newest view includes everything that
    /// was acknowledged before the request.
    Read { seen: Round, linearizable: bool, view: Option<LeaseRef>, read: Read },
    /// Asks for a round at which reads include everything that was acknowledged before the request: [`Confirmed`].
    Confirm,
    /// Submits commands to the log: [`Submitted`].
    Submit { commands: Vec<Bytes> },
    /// Asks for the next changes, or records, that a plan selects. Waits `wait_ms` for them at most: [`Watched`]. `log`
    /// is the log in which `start` is a position. The client does not know it before the first answer.
    Watch { seen: Round, plan: Plan, log: Option<ClusterId>, start: Start, wait_ms: u32 },
    /// Applies writes to the transaction of a lease, then takes a step. `first` is the number of the first write, and
    /// `writes` an encoded [`Transaction`](crate::command::Transaction).
    Transact { seen: Round, lease: LeaseRef, first: u32, writes: Bytes, step: Step },
    /// Ends leases, and the unanswered requests that use them or have one of these ids: `()`.
    Release { leases: Vec<u64> },
    /// Makes a write to an eventually consistent record: `Option<Outcome>`. With `replaces`, only if the current value has
    /// this hash. Otherwise the answer is `None`.
    Write { id: WriteId, replaces: Option<ValueHash>, write: Write },
    /// Ends the session that the client has opened through this member: `()`.
    Close,
    /// A request of a tool.
    Tool(ToolRequest),
    /// An encoded request that [may take long](Request::may_take_long), with an id by which `Release` ends it. The answer is
    /// that of the inner request. From protocol level 2 on.
    Cancellable { id: u64, request: Bytes },
    /// An encoded request of a device about its scopes (`eventual::scopes`): the encoded answer, as `Bytes`. From protocol
    /// level 2 on.
    Scopes { waits: bool, request: Bytes },
    /// Like `Watch`, and reports a change of the user's rights as a lag of 0 rounds: [`Watched`]. From protocol level 3 on.
    Follow { watch: WatchRequest, follower: Follower },
    /// Removes those of these eventually consistent records that the plan still selects, or none if the rules refuse one:
    /// `Option<Outcome>`, whose `number` counts them. From protocol level 3 on.
    Remove { id: WriteId, plan: Plan, keys: Vec<Bytes> },
    /// Checks a large removal and marks its records: `(Round, MarkedRemoval)`. From protocol level 3 on.
    MarkRemoval { roots: Roots },
    /// Waits for the end of that removal, or gives it up if it is not decided: [`Confirmed`]. From protocol level 3 on.
    EndRemoval { seen: Round, ticket: Ticket },
    /// Like `Write`, but this member makes it once for each `request`, from whichever client it comes. From protocol level 3 on.
    WriteOnce { id: WriteId, request: RequestId, replaces: Option<ValueHash>, write: Write },
    /// Like `Hello`, from a client that has stored its key. The cluster keeps it while it is offline. From protocol level 4 on.
    LastingHello(Hello),
    /// Lets the member repeat the last greeting of a copy for this long, until its answer has other [`Welcome::news`]: whether it
    /// has, as a `bool`. From protocol level 4 on.
    Rest { news: [u8; 8], wait_ms: u32 },
    /// Continues to wait for the commands that were [in progress](CommandStatus::InProgress) under this ticket: [`Submitted`], only
    /// for those. From protocol level 5 on.
    Outcomes { ticket: u64 },
    /// `Release` and `Submit` in one, for transactions that end without [`Step::Conclude`]: [`Submitted`]. From protocol level 6 on.
    Commit { leases: Vec<u64>, commands: Vec<Bytes> },
    /// Stores the edits of an editor, once for each `request`: `TextOutcome`. From protocol level 6 on.
    SaveText { id: WriteId, request: Option<RequestId>, save: TextSave },
}

impl Request {
    /// Returns whether the request changes no record, and may wait at the member for changes, a quorum or its turn.
    pub(crate) fn may_take_long(&self) -> bool {
        matches!(
            self,
            Request::Watch { wait_ms: 1.., .. }
                | Request::Follow { watch: WatchRequest { wait_ms: 1.., .. }, .. }
                | Request::Confirm
                | Request::Rest { .. }
                | Request::MarkRemoval { .. }
                | Request::EndRemoval { .. }
                | Request::Scopes { waits: true, .. }
                | Request::Read {
                    read: Read::Count { .. }
                        | Read::Groups { .. }
                        | Read::Explain { .. }
                        | Read::Totals { .. }
                        | Read::Hash
                        | Read::Load { .. }
                        | Read::Page { .. }
                        | Read::Removable { .. },
                    view: None,
                    ..
                }
        )
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hello {
    pub(crate) cluster: ClusterId,
    /// The client's record types, each with a short hash of its schema.
    pub(crate) schema: Summary,
    /// Identifies the user, for the rules of the application. Empty if there is none.
    pub(crate) token: String,
}

pub(crate) type TokenHash = [u8; 32];

pub(crate) fn token_hash(token: &str) -> TokenHash {
    blake3::hash(token.as_bytes()).into()
}

/// The fields of [`Request::Watch`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WatchRequest {
    pub(crate) seen: Round,
    pub(crate) plan: Plan,
    pub(crate) log: Option<ClusterId>,
    pub(crate) start: Start,
    pub(crate) wait_ms: u32,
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

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Read {
    /// The values under these keys, or under as many of them as fit into one answer: [`Values`].
    Get { record: RecordId, keys: Vec<Bytes> },
    /// The first page of the values that a plan selects: [`Page`].
    Page { plan: Plan },
    /// How many records a plan selects: [`Count`].
    Count { plan: Plan },
    /// The hash of the replicated state: [`Hash`].
    Hash,
    /// The recorded outcome of a call with a request id: [`RecordedCall`].
    Recorded { id: RequestId },
    /// The first page of the keys that a plan selects: `(Round, PageKeys)`. From protocol level 2 on.
    Keys { plan: Plan },
    /// How many records a plan selects for each value of the first fields, which have this layout: `(Round, Vec<Group>)`. From
    /// protocol level 2 on.
    Groups { plan: Plan, form: KeyForm },
    /// Whether the rules allow the removal of all eventually consistent records that a plan selects: `(Round, bool)`. From
    /// protocol level 3 on.
    Removable { plan: Plan },
    /// The greatest generated number that is used up: `u64`. From protocol level 3 on.
    LastNumber { record: RecordId },
    /// The newest version of a record type in the member's program: `u8`. From protocol level 3 on.
    Version { record: RecordId },
    /// Like `Get`, but eventually consistent records keep the version in which they were written, and so their retired fields.
    /// From protocol level 3 on.
    GetAsWritten { record: RecordId, keys: Vec<Bytes> },
    /// Like `Page`, with the values of these record types to which it refers in these indexes, as far as they fit into the answer:
    /// [`PageWithTargets`]. From protocol level 3 on.
    Load { plan: Plan, links: Vec<(IndexId, RecordId)> },
    /// Which rows a plan reads: `(Round, Explained)`. From protocol level 3 on.
    Explain { plan: Plan },
    /// The totals that a plan names: `(Round, EncodedGroups)`. From protocol level 4 on.
    Totals { plan: Plan },
    /// Like `Recorded`, with a refusal as the outcome if the id was used for another call. From protocol level 5 on.
    RecordedFor { id: RequestId, call: Call },
    /// The plain fields of a record, if they were written in a later version than the client has: `Option<Bytes>`. From protocol
    /// level 5 on.
    LaterFields { record: RecordId, key: Bytes },
    /// A text with the identities of its characters, unless its record has the version `last`: `TextRead`. From protocol level 6 on.
    Text { field: TextField, last: Option<RecordVersion> },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Step {
    /// `StepResult<Option<Bytes>>`
    Get { record: RecordId, key: Bytes },
    /// `StepResult<Page>`
    Page { plan: Plan },
    /// Ends the transaction and returns everything that it read: `StepResult<Bytes>`, an encoded transaction.
    Conclude,
    /// Makes each write to this record type a conflict. Later pages of it then have no limit: `StepResult<()>`. From protocol
    /// level 3 on.
    DependOnType { record: RecordId },
    /// The values under the first of these keys, at least one: `StepResult<Vec<Option<Bytes>>>`. From protocol level 5 on.
    GetAll { keys: Vec<(RecordId, Bytes)> },
    /// Like `GetAll`: `StepResult<Noted<Vec<Option<Bytes>>>>`. From protocol level 6 on.
    NotedGetAll { keys: Vec<(RecordId, Bytes)> },
    /// Like `Page`: `StepResult<Noted<Page>>`. From protocol level 6 on.
    NotedPage { plan: Plan },
}

/// The result of a step, with what [`Step::Conclude`] would return after it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Noted<T> {
    pub(crate) found: T,
    /// `None` if they are many, or if the member must see each write of this client before its commit.
    pub(crate) notes: Option<Bytes>,
}

impl<T> Noted<T> {
    pub(crate) fn without_notes(found: T) -> Self {
        Noted { found, notes: None }
    }

    pub(crate) fn map<U>(self, convert: impl FnOnce(T) -> U) -> Noted<U> {
        Noted { found: convert(self.found), notes: self.notes }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Welcome {
    pub(crate) permission: Permission,
    /// Whether the client may keep a copy of the eventually consistent records.
    pub(crate) may_copy: bool,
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
    pub(crate) active: SortedMap<RecordId, u8>,
    /// The version in which this member returns each type of eventually consistent records: that of its program.
    pub(crate) eventual: SortedMap<RecordId, u8>,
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
pub(crate) struct Values {
    /// The round of the view, as in the answers below. 0 for eventually consistent records.
    pub(crate) applied: Round,
    pub(crate) values: Vec<Option<Bytes>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PageWithTargets {
    pub(crate) page: Page,
    /// Record types with keys, and the values of the first ones.
    pub(crate) targets: Vec<(RecordId, Vec<Bytes>, Vec<Option<Bytes>>)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Page {
    pub(crate) applied: Round,
    pub(crate) values: Vec<Bytes>,
    /// Where the next page continues; `None` if this is the last one.
    pub(crate) next: Option<After>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Count {
    pub(crate) applied: Round,
    pub(crate) count: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hash {
    pub(crate) applied: Round,
    pub(crate) hash: [u8; 32],
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RecordedCall {
    pub(crate) applied: Round,
    /// `None` if the call has not run yet, or its outcome is no longer kept.
    pub(crate) recorded: Option<Recorded>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Confirmed {
    pub(crate) applied: Round,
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
    /// The member keeps the command for [`Request::Outcomes`]. The last progress of the cluster justifies waiting for `patience_ms`.
    /// From protocol level 5 on.
    InProgress {
        ticket: u64,
        patience_ms: u32,
    },
    /// Like `InProgress`, while the command waits for a lock or for the turn of a transaction. From protocol level 5 on.
    Waiting {
        ticket: u64,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Watched {
    pub(crate) applied: Round,
    /// The log that numbers these changes. If the request named another one, the answer starts at the newest change.
    pub(crate) log: ClusterId,
    pub(crate) events: Vec<WatchedChange>,
    /// Where the next request starts.
    pub(crate) next: Start,
    /// The number of rounds whose changes were missed before these events; `None` if none were.
    pub(crate) lagged: Option<u64>,
}

impl Watched {
    /// The value of `lagged` that reports a change of the rights.
    pub(crate) const RIGHTS_CHANGED: Option<u64> = Some(0);
}

/// A change of a record of the plan's type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WatchedChange {
    pub(crate) place: ChangePosition,
    pub(crate) round: Round,
    pub(crate) key: Bytes,
    pub(crate) before: Option<(Round, Bytes)>,
    pub(crate) after: Option<Bytes>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StepResult<T> {
    /// Why each write that came with the step was refused; `None` if it was not.
    pub(crate) refusals: Vec<Option<Refusal>>,
    /// Whether any write so far was refused because of an expired record, which is removed soon.
    pub(crate) blocked_by_expired: bool,
    pub(crate) result: T,
}

impl<T> StepResult<T> {
    pub(crate) fn map<U>(self, convert: impl FnOnce(T) -> U) -> StepResult<U> {
        StepResult {
            refusals: self.refusals,
            blocked_by_expired: self.blocked_by_expired,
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
