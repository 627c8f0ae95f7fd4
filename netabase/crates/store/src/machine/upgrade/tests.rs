//! A record type in three versions: which version is written, how rows are converted, and which programs can take part.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::command::{Action, Command, MemberId, MembershipChange, Outcome, Refusal, SessionId, VoteLogId, Write};
use crate::machine::fixture::entry;
use crate::machine::{CommandAnswer, DueUpgrade, Machine, Roster, WriteReply, verify};
use crate::schema::{Catalog, Query, QueryInternal as _, Record, RecordId, Schema};
use crate::storage::{Engine, MemoryEngine, RowsExt, Store};

mod one {
    use super::*;

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
    #[netabase(crate = "crate")]
    pub(super) struct Account {
        #[netabase(key)]
        pub(super) id: u64,
        #[netabase(index)]
        pub(super) city: String,
        #[netabase(index)]
        pub(super) street: String,
        pub(super) name: String,
    }
}

mod two {
    use super::*;

    /// `street` is no longer indexed, and `name` has a unique index.
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
    #[netabase(crate = "crate", version = 2, from = one::Account, into = one::Account)]
    pub(super) struct Account {
        #[netabase(key)]
        pub(super) id: u64,
        #[netabase(index)]
        pub(super) city: String,
        pub(super) street: String,
        #[netabase(unique)]
        pub(super) name: String,
        pub(super) visits: u32,
    }

    impl From<one::Account> for Account {
        fn from(one::Account { id, city, street, name }: one::Account) -> Self {
            assert_ne!(name, "cursed", "a `From` that panics");
            Account { id, city, street, name, visits: 0 }
        }
    }

    impl From<Account> for one::Account {
        fn from(Account { id, city, street, name, .. }: Account) -> Self {
            one::Account { id, city, street, name }
        }
    }
}

mod three {
    use super::*;

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
    #[netabase(crate = "crate", version = 3, from = two::Account)]
    pub(super) struct Account {
        #[netabase(key)]
        pub(super) id: u64,
        pub(super) visits: u64,
    }

    impl From<two::Account> for Account {
        fn from(two::Account { id, visits, .. }: two::Account) -> Self {
            Account { id, visits: visits.into() }
        }
    }
}

const SESSION: SessionId = SessionId { round: 1, position: 0 };

fn record() -> RecordId {
    RecordId::named("account")
}

fn account(id: u64, name: &str) -> one::Account {
    one::Account { id, city: format!("city {}", id % 3), street: format!("street {}", id % 5), name: name.to_owned() }
}

fn member(id: u8) -> MemberId {
    MemberId::new(vec![id])
}

/// One of two founders, whose cluster began with version 1.
struct Node {
    engine: Arc<dyn Engine>,
    machine: Machine,
    number: u64,
}

impl Node {
    fn new<S: Schema>() -> Node {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
        let machine = open::<S>(&engine).expect("a new store");
        let mut node = Node { engine, machine, number: 0 };
        node.apply(Command::Open { nonce: [0; 16] }).expect("it applies");
        node
    }

    fn apply(&mut self, command: Command) -> Result<Option<Outcome>, Error> {
        let answers = self.machine.apply(self.machine.applied() + 1, &entry(&[command]))?;
        Ok(match answers.into_iter().next() {
            Some(CommandAnswer::Write { reply: WriteReply::Done(outcome), .. }) => Some(outcome),
            _ => None,
        })
    }

    fn act(&mut self, action: impl Into<Action>) -> Result<Outcome, Error> {
        self.number += 1;
        let (number, action) = (self.number, action.into());
        let outcome = self.apply(Command::Execute { session: SESSION, number, floor: number, action })?;
        Ok(outcome.expect("an action has an outcome"))
    }

    fn put(&mut self, record: &impl Record) -> Outcome {
        let value = Bytes::from(record.__encode().expect("it encodes"));
        self.act(Write::Put { record: self::record(), value }).expect("it applies")
    }

    /// The member announces that it can read this version.
    fn reads(&mut self, member: u8, version: u8) {
        let vote_log = VoteLogId { incarnation: [member; 16], resets: 0 };
        let reads = [(record(), version)].into();
        let present =
            MembershipChange::Announce { member: self::member(member), vote_log, addresses: Vec::new(), reads };
        self.act(present).expect("it applies").expect("it is a member");
    }

    fn upgrade(&mut self) -> Result<Outcome, Error> {
        self.act(Action::Upgrade(record()))
    }

    /// Upgrades until nothing remains to be done, as a leader at the first level did.
    fn upgrade_all(&mut self) {
        for record in Vec::from_iter(self.machine.catalog().records().map(|(record, _)| record)) {
            if self.machine.roster().readable(record) > self.machine.versions().active(record) {
                self.act(Action::Upgrade(record)).expect("it applies").expect("accepted");
            }
        }
        while let Some((record, _)) = self.machine.due_upgrade(|_, due| due != DueUpgrade::Stuck) {
            self.act(Action::Upgrade(record)).expect("it applies").expect("accepted");
        }
    }

    fn versions(&self) -> (u8, u8) {
        *self.machine.versions().stored().get(&record()).expect("the record type is in use")
    }

    fn found<S: Schema + crate::schema::RecordOf<S>>(&self, query: Query<S>) -> Result<Vec<S>, Error> {
        let view = self.machine.views().view();
        view.select(&query.plan::<S>(), &S::__VTABLE)?.map(|row| S::__decode(&row?.value)).collect()
    }

    /// Flushes, closes and reopens the node.
    fn reopened<S: Schema>(mut self) -> Result<Node, Error> {
        if let Some(flush) = self.machine.begin_flush() {
            drop(self.machine.end_flush(flush.run()?)?);
        }
        let Node { engine, machine, number } = self;
        drop(machine);
        let machine = open::<S>(&engine)?;
        Ok(Node { engine, machine, number })
    }

    fn is_in_order<S: Schema>(&self) {
        let catalog = Catalog::of::<S>().expect("a schema");
        verify(&self.machine.views().view(), &catalog).expect("records and indexes say the same");
    }
}

fn open<S: Schema>(engine: &Arc<dyn Engine>) -> Result<Machine, Error> {
    let founders = Roster::founded([member(1), member(2)], [(record(), 1)].into());
    Machine::open(Store::open(Arc::clone(engine))?, Catalog::of::<S>()?, founders)
}

#[test]
fn old_and_new_programs_agree_until_a_version_is_activated() {
    let mut old = Node::new::<one::Account>();
    let mut new = Node::new::<two::Account>();
    for node in [&mut old, &mut new] {
        for id in 0..20 {
            node.put(&account(id, "the same")).expect("accepted");
        }
        node.put(&account(3, "another")).expect("accepted");
        node.act(Write::Remove { record: record(), key: crate::schema::Key::to_bytes(&4_u64).into() })
            .unwrap()
            .unwrap();
        let early = two::Account::from(account(5, "early"));
        assert_eq!(node.put(&early), Err(Refusal::NotActive { record: record(), active: 1 }));
        node.reads(1, 2);
        node.upgrade().expect("it applies").expect("accepted");
        assert_eq!(node.versions(), (1, 1), "the other member cannot read version 2");
    }
    assert_eq!(old.machine.state_hash().unwrap(), new.machine.state_hash().unwrap());
    assert_eq!(old.machine.store().sum(), new.machine.store().sum());
    assert_eq!(new.found(two::Account::by_city("city 1")).unwrap().len(), 6, "an index of both versions");
    assert_eq!(new.found(two::Account::by_name("another")).unwrap().len(), 1, "an index that is not built yet");
    old.is_in_order::<one::Account>();
    new.is_in_order::<two::Account>();
    // A downgrade is possible.
    let back = new.reopened::<one::Account>().expect("no row has a version that it lacks");
    assert_eq!(back.found(one::Account::by_street("street 0")).unwrap().len(), 4);
}

#[test]
fn rows_are_converted_in_steps_and_reads_stay_complete() {
    let mut node = Node::new::<two::Account>();
    for id in 0..600 {
        node.put(&account(id, &format!("name {id}"))).expect("accepted");
    }
    node.reads(1, 2);
    node.reads(2, 2);
    let rounds = |node: &Node| -> Vec<u64> {
        let view = node.machine.views().view();
        let plan = two::Account::all().plan::<two::Account>();
        view.select(&plan, &two::Account::__VTABLE).unwrap().map(|row| row.unwrap().round).collect()
    };
    let written = rounds(&node);
    node.upgrade().expect("it applies").expect("accepted");
    assert_eq!(node.versions(), (1, 2));
    let mut steps = 0;
    while node.versions().0 == 1 {
        assert_eq!(node.found(two::Account::all()).unwrap().len(), 600);
        assert_eq!(node.found(two::Account::by_city("city 2")).unwrap().len(), 200);
        assert_eq!(node.found(two::Account::by_name("name 7")).unwrap().len(), 1);
        node.is_in_order::<two::Account>();
        // An old command that was delayed, and a new one, on converted and unconverted rows.
        let late = account(10 + steps, &format!("name {}", 10 + steps));
        node.put(&late).expect("an old value is converted when it is written");
        node.put(&two::Account { visits: 7, ..late.into() }).expect("accepted");
        node.upgrade().expect("it applies").expect("accepted");
        steps += 1;
    }
    assert_eq!(steps, 3, "256 rows a step");
    node.is_in_order::<two::Account>();
    assert_eq!(node.found(two::Account::by_name("name 7")).unwrap()[0].visits, 0);
    assert_eq!(node.found(two::Account::by_name("name 11")).unwrap()[0].visits, 7);
    assert_eq!(rounds(&node)[20..], written[20..], "nothing was written");
    let duplicate = two::Account { id: 1_000, ..account(7, "name 7").into() };
    assert!(matches!(node.put(&duplicate), Err(Refusal::UniqueViolation { .. })));
    let outdated = Refusal::Outdated { record: record(), version: 1, active: 2 };
    assert_eq!(node.put(&account(2_000, "too late")), Err(outdated), "programs may lack version 1 now");
    let again = node.reopened::<two::Account>().expect("the store opens");
    assert_eq!((again.versions(), again.found(two::Account::all()).unwrap().len()), ((2, 2), 600));
    let gone = again.reopened::<one::Account>().err().expect("it is too old");
    assert!(matches!(&gone, Error::SchemaMismatch { .. }), "{gone}");
}

#[test]
fn an_old_program_stops_when_a_newer_version_is_activated() {
    let mut old = Node::new::<one::Account>();
    old.reads(1, 2);
    old.reads(2, 2);
    let Err(Error::SchemaMismatch { ours, theirs }) = old.upgrade() else { panic!("an old program must stop") };
    assert_eq!(ours, "`account` version 1");
    assert!(theirs.starts_with("`account` version 2, which is in use; this program is older"), "{theirs}");
    assert!(old.upgrade().is_err(), "the machine accepts nothing more");
}

#[test]
fn rows_that_cannot_be_converted_remain_and_are_counted() {
    let mut node = Node::new::<two::Account>();
    for (id, name) in [(1, "twin"), (2, "twin"), (3, "cursed"), (4, "fine")] {
        node.put(&account(id, name)).expect("accepted");
    }
    node.reads(1, 2);
    node.reads(2, 2);
    node.upgrade_all();
    let stuck = |node: &Node| {
        let stored = node.machine.versions().get(record()).cloned().expect("the record type is in use");
        stored.stuck().map(|(rows, reason)| (rows, reason.to_owned()))
    };
    let (rows, reason) = stuck(&node).expect("some are stuck");
    assert_eq!((rows, node.versions()), (2, (1, 2)));
    assert!(reason.contains("keys 1 and 2 have the same value in the unique index `name`"), "{reason}");
    assert!(matches!(node.found(two::Account::by_name("fine")), Err(Error::ConversionStuck { records: 2, .. })));
    node.is_in_order::<two::Account>();
    assert_eq!(node.machine.due_upgrade(|_, due| due != DueUpgrade::Stuck), None, "retries are excluded here");
    // After a write and a removal have solved the conflicts, the remaining rows can be converted.
    node.put(&two::Account { id: 2, city: "x".into(), street: "y".into(), name: "other".into(), visits: 1 }).unwrap();
    node.act(Write::Remove { record: record(), key: crate::schema::Key::to_bytes(&3_u64).into() }).unwrap().unwrap();
    assert_eq!(node.machine.due_upgrade(|_, _| true), Some((record(), DueUpgrade::Stuck)));
    node.upgrade().expect("it applies").expect("accepted");
    assert_eq!((stuck(&node), node.versions()), (None, (2, 2)));
    assert_eq!(node.found(two::Account::by_name("twin")).unwrap()[0].id, 1);
    node.is_in_order::<two::Account>();
}

#[test]
fn a_chain_of_versions_is_read_and_converted() {
    let mut node = Node::new::<three::Account>();
    node.put(&account(1, "a")).expect("accepted");
    assert_eq!(node.found(three::Account::all()).unwrap(), [three::Account { id: 1, visits: 0 }]);
    node.reads(1, 2);
    node.reads(2, 2);
    node.upgrade().unwrap().unwrap();
    node.put(&two::Account::from(account(2, "b"))).expect("accepted");
    node.reads(1, 3);
    node.reads(2, 3);
    node.upgrade_all();
    assert_eq!(node.versions(), (3, 3));
    let ids: Vec<_> = node.found(three::Account::all()).unwrap().into_iter().map(|account| account.id).collect();
    assert_eq!(ids, [1, 2]);
    node.is_in_order::<three::Account>();
    // A version that was never stored may still change.
    assert!(two::Account::from(account(1, "x")).__encode_as(1).unwrap().is_some());
    assert!(three::Account { id: 1, visits: 0 }.__encode_as(2).unwrap().is_none(), "there is no conversion back");
}

#[test]
fn a_record_type_is_written_only_once_every_member_has_it() {
    let other = RecordId::named("visit");

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
    #[netabase(crate = "crate")]
    struct Visit {
        #[netabase(key)]
        id: u64,
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
    #[netabase(crate = "crate")]
    enum Both {
        Account(one::Account),
        Visit(Visit),
    }

    let mut node = Node::new::<Both>();
    let visit = Write::Put { record: other, value: Visit { id: 1 }.__encode().unwrap().into() };
    assert_eq!(node.act(visit.clone()).unwrap(), Err(Refusal::UnknownRecord { record: other }));
    for (member, expected) in [(1, false), (2, true)] {
        let vote_log = VoteLogId { incarnation: [member; 16], resets: 0 };
        let reads = [(record(), 1), (other, 1)].into();
        let present =
            MembershipChange::Announce { member: self::member(member), vote_log, addresses: Vec::new(), reads };
        node.act(present).unwrap().unwrap();
        node.upgrade_all();
        assert_eq!(node.act(visit.clone()).unwrap().is_ok(), expected, "after member {member}");
    }
    let without = node.reopened::<one::Account>().err().expect("the program lacks a record type in use");
    assert!(matches!(without, Error::SchemaMismatch { .. }), "{without}");
}

/// A schema with two record types, each with a row that cannot be converted.
mod pair {
    use super::*;

    macro_rules! versions {
        ($one:ident, $two:ident, $name:tt) => {
            #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
            #[netabase(crate = "crate", name = $name)]
            pub(super) struct $one {
                #[netabase(key)]
                pub(super) id: u64,
            }
            #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
            #[netabase(crate = "crate", name = $name, version = 2, from = $one)]
            pub(super) struct $two {
                #[netabase(key)]
                pub(super) id: u64,
                pub(super) more: u64,
            }
            impl From<$one> for $two {
                fn from(one: $one) -> Self {
                    assert_ne!(one.id, 13, "a `From` that panics");
                    $two { id: one.id, more: 0 }
                }
            }
        };
    }
    versions!(LeftOne, LeftTwo, "account");
    versions!(RightOne, RightTwo, "right");

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
    #[netabase(crate = "crate")]
    pub(super) enum Both {
        Left(LeftTwo),
        Right(RightTwo),
    }
}

#[test]
fn no_record_type_waits_for_the_rows_of_another() {
    let ids = ["account", "right"].map(RecordId::named);
    let mut node = Node::new::<pair::Both>();
    let present = |node: &mut Node, version: u8| {
        for member in [1, 2] {
            let vote_log = VoteLogId { incarnation: [member; 16], resets: 0 };
            let reads = ids.map(|record| (record, version)).into();
            let present =
                MembershipChange::Announce { member: self::member(member), vote_log, addresses: Vec::new(), reads };
            node.act(present).unwrap().unwrap();
        }
    };
    present(&mut node, 1);
    node.upgrade_all();
    for id in 13..400 {
        let (left, right) = (pair::LeftOne { id }.__encode().unwrap(), pair::RightOne { id }.__encode().unwrap());
        for (record, value) in ids.into_iter().zip([left, right]) {
            node.act(Write::Put { record, value: value.into() }).unwrap().expect("accepted");
        }
    }
    present(&mut node, 2);
    let mut both = ids;
    both.sort_unstable();
    node.upgrade_all();
    for record in ids {
        assert_eq!(
            node.machine.versions().get(record).and_then(|stored| stored.stuck()).map(|(rows, _)| rows),
            Some(1)
        );
        // A record type with rows that cannot be converted does not delay the other one.
        assert_eq!(node.machine.due_upgrade(|of, _| of == record), Some((record, DueUpgrade::Stuck)));
    }
    let mut asked = Vec::new();
    let due = node.machine.due_upgrade(|record, _| {
        asked.push(record);
        false
    });
    assert_eq!((due, asked), (None, both.to_vec()));
}

mod indexes;
mod levels;
mod proposed;
