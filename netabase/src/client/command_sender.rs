//! Sends commands to the member, and passes their outcomes to the submitter.
//!
//! Invariants:
//! - A command that a member may have received counts as sent.
//! - After a change of the member, every command without an outcome is sent again, under the same number.
//! - A command that is in progress at the member is not sent again. The client asks only for its outcome.
//! - The caller learns that there is no quorum only after the member selector has searched for a member with a leader.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;
use tokio::sync::{Notify, Semaphore};

use super::ask::repeated_error;
use super::connection::{ConnectionState, CurrentMember};
use super::failure::RequestFailure;
use super::permits::SUBMITS_MAX;
use super::shared::Shared;
use crate::cluster::client_message::{CommandStatus, Outcomes, SETTLE_TIMEOUT, ServerError, Submit, Submitted};
use crate::cluster::{BatchDelay, CommandKey, OutgoingCommand};
use crate::command::{BATCH_BYTES, COMMANDS_MAX, Command};
use crate::machine::{CommandAnswer, WriteReply};
use crate::tasks::time::Instant;
use crate::tasks::{self, time};

/// How long a member may be silent before it reports outcomes. It is longer than the member itself waits for them.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// One report of progress extends the timeouts by at most this time.
const PATIENCE_MAX: Duration = Duration::from_secs(60);
/// How often to check for commands that must be sent again.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// The pause after a member did not accept commands.
const PAUSE: Duration = Duration::from_millis(20);
/// How many questions for outcomes wait at the member. They count as reads, and must leave room for those.
const QUESTIONS_MAX: usize = 64;

pub(super) struct CommandSender {
    shared: Arc<Shared>,
    in_progress: Cell<usize>,
    /// The member that has got the last commands.
    receiver: Cell<Option<PeerId>>,
    returned: Notify,
    questions: Semaphore,
    delay: RefCell<BatchDelay>,
    not_before: Cell<Option<Instant>>,
}

/// The commands of one request that are still in progress at its member.
struct Unsettled {
    ticket: u64,
    outgoing: Vec<OutgoingCommand>,
}

impl CommandSender {
    pub(super) fn new(shared: Arc<Shared>) -> Rc<Self> {
        Rc::new(CommandSender {
            shared,
            in_progress: Cell::new(0),
            receiver: Cell::new(None),
            returned: Notify::new(),
            questions: Semaphore::new(QUESTIONS_MAX),
            delay: RefCell::default(),
            not_before: Cell::new(None),
        })
    }

    /// Runs until it is dropped.
    pub(super) async fn run(self: Rc<Self>) {
        let mut connection = self.shared.connection().subscribe();
        loop {
            let now = *connection.borrow_and_update();
            let delay = self.delay();
            if let ConnectionState::At(member) = now
                && delay.is_none()
            {
                tokio::select! {
                    biased;
                    () = self.shared.token().accepted_by(member.peer) => {}
                    () = self.shared.connection().left(member) => continue,
                }
                // A member that was only slow to greet still has the earlier requests.
                if self.receiver.replace(Some(member.peer)) != Some(member.peer) {
                    self.not_before.set(None);
                    self.shared.submitter().resend_all();
                }
                self.send(member);
            }
            if self.in_progress.get() > 0 && self.shared.is_transferring(SUBMIT_TIMEOUT) {
                self.shared.submitter().patience.extend(Instant::now() + SUBMIT_TIMEOUT);
            }
            let is_idle = self.shared.submitter().waiting() == 0;
            if !is_idle && now == ConnectionState::Looking {
                self.shared.search_soon();
            }
            let interval = if is_idle && self.shared.copy().is_some() { IDLE_INTERVAL } else { CHECK_INTERVAL };
            tokio::select! {
                biased;
                Ok(()) = connection.changed() => {}
                () = self.shared.submitter().woken() => {}
                () = self.returned.notified() => {}
                () = time::sleep(delay.unwrap_or(interval)) => {}
            }
        }
    }

    /// Returns how long the commands still wait for those of other callers.
    fn delay(&self) -> Option<Duration> {
        let (now, callers, mut delay) = (Instant::now(), self.shared.submitter().waiting(), self.delay.borrow_mut());
        (callers > 0 && delay.delays(now, callers)).then(|| Some(delay.until()? - now))?
    }

    fn send(self: &Rc<Self>, member: CurrentMember) {
        let now = Instant::now();
        if self.not_before.get().is_some_and(|after| after > now) {
            return;
        }
        while self.in_progress.get() < SUBMITS_MAX {
            let outgoing = self.shared.submitter().take(now, COMMANDS_MAX, BATCH_BYTES);
            if outgoing.is_empty() {
                return;
            }
            self.in_progress.set(self.in_progress.get() + 1);
            let command_sender = Rc::clone(self);
            tasks::spawn_local(async move {
                let commands = outgoing.iter().map(|outgoing| outgoing.command.as_bytes().clone()).collect();
                let request =
                    Submit { commands, ended_leases: command_sender.shared.ended_leases().take_at(member.peer) };
                let mut answer = pin!(command_sender.shared.ask_until_silent(member.peer, request, SUBMIT_TIMEOUT));
                let answered = tokio::select! {
                    biased;
                    answer = &mut answer => Some(answer),
                    () = command_sender.shared.connection().left(member) => None,
                };
                // Further requests need not wait for a member that was left. Its answer still counts: only it can prove
                // that these commands did not happen.
                command_sender.in_progress.set(command_sender.in_progress.get() - 1);
                command_sender.returned.notify_one();
                let answer = match answered {
                    Some(answer) => answer,
                    None => answer.await,
                };
                let callers = command_sender.shared.submitter().waiting();
                command_sender.delay.borrow_mut().on_batch_done(Instant::now(), now.elapsed(), callers);
                command_sender.await_outcomes(member, outgoing, answer).await;
            });
        }
    }

    /// Handles the answer to these commands, and asks for the missing outcomes while callers wait for them.
    async fn await_outcomes(
        &self,
        member: CurrentMember,
        outgoing: Vec<OutgoingCommand>,
        answer: Result<Submitted, RequestFailure>,
    ) {
        let mut unsettled = self.on_answer(member, outgoing, answer);
        while let Some(Unsettled { ticket, outgoing }) = unsettled
            && outgoing.iter().any(|command| self.shared.submitter().awaits(command))
        {
            let _question = self.questions.acquire().await;
            let _ask = self.shared.permits().ask().await;
            let answer = self.shared.ask_until_silent(member.peer, Outcomes { ticket }, SUBMIT_TIMEOUT).await;
            // The member has taken the commands, so no refusal of this question shows that they did not happen.
            unsettled = self.on_answer(member, outgoing, answer.map_err(|_| RequestFailure::Lost));
        }
    }

    fn on_answer(
        &self,
        member: CurrentMember,
        outgoing: Vec<OutgoingCommand>,
        answer: Result<Submitted, RequestFailure>,
    ) -> Option<Unsettled> {
        self.shared.leave_if_failed(member, &answer);
        self.returned.notify_one();
        let submitter = self.shared.submitter();
        match answer {
            Ok(submitted) if submitted.settled.len() == outgoing.len() => {
                return self.on_settled(member, &outgoing, submitted);
            }
            // The member may have accepted the commands.
            Ok(_) | Err(RequestFailure::Lost) => self.resend(member, &outgoing),
            Err(failure) => {
                submitter.requeue(&outgoing);
                self.pause();
                if let Some(error) =
                    self.shared.full_members().on_failure(member.peer, member.connection_number, &failure)
                {
                    submitter.fail_unproposed_with(&error);
                }
                if let RequestFailure::ServerError(ServerError::NotAuthorized { .. }) = failure {
                    self.shared.submitter().set_unavailable_error(Some(repeated_error(failure)));
                    submitter.fail_unproposed();
                }
            }
        }
        None
    }

    fn on_settled(
        &self,
        member: CurrentMember,
        outgoing: &[OutgoingCommand],
        submitted: Submitted,
    ) -> Option<Unsettled> {
        self.shared.raise_seen_round(submitted.applied);
        let mut answers = Vec::new();
        let mut unsettled = None;
        for (outgoing, settled) in outgoing.iter().zip(submitted.settled) {
            let reply = match settled {
                CommandStatus::Opened(session) => {
                    if let Some(CommandKey::Opening(nonce)) = name(outgoing) {
                        self.shared.farewell().on_session_opened(member.peer);
                        answers.push(CommandAnswer::Opened { nonce, session });
                    }
                    continue;
                }
                CommandStatus::Done(outcome) => {
                    if let Ok(applied) = &outcome {
                        self.shared.raise_seen_round(applied.round);
                    }
                    WriteReply::Done(outcome)
                }
                CommandStatus::SessionGone => WriteReply::SessionGone,
                CommandStatus::Stale => WriteReply::Stale,
                CommandStatus::TooFarAhead => WriteReply::TooFarAhead,
                CommandStatus::NotTaken | CommandStatus::NoQuorum => {
                    if settled == CommandStatus::NoQuorum {
                        self.shared.connection().on_leader_missing();
                    }
                    self.shared.submitter().requeue(std::slice::from_ref(outgoing));
                    self.pause();
                    continue;
                }
                CommandStatus::Unknown => {
                    self.resend(member, std::slice::from_ref(outgoing));
                    continue;
                }
                CommandStatus::Waiting { ticket } => {
                    self.shared.submitter().patience.pause(Instant::now() + SETTLE_TIMEOUT);
                    unsettled.get_or_insert(Unsettled { ticket, outgoing: Vec::new() }).outgoing.push(outgoing.clone());
                    continue;
                }
                CommandStatus::InProgress { ticket, patience_ms } => {
                    self.shared
                        .submitter()
                        .patience
                        .extend(Instant::now() + PATIENCE_MAX.min(Duration::from_millis(patience_ms.into())));
                    unsettled.get_or_insert(Unsettled { ticket, outgoing: Vec::new() }).outgoing.push(outgoing.clone());
                    continue;
                }
            };
            if let Some(CommandKey::Command(session, number)) = name(outgoing) {
                answers.push(CommandAnswer::Write { session, number, reply });
            }
        }
        self.shared.submitter().on_answers(answers);
        unsettled
    }

    /// Another member has got these commands already when the client changed to it.
    fn resend(&self, member: CurrentMember, outgoing: &[OutgoingCommand]) {
        if self.receiver.get() == Some(member.peer) {
            self.shared.submitter().resend(outgoing);
            self.pause();
        }
    }

    fn pause(&self) {
        self.not_before.set(Some(Instant::now() + PAUSE));
    }
}

fn name(outgoing: &OutgoingCommand) -> Option<CommandKey> {
    Command::decode(outgoing.command.as_bytes().clone()).ok().as_ref().and_then(CommandKey::of)
}
