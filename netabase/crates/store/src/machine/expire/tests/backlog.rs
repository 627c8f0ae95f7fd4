//! Writes while more records have expired than one step removes.

use super::*;

/// Returns a node whose first step has left the logins from 256 to 299.
fn with_backlog(level: u8) -> Node {
    let mut node = Node::new::<Login>();
    let (member, reads) = (MemberId::new(vec![1]), [(record(), 1), (RecordId::LEVEL, level)].into());
    let vote_log = VoteLogId { incarnation: [1; 16], resets: 0 };
    node.act(MembershipChange::Announce { member, vote_log, addresses: Vec::new(), reads }).expect("it is a member");
    node.act(Action::Upgrade(RecordId::LEVEL)).expect("it is never refused");
    let put = |id| Write::Put { record: record(), value: value(&login(id, 1_000)) };
    let transaction = Transaction { writes: (0..300).map(put).collect(), ..Transaction::default() };
    node.act(Action::Transact(Arc::new(transaction))).expect("accepted");
    node.put(&login(300, 3_000)).expect("accepted");
    assert!(node.expire(2_000) && node.stores(256));
    node
}

/// Regression test: an expired lock blocked its name until all records that had expired earlier were removed.
#[test]
fn a_write_removes_the_overdue_records_in_its_way() {
    let mut node = with_backlog(2);
    let over_two = Login { token: "token 298".into(), ..login(299, None) };
    let mut transaction = OpenTransaction::new(node.machine.views().view());
    let insert = Write::Insert { record: record(), value: value(&over_two) };
    assert_eq!(transaction.write(&WriteRules::new(&node.catalog), &node.catalog, &insert).unwrap(), Ok(()));
    assert!(!node.insert(&over_two).unwrap().existed);
    assert!(!node.stores(298) && node.stores(297));

    let exists = Err(Refusal::AlreadyExists { record: record() });
    assert_eq!(node.insert(&login(300, None)), exists, "it had not expired by the time of the step");
    node.put(&login(400, 1_500)).unwrap();
    assert_eq!(node.insert(&login(400, None)), exists, "it was written after the step");

    assert!(node.expire(2_000));
    assert_eq!(node.machine.views().view().clock_and_backlog().unwrap(), (1_500, None));
}

/// The bytes are those that commit 576927df stores. They must never change.
#[test]
fn the_stored_row_of_a_backlog_is_read_and_written_unchanged() {
    let stored = b"\0\0\0\0\0\0\x03\xe7\0\0\0\0\0\0\x07\xd0\0\0\0\0\0\0\0\x06";
    let (clock_ms, backlog) = with_backlog(2).machine.views().view().clock_and_backlog().unwrap();
    assert_eq!((clock_ms, backlog), (999, Some(layout::ExpiryBacklog { now_ms: 2_000, round: 6 })));
    assert_eq!(layout::split_clock_row(stored), Some((clock_ms, backlog)));
    assert_eq!(layout::clock_row(clock_ms, backlog), &stored[..]);
}

#[test]
fn at_the_first_level_a_write_removes_nothing() {
    let mut node = with_backlog(1);
    assert_eq!(node.machine.views().view().clock_and_backlog().unwrap(), (999, None));
    assert_eq!(node.insert(&login(299, None)), Err(Refusal::AlreadyExists { record: record() }));
}
