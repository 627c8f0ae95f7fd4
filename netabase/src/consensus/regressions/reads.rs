//! Linearizable reads: a leader answers a read only after a majority has confirmed its ballot since the read began, and
//! after the read index is applied.

use std::time::Duration;

use super::harness::{Harness, agree_until, eager, item, open_session_entry, passive, put_entry, session};
use super::scripted_peer::ScriptedPeer;
use crate::consensus::id::{Ballot, Epoch, Incarnation};
use crate::consensus::message::{ForwardAnswer, PaxosAnswer};
use crate::consensus::tests::fake_voter::PendingRequest;
use crate::error::{Error, Result};
use crate::testing::Unsynced;
use crate::testing::fixture::Item;
use crate::testing::waiting::{Pending, simulated, until};

fn read(harness: &Harness, id: u64) -> Pending<Result<Option<Item>>> {
    Pending::spawn(harness.handle().linearizable().get_record::<Item>(id))
}

/// Starts the first of three voters as the leader. Also returns its ballot.
async fn start_leader() -> (Harness, Vec<ScriptedPeer>, Ballot) {
    let (harness, mut peers) = Harness::start(3, 0, eager()).await;
    harness.elect(&mut peers).await;
    until(|| !peers[0].script().beats.is_empty()).await;
    let ballot = peers[0].script().beats[0];
    (harness, peers, ballot)
}

/// Waits until every peer has received this many more confirms.
async fn wait_for_confirms(peers: &[ScriptedPeer], more: usize) {
    let before: Vec<usize> = peers.iter().map(|scripted_peer| scripted_peer.script().confirms_received).collect();
    until(|| {
        peers
            .iter()
            .zip(&before)
            .all(|(scripted_peer, before)| scripted_peer.script().confirms_received >= before + more)
    })
    .await;
}

#[test]
fn a_deposed_leader_does_not_serve_reads() {
    simulated(async || {
        let (harness, mut peers, ballot) = start_leader().await;
        let put = Pending::spawn(harness.handle().put_record(item(1)));
        agree_until(&mut peers, || put.is_finished()).await;
        // Both peers have promised a greater ballot, and the leader has not received that yet.
        peers.iter().for_each(|scripted_peer| scripted_peer.script().latest_ballot = ballot + 1);
        let mut reader = read(&harness, 1);
        wait_for_confirms(&peers, 3).await;
        assert!(!reader.is_finished(), "it serves although a majority has promised a greater ballot");
        // One peer confirms the ballot after all: with the leader, that is a majority.
        peers[1].script().latest_ballot = ballot;
        assert_eq!((&mut reader).await.unwrap(), Some(item(1)));
        assert!(harness.node().local_status().leads);
    });
}

/// A leader that has promised a greater ballot no longer counts as a voter for its own ballot.
#[test]
fn a_leader_that_promised_a_greater_ballot_does_not_serve_reads() {
    simulated(async || {
        let (harness, peers, ballot) = start_leader().await;
        peers.iter().for_each(|scripted_peer| scripted_peer.script().holds_confirms = true);
        let reader = read(&harness, 1);
        until(|| peers.iter().all(|scripted_peer| !scripted_peer.script().confirms.is_empty())).await;
        let promise = peers[0].prepare(harness.applied() + 1, ballot + 1).await.unwrap();
        assert!(matches!(promise, PaxosAnswer::Promise(_)), "{promise:?}");
        peers.iter().for_each(|scripted_peer| scripted_peer.script().confirm());
        peers[0].probe().await;
        assert!(!reader.is_finished(), "it ignores its own promise");
    });
}

#[test]
fn a_confirm_from_before_the_read_does_not_count() {
    simulated(async || {
        let (harness, peers, _) = start_leader().await;
        // The leader has first confirmed its freshness, and does that again only after a second.
        until(|| harness.node().reads().freshness().is_fresh()).await;
        until(|| peers.iter().all(|scripted_peer| scripted_peer.script().confirms_received > 0)).await;
        for scripted_peer in &peers {
            scripted_peer.script().confirms_received = 0;
            scripted_peer.script().holds_confirms = true;
        }
        let first = read(&harness, 1);
        until(|| peers.iter().all(|scripted_peer| scripted_peer.script().confirms_received == 1)).await;
        let others = [read(&harness, 1), read(&harness, 2)];
        peers[0].probe().await;
        assert_eq!(peers[0].script().confirms_received, 1, "the leader sends one confirm at a time");
        peers[0].script().confirm();
        first.await.unwrap();
        // The second confirm has begun. A late answer to the first one must not count for it.
        until(|| peers[1].script().confirms_received == 2).await;
        let late = peers[1].script().confirms.remove(0);
        peers[1].script().answer_confirm(late);
        peers[0].probe().await;
        assert!(others.iter().all(|reader| !reader.is_finished()), "the reads joined a confirm that began before them");
        until(|| peers[0].script().confirms_received == 2).await;
        peers[0].script().confirm();
        for reader in others {
            reader.await.unwrap();
        }
        assert_eq!(peers[1].script().confirms_received, 2, "all reads that wait when a confirm starts share it");
    });
}

/// Two rounds are open, and the second one is decided first. A read must wait until both are applied.
#[test]
fn a_read_waits_until_decided_rounds_are_applied() {
    simulated(async || {
        let (harness, mut peers, _) = start_leader().await;
        let first = Pending::spawn(harness.handle().put_record(item(1)));
        agree_until(&mut peers, || first.is_finished()).await;
        let applied = harness.applied();
        let put = Pending::spawn(harness.handle().put_record(item(2)));
        let mut open = Vec::new();
        for scripted_peer in &mut peers {
            open.push(scripted_peer.next_proposal_above(applied).await);
        }
        // While a round is open, the leader opens the next one only for a larger batch.
        let puts = Pending::spawn(harness.handle().put_records((3..100).map(item)));
        for scripted_peer in &mut peers {
            let second = scripted_peer.next_proposal_above(applied + 1).await;
            assert_eq!(second.proposal().0, applied + 2);
            second.agree();
        }
        until(|| harness.durable(|log| log.accepted_from(applied + 2).count()) > 0).await;
        peers[0].decided(applied + 2).await;
        let received = peers[1].script().confirms_received;
        let reader = Pending::spawn(harness.handle().linearizable().get_records::<Item>([2, 99]));
        until(|| peers[1].script().confirms_received > received).await;
        // The rest of the puts may have needed a third round, which may be decided by now, too.
        let index = peers[0].index().await;
        assert!(
            matches!(index, ForwardAnswer::Index(index) if index >= applied + 2),
            "a follower gets the index without waiting: {index:?}"
        );
        peers[0].probe().await;
        assert!(!reader.is_finished(), "it serves before a decided round is applied");
        open.into_iter().for_each(PendingRequest::agree);
        agree_until(&mut peers, || put.is_finished() && puts.is_finished() && reader.is_finished()).await;
        let found = reader.await.unwrap();
        assert_eq!(found[0], Some(item(2)));
    });
}

/// A confirm counts only from the incarnation with which the peer votes, and only in the same epoch.
#[test]
fn confirms_from_another_incarnation_or_epoch_do_not_count() {
    simulated(async || {
        let (harness, peers, ballot) = start_leader().await;
        peers[1].script().latest_ballot = ballot + 2;
        let met = peers[0].script().greeting.clone();
        peers[0].script().greeting.incarnation = Incarnation([7; 16]);
        let reader = read(&harness, 1);
        wait_for_confirms(&peers, 3).await;
        assert!(!reader.is_finished(), "a confirm from another directory was counted");
        peers[0].script().greeting = met.clone();
        peers[0].script().greeting.epoch = Epoch(1);
        wait_for_confirms(&peers, 3).await;
        assert!(!reader.is_finished(), "a confirm from another epoch was counted");
        peers[0].script().greeting = met;
        reader.await.unwrap();
    });
}

/// A confirm with an impossible ballot counts neither for nor against the leader.
#[test]
fn one_voter_that_objects_is_outvoted() {
    simulated(async || {
        let (harness, peers, _) = start_leader().await;
        for latest_ballot in [Ballot::MAX, 1 << 19] {
            peers[0].script().latest_ballot = latest_ballot;
            read(&harness, 1).await.unwrap();
        }
        assert!(harness.node().local_status().leads);
    });
}

#[test]
fn a_voter_reports_its_promise_after_a_power_cut() {
    simulated(async || {
        let (mut harness, peers) = Harness::start(3, 0, passive()).await;
        assert_eq!(peers[0].confirm(1).await, Some(0));
        assert_eq!(peers[1].prepare(1, 5).await, Ok(PaxosAnswer::Promise(Vec::new())));
        assert_eq!(peers[0].confirm(1).await, Some(5));
        assert_eq!(peers[0].confirm(2).await, None, "this peer does not own the ballot");
        harness.crash(Unsynced::Lost).await;
        harness.restart(&peers).await;
        assert_eq!(peers[0].confirm(1).await, Some(5));
    });
}

/// The candidate's own promise is not durable yet, but its prepare has left. From then on it must not confirm lower
/// ballots of others.
#[tokio::test(flavor = "multi_thread")]
async fn a_candidate_reports_its_ballot_before_its_prepare_leaves() {
    let (harness, mut peers) = Harness::start(3, 0, eager()).await;
    harness.log_disk().hold_syncs(true);
    peers.iter().for_each(|scripted_peer| scripted_peer.script().agrees = true);
    let (_, ballot) = peers[0].next_prepare().await.prepare();
    assert!(harness.durable(crate::consensus::log::Mirror::ballot) < ballot);
    assert_eq!(peers[0].confirm(1).await, Some(ballot));
    harness.log_disk().hold_syncs(false);
}

/// A node that must not vote confirms no ballot, but its own reads work.
#[test]
fn a_node_without_a_vote_reads_but_does_not_confirm() {
    simulated(async || {
        let (mut harness, peers) = Harness::start(3, 0, passive()).await;
        harness.crash(Unsynced::Lost).await;
        harness.lose_log();
        harness.restart(&peers).await;
        assert!(!harness.node().local_status().votes);
        assert_eq!(peers[0].confirm(1).await, None);
        peers[0].script().index = ForwardAnswer::Index(0);
        peers[0].heartbeat(1, 0).await;
        assert_eq!(read(&harness, 1).await.unwrap(), None);
    });
}

#[test]
fn a_follower_reads_after_it_has_applied_the_read_index() {
    simulated(async || {
        let (harness, peers) = Harness::start(3, 0, passive()).await;
        let leader = &peers[0];
        leader.script().index = ForwardAnswer::Index(2);
        leader.heartbeat(1, 0).await;
        let reader = read(&harness, 1);
        let entries = [open_session_entry(1), put_entry(2, session(1), 0, &item(1))];
        leader.commit(1, 1, &entries[0]).await.unwrap();
        until(|| harness.applied() == 1).await;
        leader.probe().await;
        assert!(!reader.is_finished(), "it serves before it has applied the read index");
        leader.commit(2, 1, &entries[1]).await.unwrap();
        assert_eq!(reader.await.unwrap(), Some(item(1)));
    });
}

/// A node without a leader, or whose leader has no majority, returns `NoQuorum`. A read never has an unknown outcome.
#[test]
fn a_read_without_a_leader_returns_no_quorum() {
    simulated(async || {
        let tuning = passive().request_timeout(Duration::from_millis(300));
        let (harness, peers) = Harness::start(3, 0, tuning).await;
        let error = read(&harness, 1).await.unwrap_err();
        assert!(matches!(error, Error::NoQuorum), "{error:?}");
        assert_eq!(peers[1].index().await, ForwardAnswer::NotLeader);
        peers[0].heartbeat(1, 0).await;
        peers[0].script().index = ForwardAnswer::NoQuorum;
        assert!(matches!(read(&harness, 1).await, Err(Error::NoQuorum)));
        assert_eq!(peers[1].index().await, ForwardAnswer::NotLeader);
    });
}

/// A leader that is deposed while it waits for confirms must not answer reads with them.
#[test]
fn a_deposed_leader_does_not_answer_its_pending_reads() {
    simulated(async || {
        let (harness, mut peers, ballot) = start_leader().await;
        peers.iter().for_each(|scripted_peer| scripted_peer.script().holds_confirms = true);
        let reader = read(&harness, 1);
        until(|| peers.iter().all(|scripted_peer| !scripted_peer.script().confirms.is_empty())).await;
        peers.iter().for_each(|scripted_peer| {
            scripted_peer.script().agrees = false;
            scripted_peer.script().promised = ballot + 1;
        });
        agree_until(&mut peers, || !harness.node().local_status().leads).await;
        peers.iter().for_each(|scripted_peer| scripted_peer.script().confirm());
        peers[0].probe().await;
        assert!(!reader.is_finished(), "it serves although it was deposed");
        // The read continues with the read index of the next leader.
        peers[0].script().index = ForwardAnswer::Index(harness.applied());
        peers[0].heartbeat(ballot + 1, 0).await;
        assert_eq!(reader.await.unwrap(), None);
    });
}
