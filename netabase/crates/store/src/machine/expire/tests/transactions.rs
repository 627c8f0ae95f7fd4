//! How transactions handle expired records: reads of single records, pages and ranges, and writes.

use super::*;
use crate::machine::Extent;

/// Regression: on a node whose clock was a day ahead, a write removed a record that others still saw, because it took
/// its unique value or key.
#[test]
fn transactions_hide_expired_records_but_only_the_log_removes_them() {
    let mut node = Node::new::<Login>();
    let until = now_ms() + HOUR_MS;
    node.put(&login(1, until)).expect("accepted");
    node.put(&login(2, None)).expect("accepted");
    let write_rules = WriteRules::new(&node.catalog);
    let catalog = node.catalog.clone();
    let insert = |login: &Login| Write::Insert { record: record(), value: value(login) };
    let run = |node: &Node, writes: &[Write]| -> Result<Transaction, RefusedWrite> {
        let mut open_transaction = OpenTransaction::new(node.machine.views().view());
        for write in writes {
            open_transaction.write(&write_rules, &catalog, write).expect("in-memory read")?;
        }
        Ok(Transaction { reads: open_transaction.into_reads(), writes: writes.to_vec(), ..Transaction::default() })
    };
    let exists = |blocked_by_expired| {
        Err(RefusedWrite { refusal: Refusal::AlreadyExists { record: record() }, blocked_by_expired })
    };
    let taken = |blocked_by_expired| {
        let index = crate::schema::IndexId::named("token");
        Err(RefusedWrite { refusal: Refusal::UniqueViolation { record: record(), index }, blocked_by_expired })
    };
    let thief = |id| Login { id, ..login(1, None) };
    assert_eq!(run(&node, &[insert(&login(1, None))]), exists(false));
    assert_eq!(run(&node, &[insert(&thief(3))]), taken(false));
    skew_thread_clock(2 * HOUR_S);
    let mut open_transaction = OpenTransaction::new(node.machine.views().view());
    assert_eq!(
        open_transaction
            .get(record(), &Login::__VTABLE, &crate::schema::Key::to_bytes(&1_u64))
            .expect("in-memory read"),
        None
    );
    assert_eq!(
        open_transaction.query(&Login::all().plan::<Login>(), &Login::__VTABLE).expect("in-memory read").len(),
        1
    );
    // A conflict with a visible record is final. The caller waits only if expired records are the only cause.
    assert_eq!(run(&node, &[insert(&login(2, None))]), exists(false));
    assert_eq!(run(&node, &[insert(&login(1, None))]), exists(true));
    assert_eq!(run(&node, &[insert(&thief(3))]), taken(true));
    assert_eq!(run(&node, &[insert(&thief(2))]), exists(false));
    let own = Write::Put { record: record(), value: value(&login(1, until)) };
    assert_eq!(run(&node, &[own, insert(&login(1, None))]), exists(false), "the transaction wrote this record itself");
    // The log refuses the write, too, until the record is removed.
    assert!(node.insert(&login(1, None)).is_err() && node.insert(&thief(3)).is_err());
    node.expire(until);
    let inserted = run(&node, &[insert(&thief(3))]).expect("the value is free");
    node.act(Action::Transact(Arc::new(inserted))).expect("accepted");
    assert!(!node.stores(1) && node.stores(3));
}

/// Regression: a read of one record decoded all expired records before it, for a client on the thread that serves all
/// clients.
#[test]
fn a_page_ends_after_a_limited_number_of_expired_records() {
    let mut node = Node::new::<Login>();
    let until = now_ms() + HOUR_MS;
    let ids = 0..PAGE_SKIPPED_MAX as u64 + 100;
    node.put_all(ids.clone().map(|id| login(id, until)).chain([login(ids.end, None)]));
    skew_thread_clock(2 * HOUR_S);
    let view = node.machine.views().view();
    let ended_behind = After::Key(crate::schema::Key::to_bytes(&(PAGE_SKIPPED_MAX as u64 - 1)));
    let mut pages = Pages::of(Login::all().limit(1).plan::<Login>());
    assert!(pages.read(&view, &Login::__VTABLE).is_empty());
    assert_eq!(pages.next(), Some(&ended_behind));
    let rows = pages.read(&view, &Login::__VTABLE);
    assert!(
        rows.len() == 1 && rows[0].as_ref().is_ok_and(|row| row.key[..] == crate::schema::Key::to_bytes(&ids.end)[..])
    );
    assert!(pages.is_finished());
    // A transaction reads on to the first record, and rows after that one are not part of its read set.
    let first_page = || {
        let mut open_transaction = OpenTransaction::new(node.machine.views().view());
        let plan = Login::all().limit(1).plan::<Login>();
        let (rows, _) = open_transaction.page(&plan, &Login::__VTABLE, Extent::ALL).expect("in-memory read");
        assert_eq!(rows.len(), 1);
        Action::Transact(Arc::new(Transaction { reads: open_transaction.into_reads(), ..Transaction::default() }))
    };
    let (one, other) = (first_page(), first_page());
    node.put(&login(ids.end + 1, None)).expect("accepted");
    node.act(one).expect("the change is after the page");
    node.put(&login(PAGE_SKIPPED_MAX as u64, None)).expect("accepted");
    assert_eq!(node.act(other), Err(Refusal::Conflict));
}

/// Regression: every removal of expired records caused a conflict for transactions that had queried a range with such
/// records.
#[test]
fn removing_hidden_records_is_no_conflict_but_refreshing_them_is() {
    let mut node = Node::new::<Login>();
    let until = now_ms() + HOUR_MS;
    node.put_all((0..11_000).map(|id| login(id, until)).chain([login(11_000, None)]));
    skew_thread_clock(2 * HOUR_S);
    let read = |reads: &dyn Fn(&mut OpenTransaction)| {
        let mut open_transaction = OpenTransaction::new(node.machine.views().view());
        reads(&mut open_transaction);
        Action::Transact(Arc::new(Transaction { reads: open_transaction.into_reads(), ..Transaction::default() }))
    };
    let get = |id: u64| {
        read(&move |open_transaction| {
            let found = open_transaction
                .get(record(), &Login::__VTABLE, &crate::schema::Key::to_bytes(&id))
                .expect("in-memory read");
            assert_eq!(found, None);
        })
    };
    // More rows than a transaction may read, but only one of them is visible.
    let query = |query: fn() -> Query<Login>| {
        read(&move |open_transaction| {
            let found = open_transaction.query(&query().plan::<Login>(), &Login::__VTABLE).expect("few are shown");
            assert_eq!(found, [value(&login(11_000, None))]);
        })
    };
    let of_all = [query(Login::all), query(|| Login::by_user(11_000 % 3)), query(|| Login::all().limit(1))];
    let reads: Vec<Action> = of_all.into_iter().chain([get(1), get(20_000)]).collect();
    let twice = read(&|open_transaction| {
        // The refusal revealed the record, so its removal is a conflict.
        let write_rules = WriteRules::new(&node.catalog);
        let insert = Write::Insert { record: record(), value: value(&login(2, None)) };
        assert_eq!(
            open_transaction
                .get(record(), &Login::__VTABLE, &crate::schema::Key::to_bytes(&2_u64))
                .expect("in-memory read"),
            None
        );
        assert!(open_transaction.write(&write_rules, &node.catalog, &insert).expect("in-memory read").is_err());
    });
    for read in &reads {
        node.act(read.clone()).expect("nothing is removed yet");
    }
    node.act(twice.clone()).expect("nothing is removed yet");
    // A new record that has already expired for this reader is not visible to it, either.
    node.put(&login(12_000, until)).expect("accepted");
    node.expire_all(until);
    for read in &reads {
        node.act(read.clone()).expect("the visible records are unchanged");
    }
    assert_eq!(node.act(twice), Err(Refusal::Conflict), "the insert would be accepted now");
    node.put(&login(1, None)).expect("accepted");
    let outcomes: Vec<bool> = reads.into_iter().map(|read| node.act(read).is_ok()).collect();
    assert_eq!(
        outcomes,
        [false, true, false, false, true],
        "record 1 is visible again, and has another user than the last record"
    );
}

#[test]
fn refreshing_a_record_that_was_removed_meanwhile_is_a_conflict() {
    let mut node = Node::new::<Login>();
    let until = now_ms() + HOUR_MS;
    node.put(&login(1, until)).expect("accepted");
    let mut open_transaction = OpenTransaction::new(node.machine.views().view());
    let read = open_transaction
        .get(record(), &Login::__VTABLE, &crate::schema::Key::to_bytes(&1_u64))
        .expect("in-memory read");
    assert_eq!(read, Some(value(&login(1, until))));
    node.expire(until);
    let reads = open_transaction.into_reads();
    let writes = vec![Write::Put { record: record(), value: value(&login(1, until + HOUR_MS)) }];
    let refresh = Transaction { reads, writes, ..Transaction::default() };
    assert_eq!(node.act(Action::Transact(Arc::new(refresh))), Err(Refusal::Conflict));
    assert!(!node.stores(1));
}

/// One node has a version without a `ttl`. Expiry depends on the version in which a row is stored.
#[test]
fn nodes_with_different_versions_decide_a_transaction_alike() {
    use lasting::{First, Second, Third};
    let (until, later) = (now_ms() + HOUR_MS, now_ms() + 10 * HOUR_MS);
    let mut nodes = [Node::new::<Second>(), Node::new::<Third>()];
    for node in &mut nodes {
        node.put(&First { id: 9, until: later }).expect("accepted");
        node.raise(2);
        node.act(Action::Upgrade(record())).expect("accepted");
        node.put(&Second { id: 1, until }).expect("accepted");
    }
    skew_thread_clock(2 * HOUR_S);
    let mut open_transaction = OpenTransaction::new(nodes[0].machine.views().view());
    assert_eq!(
        open_transaction.query(&Second::all().plan::<Second>(), &Second::__VTABLE).expect("in-memory read").len(),
        1
    );
    let write = Write::Put { record: record(), value: value(&Second { id: 2, until: later }) };
    let transaction =
        Arc::new(Transaction { reads: open_transaction.into_reads(), writes: vec![write], ..Transaction::default() });
    for node in &mut nodes {
        node.act(Action::Transact(Arc::clone(&transaction))).expect("its reads are unchanged");
        assert!(node.stores(1) && node.stores(2));
    }
}
