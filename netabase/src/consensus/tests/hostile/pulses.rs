//! Heartbeats, pre-vote requests and answers to them, with impossible numbers.

use std::time::Duration;

use futures::stream::{self, StreamExt};

use super::cluster::AttackedCluster;
use super::voter::FounderCredentials;
use crate::consensus::guard::BALLOT_JUMP_MAX;
use crate::consensus::message::{ForwardAnswer, HeartbeatAnswer, HeartbeatRequest};
use crate::consensus::tests::fake_voter::{HostileAnswer, NodeRequest};
use crate::network::Channel;
use crate::testing::isolated::{isolated, isolated_simulation};

const ABSURD: [u64; 4] = [10_000_000, u64::MAX / 2 - 1, u64::MAX - 1, u64::MAX];

#[test]
fn heartbeats_with_impossible_numbers_change_nothing() {
    isolated_simulation(async || {
        let mut cluster = AttackedCluster::start().await;
        for number in ABSURD {
            for ballot in [
                u64::MAX,
                cluster.voter.credentials.own_greatest_ballot(),
                0,
                cluster.voter.credentials.own_ballot_above(cluster.voter.credentials.seen()),
            ] {
                let heartbeat = HeartbeatRequest::Heartbeat {
                    ballot,
                    decided: number,
                    synced_by_all_round: number,
                    comparison: None,
                    synced_rounds: Vec::new(),
                };
                cluster.voter.ask_both(Channel::Heartbeat, cluster.voter.credentials.pulse(heartbeat)).await;
                cluster
                    .assert_works_after(&format!("a heartbeat of ballot {ballot} with {number} decided and held"))
                    .await;
            }
            cluster.voter.depose(cluster.applied().await + 1).await;
            cluster.assert_works_after("an election after it").await;
            assert!(cluster.pages_asked_for().await <= 5, "the nodes keep asking for round {number}");
        }
        cluster.end().await;
    });
}

/// The voter claims once that it leads, under a valid ballot, and then stays silent. Nodes that believed it must follow
/// the true leader again.
#[test]
fn a_false_leader_with_one_heartbeat_is_forgotten() {
    isolated_simulation(async || {
        let mut cluster = AttackedCluster::start().await;
        // It claims to have a leader, so it does not support new campaigns.
        cluster.voter.answer_with(|credentials, asked| match asked {
            NodeRequest::HeartbeatMessage(HeartbeatRequest::PreVote) => {
                Some(HostileAnswer::Payload(credentials.pulse(HeartbeatAnswer::PreVote { agrees: false, decided: 0 })))
            }
            _ => None,
        });
        for _ in 0..3 {
            let ballot =
                cluster.voter.credentials.own_ballot_above(cluster.voter.credentials.seen() + BALLOT_JUMP_MAX - 10);
            let heartbeat = HeartbeatRequest::Heartbeat {
                ballot,
                decided: 0,
                synced_by_all_round: 0,
                comparison: None,
                synced_rounds: Vec::new(),
            };
            cluster.voter.ask_both(Channel::Heartbeat, cluster.voter.credentials.pulse(heartbeat)).await;
            cluster.assert_works_after("one heartbeat of a false leader").await;
        }
        cluster.end().await;
    });
}

/// While the false leader sends heartbeats, a node that has not received a greater ballot forwards its commands to it.
/// Once it stops, the nodes follow the true leader again.
#[test]
fn a_false_leader_is_forgotten_when_it_stops() {
    isolated_simulation(async || {
        let mut cluster = AttackedCluster::start().await;
        type Answer = fn(&FounderCredentials) -> HostileAnswer;
        let answers: [(&str, Answer); 5] = [
            ("accepts and drops commands", |credentials| {
                HostileAnswer::Payload(credentials.wrap(ForwardAnswer::Taken).encode().unwrap())
            }),
            ("claims that it does not lead", |credentials| {
                HostileAnswer::Payload(credentials.wrap(ForwardAnswer::NotLeader).encode().unwrap())
            }),
            ("claims that it has too many commands", |credentials| {
                HostileAnswer::Payload(credentials.wrap(ForwardAnswer::Overloaded).encode().unwrap())
            }),
            ("sends undecodable answers", |_| HostileAnswer::Payload(vec![0xff; 1_000].into())),
            ("never answers", |_| HostileAnswer::NoAnswer),
        ];
        for (what, answer) in answers {
            cluster.voter.answer_with(move |credentials, asked| {
                matches!(asked, NodeRequest::Forward(_)).then(|| answer(credentials))
            });
            let ballot = cluster.voter.credentials.own_ballot_above(cluster.voter.credentials.seen() + 1_000);
            let heartbeat = cluster.voter.credentials.pulse(HeartbeatRequest::Heartbeat {
                ballot,
                decided: 0,
                synced_by_all_round: 0,
                comparison: None,
                synced_rounds: Vec::new(),
            });
            let writes = cluster.writes_under_way();
            for _ in 0..10 {
                cluster.voter.ask_both(Channel::Heartbeat, heartbeat.clone()).await;
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            cluster.assert_works_after(&format!("a false leader that {what}")).await;
            for write in writes {
                write.await.expect("a write that the false leader dropped is sent again");
            }
        }
        cluster.end().await;
    });
}

#[test]
fn answers_with_impossible_numbers_change_nothing() {
    isolated_simulation(async || {
        let mut cluster = AttackedCluster::start().await;
        for number in ABSURD {
            for promised in [number, 0, 1] {
                cluster.voter.answer_with(move |credentials, asked| match asked {
                    NodeRequest::HeartbeatMessage(HeartbeatRequest::Heartbeat { .. }) => {
                        Some(HostileAnswer::Payload(credentials.pulse(HeartbeatAnswer::Heartbeat {
                            promised,
                            applied: number,
                            durable: number,
                            checkpoints: Vec::new(),
                            clock_ms: 0,
                        })))
                    }
                    NodeRequest::HeartbeatMessage(HeartbeatRequest::PreVote) => Some(HostileAnswer::Payload(
                        credentials.pulse(HeartbeatAnswer::PreVote { agrees: false, decided: number }),
                    )),
                    _ => None,
                });
                cluster
                    .assert_works_after(&format!("heartbeats answered with {promised} promised and {number} durable"))
                    .await;
                cluster.voter.depose(cluster.applied().await + 1).await;
                cluster.assert_works_after(&format!("pre-vote requests answered with {number} decided")).await;
            }
            assert!(cluster.leaders_lost().await <= 4, "answers with {number} keep deposing the leader");
        }
        cluster.end().await;
    });
}

/// A voter claims in each answer that it has promised a greater ballot. Such answers may make the leader campaign
/// sometimes, but not after every heartbeat.
#[test]
fn a_voter_that_always_objects_rarely_deposes_the_leader() {
    isolated_simulation(async || {
        let mut cluster = AttackedCluster::start().await;
        cluster.voter.answer_with(|credentials, asked| match asked {
            NodeRequest::HeartbeatMessage(HeartbeatRequest::Heartbeat { ballot, .. }) => {
                let promised = credentials.own_ballot_above(*ballot);
                Some(HostileAnswer::Payload(credentials.pulse(HeartbeatAnswer::Heartbeat {
                    promised,
                    applied: 0,
                    durable: 0,
                    checkpoints: Vec::new(),
                    clock_ms: 0,
                })))
            }
            NodeRequest::HeartbeatMessage(HeartbeatRequest::PreVote) => {
                Some(HostileAnswer::Payload(credentials.pulse(HeartbeatAnswer::PreVote { agrees: false, decided: 0 })))
            }
            _ => None,
        });
        cluster.assert_works_after("heartbeats that are always answered with a greater promise").await;
        // The leader believes the first of these answers, and then believes them less and less often.
        cluster.leaders_lost().await;
        // A node that first leads during the observation steps down at once and after one second. Both nodes may do that, and
        // both see each change.
        assert!(cluster.leaders_lost().await <= 2 * 2 * 2);
        cluster.assert_works_after("several seconds of such answers").await;
        cluster.end().await;
    });
}

#[test]
fn answers_of_the_wrong_kind_are_ignored() {
    isolated_simulation(async || {
        let mut cluster = AttackedCluster::start().await;
        cluster.voter.answer_with(|credentials, asked| match asked {
            NodeRequest::HeartbeatMessage(HeartbeatRequest::Heartbeat { .. }) => {
                Some(HostileAnswer::Payload(credentials.pulse(HeartbeatAnswer::PreVote { agrees: true, decided: 0 })))
            }
            NodeRequest::HeartbeatMessage(HeartbeatRequest::PreVote) => {
                Some(HostileAnswer::Payload(credentials.pulse(HeartbeatAnswer::Heartbeat {
                    promised: 0,
                    applied: 0,
                    durable: 0,
                    checkpoints: Vec::new(),
                    clock_ms: 0,
                })))
            }
            _ => None,
        });
        cluster.assert_works_after("heartbeat requests with answers of the wrong kind").await;
        cluster.voter.depose(cluster.applied().await + 1).await;
        cluster.assert_works_after("an election with such answers").await;
        cluster.voter.answer_with(|_, asked| {
            matches!(asked, NodeRequest::HeartbeatMessage(_)).then_some(HostileAnswer::NoAnswer)
        });
        cluster.voter.depose(cluster.applied().await + 1).await;
        cluster.assert_works_after("heartbeat requests that are never answered").await;
        cluster.end().await;
    });
}

#[test]
fn a_flood_of_pre_vote_requests_does_not_stop_writes() {
    isolated(async || {
        let mut cluster = AttackedCluster::over_sockets().await;
        let question = cluster.voter.credentials.pulse(HeartbeatRequest::PreVote);
        for peer in cluster.peers() {
            let asked = stream::iter(0..20_000).map(|_| cluster.voter.ask(peer, Channel::Heartbeat, question.clone()));
            let answered =
                asked.buffer_unordered(500).filter(|answer| futures::future::ready(answer.is_ok())).count().await;
            assert!(answered > 0);
            cluster.assert_works_after(&format!("20000 pre-vote requests, {answered} of them answered")).await;
        }
        cluster.end().await;
    });
}
