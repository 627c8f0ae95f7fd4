//! Tests the failure detector. It is pure, so every test passes the time as an argument.

use super::*;

const MS: Duration = Duration::from_millis(1);
const TIMING: Timing = Timing {
    heartbeat: Duration::from_millis(50),
    election_timeout: Duration::from_millis(250),
    jitter: Duration::from_millis(100),
};

/// A node and its peers. `peers[0]` is the node itself.
struct TestNode {
    start: Instant,
    peers: Vec<PeerId>,
    leadership: Leadership,
}

fn node(voters: usize) -> TestNode {
    let start = Instant::now();
    let peers: Vec<PeerId> = (0..voters).map(|_| PeerId::random()).collect();
    let leadership = Leadership::new(TIMING, peers[0], Voters::new(peers.clone()), start, || 0.5);
    TestNode { start, peers, leadership }
}

impl TestNode {
    fn at(&self, ms: u32) -> Instant {
        self.start + ms * MS
    }

    fn act(&mut self, ms: u32) -> Option<LeadershipAction> {
        self.leadership.act(self.at(ms))
    }

    fn heartbeat(&mut self, ms: u32, from: usize, ballot: Ballot, promised: Ballot) -> bool {
        let (now, from) = (self.at(ms), self.peers[from]);
        self.leadership.on_heartbeat(now, from, ballot, promised)
    }

    fn elect(&mut self, ms: u32, ballot: Ballot) {
        let now = self.at(ms);
        self.leadership.role = LeadershipRole::Candidate;
        assert!(self.leadership.on_elected(now, ballot));
    }
}

#[test]
fn a_new_node_starts_a_pre_vote_after_its_jitter() {
    let mut node = node(3);
    assert_eq!(node.act(49), None);
    assert_eq!(node.leadership.next(), Some(node.at(50)));
    assert_eq!(node.act(50), Some(LeadershipAction::RequestPreVotes));
    assert_eq!(node.leadership.role(), LeadershipRole::PreCandidate);
    assert_eq!(node.act(60), None, "one pre-vote at a time");
    assert_eq!(node.leadership.next(), None);
}

#[test]
fn a_single_voter_campaigns_immediately() {
    let mut node = node(1);
    assert_eq!(node.act(0), Some(LeadershipAction::RequestPreVotes));
    assert!(node.leadership.campaign_if_agreed());
    assert_eq!(node.leadership.role(), LeadershipRole::Candidate);
}

#[test]
fn no_node_campaigns_while_a_majority_has_a_leader() {
    let mut node = node(5);
    assert_eq!(node.act(50), Some(LeadershipAction::RequestPreVotes));
    assert!(!node.leadership.campaign_if_agreed());
    assert!(!node.leadership.on_pre_vote_granted(node.peers[1]), "two of five");
    node.leadership.on_pre_vote_over(node.at(100));
    assert_eq!(node.leadership.role(), LeadershipRole::Follower);
    // Late answers belong to a pre-vote that is over.
    assert!(!node.leadership.on_pre_vote_granted(node.peers[1]));
    assert!(!node.leadership.on_pre_vote_granted(node.peers[1]));
    // The next pre-vote counts from the beginning.
    assert_eq!(node.act(199), None);
    assert_eq!(node.act(200), Some(LeadershipAction::RequestPreVotes));
    assert!(!node.leadership.on_pre_vote_granted(node.peers[1]));
    assert!(node.leadership.on_pre_vote_granted(node.peers[2]), "three of five");
    assert_eq!(node.leadership.role(), LeadershipRole::Candidate);
    assert!(!node.leadership.on_pre_vote_granted(node.peers[3]), "it campaigns only once");
}

#[test]
fn a_heartbeat_ends_a_pre_vote_and_silence_starts_one() {
    let mut node = node(3);
    assert_eq!(node.act(50), Some(LeadershipAction::RequestPreVotes));
    assert!(node.heartbeat(60, 1, 4, 0));
    assert_eq!(node.leadership.role(), LeadershipRole::Follower);
    assert_eq!(node.leadership.leader(node.at(60)), Some(node.peers[1]));
    assert!(!node.leadership.suspects_leader(node.at(309)));
    assert!(
        node.leadership.suspects_leader(node.at(310)),
        "the jitter does not delay the answer to another node's pre-vote"
    );
    assert_eq!(node.leadership.leader(node.at(310)), None);
    assert_eq!(node.act(359), None);
    assert_eq!(node.act(360), Some(LeadershipAction::RequestPreVotes), "250 ms election timeout and 50 ms jitter");
}

#[test]
fn heartbeats_of_a_deposed_leader_are_ignored() {
    let mut node = node(3);
    assert!(!node.heartbeat(10, 1, 4, 5), "this node promised a greater ballot");
    assert_eq!(node.leadership.leader(node.at(10)), None);
    assert!(node.heartbeat(10, 2, 5, 5));
    assert!(!node.heartbeat(20, 1, 4, 0), "there is a leader with a greater ballot");
    assert_eq!(node.leadership.leader(node.at(20)), Some(node.peers[2]));
    assert!(node.leadership.suspects_leader(node.at(260)), "an ignored heartbeat does not reset the timeout");
}

#[test]
fn a_closed_connection_to_the_leader_starts_a_pre_vote() {
    let mut node = node(3);
    assert!(node.heartbeat(10, 1, 4, 0));
    let (leader, other) = (node.peers[1], node.peers[2]);
    node.leadership.on_disconnected(node.at(20), other);
    assert!(!node.leadership.suspects_leader(node.at(20)));
    node.leadership.on_disconnected(node.at(20), leader);
    assert!(node.leadership.suspects_leader(node.at(20)));
    assert_eq!(node.act(69), None);
    assert_eq!(node.act(70), Some(LeadershipAction::RequestPreVotes));
}

#[test]
fn a_leader_sends_heartbeats_and_detects_a_lost_quorum() {
    let mut node = node(5);
    node.elect(100, 6);
    assert_eq!(node.leadership.role(), LeadershipRole::Leader { ballot: 6 });
    assert_eq!(node.leadership.leader(node.at(100)), Some(node.peers[0]));
    assert_eq!(node.act(100), Some(LeadershipAction::Heartbeat { ballot: 6 }));
    assert_eq!(node.act(149), None);
    assert_eq!(node.act(150), Some(LeadershipAction::Heartbeat { ballot: 6 }));
    assert!(node.leadership.has_quorum(node.at(599)));
    assert!(!node.leadership.has_quorum(node.at(600)), "no answer for twice the election timeout");
    assert!(node.leadership.suspects_leader(node.at(600)), "it agrees that another node campaigns");
    let (now, first, second) = (node.at(650), node.peers[1], node.peers[2]);
    assert!(!node.leadership.on_heartbeat_answer(now, first, 6));
    assert!(!node.leadership.has_quorum(now), "two of five");
    assert!(!node.leadership.on_heartbeat_answer(now, second, 6));
    assert!(node.leadership.has_quorum(now));
    assert!(!node.leadership.suspects_leader(now));
}

#[test]
fn an_answer_with_a_greater_ballot_deposes_the_leader() {
    let mut node = node(3);
    node.elect(0, 6);
    let (now, peer) = (node.at(600), node.peers[1]);
    assert!(node.leadership.on_heartbeat_answer(now, peer, 7));
    assert!(!node.leadership.has_quorum(now));
    node.leadership.on_lost(now);
    assert_eq!(node.leadership.role(), LeadershipRole::Follower);
    assert_eq!(node.leadership.leader(now), None);
    assert!(!node.leadership.on_heartbeat_answer(now, peer, 8), "it no longer leads");
    assert_eq!(node.act(899), None, "the winner gets time for its first heartbeat");
    assert_eq!(node.act(900), Some(LeadershipAction::RequestPreVotes));
}

/// A voter once named a great ballot and was never elected. Followers must still accept the real leader.
#[test]
fn a_silent_leader_does_not_block_lower_ballots() {
    let mut node = node(3);
    assert!(node.heartbeat(0, 1, 1_000, 5));
    assert!(!node.heartbeat(249, 2, 5, 5));
    assert!(node.heartbeat(250, 2, 5, 5));
    assert_eq!(node.leadership.leader(node.at(250)), Some(node.peers[2]));
}

#[test]
fn repeated_rejections_of_one_voter_are_ignored() {
    let mut node = node(3);
    node.elect(0, 6);
    let (liar, other) = (node.peers[1], node.peers[2]);
    assert!(node.leadership.on_heartbeat_answer(node.at(50), liar, 7));
    assert!(!node.leadership.on_heartbeat_answer(node.at(100), liar, 8));
    assert!(node.leadership.on_heartbeat_answer(node.at(100), other, 7), "each voter has its own pause");
    for (early, due) in [(1_049, 1_050), (3_049, 3_050), (7_049, 7_050), (15_049, 15_050), (25_049, 25_050)] {
        assert!(!node.leadership.on_heartbeat_answer(node.at(early), liar, 9));
        assert!(node.leadership.on_heartbeat_answer(node.at(due), liar, 9), "{due}");
    }
    assert!(!node.leadership.on_heartbeat_answer(node.at(25_100), liar, 6), "the voter follows");
    assert!(node.leadership.on_heartbeat_answer(node.at(25_150), liar, 9), "so its next rejection counts");
}

#[test]
fn a_heartbeat_does_not_depose_a_leader() {
    let mut node = node(3);
    node.elect(0, 6);
    assert!(node.heartbeat(10, 1, 7, 6));
    assert_eq!(node.leadership.role(), LeadershipRole::Leader { ballot: 6 }, "its own appends tell whether it lost");
}

/// The loser of two campaigns waited a second for the vote of an unreachable node, and delayed its writes.
#[test]
fn a_candidate_follows_a_newly_elected_leader() {
    let mut node = node(3);
    assert!(node.heartbeat(0, 1, 4, 4));
    assert_eq!(node.act(300), Some(LeadershipAction::RequestPreVotes));
    assert!(node.leadership.on_pre_vote_granted(node.peers[1]));
    node.leadership.on_campaign_begun();
    assert!(node.heartbeat(310, 2, 8, 8));
    assert_eq!(node.leadership.role(), LeadershipRole::Follower);
    assert_eq!(node.leadership.leader(node.at(310)), Some(node.peers[2]));
    let now = node.at(320);
    assert!(!node.leadership.on_elected(now, 6), "a late victory under a smaller ballot does not count");
    assert_eq!(node.leadership.leader(now), Some(node.peers[2]));
}

#[test]
fn a_heartbeat_cancels_a_campaign_before_its_prepare() {
    let mut node = node(3);
    assert!(node.heartbeat(0, 1, 4, 4));
    assert_eq!(node.act(300), Some(LeadershipAction::RequestPreVotes));
    assert!(node.leadership.on_pre_vote_granted(node.peers[1]));
    assert_eq!(node.leadership.role(), LeadershipRole::Candidate);
    assert!(node.heartbeat(310, 1, 4, 4));
    assert_eq!(
        node.leadership.role(),
        LeadershipRole::Follower,
        "the node was still fetching rows before its campaign"
    );
    assert_eq!(node.leadership.leader(node.at(310)), Some(node.peers[1]));
    // Once its prepare may have been sent, the campaign continues.
    assert_eq!(node.act(610), Some(LeadershipAction::RequestPreVotes));
    assert!(node.leadership.on_pre_vote_granted(node.peers[1]));
    node.leadership.on_campaign_begun();
    assert!(node.heartbeat(620, 1, 4, 4));
    assert_eq!(node.leadership.role(), LeadershipRole::Candidate);
}

#[test]
fn a_pre_vote_answer_of_the_leader_counts_as_a_heartbeat() {
    let mut node = node(3);
    assert!(node.heartbeat(0, 1, 4, 4));
    assert_eq!(node.act(300), Some(LeadershipAction::RequestPreVotes));
    node.leadership.on_pre_vote_denied(node.at(301), node.peers[2]);
    assert_eq!(
        node.leadership.role(),
        LeadershipRole::PreCandidate,
        "the answer of another voter is one of a majority"
    );
    node.leadership.on_pre_vote_denied(node.at(302), node.peers[1]);
    assert_eq!(node.leadership.role(), LeadershipRole::Follower);
    assert!(!node.leadership.on_pre_vote_granted(node.peers[1]), "late answers belong to a pre-vote that is over");
    assert!(!node.leadership.suspects_leader(node.at(551)));
    assert_eq!(node.act(601), None);
    assert_eq!(node.act(602), Some(LeadershipAction::RequestPreVotes));
}

#[test]
fn a_stalled_node_reads_its_messages_before_it_campaigns() {
    let mut node = node(3);
    assert!(node.heartbeat(0, 1, 4, 4));
    node.leadership.on_stall(node.at(600));
    assert!(!node.leadership.suspects_leader(node.at(600)));
    assert_eq!(node.act(600), None);
    assert_eq!(node.leadership.next(), Some(node.at(650)));
    assert!(node.leadership.suspects_leader(node.at(650)), "no heartbeat arrived during the stall");
    assert_eq!(node.act(650), Some(LeadershipAction::RequestPreVotes));
    node.leadership.on_pre_vote_over(node.at(700));
    // Repeated stalls do not excuse a missing leader forever.
    node.leadership.on_stall(node.at(999));
    assert!(!node.leadership.suspects_leader(node.at(999)));
    node.leadership.on_stall(node.at(1_000));
    assert!(node.leadership.suspects_leader(node.at(1_000)));
}

#[test]
fn a_stalled_leader_reads_its_answers_before_it_steps_down() {
    let mut node = node(3);
    node.elect(0, 6);
    node.leadership.on_stall(node.at(700));
    assert!(node.leadership.has_quorum(node.at(700)));
    assert!(!node.leadership.has_quorum(node.at(750)), "no answers arrived during the stall");
}

#[test]
fn the_first_candidate_waits_for_voters_to_enter_the_epoch() {
    let mut node = node(3);
    let me = node.peers[0];
    node.leadership.begin_epoch(node.at(0), me);
    assert!(node.leadership.awaits_epoch(node.at(499)));
    assert!(!node.leadership.awaits_epoch(node.at(500)));
    node.leadership.on_lost(node.at(10));
    assert!(!node.leadership.awaits_epoch(node.at(20)), "another node won");
}

#[test]
fn only_the_current_leader_can_transfer_leadership() {
    let mut node = node(3);
    let transfer = |node: &mut TestNode, ms, from: usize, ballot, promised| {
        let (now, from) = (node.at(ms), node.peers[from]);
        node.leadership.on_leadership_transfer(now, from, ballot, promised)
    };
    assert!(!transfer(&mut node, 0, 1, 4, 0), "that node never sent a heartbeat");
    assert!(node.heartbeat(10, 1, 4, 4));
    assert!(!transfer(&mut node, 20, 2, 4, 4), "not the current leader");
    assert!(!transfer(&mut node, 20, 1, 1, 4), "an old ballot");
    assert!(!transfer(&mut node, 20, 1, 4, 5), "this node has promised a greater ballot since");
    assert!(!transfer(&mut node, 260, 1, 4, 4), "the leader was silent for too long: a pre-vote decides");
    assert_eq!(node.leadership.role(), LeadershipRole::Follower);
    assert!(node.heartbeat(270, 1, 4, 4));
    assert!(transfer(&mut node, 280, 1, 4, 4));
    assert_eq!((node.leadership.role(), node.leadership.next()), (LeadershipRole::Candidate, None));
    assert!(!transfer(&mut node, 290, 1, 4, 4), "it already campaigns");
}

#[test]
fn a_follower_leaves_the_campaign_to_another_voter_only_once() {
    let mut node = node(3);
    assert!(node.leadership.on_pre_vote_request(node.at(10), node.peers[1]));
    assert!(node.leadership.on_pre_vote_request(node.at(800), node.peers[1]));
    assert_eq!(node.act(859), None);
    assert_eq!(node.act(860), Some(LeadershipAction::RequestPreVotes));

    assert!(node.heartbeat(900, 1, 4, 4));
    assert!(!node.leadership.on_pre_vote_request(node.at(910), node.peers[2]));
    assert!(node.leadership.on_pre_vote_request(node.at(1_160), node.peers[2]));
    assert_eq!(node.leadership.next(), Some(node.at(2_010)));
    node.leadership.on_disconnected(node.at(1_200), node.peers[2]);
    assert_eq!(node.leadership.next(), Some(node.at(1_250)));
}

#[test]
fn of_two_crossing_pre_votes_the_one_of_the_smaller_id_continues() {
    let start = Instant::now();
    let mut peers = [PeerId::random(), PeerId::random(), PeerId::random()];
    peers.sort_unstable();
    for (me, other, role) in [(0, 1, LeadershipRole::PreCandidate), (1, 0, LeadershipRole::Follower)] {
        let mut leadership = Leadership::new(TIMING, peers[me], Voters::new(peers.to_vec()), start, || 0.0);
        assert_eq!(leadership.act(start), Some(LeadershipAction::RequestPreVotes));
        assert!(leadership.on_pre_vote_request(start, peers[other]));
        assert_eq!(leadership.role(), role);
    }
}

#[test]
fn a_campaign_that_advances_gets_more_time_up_to_a_limit() {
    let mut node = node(3);
    assert!(node.leadership.on_pre_vote_request(node.at(0), node.peers[1]));
    node.leadership.on_campaign_request(node.at(100));
    assert_eq!(node.leadership.next(), Some(node.at(850)), "a request never shortens the wait");

    for ms in (400..=2_400).step_by(400) {
        assert_eq!(node.act(ms), None);
        node.leadership.on_campaign_request(node.at(ms));
    }
    assert_eq!(node.leadership.next(), Some(node.at(2_450)));
}

/// Regression test: the rival had begun its campaign before this pre-vote reached it, and so both campaigned.
#[test]
fn a_pre_vote_that_has_crossed_another_one_needs_the_answer_of_its_sender() {
    let start = Instant::now();
    let mut peers = [PeerId::random(), PeerId::random(), PeerId::random()];
    peers.sort_unstable();
    let [me, rival, third] = peers;
    let crossed = || {
        let mut leadership = Leadership::new(TIMING, me, Voters::new(peers.to_vec()), start, || 0.0);
        assert_eq!(leadership.act(start), Some(LeadershipAction::RequestPreVotes));
        assert!(leadership.on_pre_vote_request(start, rival));
        assert!(!leadership.on_pre_vote_granted(third));
        leadership
    };

    let mut second = crossed();
    second.on_pre_vote_denied(start, rival);
    assert_eq!((second.role(), second.next()), (LeadershipRole::Follower, Some(start + 800 * MS)));

    let mut first = crossed();
    assert!(first.on_pre_vote_granted(rival));
    assert!(!first.on_pre_vote_request(start, third), "a candidate agrees to no other campaign");
}
