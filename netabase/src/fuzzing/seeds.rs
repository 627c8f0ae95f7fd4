//! The seeds of the corpus: valid encodings of everything, for each target. They are the same in every run, so that a
//! test can compare the corpus with them.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use super::sample::{
    Note, Page as WebPage, Person, catalog, entry, execute, member, note, person, put, record_id, rounds, value,
};
use super::{archive, json, records, texts};
use crate::cluster::client_message::{
    AskType, AtRound, CommandStatus, Conclude, Confirm, DependOnType, EndRemoval, Execute, FindRecorded, Get, Hello,
    IsRemovable, LeaseRef, MarkRemoval, Noted, Outcomes, PageWithTargets, Permission, ReadText, Release,
    RemoveEventual, Request, SaveText, SentBasis, ServerError, Source, StateHash, StepGet, StepPage, StepResult,
    StepWrites, Submit, Submitted, Watch, Watched, Welcome, WriteEventual, WriteId,
};
use crate::cluster::rpc::Head;
use crate::command::{
    Action, Applied, BatchBuilder, Command, Conversion, ConvertedValue, Digest, MemberId, Outcome, RangeRead, Read,
    Refusal, RequestId, Seal, Transaction, Write,
};
use crate::consensus::fuzz::log;
use crate::event::Start;
use crate::network::ClusterId;
use crate::node::fuzz;
use crate::read::execute::{Count, Groups, History, Keys, LastNumber, PlacedChange, Values};
use crate::read::{Found, Part};
use crate::schema::{After, Condition, IndexId, KeyForm, Plan, Record as _, RecordId, codec};
use crate::storage::ChangePosition;
use crate::{Counter, Set, Text, consensus, network};

/// An input of a corpus.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seed {
    /// The target that the seed is for.
    pub target: &'static str,
    /// The name, unique per target.
    pub name: String,
    /// The bytes that the target gets.
    pub bytes: Vec<u8>,
}

/// Returns all seeds of all targets.
#[must_use]
pub fn seeds() -> Vec<Seed> {
    let all = [
        ("archive", archives()),
        ("chunks", chunks()),
        ("disk_bytes", disk_bytes()),
        ("invite", invites()),
        ("json", json::seeds()),
        ("keys", keys()),
        ("operations", operations()),
        ("peer_bytes", peer_bytes()),
        ("records", records::seeds()),
        ("texts", texts::seeds()),
    ];
    let seed = |target, (number, bytes)| Seed { target, name: format!("seed-{number:03}"), bytes };
    all.into_iter().flat_map(|(target, seeds)| (0..).zip(seeds).map(move |numbered| seed(target, numbered))).collect()
}

fn of(kind: u8, bytes: impl AsRef<[u8]>) -> Vec<u8> {
    [&[kind], bytes.as_ref()].concat()
}

fn archives() -> Vec<Vec<u8>> {
    let valid_file = super::archive::valid_file().1;
    let rows = [&[2_u8][..], &[3, 1, 2, 3], &[2, 9, 9], &[4, 2, 0, 0, 1], &[4, 0, 0, 0, 1]].concat();
    vec![
        of(0, &valid_file),
        of(1, &valid_file[..valid_file.len() - 32]),
        of(1, [&archive::without_end()[..], &[0xff; 4], &9_u64.to_be_bytes()].concat()),
        rows,
        of(3, []),
        of(3, [0, 40, 0, 1]),
        of(3, [0, 90, 5, 3, 0, 9, 3, 2, 7, 7]),
    ]
}

fn chunks() -> Vec<Vec<u8>> {
    // After the first byte: 0, 7 begins the snapshot that the peer offers; 1 appends the next piece, and 4 a wrong one;
    // 6 pauses; 7 discards everything; 8 cuts the power; 9 builds the snapshot.
    vec![
        vec![0, 0, 7, 1, 9],
        vec![0, 0, 7, 1, 6, 0, 7, 1, 9],
        vec![7, 0, 7, 1, 1, 8, 0, 0, 7, 1, 1, 1, 9],
        vec![7, 0, 7, 1, 6, 0, 7, 1, 7, 0, 7, 1, 1, 1, 9],
        vec![0, 0, 7, 4, 0, 5, 8, 9, 7, 0, 7, 1, 9],
        vec![0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 9, 5, 0, 3, 1, 7, 9],
        // All of one snapshot, a wrong piece of another one, and the first one again.
        vec![7, 0, 7, 1, 1, 1, 0, 1, 5, 4, 0, 3, 1, 0, 7, 1, 1, 1, 9],
    ]
}

fn disk_bytes() -> Vec<Vec<u8>> {
    let (metadata, markers) = fuzz::seeds(&catalog());
    let mut seeds =
        vec![of(2, metadata), of(5, value(&person("ab", Some("b@x"), None, 7))), of(5, value(&note(1, "t", b"x")))];
    seeds.extend(log::seeds(&entry(&rounds()[1])).into_iter().map(|row| of(0, row)));
    seeds.extend(markers.into_iter().map(|marker| of(3, marker)));
    let entry_row = &log::seeds(&entry(&[]))[0];
    let rows: [(u8, u8, u8, &[u8]); 6] = [
        (0, 0, 9, b""),
        (1, 0, 1, entry_row),
        (1, 0, 2, entry_row),
        (3, 0, 1, b""),
        (3, 1, 2, b""),
        (5, 0, 0, &log::seeds(&entry(&[]))[1]),
    ];
    let row = |(table, epoch, round, value): (u8, u8, u8, &[u8])| {
        [&[table, 0, epoch, 0, round, u8::try_from(value.len()).unwrap_or(0)], value].concat()
    };
    seeds.push(of(1, rows.map(row).concat()));
    seeds.push(of(
        4,
        [&12_u64.to_be_bytes()[..], &[7; 32], &40_u64.to_be_bytes(), &20_u64.to_be_bytes(), &[1; 30]].concat(),
    ));
    seeds.push(of(6, codec::encode(catalog().descriptor()).expect("the value is valid")));
    seeds.push(of(7, []));
    // One row each: removed, emptied, or with a changed value.
    seeds.extend((0..24).step_by(3).flat_map(|row| [vec![7, row, 0], vec![7, row, 1, 0], vec![7, row, 4, 3, 0xff]]));
    seeds
}

fn invites() -> Vec<Vec<u8>> {
    let text = fuzz::invite_text(&fuzz::invite_body(1)).expect("the body fits into an invite");
    vec![
        of(0, &text),
        of(0, format!("  {text}\n")),
        of(0, &text[..text.len() / 2]),
        of(0, "netabase-invite-AQ"),
        of(1, fuzz::invite_body(0)),
        of(1, fuzz::invite_body(2)),
        of(1, fuzz::invite_body(17)),
    ]
}

fn keys() -> Vec<Vec<u8>> {
    let made = |kind: u8| vec![kind, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 0, 0, 0, 255, 255];
    let read = |kind: u8| vec![kind, 1, 1, 0, 0xff, 97, 0, 0, 1, 0, 7, 98, 0, 0, 255];
    (0..28).chain([100, 101, 102]).flat_map(|kind| [made(kind), read(kind)]).collect()
}

fn operations() -> Vec<Vec<u8>> {
    // Every operation, followed by small numbers, in several orders.
    let ramp = |start: u8, step: u8| (0..200_u8).map(|at| start.wrapping_add(at.wrapping_mul(step)) % 16).collect();
    let mut seeds: Vec<Vec<u8>> =
        [(0, 1), (3, 5), (7, 7), (1, 3), (2, 11)].map(|(start, step)| ramp(start, step)).to_vec();
    // Put, put, end of the round, query by city, flush, restart.
    seeds.push(
        [
            &[0, 0, 1, 1, 1, 1, 1, 0, 1][..],
            &[1, 0, 6, 1, 3, 1, 1, 0, 2],
            &[5, 7, 3, 1, 0, 8, 11],
            &[3, 1, 3, 1, 0, 0, 1, 4, 1, 0],
            &[5, 9, 10, 1, 7, 9, 3],
        ]
        .concat(),
    );
    seeds
}

fn peer_bytes() -> Vec<Vec<u8>> {
    let mut seeds = vec![of(0, [&[3, 0, 7, 200], &network::fuzz::seed()[..]].concat())];
    let entries: Vec<_> = rounds().iter().map(|commands| entry(commands)).collect();
    let commands: Vec<Bytes> = all_commands().iter().map(|command| command.encode().as_bytes().clone()).collect();
    let messages = consensus::fuzz::seeds(&entries[1], commands[..3].to_vec());
    seeds.extend(messages.into_iter().map(|(kind, bytes)| of(1, of(kind, bytes))));
    seeds.extend(requests(&commands).iter().map(|request| of(3, codec::encode(request).expect("the value is valid"))));
    seeds.extend(answers().into_iter().map(|(kind, bytes)| of(4, of(kind, bytes))));

    let voters: Vec<MemberId> = vec![member(1), member(2)];
    let seal = Command::Seal(Arc::new(Seal { epoch: 0, voters, first: member(2) }));
    for commands in rounds().into_iter().chain([vec![seal]]) {
        for mut body in [BatchBuilder::without_level(), BatchBuilder::new()] {
            assert!(commands.iter().all(|command| body.push(&command.encode())), "the entries are small");
            seeds.push(of(5, body.finish()));
        }
    }

    seeds.extend(commands.iter().map(|bytes| of(6, bytes)));
    seeds.push(of(7, transaction().to_bytes()));
    seeds
}

fn all_commands() -> Vec<Command> {
    let mut commands: Vec<Command> = rounds().concat();
    commands.push(execute(20, 20, Action::Transact(Arc::new(transaction()))));
    let values = [Ok(value(&note(1, "u", b"y"))), Err("no".to_owned())].map(|new| ConvertedValue::new(b"old", new));
    let conversion = Conversion { record: record_id::<Note>(), version: 1, now_ms: 7, values: values.into() };
    commands.push(execute(21, 21, Action::Convert(Arc::new(conversion))));
    commands
}

fn has_city() -> Condition {
    Condition::Has(Some(IndexId::named("city_age")), plan(None).bounds())
}

fn plan(index: Option<&str>) -> Plan {
    Plan {
        index: index.map(IndexId::named),
        lower: Bound::Included(b"Paris\0\0".to_vec()),
        limit: Some(5),
        reverse: index.is_none(),
        after: index.map(|_| After::Key(b"aa\0\0".to_vec())),
        ..Plan::all(record_id::<Person>())
    }
}

fn transaction() -> Transaction {
    let key = Bytes::from_static(b"aa\0\0");
    let range = RangeRead {
        record: record_id::<Person>(),
        index: Some(IndexId::named("city")),
        lower: Bound::Included(Bytes::from_static(b"\x02")),
        upper: Bound::Excluded(Bytes::from_static(b"\x03")),
        hidden_by_ms: 0,
        seen: Digest { rows: 2, hash: [1; 16] },
    };
    let (record, late) = (record_id::<Person>(), RangeRead { hidden_by_ms: 1_795_000_000_000, ..range.clone() });
    let gone = Read::Hidden { record, key: Bytes::from_static(b"ab\0\0"), round: 3 };
    Transaction {
        name: Some(RequestId([4; 16]).returning("value")),
        reads: vec![Read::Record { record, key, round: 2 }, gone, Read::Range(range), Read::Range(late)],
        writes: vec![put(&person("ba", Some("a@x"), Some("Rome"), 1)), put(&note(1, "u", b"y"))],
        ..Transaction::default()
    }
}

fn requests(commands: &[Bytes]) -> Vec<(Head, Request)> {
    let source = Source::Leased(LeaseRef { id: 3, new: true });
    let read = |plan, read| Request::from(Execute { source, plan, read });
    let key = Bytes::from_static(b"aa\0\0");
    let writes = || StepWrites { lease: LeaseRef { id: 4, new: true }, first: 0, bytes: transaction().to_bytes() };
    let log = Some(ClusterId([1; 16]));
    let watch = |index, start| {
        Request::from(Watch { plan: plan(index), log, start, wait_ms: 100, follower: None, is_stale: false })
    };
    let id = WriteId { client: 1, slot: 2, number: 3, repeated: true };
    let written = |write, basis| Request::from(WriteEventual { id, request: None, basis, write });
    let page = RecordId::named(WebPage::NAME);
    let requests = [
        Hello {
            cluster: ClusterId([1; 16]),
            schema: catalog().summary(),
            token: "ada".into(),
            has_stored_key: true,
            earlier_user: None,
        }
        .into(),
        Get { source, record: record_id::<Person>(), keys: vec![key.clone(), Bytes::new()], as_written: false }.into(),
        read(plan(None), Values {}.into()),
        read(plan(Some("city")), Values {}.into()),
        read(Plan { after: None, ..plan(Some("city_age")) }, Count {}.into()),
        read(Plan { conditions: vec![Condition::Not(vec![has_city()])], ..plan(None) }, Keys {}.into()),
        read(Plan { conditions: vec![has_city()], ..plan(Some("city_age")) }, Groups { form: KeyForm::Text }.into()),
        read(plan(None), History { key: None, before: None, limit: 3 }.into()),
        read(plan(None), LastNumber {}.into()),
        StateHash {}.into(),
        FindRecorded { id: RequestId([4; 16]), call: None }.into(),
        Confirm {}.into(),
        Outcomes { ticket: 7 }.into(),
        AskType { record: page, question: crate::schema::Question::Complete, values: vec![page_value()] }.into(),
        Submit { commands: commands[..4].to_vec(), ended_leases: vec![1] }.into(),
        watch(None, Start::Now),
        watch(Some("city"), Start::Current),
        watch(Some("email"), Start::At(ChangePosition { round: 2, position: 1 })),
        watch(None, Start::Rest { base: 3, last: Some((vec![1], key.clone())) }),
        StepGet { writes: writes(), keys: vec![(record_id::<Note>(), key)] }.into(),
        StepPage { writes: writes(), plan: plan(Some("city")) }.into(),
        DependOnType { writes: writes(), record: record_id::<Person>() }.into(),
        Conclude { writes: writes() }.into(),
        Release { leases: vec![1, 2, 3] }.into(),
        written(Write::Put { record: page, value: page_value() }, SentBasis::Nothing),
        written(Write::Put { record: page, value: page_value() }, SentBasis::Stored([1; 32])),
        written(Write::Remove { record: page, key: Bytes::from_static(&[7]) }, SentBasis::Nothing),
        RemoveEventual { id, plan: plan(Some("city")), keys: vec![Bytes::from_static(&[7])] }.into(),
        MarkRemoval { roots: crate::cluster::Roots::Query(plan(Some("city"))) }.into(),
        EndRemoval { ticket: [5; 16] }.into(),
        IsRemovable { plan: plan(None) }.into(),
        SaveText { id, request: None, save: text_save() }.into(),
        ReadText { field: text_save().field, last: Some(1) }.into(),
    ];
    requests.map(|request| (Head { seen: 1, cancel_id: Some(1) }, request)).into()
}

/// Returns a value with changes in all merged fields.
fn page_value() -> Bytes {
    let (mut tags, mut body) = (Set::default(), Text::from("one"));
    tags.insert(5);
    body.push_str(" two");
    value(&WebPage { id: 7, title: "t".into(), visits: Counter::from(3), tags, body })
}

pub(super) fn page_put() -> Write {
    Write::Put { record: crate::schema::RecordId::named("page"), value: page_value() }
}

/// Types into the text of `page_put`.
fn text_save() -> crate::eventual::TextSave {
    let field = crate::eventual::TextField { record: page_put().record(), key: Bytes::from_static(&[7]), position: 2 };
    let typed = crate::TextEdit { range: 0..0, text: "zero ".into() };
    let edits = crate::schema::merge::IdentifiedText::default().anchor(&[typed], None).unwrap_or_default();
    crate::eventual::TextSave { field, generation: Default::default(), edits }
}

fn answers() -> Vec<(u8, Vec<u8>)> {
    fn good<T: serde::Serialize>(answer: T) -> Vec<u8> {
        codec::encode(&Ok::<T, ServerError>(answer)).expect("the value is valid")
    }
    let me = fuzz::identity().peer_id();
    let address = "/ip4/10.0.0.1/tcp/4710".parse().expect("the address is valid");
    let welcome = Welcome {
        user: None,
        permission: Permission::Write,
        may_copy: true,
        record_bytes_max: 1 << 20,
        members: vec![(me, vec![address])],
        epoch: 2,
        voters: vec![me],
        leader: Some(me),
        applied: 10,
        durable: 9,
        known: 11,
        delayed_requests: 0,
        active: catalog().newest(),
        eventual: catalog().newest(),
    };
    let bytes = || Bytes::from_static(b"value");
    let page = || Part { rows: vec![bytes()], next: Some(After::Key(vec![1, 2])) };
    let told = PlacedChange {
        place: ChangePosition { round: 2, position: 1 },
        round: 2,
        key: bytes(),
        before: Some((1, bytes())),
        after: None,
        has_left: true,
    };
    let refusal = Refusal::UniqueViolation { record: record_id::<Person>(), index: IndexId::named("email") };
    let settled = vec![
        CommandStatus::Done(Ok(Applied::new(3, true))),
        CommandStatus::Done(Err(refusal.clone())),
        CommandStatus::Unknown,
    ];
    let mismatch = ServerError::SchemaMismatch { member: "a".into(), client: "b".into() };
    vec![
        (0, good(welcome)),
        (0, codec::encode(&Err::<Welcome, _>(mismatch)).expect("the value is valid")),
        (1, good(AtRound { applied: 1, result: vec![Some(bytes()), None] })),
        (2, good(AtRound { applied: 1, result: Found::Values(page()) })),
        (2, good(AtRound { applied: 1, result: Found::Count(7) })),
        (3, good(AtRound { applied: 1, result: PageWithTargets { page: page(), targets: Vec::new() } })),
        (4, good(AtRound { applied: 1, result: [1_u8; 32] })),
        (5, good(Submitted { applied: 1, settled })),
        (5, good(Submitted { applied: 1, settled: vec![CommandStatus::InProgress { ticket: 7, patience_ms: 4_000 }] })),
        (
            6,
            good(Watched {
                applied: 1,
                log: ClusterId([1; 16]),
                events: vec![told],
                next: Start::Now,
                lagged: Some(3),
            }),
        ),
        (
            7,
            good(StepResult {
                refusals: vec![Some(refusal)],
                blocked_by_expired: true,
                is_current: false,
                result: Noted { found: vec![Some(bytes())], notes: None },
            }),
        ),
        (
            8,
            good(StepResult {
                refusals: vec![None],
                blocked_by_expired: false,
                is_current: true,
                result: Noted { found: page(), notes: Some(bytes()) },
            }),
        ),
        (9, good::<Outcome>(Ok(Applied::new(3, true)))),
    ]
}
