//! The handshake: decides once per connection whether two nodes belong together, before they exchange votes.
//!
//! Invariants:
//! - A peer whose greeting does not match gets no answers, and its votes do not count.
//! - This node never votes again in the epoch if a peer expects another incarnation of it, or has counted a vote of it
//!   under a greater ballot than the log of this node holds (D9, D14). The report of one peer is enough, if the guard
//!   accepts the ballot. Reports of removed members do not count.
//! - This node stops if a majority of the voters has a larger size limit, since those write without it. A node whose
//!   own limit is larger keeps running, so that the limit can be raised one node at a time.

use std::sync::Arc;

use libp2p::PeerId;

use super::context::{EpochConfig, EpochContext};
use super::id::{Ballot, Incarnation};
use super::log::{LastSeen, LastSeenUpdate, Mirror};
use super::message::Greeting;
use super::submit::ErrorFactory;
use crate::collections::{HashMap, HashSet};
use crate::error::{Error, Result};
use crate::level::Level;
use crate::machine::{consistencies, other_consistency, with_other_consistency};
use crate::schema::Summary;

/// How many characters of a peer's text an error may contain.
const PEER_TEXT_CHARS_MAX: usize = 1_000;

/// The result of a greeting.
pub(crate) enum HandshakeOutcome {
    /// The two nodes belong together.
    Accepted,
    /// The two nodes do not belong together. The error says what to change.
    Incompatible(ErrorFactory),
    /// They belong together, but this node lost its votes of this epoch and must not vote (D9, D14).
    LostVotes(String),
    /// The log cannot record the greeting now. The peer has to greet again.
    Retry,
}

/// The peers that have greeted over their current connection.
#[derive(Default)]
pub(crate) struct Handshakes {
    greeted: HashSet<PeerId>,
    /// The `record_bytes_max` of each connected peer of this cluster.
    limits: HashMap<PeerId, u64>,
    /// The peers whose last greeting has defined a pending version in another way than this program.
    with_other_program: HashSet<PeerId>,
}

impl Handshakes {
    pub(crate) fn has_greeted(&self, peer: &PeerId) -> bool {
        self.greeted.contains(peer)
    }

    /// Returns all peers that have greeted.
    pub(crate) fn all(&self) -> impl Iterator<Item = &PeerId> {
        self.greeted.iter()
    }

    pub(crate) fn has_other_program(&self, context: &EpochContext) -> bool {
        self.with_other_program.iter().any(|peer| !context.has_left(peer))
    }

    pub(crate) fn on_disconnected(&mut self, peer: &PeerId) {
        self.greeted.remove(peer);
        self.limits.remove(peer);
    }

    /// Fails if a majority of the voters has a larger `record_bytes_max` than this node.
    pub(crate) fn check_limit(&self, config: &EpochConfig) -> Result<()> {
        let mine = config.record_bytes_max as u64;
        let larger = || config.voters.iter().filter_map(|voter| self.limits.get(voter)).filter(|limit| **limit > mine);
        match larger().max() {
            Some(theirs) if larger().count() >= config.voters.majority() => Err(Error::Configuration {
                option: "limits",
                reason: format!(
                    "`record_bytes_max` is {mine} here and larger at a majority of the voters, so this node gets none \
                     of their writes: start this node with `record_bytes_max({theirs})`"
                ),
            }),
            _ => Ok(()),
        }
    }

    /// Handles a greeting of a peer, or its answer to the greeting of this node.
    pub(crate) fn on_greeting(
        &mut self,
        context: &EpochContext,
        mine: &Greeting,
        from: PeerId,
        theirs: &Greeting,
    ) -> HandshakeOutcome {
        self.greeted.remove(&from);
        if theirs.cluster == mine.cluster {
            self.limits.insert(from, theirs.record_bytes_max);
        }
        if let Some(unavailable_error) = difference(context, from, mine, theirs) {
            return HandshakeOutcome::Incompatible(unavailable_error);
        }
        if context.guard().ballot(theirs.counted).is_err() {
            return HandshakeOutcome::Incompatible(impossible_vote(from, theirs.counted));
        }
        if theirs.epoch == context.config.epoch && context.record_first_incarnation(from, theirs.incarnation).is_err() {
            return HandshakeOutcome::Retry;
        }
        // A program that cannot migrate format 5 takes this placeholder for the incarnation of every founder. All
        // founders would give up their votes at once.
        let remembered = theirs.remembered.filter(|remembered| *remembered != Incarnation::UNKNOWN);
        let theirs = &Greeting { remembered, ..theirs.clone() };
        let durable = context.log.durable(|log| log.seen(&from)).map_or(0, |seen| seen.durable);
        if context
            .log
            .update_last_seen(
                from,
                LastSeenUpdate::Start(LastSeen { incarnation: theirs.incarnation, start: theirs.start, durable }),
            )
            .is_err()
        {
            return HandshakeOutcome::Retry;
        }
        self.greeted.insert(from);
        self.with_other_program.remove(&from);
        self.with_other_program.extend(mine.schema.difference(&theirs.schema).map(|_| from));
        context.note_claim(theirs.applied);
        if theirs.epoch != context.config.epoch || context.has_left(&from) {
            // Votes and incarnations of another epoch have no meaning in this one. And a removed member could lie: it
            // would take the vote of this node.
            return HandshakeOutcome::Accepted;
        }
        if theirs.remembered.is_some_and(|remembered| remembered != context.config.incarnation) {
            return HandshakeOutcome::LostVotes(
                "the cluster counts the votes of another data directory of this node in this epoch".into(),
            );
        }
        if theirs.counted > context.log.durable(Mirror::ballot) {
            return HandshakeOutcome::LostVotes(format!(
                "its consensus log is out of date: the node {from} counted a vote under ballot {}, which it lacks",
                theirs.counted
            ));
        }
        HandshakeOutcome::Accepted
    }
}

/// Returns the greeting of this node for `peer`.
pub(crate) fn greeting(context: &EpochContext, schema: &Summary, peer: &PeerId) -> Greeting {
    let is_eventual = consistencies(context.replica.machine().catalog());
    Greeting {
        cluster: context.config.cluster,
        epoch: context.config.epoch,
        incarnation: context.config.incarnation,
        start: context.config.start,
        schema: with_pending_versions(context, schema.clone()),
        is_eventual,
        record_bytes_max: context.config.record_bytes_max as u64,
        counted: context.counted(peer),
        remembered: context.incarnation_of(peer),
        seen: context.log.durable(|log| log.seen(peer)),
        applied: context.replica.applied(),
        has_rules: context.replica.has_rules(),
    }
}

/// Nodes may disagree about a version that was never active, because its activation names its fingerprint. Eventually consistent
/// records can have such a version, though. Below level 4, an old log may still have an activation without a fingerprint.
fn with_pending_versions(context: &EpochContext, mut schema: Summary) -> Summary {
    let machine = context.replica.machine();
    let versions = machine.versions();
    for (record, vtable) in machine.catalog().records().filter(|_| versions.level() >= Level::FOURTH) {
        let active = versions.active(record).unwrap_or(0);
        if active < vtable.version && !vtable.retired {
            schema.set_pending(machine.catalog().descriptor(), vtable, active + 1);
        }
    }
    schema
}

/// Returns the error for the user if the two nodes do not belong together.
fn difference(context: &EpochContext, from: PeerId, mine: &Greeting, theirs: &Greeting) -> Option<ErrorFactory> {
    if mine.cluster != theirs.cluster {
        let reason = format!(
            "the node {from} belongs to the cluster {}, this node to {}, and a node can only be in one cluster: start \
             one of them with an empty directory and an invite of the other cluster",
            theirs.cluster, mine.cluster
        );
        return Some(Arc::new(move || Error::Configuration { option: "founders", reason: reason.clone() }));
    }
    if let Some((ours, theirs)) = mine.schema.difference_in_use(&theirs.schema) {
        let theirs = truncated(theirs);
        return Some(Arc::new(move || Error::SchemaMismatch { ours: ours.clone(), theirs: theirs.clone() }));
    }
    if let Some(vtable) = with_other_consistency(context.replica.machine().catalog(), &theirs.is_eventual) {
        return Some(Arc::new(move || other_consistency(vtable)));
    }
    let reason = limits_that_differ(&format!("the node {from}"), mine.record_bytes_max, theirs.record_bytes_max)?;
    Some(Arc::new(move || Error::Configuration { option: "limits", reason: reason.clone() }))
}

/// Returns an error text if the record size limits differ. They must be equal, or some members would refuse records
/// that the others accept.
pub(crate) fn limits_that_differ(other: &str, mine: u64, theirs: u64) -> Option<String> {
    (mine != theirs).then(|| {
        format!("`record_bytes_max` is {mine} here and {theirs} at {other}: set the same limit on every member")
    })
}

/// Shortens a text of a peer for an error or for the log.
pub(crate) fn truncated(mut text: String) -> String {
    if let Some((end, _)) = text.char_indices().nth(PEER_TEXT_CHARS_MAX) {
        text.truncate(end);
        text.push('…');
    }
    text
}

/// Returns the error for a vote that this node cannot have cast: the other nodes' guards would have refused its ballot.
fn impossible_vote(from: PeerId, counted: Ballot) -> ErrorFactory {
    let reason = format!("the node {from} claims a vote of this node under ballot {counted}, which is impossible");
    Arc::new(move || Error::Network { reason: reason.clone().into() })
}
