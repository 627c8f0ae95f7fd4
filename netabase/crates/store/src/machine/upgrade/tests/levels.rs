//! When a protocol level becomes active, in an old log and with the entries of this program.

use std::collections::BTreeMap;

use super::*;
use crate::command::{BatchBuilder, Entry, EntryIds};
use crate::level::Level;
use crate::schema::RECORD_TYPES_MAX;

/// The member announces a program with this level.
fn announce(receiver: &mut Node, id: u8, level: u8) {
    let vote_log = VoteLogId { incarnation: [id; 16], resets: 0 };
    let reads = [(record(), 1), (RecordId::LEVEL, level)].into();
    let announcement = MembershipChange::Announce { member: member(id), vote_log, addresses: Vec::new(), reads };
    receiver.act(announcement).expect("it applies").expect("it is a member");
}

fn activate(node: &mut Node) -> Result<u8, Error> {
    node.act(Action::Upgrade(RecordId::LEVEL))?.expect("it is never refused");
    Ok(node.machine.versions().level().number())
}

fn apply_new_no_op(node: &mut Node) {
    let body = BatchBuilder::new().finish();
    let entry = Entry { id: EntryIds::new([0; 16]).next(&body), body };
    node.machine.apply(node.machine.applied() + 1, &entry).expect("it applies");
}

#[test]
fn a_level_becomes_active_only_when_every_node_has_announced_it() {
    let mut node = Node::new::<one::Account>();
    announce(&mut node, 1, 6);
    assert_eq!(activate(&mut node).unwrap(), 1, "the other founder has announced nothing");
    announce(&mut node, 2, 5);
    announce(&mut node, 2, 1);
    assert_eq!(activate(&mut node).unwrap(), 1, "the other founder has returned to the old program");

    announce(&mut node, 2, 5);
    assert_eq!(activate(&mut node).unwrap(), 5, "the lowest announced level counts");
    announce(&mut node, 2, 1);
    assert_eq!(activate(&mut node).unwrap(), 5, "the level never decreases");
}

#[test]
fn the_first_new_entry_activates_level_7_without_announcements() {
    for old_level in 1..=6 {
        let mut node = Node::new::<one::Account>();
        announce(&mut node, 1, old_level);
        announce(&mut node, 2, old_level);
        assert_eq!(activate(&mut node).unwrap(), old_level);

        apply_new_no_op(&mut node);
        assert_eq!(node.machine.versions().level(), Level::SEVENTH);
        assert_eq!(activate(&mut node).unwrap(), 7, "an old entry that is chosen later");
        assert_eq!(node.reopened::<one::Account>().unwrap().machine.versions().level(), Level::SEVENTH);
    }
}

#[test]
fn an_older_program_does_not_open_a_store_with_a_higher_level() {
    let later = Level::NEWEST.number() + 1;
    let founders = Roster::founded([member(1)], [(record(), 1), (RecordId::LEVEL, later)].into());
    let store = Store::open(Arc::new(MemoryEngine::default())).unwrap();

    let refused = Machine::open(store, Catalog::of::<one::Account>().unwrap(), founders).unwrap_err();
    assert!(refused.to_string().contains("build it with a later Netabase"), "{refused}");
}

#[test]
fn the_level_does_not_count_as_one_of_the_record_types() {
    let types = |count: usize| (0..count).map(|number| (RecordId::named(&format!("type {number}")), 1));
    let with_level = |count| types(count).chain([(RecordId::LEVEL, 7)]).collect::<BTreeMap<_, _>>();
    let mut node = Node::new::<one::Account>();
    let mut is_stored = |reads: BTreeMap<RecordId, u8>| {
        let vote_log = VoteLogId { incarnation: [1; 16], resets: 0 };
        let action = MembershipChange::Announce { member: member(1), vote_log, addresses: Vec::new(), reads }.into();
        node.number += 1;
        let command = Command::Execute { session: SESSION, number: node.number, floor: node.number, action };
        node.apply(command).expect("it applies").is_some_and(|outcome| outcome.is_ok())
    };
    assert!(is_stored(with_level(RECORD_TYPES_MAX)));
    assert!(!is_stored(with_level(RECORD_TYPES_MAX + 1)));
}
