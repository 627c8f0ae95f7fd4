//! Ballots that would end all elections, that belong to other voters, or that separate the voters.

use bytes::Bytes;

use super::cluster::AttackedCluster;
use crate::command::{Entry, EntryId};
use crate::consensus::guard::BALLOT_JUMP_MAX;
use crate::consensus::message::PaxosRequest;
use crate::testing::isolated::isolated_simulation;

fn junk() -> Entry {
    Entry { id: EntryId::from_bytes([9; 24]), body: Bytes::from_static(b"\x01") }
}

fn all_requests(round: u64, ballot: u64) -> [(&'static str, PaxosRequest); 4] {
    [
        ("prepare", PaxosRequest::Prepare { round, ballot }),
        ("proposal", PaxosRequest::Propose { round, ballot, entry: junk() }),
        ("commit", PaxosRequest::Commit { round, ballot, entry: junk() }),
        ("commit by id", PaxosRequest::CommitById { round, ballot, id: junk().id }),
    ]
}

#[test]
fn invalid_ballots_are_not_answered() {
    isolated_simulation(async || {
        let mut cluster = AttackedCluster::start().await;
        let credentials = std::sync::Arc::clone(&cluster.voter.credentials);
        for (whose, ballot) in [
            ("the greatest ballot", u64::MAX),
            ("the voter's own greatest ballot", credentials.own_greatest_ballot()),
            ("a ballot that jumps too far", credentials.own_ballot_above(credentials.seen() + 1_000 * BALLOT_JUMP_MAX)),
            ("ballot 0", 0),
            (
                "a ballot of the first honest node",
                credentials.ballot_above(&cluster.peers()[0], credentials.seen() + 10),
            ),
            (
                "a ballot of the second honest node",
                credentials.ballot_above(&cluster.peers()[1], credentials.seen() + 10),
            ),
        ] {
            for (what, request) in all_requests(cluster.applied().await + 1, ballot) {
                let answers = cluster.voter.paxos_both(request).await;
                assert_eq!(answers, [None, None], "a {what} under {whose}");
                cluster.assert_works_after(&format!("a {what} under {whose}")).await;
            }
        }
        cluster.end().await;
    });
}

/// Only one node receives these ballots, each as far ahead as is allowed. The other node must be able to follow, or the
/// two could never elect each other again.
#[test]
fn ballots_sent_to_one_node_do_not_block_elections() {
    isolated_simulation(async || {
        let mut cluster = AttackedCluster::start().await;
        for place in [0, 1, 0] {
            let mut ballot = cluster.voter.credentials.seen();
            for _ in 0..5 {
                ballot = cluster.voter.credentials.own_ballot_above(ballot + BALLOT_JUMP_MAX - 10);
                let round = cluster.applied().await + 1;
                cluster.voter.paxos(cluster.peers()[place], PaxosRequest::Prepare { round, ballot }).await;
            }
            cluster.assert_works_after("a chain of jumps that one node received").await;
        }
        cluster.end().await;
    });
}

#[test]
fn valid_ballots_cost_only_an_election() {
    isolated_simulation(async || {
        let mut cluster = AttackedCluster::start().await;
        for ahead in [1, 16, 17, 64] {
            cluster.voter.depose(cluster.applied().await + ahead).await;
            cluster.assert_works_after(&format!("a prepare {ahead} rounds ahead, to both")).await;
            for place in [0, 1] {
                let round = cluster.applied().await + ahead;
                let ballot = cluster.voter.credentials.own_ballot_above(cluster.voter.credentials.seen());
                cluster.voter.paxos(cluster.peers()[place], PaxosRequest::Prepare { round, ballot }).await;
                cluster.assert_works_after(&format!("a prepare {ahead} rounds ahead, to one")).await;
            }
        }
        for ballot in [1, 2, 3, 4, 5, 6] {
            cluster.voter.paxos_both(PaxosRequest::Prepare { round: cluster.applied().await + 1, ballot }).await;
        }
        cluster.assert_works_after("old ballots").await;
        cluster.end().await;
    });
}
