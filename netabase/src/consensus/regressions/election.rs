//! D12: each ballot has one election, which starts with no append in flight, and the leader proposes the entries that
//! the promises name. Loss 5.

use tokio::time::Instant;

use super::harness::{Harness, agree_until, eager, item, passive};
use crate::consensus::fixture::{accepted, entry};
use crate::consensus::guard::WINDOW;
use crate::consensus::message::{PaxosAnswer, PaxosRequest};
use crate::testing::waiting::{Pending, simulated, until};

/// The promise of a peer names entries for rounds 1 and 3. The new leader must propose exactly these entries in these
/// rounds.
#[test]
fn d12_an_entry_named_by_a_promise_is_proposed_in_its_round() {
    simulated(async || {
        let (harness, mut peers) = Harness::start(3, 2, eager()).await;
        peers.iter().for_each(|scripted_peer| scripted_peer.script().agrees = true);
        let named = vec![accepted(1, 1, &entry(1)), accepted(3, 1, &entry(3))];
        peers[0].next_prepare().await.answer(PaxosAnswer::Promise(named));
        let late = peers[1].next_prepare().await;
        let mut proposed = Vec::new();
        while proposed.len() < 3 {
            let asked = peers[0].next_proposal().await;
            let (round, _, entry) = asked.proposal();
            asked.agree();
            if proposed.last().is_none_or(|(last, _)| *last < round) {
                proposed.push((round, entry));
            }
        }
        assert_eq!(proposed[0], (1, entry(1)));
        assert_eq!(proposed[1].0, 2);
        assert_eq!(proposed[2], (3, entry(3)));
        // The quorum is complete, so a later promise changes nothing.
        late.answer(PaxosAnswer::Promise(vec![accepted(4, 1, &entry(4))]));
        agree_until(&mut peers, || harness.node().local_status().leads).await;
        assert!(harness.applied() >= 4, "it leads before it has closed the open rounds");
        assert_eq!(harness.node().local_status().instance_restarts, 0);
    });
}

/// If several promises name an entry for one round, the entry with the greatest ballot is proposed. The node's own
/// accepted entries count, too.
#[test]
fn d12_the_entry_with_the_greatest_ballot_is_proposed() {
    simulated(async || {
        let (harness, mut peers) = Harness::start(5, 0, eager()).await;
        // The node has accepted an entry in round 1 under ballot 2, which the voter at position 2 owns.
        peers[1].prepare(1, 2).await.unwrap();
        peers[1].propose(1, 2, &entry(1)).await.unwrap();
        peers.iter().for_each(|scripted_peer| scripted_peer.script().agrees = true);
        let names = [accepted(1, 1, &entry(2)), accepted(1, 3, &entry(3))];
        for (scripted_peer, named) in peers.iter_mut().zip(names) {
            scripted_peer.next_prepare().await.answer(PaxosAnswer::Promise(vec![named]));
        }
        let (round, _, proposed) = peers[0].next_proposal().await.proposal();
        assert_eq!((round, proposed), (1, entry(3)));
        assert_eq!(harness.node().local_status().instance_restarts, 0);
    });
}

/// Two promises name different entries for one round and ballot. The second one does not count, and the election
/// continues with the promises of the other peers.
#[test]
fn d12_a_contradicting_promise_does_not_count() {
    simulated(async || {
        let (harness, mut peers) = Harness::start(5, 0, eager()).await;
        peers.iter().for_each(|scripted_peer| scripted_peer.script().agrees = true);
        for (number, scripted_peer) in (1..=2).zip(&mut peers) {
            let torn = vec![accepted(1, 1, &entry(number))];
            scripted_peer.next_prepare().await.answer(PaxosAnswer::Promise(torn));
        }
        for scripted_peer in &mut peers {
            let asked = scripted_peer.received_requests();
            assert!(
                asked.iter().all(|asked| !matches!(asked.request, PaxosRequest::Propose { .. })),
                "it proposes without a majority of promises"
            );
        }
        agree_until(&mut peers, || harness.node().local_status().leads).await;
        assert_eq!(
            harness.node().local_status().instance_restarts,
            0,
            "a contradicting promise restarted the Paxos instance"
        );
    });
}

/// Loss 5 began with an append that was in flight during a campaign: the leader ended up proposing an entry that the
/// new promises did not allow. So a deposed leader waits for its appends before it campaigns again.
///
/// Two rounds are open here, and the lower one fails. The next campaign is for the lower round, and only the append of
/// the higher one is still in flight.
#[test]
fn d12_a_campaign_waits_for_every_append_and_takes_another_ballot() {
    simulated(async || {
        let (harness, mut peers) = Harness::start(3, 0, eager()).await;
        harness.elect(&mut peers).await;
        let session = Pending::spawn(harness.handle().put_record(item(0)));
        agree_until(&mut peers, || session.is_finished()).await;
        let applied = harness.applied();
        let put = Pending::spawn(harness.handle().put_record(item(1)));
        let lower = (peers[0].next_proposal_above(applied).await, peers[1].next_proposal_above(applied).await);
        let (round, ballot, _) = lower.0.proposal();
        // The batch is large enough to get a round of its own while another round is open.
        let more = Pending::spawn(harness.handle().put_records((100..200).map(item)));
        let higher = (peers[0].next_proposal_above(round).await, peers[1].next_proposal_above(round).await);
        // The peers have promised a greater ballot: the leader steps down with an append in flight.
        for scripted_peer in &peers {
            let mut script = scripted_peer.script();
            script.promised = ballot + 1;
            script.pre_vote_requests = 0;
        }
        lower.0.answer(PaxosAnswer::Supplanted { ballot: ballot + 1 });
        lower.1.answer(PaxosAnswer::Supplanted { ballot: ballot + 1 });
        harness.until(|node| !node.local_status().leads).await;
        // The node has asked both peers whether they agree to a campaign, and they do. Nothing is open in the round to
        // campaign for.
        until(|| peers.iter().all(|scripted_peer| scripted_peer.script().pre_vote_requests > 0)).await;
        // The node asks every 100 ms, and after each time it could start the campaign.
        let pre_vote_requests = peers[0].script().pre_vote_requests + 3;
        let over = Instant::now() + 3 * harness.tuning.cluster.timing.election_timeout;
        while Instant::now() < over && peers[0].script().pre_vote_requests < pre_vote_requests {
            peers[0].probe().await;
        }
        let mut others = Vec::new();
        for scripted_peer in &mut peers {
            others.extend(scripted_peer.received_requests());
        }
        // paxakos may still consider itself the leader and propose immediately instead of asking for promises first.
        let campaigns = others.iter().any(|asked| match asked.request {
            PaxosRequest::Propose { round: proposed, .. } => proposed == round,
            _ => true,
        });
        assert!(!campaigns, "it campaigned with an append in flight: {others:?}");
        higher.0.answer(PaxosAnswer::Supplanted { ballot: ballot + 1 });
        higher.1.answer(PaxosAnswer::Supplanted { ballot: ballot + 1 });
        drop(others);
        let asked = peers[0].next_prepare().await;
        assert!(asked.prepare().1 > ballot + 1);
        asked.agree();
        agree_until(&mut peers, || put.is_finished() && more.is_finished()).await;
        put.await.unwrap();
        more.await.unwrap();
    });
}

/// A candidate never retries a lost campaign under the same ballot.
#[test]
fn d12_a_lost_campaign_is_followed_by_a_greater_ballot() {
    simulated(async || {
        let (harness, mut peers) = Harness::start(3, 1, eager()).await;
        peers.iter().for_each(|scripted_peer| scripted_peer.script().agrees = true);
        let mut last = 0;
        for _ in 0..3 {
            let asked = peers[0].next_prepare().await;
            let (_, ballot) = asked.prepare();
            assert!(ballot > last);
            assert_eq!(harness.voters.owner(ballot), Some(&harness.me()));
            last = ballot + 2;
            asked.answer(PaxosAnswer::Supplanted { ballot: last });
        }
        agree_until(&mut peers, || harness.node().local_status().leads).await;
    });
}

/// The last round of the old leader was decided, but this node has not received the decision. Its campaign fails, and
/// it starts the next one immediately. If a peer has promised a greater ballot, it first gives that candidate time to
/// win.
#[test]
fn a_campaign_for_a_decided_round_continues_at_the_next_round() {
    simulated(async || {
        for outbid in [false, true] {
            let (_harness, mut peers) = Harness::start(3, 0, eager()).await;
            peers.iter().for_each(|scripted_peer| scripted_peer.script().agrees = true);
            let mut first = 0;
            let asked = [peers[0].next_prepare().await, peers[1].next_prepare().await];
            peers.iter().for_each(|scripted_peer| scripted_peer.script().pre_vote_requests = 0);
            for asked in asked {
                let (round, ballot) = asked.prepare();
                first = round;
                let ballot = if outbid { ballot + 1 } else { 1 };
                asked.answer(PaxosAnswer::Converged { ballot, entry: Some(entry(1)) });
            }
            let (next, _) = peers[0].next_prepare().await.prepare();
            assert_eq!(next, first + 1);
            assert_eq!(
                peers[0].script().pre_vote_requests > 0,
                outbid,
                "it asks its peers again only if it was outbid"
            );
        }
    });
}

/// A candidate hung after a leadership handover. Its round was decided while the campaign waited for a proposal in
/// flight. paxakos still considered a decided round free, so the campaign never began, and it blocked every proposal of
/// the next leader.
#[tokio::test(flavor = "multi_thread")]
async fn a_campaign_whose_round_is_decided_before_it_begins_does_not_hang() {
    let (harness, mut peers) = Harness::start(3, 0, passive()).await;
    let window = WINDOW as u64;
    peers[0].prepare(1, 4).await.unwrap();
    // One more round than may be open at a time. Round 1 comes last, so that all rounds are applied together.
    for round in (2..=window + 1).chain([1]) {
        peers[0].commit(round, 4, &entry(round)).await.unwrap();
    }
    harness.until(|node| node.local_status().applied == window + 1).await;
    peers[0].heartbeat(4, window + 1).await;

    let round = window + 2;
    harness.log_disk().hold_syncs(true);
    let proposal = peers[0].ask(PaxosRequest::Propose { round, ballot: 4, entry: entry(round) });
    harness.until_log_held().await;
    assert!(peers[0].transfer_leadership(4, window + 1).await);
    peers[0].probe().await;
    assert!(peers[0].received_requests().is_empty(), "it campaigned with a proposal in flight");
    peers[0].commit(round, 4, &entry(round)).await.unwrap();
    harness.until(|node| node.local_status().applied == round).await;
    harness.log_disk().hold_syncs(false);
    proposal.await.unwrap();
    let (next, _) = peers[0].next_prepare().await.prepare();
    assert_eq!(next, round + 1);
}
