//! Submits the commands of this node's handle: numbers them, sends them until they are applied, and returns each
//! outcome once.
//!
//! ```text
//! submit ─▶ pending ─▶ take ─▶ leader (here or elsewhere) ─▶ log ─▶ apply here ─▶ on_answers ─▶ the caller
//!              └───── sent again when the leader changes or its request fails ◀──┘
//! ```

mod admission;
mod session;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::task::coop;
use tracing::Instrument as _;

use self::admission::Admission;
use self::session::Session;
use super::lock_watch::LockWatch;
use super::next_numbers::NextNumbers;
use super::outdated::convert_writes;
use super::patience::{Patience, REQUEST_TIMEOUT};
use super::relay::{Relay, RelayId};
use super::turns::{Turns, Writer};
use crate::command::{Action, Applied, Command, EncodedCommand, Outcome, RecordKey, Refusal, SessionId, Write};
use crate::error::{Error, Result};
use crate::machine::{Attempt, CommandAnswer};
use crate::memory::{Memory, Part};
use crate::schema::Catalog;
use crate::sync::lock;
use crate::tasks::time;
use crate::tasks::time::Instant;
use crate::timing::Histogram;

/// The maximum number of commands of one session that wait for their outcome. The state machine refuses numbers that
/// are farther above the floor.
pub(crate) const OUTSTANDING_MAX: usize = 1_024;

/// A command takes at most this many of those places, so small ones also find room next to two large ones.
const PLACES_MAX: usize = OUTSTANDING_MAX / 8 * 3;

/// The pause before a client sends a locked command again. It doubles up to the maximum.
const LOCKED_PAUSE: Duration = Duration::from_millis(10);
const LOCKED_PAUSE_MAX: Duration = Duration::from_millis(320);
/// A hold ends after a number of rounds, and in an idle cluster only these retries make rounds. So this pause does not grow.
const HELD_PAUSE: Duration = Duration::from_millis(5);

/// The node's session and its commands without an outcome.
pub(crate) struct Submitter {
    catalog: Catalog,
    /// The budget of this node or client.
    pub(crate) memory: Memory,
    pub(crate) patience: Patience,
    permits: Semaphore,
    state: Mutex<State>,
    wake: Arc<Notify>,
    submitted: AtomicU64,
    /// The commands of clients, which are sent together with those of this node.
    relay: Arc<Relay>,
    pub(crate) turns: Turns,
    pub(crate) locks: LockWatch,
    pub(crate) next_numbers: NextNumbers,
    /// The durations of the commands of this node and of its clients.
    pub(crate) writes: Histogram,
    /// The commands among them that were refused or got no outcome.
    pub(crate) failed_writes: AtomicU64,
}

#[derive(Default)]
struct State {
    session: Session,
    /// The sessions of clients that have stopped.
    closing: Vec<SessionId>,
    admission: Admission,
}

/// Creates the error that explains a lasting problem of this node.
pub(crate) type ErrorFactory = Arc<dyn Fn() -> Error + Send + Sync>;

/// A command to send to the leader.
#[derive(Clone, Debug)]
pub(crate) struct OutgoingCommand {
    pub(crate) source: CommandSource,
    pub(crate) command: EncodedCommand,
}

/// The numbers of the oldest commands without an outcome: that of this node, and that of its clients.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct OldestCommands {
    pub(crate) own: Option<u64>,
    pub(crate) relayed: Option<u64>,
}

/// Where a command comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommandSource {
    /// The command opens the session of this node.
    Opening,
    /// The command of this node with this number in its session.
    ThisNode(u64),
    /// A command of a client.
    Client(RelayId),
    /// The command ends the session of a client. It is sent only once.
    Closing,
}

impl std::fmt::Debug for Submitter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Submitter").field("pending", &self.waiting()).finish_non_exhaustive()
    }
}

impl Submitter {
    pub(crate) fn new(catalog: Catalog, timeout: Duration, memory: &Memory) -> Self {
        let wake = Arc::new(Notify::new());
        Submitter {
            catalog,
            memory: memory.clone(),
            patience: Patience::new(timeout),
            permits: Semaphore::new(OUTSTANDING_MAX),
            state: Mutex::default(),
            relay: Arc::new(Relay::new(Arc::clone(&wake), memory)),
            wake,
            submitted: AtomicU64::new(0),
            turns: Turns::default(),
            locks: LockWatch::default(),
            next_numbers: NextNumbers::default(),
            writes: Histogram::default(),
            failed_writes: AtomicU64::new(0),
        }
    }

    /// Makes this the submitter of a node, in whose session no client can write.
    #[cfg(feature = "paxos")]
    pub(crate) fn of_node(self) -> Self {
        lock(&self.state).session.skip_to(crate::command::NODE_NUMBER_MIN);
        self
    }

    /// Submits a write or a transaction, and returns its outcome once it is applied on this node.
    ///
    /// Waits first if too many commands or bytes are in progress. Dropping the future stops the wait, but the write may still
    /// happen.
    pub(crate) async fn submit(self: Arc<Self>, action: impl Into<Action>) -> Result<Applied> {
        self.submit_writes(action.into(), None).await
    }

    /// Like [`submit`](Self::submit). With the size limit of records, a write that is refused because a later version has become
    /// active in the meantime is converted and submitted again.
    pub(crate) async fn submit_writes(
        self: Arc<Self>,
        action: Action,
        record_bytes_max: Option<usize>,
    ) -> Result<Applied> {
        let _timer = self.writes.start();
        let span = tracing::debug_span!("write", round = tracing::field::Empty);
        let outcome = self.wait_until_applied(action, record_bytes_max).instrument(span.clone()).await;
        if let Ok(applied) = &outcome {
            span.record("round", applied.round);
        } else {
            self.failed_writes.fetch_add(1, Ordering::Relaxed);
        }
        outcome
    }

    async fn wait_until_applied(&self, mut action: Action, record_bytes_max: Option<usize>) -> Result<Applied> {
        let mut pause = LOCKED_PAUSE;
        loop {
            if self.turns.has_holders() {
                let session = lock(&self.state).session.id();
                Box::pin(self.turns.wait_to_write(Writer::Local(session), &action, &self.catalog)).await;
            }

            let locks = self.locks.current();
            let outcome = self.wait_for_outcome(action.clone()).await?;
            self.follow_own_turn(&action, &outcome);
            let refusal = match outcome {
                Ok(applied) => return Ok(applied),
                Err(Refusal::Locked) if self.locks.current().is_some() => {
                    Box::pin(self.locks.wait_after(&Refusal::Locked, locks)).await;
                    continue;
                }
                Err(Refusal::Locked) => {
                    time::sleep(pause).await;
                    pause = LOCKED_PAUSE_MAX.min(pause * 2);
                    continue;
                }
                Err(Refusal::Held) => {
                    Box::pin(self.locks.wait_after(&Refusal::Held, locks)).await;
                    time::sleep(HELD_PAUSE).await;
                    continue;
                }
                Err(refusal) => refusal,
            };
            let converted = record_bytes_max.map(|max| convert_writes(&action, &refusal, &self.catalog, max));
            action = converted.transpose()?.flatten().ok_or_else(|| refusal.into_error(&self.catalog))?;
        }
    }

    /// A client does not apply the log, so it knows only the turns of its own transactions.
    fn follow_own_turn(&self, action: &Action, outcome: &Outcome) {
        let Action::Transact(transaction) = action else { return };
        if transaction.turn.is_none() || self.locks.current().is_some() {
            return;
        }
        let Some(session) = lock(&self.state).session.id() else { return };
        let had_conflict = *outcome == Err(Refusal::Conflict);
        self.turns.on_attempts(&[Attempt {
            session,
            transaction: Arc::clone(transaction),
            had_conflict,
            lost: Vec::new(),
        }]);
    }

    /// A large command takes several places, so that all of them together fit the memory for queues.
    fn places_of(&self, action: &Action) -> u32 {
        let place_bytes = self.memory.budget().bytes_of(Part::Queues) / OUTSTANDING_MAX;
        let bytes: usize = action.writes().iter().map(Write::payload_bytes).sum();
        (bytes / place_bytes).clamp(1, PLACES_MAX) as u32
    }

    async fn wait_for_outcome(&self, action: Action) -> Result<Outcome> {
        // A closed semaphore does not do this. A loop of writes to a stopped node would then block its whole runtime.
        coop::consume_budget().await;
        let _permit = self.permits.acquire_many(self.places_of(&action)).await.map_err(|_| self.end())?;
        let (answer, answered) = oneshot::channel();
        let number = {
            let mut state = lock(&self.state);
            state.admission.check(&action)?;
            state.session.add(action, answer)
        };
        let waiting = PendingGuard { submitter: self, number };
        self.wake.notify_one();
        self.submitted.fetch_add(1, Ordering::Relaxed);
        match self.patience.wait_for(answered).await {
            Some(Ok(answer)) => answer,
            Some(Err(_)) => Err(self.end()),
            None => Err(waiting.give_up()),
        }
    }

    /// Waits while other queues have had a conflict on one of these claims earlier than this one, and not committed since.
    pub(crate) async fn wait_for_turn(&self, queue: Option<u64>, claims: &[RecordKey]) {
        let session = lock(&self.state).session.id();
        self.turns.wait_to_run(session, queue, claims).await;
    }

    /// Returns the relay for the commands of clients.
    pub(crate) fn relay(&self) -> &Arc<Relay> {
        &self.relay
    }

    /// Ends the session of a client, if that is possible soon.
    pub(crate) fn close_session(&self, session: SessionId) {
        let mut state = lock(&self.state);
        if state.closing.len() < OUTSTANDING_MAX {
            state.closing.push(session);
            self.wake.notify_one();
        }
    }

    /// Resolves when there may be commands to send.
    pub(crate) async fn woken(&self) {
        self.wake.notified().await;
    }

    /// Returns the number of commands that wait for their outcome.
    pub(crate) fn waiting(&self) -> usize {
        lock(&self.state).session.waiting()
    }

    /// Returns the number of the commands of this handle so far. It takes no lock, so polling it delays no caller.
    #[cfg(feature = "paxos")]
    pub(crate) fn submitted(&self) -> u64 {
        self.submitted.load(Ordering::Relaxed)
    }

    /// Returns whether this handle and the clients wait for at most one command.
    #[cfg(feature = "paxos")]
    pub(crate) fn has_one_writer(&self) -> bool {
        self.waiting() + self.relay.waiting() <= 1
    }

    pub(crate) fn oldest(&self) -> OldestCommands {
        let own = lock(&self.state).session.floor();
        OldestCommands { own, relayed: self.relay.oldest() }
    }

    /// Returns the commands to send to the leader now: those of this node and of clients that are not under way. If their
    /// request fails, the caller must call `resend` or `requeue` for them.
    pub(crate) fn take(&self, now: Instant, commands_max: usize, bytes_max: usize) -> Vec<OutgoingCommand> {
        let mut outgoing = lock(&self.state).session.take(now, commands_max, bytes_max, &self.wake);
        let bytes: usize = outgoing.iter().map(|outgoing| outgoing.command.as_bytes().len()).sum();
        self.relay.take(commands_max - outgoing.len(), bytes_max.saturating_sub(bytes), &mut outgoing);
        if outgoing.is_empty()
            && let Some(session) = lock(&self.state).closing.pop()
        {
            outgoing
                .push(OutgoingCommand { source: CommandSource::Closing, command: Command::Close { session }.encode() });
        }
        outgoing
    }

    /// These commands may have been lost, and are sent again.
    pub(crate) fn resend(&self, outgoing: &[OutgoingCommand]) {
        let mut state = lock(&self.state);
        for outgoing in outgoing {
            match outgoing.source {
                CommandSource::Opening => state.session.requeue_opening(),
                CommandSource::ThisNode(number) => state.session.resend(number),
                CommandSource::Client(ticket) => self.relay.resend(ticket),
                CommandSource::Closing => {}
            }
        }
    }

    /// Returns the transaction of this node that a command carries.
    #[cfg(feature = "paxos")]
    pub(crate) fn own_transaction(&self, id: SessionId, number: u64) -> Option<Arc<crate::command::Transaction>> {
        let session = &lock(&self.state).session;
        match session.action(number)? {
            Action::Transact(transaction) if session.id() == Some(id) => Some(Arc::clone(transaction)),
            _ => None,
        }
    }

    /// Returns whether a caller of this handle still waits for this command.
    pub(crate) fn awaits(&self, outgoing: &OutgoingCommand) -> bool {
        let session = &lock(&self.state).session;
        match outgoing.source {
            CommandSource::Opening => session.id().is_none() && session.waiting() > 0,
            CommandSource::ThisNode(number) => session.action(number).is_some(),
            CommandSource::Client(_) | CommandSource::Closing => false,
        }
    }

    /// These commands were definitely not taken, and are sent again.
    pub(crate) fn requeue(&self, outgoing: &[OutgoingCommand]) {
        let mut state = lock(&self.state);
        for outgoing in outgoing {
            match outgoing.source {
                CommandSource::Opening => state.session.requeue_opening(),
                CommandSource::ThisNode(number) => state.session.requeue(number),
                CommandSource::Client(ticket) => self.relay.requeue(ticket),
                CommandSource::Closing => {}
            }
        }
    }

    /// There is no quorum: fails every command that was never sent, and therefore did not happen.
    pub(crate) fn fail_unproposed(&self) {
        let no_quorum = lock(&self.state).admission.no_quorum();
        self.fail_unproposed_with(&no_quorum);
    }

    pub(crate) fn fail_unproposed_with(&self, error: &ErrorFactory) {
        self.relay.fail_unproposed();
        lock(&self.state).session.fail_unproposed(&**error);
    }

    /// The leader changed or is unreachable, so all commands are sent again.
    pub(crate) fn resend_all(&self) {
        lock(&self.state).session.resend_all();
        self.relay.resend_all();
        self.wake.notify_one();
    }

    /// Delivers the answers of an applied entry to this session.
    pub(crate) fn on_answers(&self, answers: Vec<CommandAnswer>) {
        if answers.is_empty() {
            return;
        }
        self.relay.on_answers(&answers);
        let mut state = lock(&self.state);
        let waiting = state.session.waiting();
        answers.into_iter().for_each(|answer| state.session.on_answer(answer, &self.wake));

        // The remaining commands have waited for these.
        if (1..waiting).contains(&state.session.waiting()) {
            self.patience.extend(time::now() + REQUEST_TIMEOUT);
        }
    }

    /// Returns the error for a command that fails without a quorum.
    pub(crate) fn no_quorum(&self) -> Error {
        let no_quorum = lock(&self.state).admission.no_quorum();
        no_quorum()
    }

    /// Sets or clears a more precise error than [`Error::NoQuorum`].
    pub(crate) fn set_unavailable_error(&self, unavailable_error: Option<ErrorFactory>) {
        lock(&self.state).admission.unavailable_error = unavailable_error;
    }

    /// Returns the error that was set with [`set_unavailable_error`](Self::set_unavailable_error).
    pub(crate) fn unavailable_error(&self) -> Option<Error> {
        lock(&self.state).admission.unavailable_error.as_ref().map(|error| error())
    }

    /// Refuses new commands with this error, until it is cleared with `None`.
    pub(crate) fn refuse(&self, refusal: Option<ErrorFactory>) {
        lock(&self.state).admission.refusal = refusal;
    }

    /// Refuses only the writes of users, until this is cleared with `None`.
    #[cfg(feature = "paxos")]
    pub(crate) fn refuse_writes(&self, refusal: Option<ErrorFactory>) {
        lock(&self.state).admission.write_refusal = refusal;
    }

    /// Refuses the commands that store records, until this is cleared with `None`.
    #[cfg(feature = "paxos")]
    pub(crate) fn refuse_records(&self, lack_of_space: Option<String>) {
        lock(&self.state).admission.lack_of_space = lack_of_space;
    }

    #[cfg(feature = "paxos")]
    pub(crate) fn space_error(&self) -> Option<String> {
        lock(&self.state).admission.lack_of_space.clone()
    }

    /// Returns the error for new commands, if they are refused at the moment.
    pub(crate) fn refusal(&self) -> Option<Error> {
        lock(&self.state).admission.refusal()
    }

    /// Refuses new commands because the node is stopping. Commands in progress continue.
    pub(crate) fn retire(&self) {
        lock(&self.state).admission.retired = true;
        self.turns.clear();
        self.permits.close();
    }

    /// Returns the error for commands after the submitter was closed.
    fn end(&self) -> Error {
        lock(&self.state).admission.closed.as_ref().map_or(Error::ShutDown, |end| end())
    }

    /// Stops all progress for this reason, until it is cleared with `None`. New commands are refused, and those that
    /// were never sent fail.
    pub(crate) fn set_stall_error(&self, reason: Option<ErrorFactory>) {
        let is_stalled = reason.is_some();
        lock(&self.state).admission.stall_error = reason;
        if is_stalled {
            self.fail_unproposed();
        }
    }

    /// Fails every command with `error`. Those that may have been proposed fail with [`Error::ConnectionLost`].
    pub(crate) fn close(&self, error: impl Fn() -> Error + Send + Sync + 'static) {
        self.permits.close();
        self.relay.close();
        let mut state = lock(&self.state);
        let error: ErrorFactory = Arc::new(error);
        state.admission.closed.get_or_insert_with(|| Arc::clone(&error));
        state.session.fail_all(&*error);
        self.turns.clear();
    }
}

/// Removes the command when its caller stops waiting, for whatever reason.
struct PendingGuard<'a> {
    submitter: &'a Submitter,
    number: u64,
}

impl PendingGuard<'_> {
    fn give_up(self) -> Error {
        let was_never_proposed = lock(&self.submitter.state).session.remove(self.number);
        if was_never_proposed { self.submitter.no_quorum() } else { Error::Timeout }
    }
}

impl Drop for PendingGuard<'_> {
    fn drop(&mut self) {
        lock(&self.submitter.state).session.remove(self.number);
    }
}

#[cfg(test)]
mod tests;
