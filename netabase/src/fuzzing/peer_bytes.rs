//! Everything that peers and clients send: frames, all messages, log entries and commands. Commands and writes are also
//! applied, plans are read, and transactions are run.

use std::fmt::Debug;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::input::Input;
use super::sample::{catalog, entry_of, eventual_catalog, machine};
use super::seeds::page_put;
use crate::cluster::Roots;
use crate::cluster::client_message::{
    self as message, Execute, IsRemovable, Load, MarkRemoval, RemoveEventual, Request, ServerError,
};
use crate::cluster::rpc::{Head, Rpc};
use crate::command::{Batch, BatchBuilder, Command, EncodedCommand, Transaction};
use crate::consensus::fuzz::{self, KINDS};
use crate::event::{Hub, Start, Watcher};
use crate::eventual::TextSave;
use crate::eventual::fuzz::apply_any;
use crate::eventual::fuzz::edit_any;
use crate::machine::{OpenTransaction, WriteRules, recorded};
use crate::network;
use crate::read::execute;
use crate::schema::{IndexId, Plan, RecordVtable, codec};
use crate::storage::{ChangePosition, Pages, RowsExt, View};

/// The first byte selects what the others are.
pub fn peer_bytes(data: &[u8]) {
    let mut input = Input::new(data);
    match input.byte() % 8 {
        0 => {
            let pieces = input.array();
            network::fuzz::frames(input.rest(), pieces);
        }
        1 | 2 => {
            let kind = input.byte() % KINDS;
            let (entries, commands) = fuzz::message(kind, input.rest());
            entries.into_iter().for_each(|entry| body(entry.body));
            commands.into_iter().for_each(|bytes| drop(command(bytes)));
        }
        3 => request(input.rest()),
        4 => answer(input.byte(), input.rest()),
        5 => body(Bytes::copy_from_slice(input.rest())),
        6 => drop(command(Bytes::copy_from_slice(input.rest()))),
        _ => drop(transaction(Bytes::copy_from_slice(input.rest()))),
    }
}

/// The body of a log entry. It must have only one encoding, and applying it must succeed, whatever it contains.
fn body(bytes: Bytes) {
    if let Ok(batch) = Batch::decode(&bytes) {
        let mut again = if batch.level.is_some() { BatchBuilder::new() } else { BatchBuilder::without_level() };
        assert!(batch.commands.iter().all(|command| again.push(&command.encode())));
        assert_eq!(again.finish(), bytes);
    }
    let sealed = Batch::find_seal(&bytes).is_some();
    let mut machine = machine();
    let epoch = machine.roster().epoch;
    let round = machine.applied() + 1;
    machine.apply(round, &entry_of(bytes)).expect("applying an entry always succeeds");
    assert!(machine.roster().epoch == epoch || sealed, "the epoch changed without a seal");
    let hash = machine.state().hash().expect("reads cannot fail");
    super::sample::flush(&mut machine);
    assert_eq!(machine.state().hash().expect("reads cannot fail"), hash);
    crate::machine::verify(&machine.views().view(), &catalog()).expect("records and indexes agree");
}

fn command(bytes: Bytes) -> Option<Command> {
    let (encoded, command) = EncodedCommand::open(bytes.clone()).ok()?;
    assert_eq!(encoded.as_bytes(), &bytes);
    assert_eq!(command.encode(), encoded, "a command has one encoding");
    let mut alone = BatchBuilder::new();
    assert!(alone.push(&encoded));
    body(alone.finish());
    Some(command)
}

fn transaction(bytes: Bytes) -> Option<Transaction> {
    let transaction = Transaction::decode(bytes.clone()).ok()?;
    assert_eq!(transaction.to_bytes(), bytes, "a transaction has one encoding");
    assert!(transaction.bytes() >= bytes.len());
    let (catalog, machine) = (catalog(), machine());
    let write_rules = WriteRules::new(&catalog);
    let mut open_transaction = OpenTransaction::new(machine.views().view());
    for write in &transaction.writes {
        let _ = open_transaction.write(&write_rules, &catalog, write).expect("reads cannot fail");
    }
    let notes = Transaction { reads: open_transaction.into_reads(), ..Transaction::default() };
    assert_eq!(Transaction::decode(notes.to_bytes()), Ok(notes));
    Some(transaction)
}

fn check_round_trip<T: Serialize + DeserializeOwned + PartialEq + Debug>(bytes: &[u8]) -> Option<T> {
    let message: T = codec::decode(bytes).ok()?;
    let again = codec::encode(&message).expect("a decoded value can be encoded");
    assert_eq!(codec::decode::<T>(&again).expect("an encoded value can be decoded"), message);
    Some(message)
}

/// A request of a client, with the reads that the client server does for it.
fn request(bytes: &[u8]) {
    let Some((_, request)) = check_round_trip::<(Head, Request)>(bytes) else { return };
    let view = machine().views().view();
    match request {
        Request::Execute(Execute { plan, read, .. }) => {
            if let Some(vtable) = vtable(&plan) {
                let _ = execute(&view, None, &plan, vtable, &read);
            }
            page(&view, plan);
        }
        Request::Load(Load { plan, .. })
        | Request::IsRemovable(IsRemovable { plan })
        | Request::RemoveEventual(RemoveEventual { plan, .. })
        | Request::MarkRemoval(MarkRemoval { roots: Roots::Query(plan) }) => page(&view, plan),
        Request::Get(get) => {
            let Some(vtable) = catalog().record(get.record) else { return };
            get.keys.iter().for_each(|key| drop(view.record(get.record, vtable, key).expect("reads cannot fail")));
        }
        Request::ReadTrash(request) => page(&view, request.query.plan),
        Request::Facts(facts) => {
            let Some(vtable) = catalog().record(facts.record) else { return };
            view.record(facts.record, vtable, &facts.key).expect("reads cannot fail");
        }
        Request::FindRecorded(find) => {
            drop(recorded(&view, find.id, crate::command::RequestOwner::Trusted).expect("reads cannot fail"))
        }
        Request::Submit(submit) => submit.commands.into_iter().for_each(|bytes| drop(command(bytes))),
        Request::Watch(request) => watch(&request.plan, request.start),
        Request::StepGet(step) => {
            let _ = transaction(step.writes.bytes);
            get_in_transaction(view, &step.keys);
        }
        Request::StepPage(step) => {
            let _ = transaction(step.writes.bytes);
            page(&view, step.plan);
        }
        Request::DependOnType(step) => {
            OpenTransaction::new(view).depend_on_whole_type(step.record).expect("reads cannot fail");
        }
        Request::Conclude(step) => drop(transaction(step.writes.bytes)),
        Request::WriteEventual(request) => apply_any(&eventual_catalog(), &request.write),
        Request::SaveText(request) => edit_any(&eventual_catalog(), &page_put(), &request.save),
        Request::ReadText(request) => {
            let save = TextSave { field: request.field, generation: Default::default(), edits: Default::default() };
            edit_any(&eventual_catalog(), &page_put(), &save);
        }
        Request::Hello(_)
        | Request::Rest(_)
        | Request::Release(_)
        | Request::Close(_)
        | Request::Confirm(_)
        | Request::StateHash(_)
        | Request::NewestVersion(_)
        | Request::Outcomes(_)
        | Request::MarkRemoval(_)
        | Request::EndRemoval(_)
        | Request::Scopes(_)
        | Request::AskType(_)
        | Request::Example(_)
        | Request::Tool(_) => {}
    }
}

fn vtable(plan: &Plan) -> Option<&'static RecordVtable> {
    let vtable = catalog().record(plan.record)?;
    let is_known = |index: IndexId| vtable.indexes.iter().any(|known| IndexId::named(known.name) == index);
    plan.index.is_none_or(is_known).then_some(vtable)
}

fn page(view: &View, plan: Plan) {
    let Some(vtable) = vtable(&plan) else { return };
    let mut pages = Pages::of(plan.clone());
    // No row is returned twice, so this loop ends.
    let mut returned = 0;
    while !pages.is_finished() {
        returned += pages.read(view, vtable).len();
        assert!(returned <= 20);
    }
    let mut open_transaction = OpenTransaction::new(view.clone());
    if open_transaction.query(&plan, vtable).is_ok() {
        assert!(open_transaction.into_reads().len() <= 2);
    }
}

/// A watcher must return events in order and must be able to continue after each of them.
fn watch(plan: &Plan, start: Start) {
    let Some(vtable) = vtable(plan) else { return };
    let machine = machine();
    let (_applied, follow) = tokio::sync::watch::channel(machine.applied());
    let hub = Hub::new(machine.views(), follow);
    if let Ok(mut watcher) = Watcher::start(Arc::clone(&hub), plan, *vtable, start) {
        let mut context = Context::from_waker(Waker::noop());
        let (mut last, mut is_current) = (None, true);
        for _ in 0..60 {
            if let Poll::Ready(Some(Ok(event))) = watcher.poll_next(&mut context) {
                // First come the current records, in the order of their keys, then the later changes, in the order of
                // the log.
                is_current &= event.place == ChangePosition::of_current(event.place.round);
                assert!(is_current || last < Some(event.place));
                last = Some(event.place);
                let _ = watcher.start_after(&event);
            }
            let _ = (watcher.start_of_unread(), watcher.frontier());
        }
    }
    hub.close(None);
}

fn answer(kind: u8, bytes: &[u8]) {
    fn check<R: Rpc<Reply: PartialEq + Debug>>(bytes: &[u8]) {
        check_round_trip::<Result<R::Reply, ServerError>>(bytes);
    }
    match kind % 10 {
        0 => check::<message::Hello>(bytes),
        1 => check::<message::Get>(bytes),
        2 => check::<Execute>(bytes),
        3 => check::<Load>(bytes),
        4 => check::<message::StateHash>(bytes),
        5 => check::<message::Submit>(bytes),
        6 => check::<message::Watch>(bytes),
        7 => check::<message::StepGet>(bytes),
        8 => check::<message::StepPage>(bytes),
        _ => check::<message::WriteEventual>(bytes),
    }
}

fn get_in_transaction(view: View, keys: &[crate::command::RecordKey]) {
    let mut transaction = OpenTransaction::new(view);
    for (record, key) in keys {
        let Some(vtable) = catalog().record(*record) else { return };
        drop(transaction.get(*record, vtable, key).expect("reads cannot fail"));
    }
}
