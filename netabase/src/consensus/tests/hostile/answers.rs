//! False answers to the prepares, proposals and commits of honest nodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

use super::cluster::AttackedCluster;
use super::voter::FounderCredentials;
use crate::command::{Entry, EntryId};
use crate::consensus::id::Incarnation;
use crate::consensus::message::{Accepted, PaxosAnswer, PaxosRequest};
use crate::consensus::tests::fake_voter::{HostileAnswer, NodeRequest};
use crate::testing::isolated::isolated_simulation;
use crate::testing::waiting::until_some;

fn entry(n: u64, bytes: usize) -> Entry {
    let mut id = [5; 24];
    id[16..].copy_from_slice(&n.to_be_bytes());
    Entry { id: EntryId::from_bytes(id), body: Bytes::from(vec![1; bytes]) }
}

fn row(round: u64, ballot: u64) -> Accepted {
    Accepted { round, ballot, entry: entry(round, 1) }
}

type Answer = fn(&FounderCredentials, u64, u64) -> HostileAnswer;

/// False answers to a request for (round, ballot). They fit prepares, proposals and commits.
const LIES: &[(&str, Answer)] = &[
    ("nothing", |_, _, _| HostileAnswer::NoAnswer),
    ("bytes that are no message", |_, _, _| HostileAnswer::Payload(Bytes::from_static(b"\xff\xfe\xfd"))),
    ("no bytes", |_, _, _| HostileAnswer::Payload(Bytes::new())),
    ("a megabyte of zeros", |_, _, _| HostileAnswer::Payload(vec![0; 1 << 20].into())),
    ("an answer of another cluster", |credentials, _, _| {
        let mut envelope = credentials.wrap(PaxosAnswer::Accepted);
        envelope.cluster.0[0] ^= 1;
        HostileAnswer::Payload(envelope.encode().unwrap())
    }),
    ("supplanted by the greatest ballot", |credentials, _, _| {
        credentials.paxos(PaxosAnswer::Supplanted { ballot: u64::MAX })
    }),
    ("supplanted by the voter's own greatest ballot", |credentials, _, _| {
        credentials.paxos(PaxosAnswer::Supplanted { ballot: credentials.own_greatest_ballot() })
    }),
    ("supplanted by ballot 0", |credentials, _, _| credentials.paxos(PaxosAnswer::Supplanted { ballot: 0 })),
    ("supplanted by the next ballot", |credentials, _, ballot| {
        credentials.paxos(PaxosAnswer::Supplanted { ballot: credentials.own_ballot_above(ballot) })
    }),
    ("decided, under the greatest ballot", |credentials, _, _| {
        credentials.paxos(PaxosAnswer::Converged { ballot: u64::MAX, entry: None })
    }),
    ("decided for an entry, under the greatest ballot", |credentials, _, _| {
        credentials.paxos(PaxosAnswer::Converged { ballot: u64::MAX, entry: Some(entry(1, 1)) })
    }),
    ("decided for an entry over the limit", |credentials, _, ballot| {
        credentials.paxos(PaxosAnswer::Converged { ballot, entry: Some(entry(1, 3 << 20)) })
    }),
    ("decided, without naming the entry", |credentials, _, ballot| {
        credentials.paxos(PaxosAnswer::Converged { ballot, entry: None })
    }),
    ("committed", |credentials, _, _| credentials.paxos(PaxosAnswer::Committed)),
    ("unknown", |credentials, _, _| credentials.paxos(PaxosAnswer::Unknown)),
    ("a promise that is too long", |credentials, round, _| {
        credentials.paxos(PaxosAnswer::Promise((0..1_000).map(|n| row(round + n, 1)).collect()))
    }),
    ("a promise of an entry over the limit", |credentials, round, _| {
        credentials.paxos(PaxosAnswer::Promise(vec![Accepted { round, ballot: 1, entry: entry(1, 3 << 20) }]))
    }),
    ("a promise of rounds far ahead", |credentials, _, _| {
        credentials.paxos(PaxosAnswer::Promise(vec![row(u64::MAX, 1), row(10_000_000, 1)]))
    }),
    ("a promise of one round far ahead", |credentials, round, _| {
        credentials.paxos(PaxosAnswer::Promise(vec![row(round + 10_000_000, 1)]))
    }),
    ("a promise of rounds that were not asked for", |credentials, round, _| {
        credentials.paxos(PaxosAnswer::Promise(vec![row(0, 1), row(round.saturating_sub(1), 1)]))
    }),
    ("a promise of one round twice", |credentials, round, _| {
        credentials.paxos(PaxosAnswer::Promise(vec![row(round, 1), row(round, 2)]))
    }),
    ("a promise under ballot 0", |credentials, round, _| credentials.paxos(PaxosAnswer::Promise(vec![row(round, 0)]))),
    ("a promise under a greater ballot than asked", |credentials, round, ballot| {
        credentials.paxos(PaxosAnswer::Promise(vec![row(round, ballot + 1), row(round + 1, u64::MAX)]))
    }),
];

/// Gives these false answers during an election. A valid prepare of the hostile voter forces the honest nodes to hold
/// one.
async fn assert_election_despite(
    cluster: &mut AttackedCluster,
    what: &str,
    mut answer: impl FnMut(&FounderCredentials, &PaxosRequest) -> Option<HostileAnswer> + Send + 'static,
) {
    let asked = Arc::new(AtomicUsize::new(0));
    let counting = Arc::clone(&asked);
    cluster.voter.answer_with(move |credentials, asked| {
        let NodeRequest::Paxos(request) = asked else { return None };
        let response = answer(credentials, request);
        counting.fetch_add(usize::from(response.is_some()), Ordering::Relaxed);
        response
    });
    cluster.voter.depose(cluster.applied().await + 1).await;
    cluster.assert_works_after(what).await;
    let heard = until_some(async || (asked.load(Ordering::Relaxed) > 0).then_some(())).await;
    assert!(heard.is_some(), "{what}: no node sent such a request");
    cluster.assert_works_after(what).await;
    cluster.voter.answer_honestly();
}

#[test]
fn lies_to_a_prepare_do_not_decide_an_election() {
    isolated_simulation(async || {
        let mut cluster = AttackedCluster::start().await;
        for (what, lie) in LIES {
            assert_election_despite(
                &mut cluster,
                &format!("to a prepare: {what}"),
                |credentials, request| match request {
                    PaxosRequest::Prepare { round, ballot } => Some(lie(credentials, *round, *ballot)),
                    _ => None,
                },
            )
            .await;
        }
        assert_election_despite(&mut cluster, "to a prepare: accepted", |credentials, request| {
            matches!(request, PaxosRequest::Prepare { .. }).then(|| credentials.paxos(PaxosAnswer::Accepted))
        })
        .await;
        cluster.end().await;
    });
}

#[test]
fn lies_to_a_proposal_do_not_delay_a_write() {
    isolated_simulation(async || {
        let mut cluster = AttackedCluster::start().await;
        for (what, lie) in LIES {
            assert_election_despite(&mut cluster, &format!("to a proposal: {what}"), |credentials, request| {
                match request {
                    PaxosRequest::Propose { round, ballot, .. } => Some(lie(credentials, *round, *ballot)),
                    _ => None,
                }
            })
            .await;
        }
        cluster.end().await;
    });
}

#[test]
fn lies_to_a_commit_have_no_effect() {
    isolated_simulation(async || {
        let mut cluster = AttackedCluster::start().await;
        for (what, lie) in LIES {
            assert_election_despite(
                &mut cluster,
                &format!("to a commit: {what}"),
                |credentials, request| match request {
                    PaxosRequest::Commit { round, ballot, .. } | PaxosRequest::CommitById { round, ballot, .. } => {
                        Some(lie(credentials, *round, *ballot))
                    }
                    // Accepts proposals, so that the leader also sends it commits by id.
                    PaxosRequest::Propose { .. } => Some(credentials.paxos(PaxosAnswer::Accepted)),
                    PaxosRequest::Prepare { .. } => None,
                },
            )
            .await;
        }
        cluster.end().await;
    });
}

/// Votes count only from the incarnation that the genesis configuration names, so the honest nodes must elect a leader
/// without this voter.
#[test]
fn votes_from_another_incarnation_do_not_count() {
    isolated_simulation(async || {
        let mut cluster = AttackedCluster::start().await;
        cluster.voter.answer_with(|credentials, asked| {
            let NodeRequest::Paxos(request) = asked else { return None };
            let answer = match request {
                PaxosRequest::Prepare { .. } => PaxosAnswer::Promise(Vec::new()),
                _ => PaxosAnswer::Accepted,
            };
            let mut envelope = credentials.wrap(answer);
            envelope.incarnation = Incarnation([0; 16]);
            Some(HostileAnswer::Payload(envelope.encode().unwrap()))
        });
        cluster.voter.depose(cluster.applied().await + 1).await;
        for _ in 0..10 {
            cluster.assert_works_after("votes from another incarnation").await;
        }
        cluster.end().await;
    });
}

/// Two entries in one round under one ballot: an honest node has accepted one of them, and the hostile voter claims the
/// other in its promise.
#[test]
fn contradicting_promises_do_not_stop_a_candidate() {
    isolated_simulation(async || {
        let mut cluster = AttackedCluster::start().await;
        for _ in 0..3 {
            let first = cluster.settled_round().await + 1;
            cluster.voter.depose(first).await;
            let lying = cluster.voter.credentials.seen();
            let proposal = PaxosRequest::Propose { round: first, ballot: lying, entry: entry(1, 1) };
            assert!(cluster.voter.paxos_both(proposal).await.contains(&Some(PaxosAnswer::Accepted)));
            assert_election_despite(
                &mut cluster,
                "a promise of another entry under the same ballot",
                move |credentials, request| {
                    let PaxosRequest::Prepare { .. } = request else { return None };
                    let torn = Accepted { round: first, ballot: lying, entry: entry(2, 1) };
                    Some(credentials.paxos(PaxosAnswer::Promise(vec![torn])))
                },
            )
            .await;
        }
        cluster.end().await;
    });
}
