//! Epochs: the seal ends an epoch, entries after it are void, and promises bind only within their epoch.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use libp2p::PeerId;

use super::harness::{Harness, eager, item, open_session_entry, passive, put_entry, put_until_acknowledged, session};
use super::scripted_peer::ScriptedPeer;
use crate::cluster::Role;
use crate::command::{Batch, Command, MemberId, MembershipChange, Seal};
use crate::consensus::fixture::{accepted, batch, entry, entry_of};
use crate::consensus::id::{Epoch, Incarnation, Round};
use crate::consensus::log::{LastSeen, Mirror};
use crate::consensus::message::{Envelope, Greeting, PaxosAnswer, PaxosRequest, SyncAnswer, SyncRequest};
use crate::network::Channel;
use crate::node::Tuning;
use crate::testing::fixture::Item;
use crate::testing::waiting::{Pending, simulated, until};
use crate::testing::{Cluster, Unsynced};

/// Returns the entry that ends an epoch and keeps its voters. The peer `first` campaigns first in the next epoch.
fn seal_entry(harness: &Harness, epoch: u64, first: &ScriptedPeer) -> crate::command::Entry {
    let voters = harness.voters.iter().map(|peer| MemberId::new(peer.to_bytes())).collect();
    let first = MemberId::new(first.peer.to_bytes());
    entry_of(1_000 + epoch, Batch::seal(Seal { epoch, voters, first }))
}

async fn wait_for_epoch(harness: &Harness, peers: &[ScriptedPeer], epoch: u64) {
    until(|| harness.node().local_status().epoch == Epoch(epoch)).await;
    for scripted_peer in peers {
        scripted_peer.script().greeting.epoch = Epoch(epoch);
        scripted_peer.greet().await;
    }
}

/// Has the node accept and apply these entries from round 1 on, as proposals of this peer under ballot 4. The commits
/// arrive in reverse order, so that the node applies all rounds together.
async fn commit_all(scripted_peer: &ScriptedPeer, entries: &[crate::command::Entry]) {
    assert!(matches!(scripted_peer.prepare(1, 4).await, Ok(PaxosAnswer::Promise(_))));
    for (round, entry) in (1..).zip(entries) {
        assert_eq!(scripted_peer.propose(round, 4, entry).await, Ok(PaxosAnswer::Accepted));
    }
    for (round, entry) in (1..).zip(entries).collect::<Vec<_>>().into_iter().rev() {
        let _ = scripted_peer.commit(round, 4, entry).await;
    }
}

/// The round after a seal is decided again in the next epoch. The entry that the old epoch chose for it must not take
/// effect.
#[test]
fn entries_chosen_after_a_seal_are_void() {
    simulated(async || {
        let (harness, peers) = Harness::start(3, 0, passive()).await;
        let seal = seal_entry(&harness, 0, &peers[0]);
        let void = put_entry(3, session(1), 0, &item(3));
        commit_all(&peers[0], &[open_session_entry(1), seal.clone(), void]).await;
        wait_for_epoch(&harness, &peers, 1).await;
        assert_eq!(harness.applied(), 2);
        assert_eq!(harness.handle().stale().get_record::<Item>(3_u64).await.unwrap(), None);
        let served = peers[1].sync(1).await;
        assert_eq!((served.rows.len(), served.through), (2, 2), "a void row was served");

        let other = put_entry(4, session(1), 0, &item(4));
        assert_eq!(
            peers[0].prepare(3, 1).await,
            Ok(PaxosAnswer::Promise(Vec::new())),
            "a void row was named in a promise"
        );
        assert_eq!(peers[0].propose(3, 1, &other).await, Ok(PaxosAnswer::Accepted));
        peers[0].commit(3, 1, &other).await.unwrap();
        until(|| harness.applied() == 3).await;
        assert_eq!(harness.handle().stale().get_record::<Item>(4_u64).await.unwrap(), Some(item(4)));
        assert_eq!(harness.handle().stale().get_record::<Item>(3_u64).await.unwrap(), None);
    });
}

/// A node that has applied a seal sends no votes in the epoch that the seal ended, even after a power cut.
#[test]
fn a_node_does_not_vote_in_an_epoch_that_it_left() {
    simulated(async || {
        let (mut harness, peers) = Harness::start(3, 0, passive()).await;
        commit_all(&peers[0], &[seal_entry(&harness, 0, &peers[0])]).await;
        until(|| harness.node().local_status().epoch == Epoch(1)).await;
        assert!(peers[1].prepare(2, 5).await.is_err(), "it promised in an epoch that has ended");
        until(|| harness.durable(Mirror::chosen) == 1).await;
        harness.crash(Unsynced::Lost).await;
        harness.restart(&peers).await;
        assert_eq!(harness.node().local_status().epoch, Epoch(1));
        assert!(peers[1].prepare(2, 5).await.is_err(), "it promised in an epoch that has ended, after a restart");
        // A peer that is still in the old epoch learns the current one from the greeting.
        assert_eq!(peers[1].greet().await.epoch, Epoch(1));
    });
}

/// Ballots start again from 0 in each epoch. Within the epoch, a promise binds as before.
#[test]
fn a_promise_binds_within_its_epoch_only() {
    simulated(async || {
        let (mut harness, peers) = Harness::start(3, 0, passive()).await;
        commit_all(&peers[0], &[seal_entry(&harness, 0, &peers[0])]).await;
        wait_for_epoch(&harness, &peers, 1).await;
        assert_eq!(
            peers[0].prepare(2, 1).await,
            Ok(PaxosAnswer::Promise(Vec::new())),
            "the promise of ballot 4 belongs to another epoch"
        );
        assert_eq!(peers[1].prepare(2, 5).await, Ok(PaxosAnswer::Promise(Vec::new())));
        assert_eq!(peers[1].propose(2, 5, &entry(2)).await, Ok(PaxosAnswer::Accepted));
        harness.crash(Unsynced::Lost).await;
        harness.restart(&peers).await;
        assert_eq!(peers[0].prepare(2, 4).await, Ok(PaxosAnswer::Supplanted { ballot: 5 }));
        assert_eq!(peers[0].prepare(2, 7).await, Ok(PaxosAnswer::Promise(vec![accepted(2, 5, &entry(2))])));
    });
}

/// A greeting can take the vote of a node that has lost its votes. A removed member must not be able to lie about that.
#[test]
fn a_false_greeting_of_a_removed_member_changes_nothing() {
    simulated(async || {
        let (harness, peers) = Harness::start(3, 0, passive()).await;
        let [stays, leaves] = &peers[..] else { panic!("there are two peers") };
        let id = |peer: &PeerId| MemberId::new(peer.to_bytes());
        let action = MembershipChange::Remove { member: id(&leaves.peer) }.into();
        let removal = batch(3, &[Command::Execute { session: session(1), number: 0, floor: 0, action }]);
        let voters = vec![id(&harness.me()), id(&stays.peer)];
        let seal = entry_of(2, Batch::seal(Seal { epoch: 0, voters, first: id(&stays.peer) }));
        commit_all(stays, &[open_session_entry(1), removal, seal]).await;
        until(|| harness.node().local_status().epoch == Epoch(1)).await;
        leaves.script().greeting = {
            let greeting = leaves.script().greeting.clone();
            let remembered = Some(Incarnation([77; 16]));
            let seen = harness.durable(|log| log.seen(&leaves.peer)).map(|seen| LastSeen { durable: u64::MAX, ..seen });
            Greeting { epoch: Epoch(1), counted: 9, remembered, seen, ..greeting }
        };
        for _ in 0..2 {
            leaves.greet().await;
        }
        wait_for_epoch(&harness, &peers[..1], 1).await;
        assert!(harness.node().local_status().votes);
        assert_eq!(stays.prepare(4, 1).await, Ok(PaxosAnswer::Promise(Vec::new())));
    });
}

/// A removed member once got all rounds and snapshots, for as long as it asked.
#[test]
fn a_removed_member_gets_no_rounds_and_no_snapshot() {
    simulated(async || {
        let (harness, peers) = Harness::start(3, 0, passive()).await;
        let [stays, leaves] = &peers[..] else { panic!("there are two peers") };
        let id = |peer: &PeerId| MemberId::new(peer.to_bytes());
        let action = MembershipChange::Remove { member: id(&leaves.peer) }.into();
        let removal = batch(3, &[Command::Execute { session: session(1), number: 0, floor: 0, action }]);
        let voters = vec![id(&harness.me()), id(&stays.peer)];
        let seal = entry_of(2, Batch::seal(Seal { epoch: 0, voters, first: id(&stays.peer) }));
        commit_all(stays, &[open_session_entry(1), removal, seal]).await;
        until(|| harness.node().local_status().epoch == Epoch(1)).await;

        // The other voter may still need the seal from it, so it gets no answer that stops it.
        leaves.greet().await;
        assert!(!leaves.is_served_rows().await);

        wait_for_epoch(&harness, &peers[..1], 1).await;
        assert!(stays.is_served_rows().await);
        let rows_from = |from| SyncRequest::Rows { from, bytes_max: 1 << 20 };
        for request in [rows_from(1), rows_from(4), SyncRequest::Snapshot { above: 0 }] {
            assert_eq!(leaves.ask_sync(request).await, SyncAnswer::Removed { as_of: 3 });
        }
    });
}

/// A seal names the epoch that it ends. A seal of another epoch, or of one that has already ended, has no effect.
#[test]
fn a_seal_ends_its_own_epoch_only() {
    simulated(async || {
        let (harness, peers) = Harness::start(3, 0, passive()).await;
        let early = seal_entry(&harness, 1, &peers[0]);
        commit_all(&peers[0], &[early.clone(), seal_entry(&harness, 0, &peers[0])]).await;
        wait_for_epoch(&harness, &peers, 1).await;
        assert_eq!(harness.applied(), 2, "a seal of another epoch is an entry without effect");
        let late = seal_entry(&harness, 0, &peers[0]);
        assert!(matches!(peers[0].prepare(3, 1).await, Ok(PaxosAnswer::Promise(_))));
        peers[0].propose(3, 1, &late).await.unwrap();
        peers[0].commit(3, 1, &late).await.unwrap();
        until(|| harness.applied() == 3).await;
        assert_eq!(harness.node().local_status().epoch, Epoch(1));
    });
}

/// If a seal may have been chosen, the next epoch may already have a leader. So a voter that has accepted a seal
/// confirms no ballot until the round of the seal is decided.
#[test]
fn a_voter_with_an_undecided_seal_confirms_no_leader() {
    simulated(async || {
        let (mut harness, peers) = Harness::start(3, 0, passive()).await;
        assert!(matches!(peers[0].prepare(1, 4).await, Ok(PaxosAnswer::Promise(_))));
        assert!(peers[0].confirm(4).await.is_some());
        let seal = seal_entry(&harness, 0, &peers[0]);
        assert_eq!(peers[0].propose(1, 4, &seal).await, Ok(PaxosAnswer::Accepted));
        assert!(peers[0].confirm(4).await.is_none(), "it confirmed a ballot although it has accepted a seal");
        harness.crash(Unsynced::Lost).await;
        harness.restart(&peers).await;
        assert!(
            peers[0].confirm(4).await.is_none(),
            "it confirmed a ballot after a restart, although it has accepted a seal"
        );
        // Another entry is chosen for the round.
        assert!(matches!(peers[1].prepare(1, 5).await, Ok(PaxosAnswer::Promise(_))));
        peers[1].propose(1, 5, &entry(1)).await.unwrap();
        peers[1].commit(1, 5, &entry(1)).await.unwrap();
        until(|| harness.applied() == 1).await;
        assert!(peers[1].confirm(5).await.is_some());
    });
}

/// The voter that the seal names first campaigns immediately. The others wait as if it were already the leader.
#[test]
fn the_first_candidate_of_a_seal_campaigns_immediately() {
    simulated(async || {
        let (harness, mut peers) = Harness::start(3, 0, passive()).await;
        let voters: Vec<MemberId> = harness.voters.iter().map(|peer| MemberId::new(peer.to_bytes())).collect();
        let seal = Seal { epoch: 0, voters, first: MemberId::new(harness.me().to_bytes()) };
        commit_all(&peers[0], &[entry_of(7, Batch::seal(seal))]).await;
        wait_for_epoch(&harness, &peers, 1).await;
        // With its own timing, the node would wait for an hour.
        let asked = peers[0].next_prepare().await;
        assert_eq!(asked.prepare().0, 2);
    });
}

/// A node that lags gets no vote, however long ago it was invited.
#[test]
fn a_lagging_node_does_not_become_a_voter() {
    simulated(async || {
        let mut cluster = Cluster::<Item>::start(1).await.unwrap();
        let joining = cluster.join_later(0, Role::Voter).await.unwrap();
        // The node cannot fetch the rounds that were decided before it started.
        let (received, beats, to) = (Arc::new(AtomicUsize::new(0)), Channel::Heartbeat, cluster.peer_id(joining));
        let count = Arc::clone(&received);
        cluster.fabric().set_filter(Some(Box::new(move |message| {
            count.fetch_add(usize::from(message.to == to && message.channel == beats), Ordering::Relaxed);
            message.channel != Channel::Sync
        })));
        for id in 0..600 {
            cluster.node(0).put_record(item(id)).await.unwrap();
        }
        cluster.restart(joining).await.unwrap();
        cluster.node(0).put_record(item(1_000)).await.unwrap();
        // The leader has received some heartbeat answers of the node by now.
        until(|| received.load(Ordering::Relaxed) > 20).await;
        assert_eq!(cluster.node(0).status().await.unwrap().voters().count(), 1);
        assert_eq!(cluster.node(joining).status().await.unwrap().role, Role::Learner);
        cluster.fabric().set_filter(None);
        until(|| cluster.local_status(joining).votes).await;
        assert_eq!(cluster.node(joining).get_record::<Item>(1_000_u64).await.unwrap(), Some(item(1_000)));
        cluster.converged().await.unwrap();
        cluster.shutdown().await.unwrap();
    });
}

/// The lagging voter answers heartbeats, but the leader would have no majority with it until it has caught up.
#[test]
fn a_voter_is_not_removed_while_the_remaining_one_lags() {
    simulated(async || {
        let cluster = Cluster::<Item>::start(3).await.unwrap();
        let leader = cluster.leader().await.unwrap();
        let lagging = cluster.peer_id((leader + 1) % 3);
        let leaving = cluster.peer_id((leader + 2) % 3);

        cluster
            .fabric()
            .set_filter(Some(Box::new(move |message| message.to != lagging || message.channel == Channel::Heartbeat)));
        for id in 0..300 {
            cluster.node(leader).put_record(item(id)).await.unwrap();
        }

        let error = cluster.node(leader).remove_member(leaving).await.unwrap_err().to_string();
        assert!(error.contains(&format!("start {lagging} first")), "{error}");
        cluster.fabric().set_filter(None);
        cluster.shutdown().await.unwrap();
    });
}

/// The leader of two voters is removed. The other voter receives no commits, so it can only fetch the seal from the
/// removed leader.
#[test]
fn a_removed_leader_serves_until_the_next_epoch_runs() {
    simulated(async || {
        let tuning = Tuning::default().request_timeout(Duration::from_secs(20));
        let mut cluster = Cluster::<Item>::start(1).tuning(tuning).await.unwrap();
        let other = cluster.join(0, Role::Voter).await.unwrap();
        let leader = cluster.leader().await.unwrap();
        let stays = if leader == 0 { other } else { 0 };
        let to = cluster.peer_id(stays);
        let fetches = Arc::new(AtomicBool::new(true));
        let may_fetch = Arc::clone(&fetches);
        cluster.fabric().set_filter(Some(Box::new(move |message| {
            let commits = || {
                let request = Envelope::<PaxosRequest>::decode(message.payload).map(|envelope| envelope.body);
                matches!(request, Ok(PaxosRequest::Commit { .. } | PaxosRequest::CommitById { .. }))
            };
            let received = message.to != to || message.answer || message.channel != Channel::Paxos || !commits();
            received && (message.channel != Channel::Sync || may_fetch.load(Ordering::Relaxed))
        })));
        cluster.node(leader).put_record(item(1)).await.unwrap();
        until(|| cluster.replica(stays).applied() == cluster.replica(leader).applied()).await;
        fetches.store(false, Ordering::Relaxed);
        let removing = Pending::spawn({
            let (db, leaves) = (cluster.node(stays), cluster.peer_id(leader));
            async move { db.remove_member(leaves).await }
        });
        let left = Arc::clone(cluster.running(leader));
        until(|| cluster.replica(leader).roster().epoch == 2).await;
        let alone = tokio::time::timeout(Duration::from_secs(1), until(|| left.failure().is_some())).await;
        assert!(alone.is_err(), "it stopped before another node had the seal");
        fetches.store(true, Ordering::Relaxed);
        removing.await.unwrap();
        until(|| left.failure().is_some()).await;
        cluster.crash(leader).await;
        put_until_acknowledged(&cluster, stays, 2).await;
        assert_eq!(cluster.node(stays).get_record::<Item>(1_u64).await.unwrap(), Some(item(1)));
        assert_eq!(cluster.node(stays).status().await.unwrap().voters().count(), 1);
        cluster.crash(stays).await;
    });
}

/// While a leader seals an epoch, it accepts no more commands. The waiting commands are applied in the next epoch,
/// exactly once.
#[tokio::test(flavor = "multi_thread")]
async fn commands_pending_at_a_seal_are_applied_exactly_once() {
    let mut cluster = Cluster::<Item>::start(3).tuning(eager_writes()).await.unwrap();
    let writers: Vec<_> = (0..3_u64)
        .map(|writer| {
            let db = cluster.node(writer as usize);
            Pending::spawn(async move {
                for n in 0..300 {
                    let receipt = db.insert_record(item(writer * 1_000 + n)).await;
                    assert!(receipt.is_ok(), "not applied exactly once: {receipt:?}");
                }
            })
        })
        .collect();
    for _ in 0..3 {
        let joined = cluster.join(0, Role::Voter).await.unwrap();
        cluster.node(0).remove_member(cluster.peer_id(joined)).await.unwrap();
        cluster.crash(joined).await;
    }
    for writer in writers {
        writer.await;
    }
    cluster.converged().await.unwrap();
    let round: Round = cluster.node(0).status().await.unwrap().applied_round;
    assert!(cluster.local_status(0).epoch >= Epoch(6), "round {round}");
    assert_eq!(cluster.node(1).count(<Item as crate::Record>::all()).await.unwrap(), 900);
    cluster.shutdown().await.unwrap();
}

fn eager_writes() -> Tuning {
    eager().request_timeout(Duration::from_secs(20))
}
