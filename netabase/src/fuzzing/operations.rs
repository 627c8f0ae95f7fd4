//! Any sequence of writes, transactions, repeated commands, flushes and restarts of a machine. The oracle checks the
//! outcomes, the queries, the index rows, the change table, old views, and the hash after a restart.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::input::Input;
use super::oracle::{Oracle, PersonQuery, SampleWrite};
use super::sample::{Note, Person, Sample, catalog, entry, execute, flush, open, record_id};
use crate::command::{Action, Command, Entry, Outcome, Read, Refusal, Transaction};
use crate::machine::{CommandAnswer, Flush, Machine, OpenTransaction, WriteReply, verify};
use crate::schema::{QueryInternal as _, Record};
use crate::storage::{Change, ChangePosition, Changes, Engine, MemoryEngine, RowsExt, View};

/// Limits the time that one input takes.
const OPERATIONS_MAX: usize = 400;

pub fn operations(data: &[u8]) {
    let mut input = Input::new(data);
    let mut test = MachineTest::new();
    for _ in 0..OPERATIONS_MAX {
        if input.is_empty() {
            break;
        }
        match input.byte() % 12 {
            0..=2 => test.write(&SampleWrite::from_input(&mut input)),
            3 => test.transact(&mut input),
            4 => test.repeat(input.byte()),
            5 | 6 => test.end_round(),
            7 => test.ask(&PersonQuery::from_input(&mut input)),
            8 => test.begin_flush(),
            9 => test.end_flush(),
            10 => test.restart(input.flag()),
            _ => test.keep_view(),
        }
    }
    test.end();
}

struct MachineTest {
    engine: Arc<MemoryEngine>,
    machine: Machine,
    flush_in_progress: Option<Flush>,
    /// The entries of all rounds so far.
    log: Vec<Entry>,
    /// The expected state after the applied rounds, and after the commands of the next one, too.
    applied: Oracle,
    next: Oracle,
    commands: Vec<Command>,
    replies: Vec<WriteReply>,
    number: u64,
    /// The commands that were answered, with their outcomes, by number.
    outcomes: BTreeMap<u64, (Command, Outcome)>,
    changes: Vec<(ChangePosition, Change)>,
    kept_views: Vec<(View, Oracle)>,
}

impl MachineTest {
    fn new() -> MachineTest {
        let engine = Arc::new(MemoryEngine::default());
        let machine = open(Arc::clone(&engine) as Arc<dyn Engine>);
        let mut test = MachineTest {
            engine,
            machine,
            flush_in_progress: None,
            log: Vec::new(),
            applied: Oracle::default(),
            next: Oracle::default(),
            commands: vec![Command::Open { nonce: [1; 16] }],
            replies: Vec::new(),
            number: 0,
            outcomes: BTreeMap::new(),
            changes: Vec::new(),
            kept_views: Vec::new(),
        };
        let opened = test.apply();
        assert!(matches!(opened[..], [CommandAnswer::Opened { nonce: [1, ..], session: super::sample::SESSION }]));
        test
    }

    /// The round that the next commands belong to.
    fn round(&self) -> u64 {
        self.log.len() as u64 + 1
    }

    fn apply(&mut self) -> Vec<CommandAnswer> {
        let (round, entry) = (self.round(), entry(&self.commands));
        let answers = self.machine.apply(round, &entry).expect("reads cannot fail");
        self.log.push(entry);
        self.commands.clear();
        answers
    }

    /// Adds a command to the round, with its expected outcome.
    fn add(&mut self, action: Action, outcome: Outcome, changes: impl IntoIterator<Item = Change>) {
        self.number += 1;
        // The session never forgets an outcome, so any command can be repeated.
        let command = execute(self.number, 1, action);
        let round = self.round();
        let first = self.changes.iter().filter(|(place, _)| place.round == round).count();
        let places = (0..).map(|position: u32| ChangePosition { round, position }).skip(first);
        self.changes.extend(places.zip(changes));
        self.commands.push(command.clone());
        self.replies.push(WriteReply::Done(outcome.clone()));
        // A conflict is also an outcome that the session keeps.
        self.outcomes.insert(self.number, (command, outcome));
    }

    fn write(&mut self, wanted: &SampleWrite) {
        let (outcome, change) = self.next.apply(wanted, self.round());
        self.add(wanted.write().into(), outcome, change);
    }

    /// Runs a transaction that reads the last applied round. The commands before it in the current round may cause a
    /// conflict.
    fn transact(&mut self, input: &mut Input<'_>) {
        let asks: Vec<PersonQuery> =
            (0..input.byte() % 3).map(|_| PersonQuery::from_input(input).without_limit()).collect();
        let name = input.optional(Input::text);
        let wanted: Vec<SampleWrite> = (0..input.byte() % 4).map(|_| SampleWrite::from_input(input)).collect();
        let is_forged = input.byte() == 255;

        let catalog = catalog();
        let vtable = catalog.record(record_id::<Person>()).expect("the schema has this record type");
        let mut open_transaction = OpenTransaction::new(self.machine.views().view());
        let mut holds = true;
        for ask in &asks {
            let found = open_transaction.query(&ask.query().plan::<Sample>(), vtable).expect("reads cannot fail");
            let expected = self.applied.select(ask);
            assert_eq!(decoded(&found), persons(&expected), "{ask:?}");
            holds &= expected == self.next.select(ask);
        }
        if let Some(name) = &name {
            let key = super::sample::key(&super::sample::person(name, None, None, 0));
            let found = open_transaction.get(record_id::<Person>(), vtable, &key).expect("reads cannot fail");
            let before = self.applied.persons.get(name);
            assert_eq!(found.map(|value| decode(&value)), before.map(|(_, person)| person.clone()));
            holds &= before == self.next.persons.get(name);
        }
        let mut reads = open_transaction.into_reads();
        if is_forged && let Some(Read::Record { round, .. }) = reads.first_mut() {
            *round += 1_000_000;
            holds = false;
        }
        let (outcome, changes) =
            if holds { self.next.apply_all(&wanted, self.round()) } else { (Err(Refusal::Conflict), Vec::new()) };
        let writes = wanted.iter().map(SampleWrite::write).collect();
        self.add(Action::Transact(Arc::new(Transaction { reads, writes, ..Transaction::default() })), outcome, changes);
    }

    /// Sends a command again. It must get the same answer and have no effect.
    fn repeat(&mut self, which: u8) {
        let count = self.outcomes.len().max(1);
        let Some((command, outcome)) = self.outcomes.values().nth(usize::from(which) % count) else { return };
        self.commands.push(command.clone());
        self.replies.push(WriteReply::Done(outcome.clone()));
    }

    fn end_round(&mut self) {
        let answers = self.apply();
        let replies = std::mem::take(&mut self.replies);
        assert_eq!(answers.len(), replies.len());
        for (answer, expected) in answers.into_iter().zip(replies) {
            let CommandAnswer::Write { reply, .. } = answer else {
                panic!("expected the answer of a write: {answer:?}")
            };
            assert_eq!(without_reason(reply), without_reason(expected));
        }
        self.applied = self.next.clone();
        assert_eq!(self.machine.applied(), self.log.len() as u64);
    }

    fn ask(&self, ask: &PersonQuery) {
        check_query(&self.machine.views().view(), &self.applied, ask);
    }

    fn begin_flush(&mut self) {
        if self.flush_in_progress.is_none() {
            self.flush_in_progress = self.machine.begin_flush();
        }
    }

    fn end_flush(&mut self) {
        if let Some(flush_in_progress) = self.flush_in_progress.take() {
            let done = flush_in_progress.run().expect("writes cannot fail");
            drop(self.machine.end_flush(done).expect("this flush was started"));
        }
    }

    /// Opens the durable state again and replays the log from there.
    fn restart(&mut self, flush_arrives: bool) {
        let hash = self.machine.state().hash().expect("reads cannot fail");
        if let Some(flush_in_progress) = self.flush_in_progress.take()
            && flush_arrives
        {
            drop(flush_in_progress.run().expect("writes cannot fail"));
        }
        self.machine = open(Arc::clone(&self.engine) as Arc<dyn Engine>);
        let durable = self.machine.applied();
        for (round, entry) in (1..).zip(&self.log).filter(|(round, _)| *round > durable) {
            self.machine.apply(round, entry).expect("reads cannot fail");
        }
        assert_eq!(self.machine.state().hash().expect("reads cannot fail"), hash, "restarted from round {durable}");
    }

    fn keep_view(&mut self) {
        if self.kept_views.len() < 4 {
            self.kept_views.push((self.machine.views().view(), self.applied.clone()));
        }
    }

    fn end(mut self) {
        self.end_round();
        self.end_flush();
        self.restart(false);
        for (view, oracle) in self.kept_views.iter().chain([&(self.machine.views().view(), self.applied.clone())]) {
            check_records(view, oracle);
        }
        self.check_changes();
        flush(&mut self.machine);
        check_records(&self.machine.views().view(), &self.applied);
    }

    fn check_changes(&self) {
        let view = self.machine.views().view();
        let (mut from, mut found) = (ChangePosition::start_of(1), Vec::new());
        while from <= ChangePosition::after_round(view.applied()) {
            let Changes::Page { changes, next } = view.changes(from, 100).expect("reads cannot fail") else {
                panic!("the change table was pruned");
            };
            found.extend(changes);
            if next == from {
                break;
            }
            from = next;
        }
        assert_eq!(found, self.changes);
    }
}

/// Checks all records through every index, and that there are no superfluous index rows.
fn check_records(view: &View, oracle: &Oracle) {
    let catalog = catalog();
    let verified = verify(view, &catalog).expect("records and indexes agree");
    assert_eq!(verified.records, (oracle.persons.len() + oracle.notes.len()) as u64);
    let in_both = oracle
        .persons
        .values()
        .map(|(_, person)| 1 + u64::from(person.city.is_some()) + u64::from(person.email.is_some()));
    assert_eq!(verified.index_rows, in_both.sum::<u64>() + oracle.notes.len() as u64);
    for choice in [0, 9] {
        check_query(view, oracle, &PersonQuery::from_input(&mut Input::new(&[choice])));
    }
    let vtable = catalog.record(record_id::<Note>()).expect("the schema has this record type");
    let rows = view.select(&Note::all().plan::<Sample>(), vtable).expect("reads cannot fail");
    let found: Vec<(u64, Note)> = rows
        .map(|row| row.expect("reads cannot fail"))
        .map(|row| (row.round, Note::__decode(&row.value).expect("this value was encoded before")))
        .collect();
    assert_eq!(found, oracle.notes.values().cloned().collect::<Vec<_>>());
}

fn check_query(view: &View, oracle: &Oracle, ask: &PersonQuery) {
    let catalog = catalog();
    let vtable = catalog.record(record_id::<Person>()).expect("the schema has this record type");
    let plan = ask.query().plan::<Sample>();
    let rows = view.select(&plan, vtable).expect("reads cannot fail").map(|row| row.expect("reads cannot fail"));
    let found: Vec<(u64, Person)> = rows.map(|row| (row.round, decode(&row.value))).collect();
    let expected = oracle.select(ask);
    assert_eq!(found, expected, "{ask:?}");
    assert_eq!(view.count(&plan, vtable).expect("reads cannot fail"), expected.len() as u64, "{ask:?}");
    assert!(ask.limit().is_none_or(|limit| found.len() <= limit));
}

fn decode(value: &[u8]) -> Person {
    Person::__decode(value).expect("this value was encoded before")
}

fn decoded(values: &[bytes::Bytes]) -> Vec<Person> {
    values.iter().map(|value| decode(value)).collect()
}

fn persons(found: &[(u64, Person)]) -> Vec<Person> {
    found.iter().map(|(_, person)| person.clone()).collect()
}

/// The reason comes from bincode and is not compared.
fn without_reason(reply: WriteReply) -> WriteReply {
    match reply {
        WriteReply::Done(Err(Refusal::Undecodable { record, .. })) => {
            WriteReply::Done(Err(Refusal::Undecodable { record, reason: String::new() }))
        }
        other => other,
    }
}
