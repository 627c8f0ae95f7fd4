//! Requests of a follower to the leader: it forwards its commands, and the requests of operators.

use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;
use tokio::sync::oneshot;

use super::report::{Report, Reporter};
use super::wire::ask_leader;
use crate::command::{BATCH_BYTES, COMMANDS_MAX};
use crate::consensus::context::EpochContext;
use crate::consensus::message::{ForwardAnswer, ForwardRequest, LeaderRequest};
use crate::consensus::submit::{OutgoingCommand, Submitter};
use crate::error::{Error, Result};
use crate::network::RequestError;
use crate::tasks;
use crate::tasks::time::Instant;

/// How long the link may be silent before a request that forwards commands to the leader fails.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause after the leader refused forwarded commands. Each attempt sends them again, so it grows with the time for which that lasts.
const FORWARD_PAUSE: Duration = Duration::from_millis(20);
const FORWARD_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Maximum number of forwarding requests in flight. Further commands gather for the next one.
const FORWARDS_MAX: usize = 4;
/// Timeout of the request of an operator.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// The forwarding requests in flight to the current leader. Requests to earlier leaders do not count against the limit.
pub(super) struct Forwarder {
    leader: Option<PeerId>,
    /// Number of the current leader, counted up with each change.
    leader_number: u64,
    requests_in_flight: usize,
    /// Earliest time to forward commands again after the current leader refused some.
    paused_until: Option<Instant>,
    refused_since: Option<Instant>,
    submitter: Arc<Submitter>,
    reporter: Reporter,
}

impl Forwarder {
    pub(super) fn new(submitter: Arc<Submitter>, reporter: Reporter) -> Self {
        Forwarder {
            leader: None,
            leader_number: 0,
            requests_in_flight: 0,
            paused_until: None,
            refused_since: None,
            submitter,
            reporter,
        }
    }

    pub(super) fn due(&self) -> Option<Instant> {
        self.paused_until
    }

    pub(super) fn is_busy(&self) -> bool {
        self.requests_in_flight > 0
    }

    /// Must be called even if nothing is forwarded: otherwise the task would wake up for the pause again and again.
    pub(super) fn clear_expired_pause(&mut self, now: Instant) {
        self.paused_until = self.paused_until.filter(|until| *until > now);
    }

    /// Sends the waiting commands to the leader.
    pub(super) fn forward(&mut self, now: Instant, context: &Arc<EpochContext>, leader: PeerId) {
        if self.leader.replace(leader) != Some(leader) {
            self.leader_number += 1;
            self.requests_in_flight = 0;
            self.paused_until = None;
            self.refused_since = None;
        }
        if self.paused_until.is_some() {
            return;
        }
        while self.requests_in_flight < FORWARDS_MAX {
            let outgoing = self.submitter.take(now, COMMANDS_MAX, BATCH_BYTES);
            if outgoing.is_empty() {
                return;
            }
            let commands = outgoing.iter().map(|outgoing| outgoing.command.as_bytes().clone()).collect();
            let Ok(payload) = context.envelope(ForwardRequest::Commands(commands)).encode() else {
                return self.submitter.requeue(&outgoing);
            };
            self.requests_in_flight += 1;
            let leader_number = self.leader_number;
            let answer = ask_leader(context, leader, payload, FORWARD_TIMEOUT);
            self.reporter.spawn(async move { Report::Forwarded { leader_number, outgoing, answer: answer.await } });
        }
    }

    pub(super) fn on_answer(
        &mut self,
        now: Instant,
        leader_number: u64,
        outgoing: &[OutgoingCommand],
        answer: Result<ForwardAnswer, RequestError>,
    ) {
        if leader_number == self.leader_number {
            self.requests_in_flight = self.requests_in_flight.saturating_sub(1);
        }
        match answer {
            Ok(ForwardAnswer::Taken) => self.refused_since = None,
            Ok(ForwardAnswer::NoQuorum) => {
                self.submitter.requeue(outgoing);
                self.submitter.fail_unproposed();
                self.pause(now, leader_number);
            }
            Ok(
                ForwardAnswer::NotLeader
                | ForwardAnswer::Overloaded
                | ForwardAnswer::Index(_)
                | ForwardAnswer::Refused { .. },
            )
            | Err(
                RequestError::NotConnected
                | RequestError::TooLarge { .. }
                | RequestError::QueueFull
                | RequestError::Refused(_),
            ) => {
                self.submitter.requeue(outgoing);
                self.pause(now, leader_number);
            }
            // The next leader has got the commands already.
            Err(RequestError::Timeout | RequestError::ConnectionLost) if leader_number != self.leader_number => {}
            Err(RequestError::Timeout | RequestError::ConnectionLost) => {
                self.submitter.resend(outgoing);
                self.pause(now, leader_number);
            }
        }
    }

    /// A refusal of an earlier leader says nothing about the current one.
    fn pause(&mut self, now: Instant, leader_number: u64) {
        if leader_number == self.leader_number {
            let lasted = now - *self.refused_since.get_or_insert(now);
            self.paused_until = Some(now + (lasted / 2).clamp(FORWARD_PAUSE, FORWARD_PAUSE_MAX));
        }
    }

    /// Passes the request of an operator to the leader.
    pub(super) fn ask(
        &self,
        context: &Arc<EpochContext>,
        leader: Option<PeerId>,
        request: LeaderRequest,
        answer: oneshot::Sender<Result<()>>,
    ) {
        let message = ForwardRequest::Operator(request);
        let (Some(leader), Ok(payload)) = (leader, context.envelope(message).encode()) else {
            let _ = answer.send(Err(self.submitter.no_quorum()));
            return;
        };
        let asked = ask_leader(context, leader, payload, CHECK_TIMEOUT);
        tasks::spawn_local(async move {
            let _ = answer.send(asked.await.map_or(Err(Error::NoQuorum), |answer| request.verdict(answer)));
        });
    }
}
