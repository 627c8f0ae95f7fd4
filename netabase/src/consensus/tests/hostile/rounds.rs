//! Messages for rounds that are far ahead, and entries that no honest node creates.

use bytes::Bytes;

use super::cluster::AttackedCluster;
use crate::command::{Entry, EntryId};
use crate::consensus::guard::ROUNDS_AHEAD;
use crate::consensus::message::{PaxosAnswer, PaxosRequest};
use crate::consensus::tests::fake_voter::{HostileAnswer, NodeRequest};
use crate::network::Channel;
use crate::testing::isolated::{isolated, isolated_simulation};

fn entry(n: u64, body: Vec<u8>) -> Entry {
    let mut id = [7; 24];
    id[16..].copy_from_slice(&n.to_be_bytes());
    Entry { id: EntryId::from_bytes(id), body: Bytes::from(body) }
}

#[test]
fn messages_for_far_rounds_are_discarded() {
    isolated_simulation(async || {
        let mut cluster = AttackedCluster::start().await;
        let body = vec![1; 200 << 10];
        for far in [ROUNDS_AHEAD + 100, 10_000_000, u64::MAX / 2, u64::MAX - 1_000_000] {
            let ballot = cluster.voter.credentials.own_ballot_above(cluster.voter.credentials.seen());
            let round = cluster.applied().await + far;
            for n in 0..500 {
                let entry = entry(n, body.clone());
                let round = round + n;
                let request = match n % 4 {
                    0 => PaxosRequest::Commit { round, ballot, entry },
                    1 => PaxosRequest::Propose { round, ballot, entry },
                    2 => PaxosRequest::CommitById { round, ballot, id: entry.id },
                    _ => PaxosRequest::Prepare { round, ballot },
                };
                assert_eq!(cluster.voter.paxos_both(request).await, [None, None]);
            }
            cluster.assert_works_after(&format!("rounds {far} ahead")).await;
            // A new leader first asks its peers for rows that are said to be decided. The hostile voter never answers
            // that.
            cluster
                .voter
                .answer_with(|_, asked| matches!(asked, NodeRequest::Sync(_)).then_some(HostileAnswer::NoAnswer));
            cluster.voter.depose(cluster.applied().await + 1).await;
            cluster.assert_works_after(&format!("an election after rounds {far} ahead")).await;
            cluster.voter.answer_honestly();
            assert!(cluster.pages_asked_for().await <= 5, "the nodes keep asking for rounds {far} ahead");
        }
        for round in [0, u64::MAX] {
            let ballot = cluster.voter.credentials.own_ballot_above(cluster.voter.credentials.seen());
            for request in [
                PaxosRequest::Prepare { round, ballot },
                PaxosRequest::Propose { round, ballot, entry: entry(1, Vec::new()) },
                PaxosRequest::Commit { round, ballot, entry: entry(1, Vec::new()) },
                PaxosRequest::CommitById { round, ballot, id: entry(1, Vec::new()).id },
            ] {
                cluster.voter.paxos_both(request).await;
            }
            cluster.assert_works_after(&format!("round {round}")).await;
        }
        cluster.end().await;
    });
}

/// An elected voter may propose entries for a limited number of rounds only. The next leader closes these rounds.
#[test]
fn open_rounds_are_closed_by_the_next_leader() {
    isolated_simulation(async || {
        let mut cluster = AttackedCluster::start().await;
        for (what, body) in [
            ("an undecodable batch", b"\xffnonsense".to_vec()),
            ("an empty body", Vec::new()),
            ("a truncated batch", b"\x01\x00\x00\x00\xff\x01".to_vec()),
            ("a no-op", b"\x01".to_vec()),
            ("200 KiB of nonsense", vec![3; 200 << 10]),
        ] {
            let first = cluster.applied().await + 1;
            cluster.voter.depose(first).await;
            let ballot = cluster.voter.credentials.seen();
            for n in [0, 1, 5, 20, ROUNDS_AHEAD - 5] {
                let request = PaxosRequest::Propose { round: first + n, ballot, entry: entry(n, body.clone()) };
                cluster.voter.paxos_both(request.clone()).await;
                // One node also gets another entry for the same round, under the same ballot.
                let again = PaxosRequest::Propose { round: first + n, ballot, entry: entry(1_000 + n, body.clone()) };
                cluster.voter.paxos(cluster.peers()[0], again).await;
            }
            cluster.assert_works_after(&format!("open rounds of {what}")).await;
        }
        cluster.end().await;
    });
}

#[test]
fn oversized_entries_and_unknown_commits_are_refused() {
    isolated(async || {
        let mut cluster = AttackedCluster::over_sockets().await;
        let first = cluster.applied().await + 1;
        cluster.voter.depose(first).await;
        let ballot = cluster.voter.credentials.seen();
        let huge = entry(1, vec![1; 3 << 20]);
        for request in [
            PaxosRequest::Propose { round: first, ballot, entry: huge.clone() },
            PaxosRequest::Commit { round: first, ballot, entry: huge },
        ] {
            assert_eq!(cluster.voter.paxos_both(request).await, [None, None]);
            cluster.assert_works_after("an entry of 3 MiB").await;
        }
        for ahead in [1, 3, ROUNDS_AHEAD] {
            let round = cluster.applied().await + ahead;
            let ballot = cluster.voter.credentials.own_ballot_above(cluster.voter.credentials.seen());
            let answers =
                cluster.voter.paxos_both(PaxosRequest::CommitById { round, ballot, id: entry(2, vec![]).id }).await;
            assert!(answers.iter().flatten().all(|answer| *answer == PaxosAnswer::Unknown), "{answers:?}");
            cluster.assert_works_after("a commit of an unknown entry").await;
        }
        cluster.end().await;
    });
}

/// Paxos trusts a voter about which entry was chosen. The nodes apply such an entry like any other, and it cannot break
/// them.
#[test]
fn a_false_commit_is_applied_without_harm() {
    isolated_simulation(async || {
        let mut cluster = AttackedCluster::start().await;
        for body in [b"\xffnonsense".to_vec(), Vec::new(), b"\x01".to_vec()] {
            // No round may be open here: the honest nodes could choose another entry for it, and their states would
            // differ.
            let round = cluster.settled_round().await + 1;
            let ballot = cluster.voter.credentials.own_ballot_above(cluster.voter.credentials.seen());
            cluster.voter.paxos_both(PaxosRequest::Commit { round, ballot, entry: entry(round, body) }).await;
            cluster.assert_works_after("a commit of an entry that was never chosen").await;
        }
        let unread = cluster.voter.ask_both(Channel::Paxos, Bytes::from_static(b"\xff\xff")).await;
        assert_eq!(unread, [None, None]);
        cluster.end().await;
    });
}
