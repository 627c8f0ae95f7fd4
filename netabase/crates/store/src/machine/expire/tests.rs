//! Expiry by the clock of the log, and what readers see before a record is removed.

#![expect(clippy::disallowed_methods, reason = "these tests set times relative to the clock")]

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::WriteRules;
use crate::Error;
use crate::clock::{now_ms, skew_thread_clock};
use crate::command::{
    Action, Command, MemberId, MembershipChange, Outcome, Refusal, SessionId, Transaction, VoteLogId, Write,
};
use crate::machine::fixture::entry;
use crate::machine::{
    CommandAnswer, Machine, OpenTransaction, RefusedWrite, Roster, RoundSource, WriteReply, bind_schema, verify,
};
use crate::schema::{After, Catalog, Query, QueryInternal as _, Record, RecordId, RecordOf, Schema};
use crate::storage::{
    ChangePosition, Changes, Engine, MemoryEngine, PAGE_SKIPPED_MAX, Pages, Rows as _, RowsExt, Store, WriteSet, layout,
};

/// A login that expires at `until`, or never if that is `None`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
#[netabase(crate = "crate", name = "login", ttl = "until")]
struct Login {
    #[netabase(key)]
    id: u64,
    #[netabase(unique)]
    token: String,
    #[netabase(index)]
    user: u32,
    until: Option<u64>,
}

/// Three versions of a login, of which only the second one expires.
mod lasting {
    use super::*;

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
    #[netabase(crate = "crate", name = "login")]
    pub(super) struct First {
        #[netabase(key)]
        pub(super) id: u64,
        pub(super) until: u64,
    }

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
    #[netabase(crate = "crate", name = "login", version = 2, from = First, ttl = "until")]
    pub(super) struct Second {
        #[netabase(key)]
        pub(super) id: u64,
        pub(super) until: u64,
    }

    impl From<First> for Second {
        fn from(First { id, until }: First) -> Self {
            Second { id, until }
        }
    }

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
    #[netabase(crate = "crate", name = "login", version = 3, from = Second)]
    pub(super) struct Third {
        #[netabase(key)]
        pub(super) id: u64,
    }

    impl From<Second> for Third {
        fn from(Second { id, .. }: Second) -> Self {
            Third { id }
        }
    }
}

const SESSION: SessionId = SessionId { round: 1, position: 0 };
const HOUR_MS: u64 = 3_600_000;
const HOUR_S: i64 = 3_600;

fn record() -> RecordId {
    RecordId::named("login")
}

fn login(id: u64, until: impl Into<Option<u64>>) -> Login {
    Login { id, token: format!("token {id}"), user: (id % 3) as u32, until: until.into() }
}

fn value(record: &impl Record) -> Bytes {
    record.__encode().expect("it encodes").into()
}

/// The only node of a cluster.
struct Node {
    machine: Machine,
    catalog: Catalog,
    number: u64,
}

impl Node {
    fn new<S: Schema>() -> Node {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
        let founders = Roster::founded([MemberId::new(vec![1])], [(record(), 1)].into());
        let catalog = Catalog::of::<S>().expect("a schema");
        let machine = Machine::open(Store::open(engine).expect("it is new"), catalog.clone(), founders);
        let mut node = Node { machine: machine.expect("a new store"), catalog, number: 0 };
        node.machine.apply(1, &entry(&[Command::Open { nonce: [0; 16] }])).expect("it applies");
        node
    }

    /// Applies an action. Checks all rows after a write, so that a failure shows which one caused it.
    fn act(&mut self, action: impl Into<Action>) -> Outcome {
        let action = action.into();
        let only_reads = matches!(&action, Action::Transact(transaction) if transaction.writes.is_empty());
        let outcome = self.apply(action);
        if !only_reads {
            self.verify();
        }
        outcome
    }

    fn verify(&self) {
        verify(&self.machine.views().view(), &self.catalog).expect("records and indexes say the same");
    }

    fn apply(&mut self, action: Action) -> Outcome {
        self.number += 1;
        let number = self.number;
        let command = Command::Execute { session: SESSION, number, floor: number, action };
        let answers = self.machine.apply(self.machine.applied() + 1, &entry(&[command])).expect("it applies");
        match &answers[..] {
            [CommandAnswer::Write { reply: WriteReply::Done(outcome), .. }] => outcome.clone(),
            other => panic!("{other:?}"),
        }
    }

    fn put(&mut self, login: &impl Record) -> Outcome {
        self.act(Write::Put { record: record(), value: value(login) })
    }

    /// Stores many records in one round.
    fn put_all(&mut self, logins: impl Iterator<Item = Login>) {
        let writes = logins.map(|login| Write::Put { record: record(), value: value(&login) }).collect();
        self.act(Action::Transact(Arc::new(Transaction { writes, ..Transaction::default() }))).expect("accepted");
    }

    fn insert(&mut self, login: &impl Record) -> Outcome {
        self.act(Write::Insert { record: record(), value: value(login) })
    }

    /// Returns whether it removed any record.
    fn expire(&mut self, now_ms: u64) -> bool {
        self.act(Action::Expire { now_ms }).expect("accepted").existed
    }

    fn expire_all(&mut self, now_ms: u64) {
        while self.apply(Action::Expire { now_ms }).expect("accepted").existed {}
        self.verify();
    }

    /// Returns whether the row exists, even if no read returns it.
    fn stores(&self, id: u64) -> bool {
        let key = crate::schema::Key::to_bytes(&id);
        self.machine.views().view().stored(record(), &key).expect("in-memory read").is_some()
    }

    fn clock_ms(&self) -> u64 {
        self.machine.clock_ms().expect("in-memory read")
    }

    fn found<S: Schema + RecordOf<S>>(&self, query: Query<S>) -> Vec<S> {
        let view = self.machine.views().view();
        let found: Result<Vec<S>, Error> = view
            .select(&query.plan::<S>(), &S::__VTABLE)
            .and_then(|rows| rows.map(|row| S::__decode(&row?.value)).collect());
        let found = found.expect("in-memory read");
        assert_eq!(view.count(&query.plan::<S>(), &S::__VTABLE).expect("in-memory read"), found.len() as u64);
        found
    }

    fn got(&self, id: u64) -> Option<Login> {
        let key = crate::schema::Key::to_bytes(&id);
        let row = self.machine.views().view().record(record(), &Login::__VTABLE, &key).expect("in-memory read");
        row.map(|(_, value)| Login::__decode(&value).expect("a login"))
    }

    /// The key of each change, and whether it was a removal.
    fn changes(&self) -> Vec<(u64, bool)> {
        let view = self.machine.views().view();
        let Changes::Page { changes, .. } =
            view.changes(ChangePosition::start_of(1), usize::MAX).expect("in-memory read")
        else {
            panic!("no change was pruned")
        };
        let id = |key: &Bytes| u64::from_be_bytes(key[..].try_into().expect("a number"));
        changes.into_iter().map(|(_, change)| (id(&change.key), change.after.is_none())).collect()
    }

    fn raise(&mut self, version: u8) {
        let vote_log = VoteLogId { incarnation: [1; 16], resets: 0 };
        let reads = [(record(), version)].into();
        let member = MemberId::new(vec![1]);
        self.act(MembershipChange::Announce { member, vote_log, addresses: Vec::new(), reads })
            .expect("it is a member");
        self.act(Action::Upgrade(record())).expect("accepted");
    }
}

#[test]
fn a_record_expires_at_its_exact_millisecond_and_watchers_are_told() {
    let mut node = Node::new::<Login>();
    for login in [login(1, 1_000), login(2, None), login(3, 1_001)] {
        assert!(!node.put(&login).expect("accepted").existed);
    }
    node.expire(999);
    assert!(node.stores(1) && node.stores(2) && node.stores(3));
    node.expire(1_000);
    assert!(!node.stores(1) && node.stores(2) && node.stores(3));
    assert_eq!(node.clock_ms(), 1_000);
    node.expire(998);
    assert_eq!(node.clock_ms(), 1_000, "it does not go back");
    node.expire(u64::MAX);
    assert!(node.stores(2), "it never expires");
    assert_eq!(node.changes(), [(1, false), (2, false), (3, false), (1, true), (3, true)]);
}

#[test]
fn due_records_are_removed_in_steps_and_the_clock_waits_for_the_rest() {
    let mut node = Node::new::<Login>();
    node.put_all((0..600).map(|id| login(id, 5_000 + id / 300)));
    let mut left = Vec::new();
    while node.machine.is_due(9_000).expect("in-memory read") {
        assert!(node.expire(9_000));
        left.push(((0..600).filter(|&id| node.stores(id)).count(), node.clock_ms()));
    }
    assert_eq!(left, [(344, 4_999), (88, 5_000), (0, 5_001)]);
    assert!(!node.expire(9_000), "nothing is left");
}

/// Regression: the clocks of a majority were once set to 2099, and all records with a correct expiry written after that
/// were dropped.
#[test]
fn a_time_years_ahead_does_not_set_the_expiry_clock_years_ahead() {
    let mut node = Node::new::<Login>();
    node.put(&login(1, 1_000)).expect("accepted");
    node.put(&login(2, None)).expect("accepted");
    assert!(node.expire(u64::MAX));
    assert_eq!((node.stores(1), node.stores(2), node.clock_ms()), (false, true, 1_000));
    assert!(!node.expire(u64::MAX));
    assert_eq!(node.clock_ms(), 1_000);
    for (id, until) in [(1, 900), (3, 1_000), (4, 1_001)] {
        node.put(&login(id, until)).expect("accepted");
    }
    assert_eq!([1, 3, 4].map(|id| node.stores(id)), [false, false, true]);
}

/// Expired by real time, but not by the clock of the log: treated as removed, and removed by the next step.
#[test]
fn a_record_written_after_its_expiry_is_hidden_and_removed_next() {
    let mut node = Node::new::<Login>();
    let now = now_ms();
    node.put(&login(1, now - 9_000)).expect("accepted");
    assert!(node.expire(now));
    node.put(&login(2, now - 5_000)).expect("accepted");
    assert!(node.stores(2));
    assert_eq!((node.got(2), node.found(Login::all())), (None, Vec::new()));
    assert!(node.machine.is_due(now).expect("in-memory read") && node.expire(now));
    assert_eq!((node.stores(2), node.clock_ms()), (false, now - 5_000));
}

#[test]
fn a_write_before_the_expiry_refreshes_and_a_later_one_inserts() {
    let mut node = Node::new::<Login>();
    node.put(&login(1, 1_000)).expect("accepted");
    assert_eq!(node.insert(&login(1, 2_000)), Err(Refusal::AlreadyExists { record: record() }));
    assert!(node.put(&login(1, 2_000)).expect("accepted").existed);
    node.expire(1_000);
    assert!(node.stores(1));
    node.expire(2_000);
    assert!(!node.stores(1));
    assert!(!node.insert(&login(1, 3_000)).expect("there is none").existed);
    // The removal also releases its unique value.
    assert!(matches!(node.put(&Login { id: 2, ..login(1, 4_000) }), Err(Refusal::UniqueViolation { .. })));
    node.expire(3_000);
    node.put(&Login { id: 2, ..login(1, 4_000) }).expect("the value is free");
    // A record that has expired when it is written counts as removed.
    assert!(node.put(&login(2, 3_000)).expect("accepted").existed);
    assert!(!node.stores(2));
    assert!(!node.insert(&login(3, 0)).expect("accepted").existed);
    assert!(!node.stores(3));
}

/// The log removes a record a little after its expiry, or much later if there is no leader.
#[test]
fn expired_records_are_hidden_before_they_are_removed() {
    let mut node = Node::new::<Login>();
    let until = now_ms() + HOUR_MS;
    node.put_all((0..600).map(|id| login(id, (id % 2 == 0).then_some(until))));
    assert_eq!(node.found(Login::all()).len(), 600);
    assert_eq!(node.got(4), Some(login(4, until)));
    skew_thread_clock(2 * HOUR_S);
    assert!(node.stores(4));
    assert_eq!(node.found(Login::all()).len(), 300);
    assert_eq!(node.found(Login::range(0..10_u64).limit(2)), [login(1, None), login(3, None)]);
    assert_eq!(node.found(Login::range(0..10_u64).reverse().limit(1)), [login(9, None)]);
    assert_eq!(node.found(Login::by_user(1)).len(), 100);
    assert_eq!(node.found(Login::by_token("token 4")), []);
    assert_eq!(node.found(Login::by_token("token 5")), [login(5, None)]);
    assert_eq!((node.got(4), node.got(5)), (None, Some(login(5, None))));
    let mut pages = Pages::of(Login::all().plan::<Login>());
    let mut streamed = 0;
    while !pages.is_finished() {
        streamed += pages.read(&node.machine.views().view(), &Login::__VTABLE).len();
    }
    assert_eq!(streamed, 300);
}

#[test]
fn a_version_may_add_or_drop_the_ttl() {
    use lasting::{First, Second, Third};
    let until = now_ms() + HOUR_MS;
    let mut node = Node::new::<Third>();
    for (id, until) in [(1, 500), (2, 1_500), (3, until)] {
        node.put(&First { id, until }).expect("accepted");
    }
    node.raise(2);
    node.put(&Second { id: 4, until: 1_000 }).expect("accepted");
    node.expire(1_000);
    assert!(node.stores(1) && !node.stores(4), "the first version does not expire");
    node.act(Action::Upgrade(record())).expect("accepted");
    assert!(!node.stores(1) && node.stores(2) && node.stores(3), "the second version expires");
    assert_eq!(node.found(Second::all()), [Second { id: 3, until }]);
    assert_eq!(node.changes().last(), Some(&(1, true)));
    node.expire(1_500);
    assert!(!node.stores(2));
    node.raise(3);
    skew_thread_clock(2 * HOUR_S);
    assert_eq!(node.found(Third::all()), [], "it is not converted yet");
    node.act(Action::Upgrade(record())).expect("accepted");
    assert_eq!(node.found(Third::all()), [Third { id: 3 }]);
    node.expire(u64::MAX);
    assert!(node.stores(3));
}

/// Regression: the record was converted before it was removed, and then existed forever.
#[test]
fn expired_records_are_not_converted_to_a_version_without_ttl() {
    use lasting::{First, Second, Third};
    let mut node = Node::new::<Third>();
    node.put(&First { id: 9, until: 0 }).expect("accepted");
    node.raise(2);
    for (id, until) in [(1, 500), (2, 1_000), (3, 1_001)] {
        node.put(&Second { id, until }).expect("accepted");
    }
    node.act(Action::UpgradeAt { record: record(), now_ms: 900 }).expect("accepted");
    assert!(node.stores(1), "a row that already has this version is removed by `Expire` only");
    node.raise(3);
    node.act(Action::UpgradeAt { record: record(), now_ms: 1_000 }).expect("accepted");
    assert_eq!(node.found(Third::all()), [Third { id: 3 }]);
    assert_eq!(node.changes().split_off(4), [(9, true), (1, true), (2, true)], "watchers receive the removals");
}

#[test]
fn the_clocks_of_nodes_do_not_affect_the_state() {
    let mut nodes = [Node::new::<Login>(), Node::new::<Login>()];
    let start = now_ms();
    for (node, skew_s) in nodes.iter_mut().zip([-30 * HOUR_S, 30 * HOUR_S]) {
        skew_thread_clock(skew_s);
        for id in 0..200 {
            node.put(&login(id, start + id)).expect("accepted");
            if id % 3 == 0 {
                let _ = node.insert(&login(id / 2, start + id + 7));
            }
            if id % 50 == 49 {
                node.expire(start + id / 2);
            }
        }
    }
    let [one, other] = nodes;
    assert_eq!(one.machine.state_hash().expect("in-memory read"), other.machine.state_hash().expect("in-memory read"));
    assert_eq!((one.machine.store().sum(), one.clock_ms()), (other.machine.store().sum(), other.clock_ms()));
    assert!(one.clock_ms() > start && one.stores(199) && !one.stores(3));
}

mod backlog;
mod damage;
mod transactions;
