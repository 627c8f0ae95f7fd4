use super::room::*;
use super::*;

impl Roster {
    fn apply(&mut self, change: &MembershipChange, position: LogPosition) -> Result<(), MembershipRefusal> {
        self.change_membership(change, position, Level::THIRD)
    }
}

fn id(byte: u8) -> MemberId {
    MemberId::new(vec![byte; 38])
}

fn at(round: u64) -> LogPosition {
    LogPosition { round, position: 0 }
}

fn hash(byte: u8) -> InviteHash {
    [byte; 32]
}

fn invite(hash: InviteHash, role: MemberRole) -> MembershipChange {
    MembershipChange::Invite { hash, role, expires_at_ms: 7 }
}

fn ids(voters: &[Voter]) -> Vec<MemberId> {
    voters.iter().map(|voter| voter.id.clone()).collect()
}

fn founded(voters: u8) -> Roster {
    Roster::founded((1..=voters).map(id), BTreeMap::new())
}

/// Issues an invite and admits the member, in the rounds 2n and 2n + 1.
fn join(roster: &mut Roster, member: u8, role: MemberRole) -> Result<(), MembershipRefusal> {
    let round = u64::from(member) * 2;
    roster.apply(&invite(hash(member), role), at(round))?;
    admit(roster, member, member, round + 1)
}

fn admit(roster: &mut Roster, invite: u8, member: u8, round: u64) -> Result<(), MembershipRefusal> {
    roster.apply(&MembershipChange::Admit { hash: hash(invite), member: id(member) }, at(round))
}

fn seal(roster: &mut Roster, epoch: u64, voters: &[u8], round: u64) -> bool {
    let voters: Vec<MemberId> = voters.iter().copied().map(id).collect();
    roster.seal(&Seal { epoch, first: voters[0].clone(), voters }, at(round))
}

#[test]
fn an_admitted_voter_votes_from_the_next_seal_on() {
    let mut roster = founded(1);
    assert_eq!(roster.next_voters(), None);
    join(&mut roster, 9, MemberRole::Voter).unwrap();
    assert_eq!(ids(&roster.voters), [id(1)]);
    assert!(!roster.is_voter(&id(9)));
    assert_eq!(roster.next_voters().map(|next| ids(&next)), Some(vec![id(1), id(9)]));
    assert!(seal(&mut roster, 0, &[1, 9], 40));
    assert_eq!((roster.epoch, roster.sealed), (1, 40));
    assert_eq!(ids(&roster.voters), [id(1), id(9)]);
    assert_eq!(roster.next_voters(), None);
}

#[test]
fn an_invite_admits_only_the_first_member_that_uses_it() {
    let mut roster = founded(1);
    assert_eq!(admit(&mut roster, 5, 5, 1), Err(MembershipRefusal::UnknownInvite));
    join(&mut roster, 5, MemberRole::Learner).unwrap();
    assert_eq!(admit(&mut roster, 5, 6, 20), Err(MembershipRefusal::UsedInvite));
    assert_eq!(admit(&mut roster, 5, 5, 21), Ok(()), "the same member may present it again");
    roster.apply(&MembershipChange::Remove { member: id(5) }, at(22)).unwrap();
    assert_eq!(
        admit(&mut roster, 5, 5, 23),
        Err(MembershipRefusal::UsedInvite),
        "a used invite does not readmit a removed member"
    );
    roster.apply(&invite(hash(6), MemberRole::Learner), at(24)).unwrap();
    assert!(roster.has_left(&id(5)));
    assert_eq!(admit(&mut roster, 6, 5, 25), Ok(()), "a new invite does");
    assert!(!roster.has_left(&id(5)));
    roster.apply(&invite(hash(7), MemberRole::Client), at(26)).unwrap();
    roster.apply(&MembershipChange::Revoke { hash: hash(7) }, at(27)).unwrap();
    assert_eq!(admit(&mut roster, 7, 7, 28), Err(MembershipRefusal::UnknownInvite));
}

#[test]
fn a_voter_leaves_with_the_next_seal_but_the_last_one_stays() {
    let mut roster = founded(3);
    roster.apply(&MembershipChange::Remove { member: id(3) }, at(5)).unwrap();
    assert!(roster.is_voter(&id(3)) && !roster.has_left(&id(3)));
    assert_eq!(roster.next_voters().map(|next| ids(&next)), Some(vec![id(1), id(2)]));
    assert!(seal(&mut roster, 0, &[1, 2], 6));
    assert!(roster.has_left(&id(3)));
    roster.apply(&MembershipChange::Remove { member: id(3) }, at(7)).unwrap();
    assert_eq!(roster.apply(&MembershipChange::Remove { member: id(9) }, at(7)), Err(MembershipRefusal::NotAMember));
    roster.apply(&MembershipChange::Remove { member: id(2) }, at(8)).unwrap();
    assert_eq!(roster.apply(&MembershipChange::Remove { member: id(1) }, at(9)), Err(MembershipRefusal::LastVoter));
}

#[test]
fn a_seal_of_another_epoch_or_after_other_commands_is_void() {
    let mut roster = founded(3);
    let before = roster.clone();
    assert!(!seal(&mut roster, 1, &[1], 5));
    let behind = LogPosition { round: 5, position: 1 };
    assert!(!roster.seal(&Seal { epoch: 0, voters: vec![id(1)], first: id(1) }, behind));
    assert_eq!(roster, before);
}

/// D9, D14: an announced vote log counts from the next seal on.
#[test]
fn a_new_vote_log_counts_from_the_next_seal_on() {
    let mut roster = founded(3);
    let vote_log = |byte, resets| VoteLogId { incarnation: [byte; 16], resets };
    let present = |roster: &mut Roster, vote_log| {
        roster.apply(
            &MembershipChange::Announce {
                member: id(2),
                vote_log,
                addresses: vec!["/dns/b/tcp/1".into()],
                reads: BTreeMap::new(),
            },
            at(4),
        )
    };
    present(&mut roster, vote_log(7, 0)).unwrap();
    assert!(roster.votes(&id(2), vote_log(7, 0)), "this may be the vote log with which it already votes");
    assert!(roster.next_voters().is_some(), "a seal has to name it");
    present(&mut roster, vote_log(7, 1)).unwrap();
    assert!(!roster.votes(&id(2), vote_log(7, 1)), "it may have voted in this epoch with another vote log");
    assert_eq!(roster.next_voters().map(|next| ids(&next)), Some(vec![id(1), id(2), id(3)]));
    assert!(seal(&mut roster, 0, &[1, 2, 3], 5));
    assert_eq!(roster.next_voters(), None);
    assert!(roster.votes(&id(2), vote_log(7, 1)) && !roster.votes(&id(2), vote_log(7, 0)));
    present(&mut roster, vote_log(8, 0)).unwrap();
    assert!(!roster.votes(&id(2), vote_log(8, 0)), "a new data directory");
    assert!(seal(&mut roster, 1, &[1, 2, 3], 6));
    assert!(roster.votes(&id(2), vote_log(8, 0)));
    let stranger = MembershipChange::Announce {
        member: id(9),
        vote_log: vote_log(1, 0),
        addresses: vec![],
        reads: BTreeMap::new(),
    };
    assert_eq!(roster.apply(&stranger, at(9)), Err(MembershipRefusal::NotAMember));
}

#[test]
fn an_invite_never_demotes_a_member() {
    let mut roster = founded(3);
    join(&mut roster, 2, MemberRole::Reader).unwrap();
    assert_eq!(roster.member(&id(2)).map(|member| member.role), Some(MemberRole::Voter));
    join(&mut roster, 7, MemberRole::Learner).unwrap();
    roster.apply(&invite(hash(99), MemberRole::Voter), at(50)).unwrap();
    admit(&mut roster, 99, 7, 51).unwrap();
    assert_eq!(roster.member(&id(7)).map(|member| member.role), Some(MemberRole::Voter));
}

#[test]
fn everything_is_bounded_and_the_oldest_goes_first() {
    let mut roster = founded(1);
    let many = |n: usize| {
        let mut id = [0; 32];
        id[..8].copy_from_slice(&n.to_be_bytes());
        id
    };
    for n in 0..CLIENTS_MAX + 10 {
        let round = 2 * n as u64;
        roster.apply(&invite(many(n), MemberRole::Client), at(round)).unwrap();
        let member = MemberId::new(many(n).to_vec());
        roster.apply(&MembershipChange::Admit { hash: many(n), member }, at(round + 1)).unwrap();
    }
    assert_eq!(roster.members.len(), 1 + CLIENTS_MAX);
    assert_eq!(roster.invites.len(), INVITES_MAX);
    assert!(roster.member(&MemberId::new(many(9).to_vec())).is_none());
    assert!(roster.member(&MemberId::new(many(10).to_vec())).is_some());
    for n in 2..NODES_MAX + 1 {
        let hash = many(100_000 + n);
        let round = (1 << 30) + n as u64;
        roster.apply(&invite(hash, MemberRole::Learner), at(round)).unwrap();
        let member = MemberId::new(hash.to_vec());
        roster.apply(&MembershipChange::Admit { hash, member }, at(round)).unwrap();
    }
    let hash = many(200_000);
    roster.apply(&invite(hash, MemberRole::Learner), at(1 << 40)).unwrap();
    let one_more = MembershipChange::Admit { hash, member: MemberId::new(vec![1]) };
    assert_eq!(roster.apply(&one_more, at(1 << 40)), Err(MembershipRefusal::TooMany));
}

#[test]
fn a_record_type_is_retired_when_no_node_announces_it() {
    let (kept, retired) = (RecordId(1), RecordId(2));
    let nodes = [1, 2].map(|byte| MemberId::new(vec![byte]));
    let mut roster = Roster::founded(nodes.clone(), BTreeMap::from([(kept, 1), (retired, 1)]));
    let position = LogPosition { round: 1, position: 0 };
    for member in nodes {
        assert!(!roster.has_retired(retired));
        let (vote_log, reads) = (VoteLogId { incarnation: [1; 16], resets: 0 }, BTreeMap::from([(kept, 1)]));
        let announce = MembershipChange::Announce { member, vote_log, addresses: Vec::new(), reads };
        roster.apply(&announce, position).unwrap();
    }
    assert!(roster.has_retired(retired) && !roster.has_retired(kept));
    roster.add_member(&MemberId::new(vec![3]), MemberRole::Learner, position).unwrap();
    assert!(!roster.has_retired(retired), "the new member may still use it");
}
