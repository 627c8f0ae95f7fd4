//! The schema of the fuzz targets, and a machine with records of it. It has a unique index, an optional one, one over
//! two fields, and a record type with a composite key.

use std::ops::Bound;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::command::{Action, BatchBuilder, Command, Entry, EntryId, MemberId, SessionId, Transaction, Write};
use crate::consensus::Addresses;
use crate::machine::{Machine, Roster, verify};
use crate::schema::{Catalog, Plan, Record, RecordId, RecordOf};
use crate::storage::{ChangePosition, Engine, MemoryEngine, Rows, RowsExt, Store, View};
use crate::{Counter, Set, Text};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, crate::NetabaseSchema)]
#[netabase(crate = "crate", index(name = "by_city_age", fields(city, age)))]
pub(super) struct Person {
    #[netabase(key)]
    pub(super) name: String,
    #[netabase(unique)]
    pub(super) email: Option<String>,
    #[netabase(index)]
    pub(super) city: Option<String>,
    pub(super) age: i16,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, crate::NetabaseSchema)]
#[netabase(crate = "crate")]
pub(super) struct Note {
    #[netabase(key)]
    pub(super) topic: u8,
    #[netabase(key)]
    pub(super) title: String,
    #[netabase(index)]
    pub(super) tag: Vec<u8>,
}

#[derive(Clone, Debug, crate::NetabaseSchema)]
#[netabase(crate = "crate")]
#[allow(dead_code, reason = "only names the records of the schema")]
pub(super) enum Sample {
    Person(Person),
    Note(Note),
}

/// An eventually consistent record with every kind of merged field.
#[derive(Clone, Debug, Serialize, Deserialize, crate::NetabaseSchema)]
#[netabase(crate = "crate", consistency = "eventual")]
pub(super) struct Page {
    #[netabase(key)]
    pub(super) id: u8,
    #[netabase(index)]
    pub(super) title: String,
    #[netabase(merge)]
    pub(super) visits: Counter,
    #[netabase(merge)]
    pub(super) tags: Set<u8>,
    #[netabase(merge)]
    pub(super) body: Text,
}

pub(super) fn eventual_catalog() -> Catalog {
    static CATALOG: OnceLock<Catalog> = OnceLock::new();
    CATALOG.get_or_init(|| Catalog::of::<Page>().expect("the schema is valid")).clone()
}

/// The session that is open on every machine of [`machine`].
pub(super) const SESSION: SessionId = SessionId { round: 1, position: 0 };
pub(super) const CLUSTER: [u8; 16] = [7; 16];

pub(super) fn catalog() -> Catalog {
    static CATALOG: OnceLock<Catalog> = OnceLock::new();
    CATALOG.get_or_init(|| Catalog::of::<Sample>().expect("the schema is valid")).clone()
}

pub(super) fn member(byte: u8) -> MemberId {
    MemberId::new(vec![byte; 38])
}

pub(super) fn founders() -> Roster {
    Roster::founded([member(1), member(2)], catalog().newest())
}

pub(super) fn value<R: Record>(record: &R) -> Bytes {
    Bytes::from(record.__encode().expect("plain data encodes"))
}

pub(super) fn record_id<R: RecordOf<Sample>>() -> RecordId {
    RecordId::of_member::<Sample, R>()
}

pub(super) fn put<R: RecordOf<Sample>>(record: &R) -> Write {
    Write::Put { record: record_id::<R>(), value: value(record) }
}

pub(super) fn execute(number: u64, floor: u64, action: Action) -> Command {
    Command::Execute { session: SESSION, number, floor, action }
}

pub(super) fn person(name: &str, email: Option<&str>, city: Option<&str>, age: i16) -> Person {
    Person { name: name.to_owned(), email: email.map(str::to_owned), city: city.map(str::to_owned), age }
}

pub(super) fn note(topic: u8, title: &str, tag: &[u8]) -> Note {
    Note { topic, title: title.to_owned(), tag: tag.to_vec() }
}

/// Returns an entry with these commands.
pub(super) fn entry(commands: &[Command]) -> Entry {
    let mut body = BatchBuilder::new();
    assert!(commands.iter().all(|command| body.push(&command.encode())), "the entries of the targets are small");
    entry_of(body.finish())
}

pub(super) fn entry_of(body: Bytes) -> Entry {
    Entry { id: EntryId::from_bytes([9; 24]), body }
}

pub(super) fn open(engine: Arc<dyn Engine>) -> Machine {
    let store = Store::open(engine).expect("the store wrote these rows");
    Machine::open(store, catalog(), founders()).expect("the machine wrote these rows")
}

/// Returns commands of every kind, one list per round.
pub(super) fn rounds() -> Vec<Vec<Command>> {
    use crate::command::{MemberRole, MembershipChange, RequestId, VoteLogId};
    let named = Transaction {
        name: Some(RequestId([3; 16]).returning("value")),
        reads: Vec::new(),
        writes: vec![put(&note(2, "t", b"x")), put(&person("cc", None, None, -1))],
        ..Transaction::default()
    };
    let vote_log = VoteLogId { incarnation: [5; 16], resets: 1 };
    let reforms = [
        MembershipChange::Invite { hash: [8; 32], role: MemberRole::Client, expires_at_ms: 1 << 40 },
        MembershipChange::Admit { hash: [8; 32], member: member(4) },
        MembershipChange::Announce {
            member: member(1),
            vote_log,
            addresses: vec!["/ip4/10.0.0.1/tcp/4710".into()],
            reads: catalog().newest(),
        },
    ];
    let mut rounds = vec![
        vec![Command::Open { nonce: [1; 16] }, Command::Open { nonce: [2; 16] }],
        vec![
            execute(1, 1, put(&person("aa", Some("a@x"), Some("Paris"), 30)).into()),
            execute(2, 1, put(&person("ab", Some("b@x"), Some("Paris"), 20)).into()),
            execute(3, 1, put(&note(1, "t", b"x")).into()),
            // Refused: another person has this email address.
            execute(4, 3, put(&person("ac", Some("a@x"), None, 0)).into()),
        ],
        vec![
            execute(5, 5, Action::Transact(Arc::new(named))),
            execute(6, 5, Write::Remove { record: record_id::<Note>(), key: key(&note(1, "t", b"")) }.into()),
        ],
        vec![Command::Close { session: SessionId { round: 1, position: 1 } }],
    ];
    rounds.push((7..).zip(reforms).map(|(number, reform)| execute(number, 6, reform.into())).collect());
    rounds
}

pub(super) fn key<R: Record>(record: &R) -> Bytes {
    use crate::schema::Key;
    Bytes::from(record.key().to_bytes())
}

/// Returns a machine that has applied [`rounds`] and flushed them, and one empty round after them.
pub(super) fn machine() -> Machine {
    let engine = MemoryEngine::default();
    engine.write(&mut rows().into_iter().map(|(key, value)| (key, Some(value))), true).expect("writes cannot fail");
    let mut machine = open(Arc::new(engine));
    machine.apply(machine.applied() + 1, &entry(&[])).expect("reads cannot fail");
    machine
}

/// Returns all rows of a store that has applied [`rounds`].
pub(super) fn rows() -> Vec<(Bytes, Bytes)> {
    thread_local! {
        static ROWS: Vec<(Bytes, Bytes)> = apply_rounds();
    }
    ROWS.with(Clone::clone)
}

fn apply_rounds() -> Vec<(Bytes, Bytes)> {
    let engine = Arc::new(MemoryEngine::default());
    let mut machine = open(Arc::clone(&engine) as Arc<dyn Engine>);
    for (round, commands) in (1..).zip(rounds()) {
        machine.apply(round, &entry(&commands)).expect("reads cannot fail");
    }
    flush(&mut machine);

    let snapshot = engine.snapshot().expect("reads cannot fail");
    let rows = snapshot.scan(Bound::Unbounded, Bound::Unbounded, false).expect("reads cannot fail");
    rows.collect::<Result<_, _>>().expect("reads cannot fail")
}

pub(super) fn flush(machine: &mut Machine) {
    if let Some(flush) = machine.begin_flush() {
        drop(machine.end_flush(flush.run().expect("writes cannot fail")).expect("this flush was started"));
    }
}

/// Does everything that a node does with a store that it opens. Errors are expected, panics are not.
pub(super) fn exercise(engine: Arc<dyn Engine>) {
    let Ok(store) = Store::open(engine) else { return };
    let Ok(mut machine) = Machine::open(store, catalog(), founders()) else { return };
    read(&machine.views().view());
    let _ = Addresses::default().members(machine.roster());
    let _ = machine.state().hash();
    for commands in rounds() {
        let Some(next) = machine.applied().checked_add(1) else { break };
        if machine.apply(next, &entry(&commands)).is_err() {
            break;
        }
    }
    let Some(out) = machine.begin_flush() else { return };
    if let Ok(done) = out.run() {
        drop(machine.end_flush(done).expect("this flush was started"));
        read(&machine.views().view());
    }
}

fn read(view: &View) {
    let catalog = catalog();
    let _ = verify(view, &catalog);
    for (record, vtable) in catalog.records() {
        let indexes = vtable.indexes.iter().map(|index| Some(crate::schema::IndexId::named(index.name)));
        for index in indexes.chain([None]) {
            let plan = Plan { index, limit: Some(20), ..Plan::all(record) };
            if let Ok(rows) = view.select(&plan, vtable) {
                rows.flatten().for_each(|row| drop((vtable.rows)(&row.value)));
            }
            let _ = view.count(&plan, vtable);
        }
    }
    let oldest = view.oldest_change().unwrap_or(0);
    for from in
        [ChangePosition::start_of(0), ChangePosition::start_of(oldest), ChangePosition { round: 3, position: 1 }]
    {
        let _ = view.changes(from, 1_000);
    }
    let _ = view.get(&[]);
}
