//! When a protocol level becomes active, and which programs can take part before and after.

use super::*;
use crate::collections::SortedMap;
use crate::level::Level;
use crate::machine::for_second_level;
use crate::schema::RECORD_TYPES_MAX;

const NEXT: u8 = 7;

fn node(level: u8) -> Node {
    let mut node = Node::new::<one::Account>();
    node.machine.level = Level::new(level);
    node
}

/// The member announces a program with this level.
fn announce(receiver: &mut Node, id: u8, level: u8) {
    let (vote_log, reads) = (VoteLogId { incarnation: [id; 16], resets: 0 }, node(level).machine.announcement());
    let announcement = MembershipChange::Announce { member: member(id), vote_log, addresses: Vec::new(), reads };
    receiver.act(announcement).expect("it applies").expect("it is a member");
}

fn activate(node: &mut Node) -> Result<u8, Error> {
    node.act(Action::Upgrade(RecordId::LEVEL))?.expect("it is never refused");
    Ok(node.machine.versions().level().number())
}

#[test]
fn the_first_level_adds_nothing_to_an_announcement() {
    assert_eq!(node(1).machine.announcement(), [(record(), 1)].into());
}

#[test]
fn a_level_becomes_active_only_when_every_node_has_announced_it() {
    let (mut old, mut new) = (node(1), node(NEXT + 1));
    for node in [&mut old, &mut new] {
        announce(node, 1, NEXT + 1);
        assert_eq!(node.machine.due_upgrade(|_, _| true), None);
        assert_eq!(activate(node).unwrap(), 1, "the other founder has announced nothing");
        announce(node, 2, NEXT);
        announce(node, 2, 1);
        assert_eq!(activate(node).unwrap(), 1, "the other founder has returned to the old program");
        announce(node, 2, NEXT);
    }
    assert_eq!(old.machine.state_hash().unwrap(), new.machine.state_hash().unwrap());
    assert_eq!(new.machine.due_upgrade(|_, _| true), Some((RecordId::LEVEL, DueUpgrade::Activate)));
    assert_eq!(activate(&mut new).unwrap(), NEXT, "the lowest announced level counts");
    assert_eq!(new.machine.due_upgrade(|_, _| true), None);

    announce(&mut new, 2, 1);
    assert_eq!(activate(&mut new).unwrap(), NEXT, "the level never decreases");
    let stopped = activate(&mut old).unwrap_err().to_string();
    assert!(stopped.contains("uses protocol level 7, and this program has protocol level 1"), "{stopped}");
}

#[test]
fn an_older_program_does_not_open_a_store_with_a_higher_level() {
    let mut new = node(NEXT);
    announce(&mut new, 1, NEXT);
    announce(&mut new, 2, NEXT);
    new.upgrade_all();
    let Err(refused) = new.reopened::<one::Account>() else { panic!("it opens the store") };
    assert!(refused.to_string().contains("build it with a later Netabase"), "{refused}");
}

#[test]
fn the_level_does_not_count_as_one_of_the_record_types() {
    let types = |count: usize| (0..count).map(|number| (RecordId::named(&format!("type {number}")), 1));
    let with_level = |count| types(count).chain([(RecordId::LEVEL, NEXT)]).collect::<SortedMap<_, _>>();
    let mut node = node(NEXT);
    let mut is_stored = |reads: SortedMap<RecordId, u8>| {
        let vote_log = VoteLogId { incarnation: [1; 16], resets: 0 };
        let action = MembershipChange::Announce { member: member(1), vote_log, addresses: Vec::new(), reads }.into();
        node.number += 1;
        let command = Command::Execute { session: SESSION, number: node.number, floor: node.number, action };
        node.apply(command).expect("it applies").is_some_and(|outcome| outcome.is_ok())
    };
    assert!(is_stored(with_level(RECORD_TYPES_MAX)));
    assert!(!is_stored(with_level(RECORD_TYPES_MAX + 1)));

    assert_eq!(for_second_level(with_level(RECORD_TYPES_MAX)), types(RECORD_TYPES_MAX).collect());
    assert_eq!(for_second_level(with_level(RECORD_TYPES_MAX - 1)), with_level(RECORD_TYPES_MAX - 1));
}
