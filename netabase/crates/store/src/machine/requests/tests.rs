//! The results of requests: which calls they answer, how long they stay, and how much space they may take.

use std::sync::Arc;

use bytes::Bytes;

use super::requests_with_values;
use crate::command::{
    Action, Applied, Call, CallHashes, CallKind, Command, ErasureStep, Fingerprint, IdempotentRequest, Login, Outcome,
    OwnerId, Refusal, RequestId, RequestOwner, RequestsStep, SessionId, Transaction,
};
use crate::error::{Error, Overload};
use crate::level::Level;
use crate::machine::fixture::{Person, catalog, entry, founders, newest_entry};
use crate::machine::sessions::SessionLimits;
use crate::machine::{CommandAnswer, Machine, WriteReply, recorded};
use crate::storage::{MemoryEngine, Rows as _, Store, Sum, layout};

const HOUR_MS: u64 = 3_600_000;
/// The session that the first round opens.
const SESSION: SessionId = SessionId { round: 1, position: 0 };

struct Node {
    engine: Arc<MemoryEngine>,
    limits: SessionLimits,
    machine: Machine,
    /// Whether its entries are those of Netabase 0.1.
    is_old: bool,
}

impl Node {
    fn old(result_bytes_max: u64) -> Node {
        let engine = Arc::new(MemoryEngine::default());
        let limits = SessionLimits { requests_max: 3, result_bytes_max, ..SessionLimits::default() };
        let mut machine = open(&engine, limits);
        machine.apply(1, &entry(&[Command::Open { nonce: [7; 16] }])).unwrap();
        Node { engine, limits, machine, is_old: true }
    }

    fn new(result_bytes_max: u64) -> Node {
        Node { is_old: false, ..Node::old(result_bytes_max) }
    }

    fn restart(&mut self) {
        self.machine.flush().unwrap();
        self.machine = open(&self.engine, self.limits);
    }

    fn act(&mut self, action: Action) -> Outcome {
        let round = self.machine.applied() + 1;
        let commands = [Command::Execute { session: SESSION, number: round, floor: round, action }];
        let entry = if self.is_old { entry(&commands) } else { newest_entry(&commands) };
        match self.machine.apply(round, &entry).unwrap().pop() {
            Some(CommandAnswer::Write { reply: WriteReply::Done(outcome), .. }) => outcome,
            other => panic!("{other:?}"),
        }
    }

    fn request(&mut self, name: IdempotentRequest) -> Outcome {
        self.act(Action::Transact(Arc::new(Transaction { name: Some(name), ..Transaction::default() })))
    }

    /// Makes new requests until one is refused, and returns the number of the others.
    fn flood(&mut self, owner: RequestOwner) -> u64 {
        for id in 0..10_000 {
            if let Err(refusal) = self.request(IdempotentRequest { owner, ..named(id) }) {
                assert_eq!(refusal, Refusal::RequestsFull);
                return id;
            }
        }
        panic!("the space has no limit")
    }

    /// Does what the leader does at this hour. Returns the number of its steps.
    fn age(&mut self, hour: u64) -> usize {
        let now_ms = hour * HOUR_MS;
        let mut steps = 0;
        while self.machine.is_aging_due(now_ms).unwrap() {
            let step = RequestsStep::Age { round: self.machine.applied(), now_ms };
            self.act(Action::Requests(Arc::new(step))).unwrap();
            steps += 1;
            assert!(steps < 100, "the steps have no end");
        }

        let store = self.machine.store();
        assert_eq!(store.sum(), Sum::of_view(&store.view(), &|| true).unwrap());
        steps
    }

    fn value(&self, id: u64) -> Option<Bytes> {
        let found = recorded(&self.machine.store().view(), named(id).id, RequestOwner::Trusted).unwrap();
        found.map(|found| found.value)
    }

    fn known(&self, ids: std::ops::Range<u64>) -> Vec<u64> {
        ids.filter(|id| self.value(*id).is_some()).collect()
    }

    fn rows(&self, prefix: &[u8]) -> Vec<(Bytes, Bytes)> {
        self.machine.store().view().scan_prefix(prefix).unwrap().map(Result::unwrap).collect()
    }
}

fn open(engine: &Arc<MemoryEngine>, limits: SessionLimits) -> Machine {
    Machine::open_with(Store::open(engine.clone()).unwrap(), catalog(), founders(), limits).unwrap()
}

/// Its result takes 100 bytes.
fn named(id: u64) -> IdempotentRequest {
    IdempotentRequest { owner: RequestOwner::Trusted, ..RequestId(u128::from(id).to_be_bytes()).returning("four") }
}

fn call(fingerprint: Option<&str>, arguments: Option<&str>) -> IdempotentRequest {
    let [fingerprint, arguments] =
        [fingerprint, arguments].map(|text| text.map(|text| Fingerprint::of(text.as_bytes())));
    let call =
        Call { kind: CallKind::Put(Person::new(1, 1).put().record()), hashes: CallHashes { fingerprint, arguments } };
    IdempotentRequest { call: Some(call), ..named(0) }
}

fn user(number: u8) -> RequestOwner {
    let id = OwnerId([number; 16]);
    RequestOwner::User(Login { user: id, token: OwnerId([0; 16]), client: id })
}

#[test]
fn two_fingerprints_decide_and_otherwise_the_arguments() {
    let cases = [
        (call(None, Some("a")), call(None, Some("a")), true),
        (call(None, Some("a")), call(None, Some("b")), false),
        (call(Some("x"), Some("a")), call(Some("x"), Some("b")), true),
        (call(Some("x"), Some("a")), call(Some("y"), Some("a")), false),
        (call(Some("x"), Some("a")), call(None, Some("b")), false),
        (call(None, Some("a")), call(Some("x"), Some("a")), true),
        (call(None, Some("a")), call(Some("x"), Some("b")), false),
    ];
    for (case, (earlier, later, is_repetition)) in cases.into_iter().enumerate() {
        let mut node = Node::new(u64::MAX);
        let first = node.request(earlier).unwrap();
        let expected =
            if is_repetition { Ok(Applied { is_repetition, ..first }) } else { Err(Refusal::ReusedId { first }) };
        assert_eq!(node.request(later), expected, "case {case}");
    }
}

#[test]
fn a_refused_call_is_not_reported_as_one_that_has_happened() {
    let mut node = Node::new(u64::MAX);
    node.act(Person::new(1, 10).put().into()).unwrap();
    let taken = vec![Person::new(2, 10).put()];
    let refused = Transaction { name: Some(call(None, Some("a"))), writes: taken, ..Transaction::default() };
    assert!(matches!(node.act(Action::Transact(Arc::new(refused))), Err(Refusal::UniqueViolation { .. })));
    assert_eq!(node.request(call(None, Some("b"))), Err(Refusal::OtherCall));
}

#[test]
fn an_old_log_displaces_by_count_and_keeps_its_refusal() {
    let mut node = Node::old(0);
    for id in [9, 1, 5, 2] {
        node.request(named(id)).unwrap();
    }
    assert_eq!(node.known(0..10), [1, 2, 5]);

    node.restart();
    node.request(call(Some("x"), None)).unwrap();
    assert_eq!(node.known(0..10), [0, 2, 5]);
    assert_eq!(node.request(call(Some("y"), None)), Err(Refusal::OtherCall));
    assert_eq!(node.rows(&[layout::SPACE_CLOCK]), []);
    assert_eq!(node.age(0), 0);
}

#[test]
fn the_results_of_an_old_release_answer_their_retries_for_a_day() {
    let mut node = Node::old(u64::MAX);
    let first = node.request(call(None, None)).unwrap();
    node.restart();
    node.is_old = false;
    assert_eq!(node.request(call(None, Some("a fresh time"))), Ok(Applied { is_repetition: true, ..first }));
    assert_eq!(node.machine.versions().level(), Level::SEVENTH);

    assert_eq!([node.age(100), node.age(123)], [1, 0]);
    assert_eq!(node.known(0..1), [0]);
    node.age(124);
    assert_eq!(node.value(0), None);
}

/// Regression: 65,536 later requests displaced a result within seconds, and its retry paid twice.
#[test]
fn a_result_stays_for_a_day_whatever_the_load() {
    let mut node = Node::new(u64::MAX);
    assert_eq!(node.age(0), 0, "a cluster without request ids writes nothing");
    for id in 0..2_500 {
        node.request(named(id)).unwrap();
    }
    assert_eq!(node.age(0), 1);
    node.request(named(2_500)).unwrap();
    assert_eq!([node.age(2), node.age(3)], [0, 1]);

    node.restart();
    node.age(23);
    assert_eq!(node.known(0..2_501).len(), 2_501);
    assert_eq!(node.age(24), 3, "no step reads all rows");
    assert_eq!(node.known(0..2_501), [2_500]);

    node.age(27);
    assert_eq!(node.rows(&[layout::SPACE_REQUEST]), []);
    assert_eq!(node.rows(&layout::request_usage_key(&[])), []);
    assert_eq!(node.age(1_000), 0, "an idle cluster writes nothing");
}

#[test]
fn a_time_far_ahead_does_not_keep_results_for_years() {
    let mut node = Node::new(u64::MAX);
    node.request(named(0)).unwrap();
    node.age(100_000);
    node.age(10);
    node.age(33);
    assert_eq!(node.known(0..1), [0]);
    node.age(34);
    assert_eq!(node.value(0), None);
}

#[test]
fn a_full_space_refuses_new_ids_until_results_expire() {
    let mut node = Node::new(1_000);
    assert_eq!(node.flood(RequestOwner::Trusted), 10);
    node.restart();
    let put = Transaction { name: Some(named(10)), writes: vec![Person::new(1, 1).put()], ..Transaction::default() };
    let put = Action::Transact(Arc::new(put));
    let error = node.act(put.clone()).unwrap_err().into_error(&catalog());
    assert!(matches!(error, Error::Overloaded { cause: Overload::RequestIds, .. }), "{error}");
    assert_eq!(node.rows(&[layout::SPACE_RECORD]), []);
    assert_eq!(node.request(named(0)), Ok(Applied::new(2, false)), "a known id still gets its result");

    node.age(0);
    node.age(24);
    node.act(put).unwrap();
    assert_eq!(node.rows(&[layout::SPACE_RECORD]).len(), 1);
}

#[test]
fn a_flood_leaves_space_for_the_others() {
    // The result of a user takes 180 bytes.
    let mut node = Node::new(170 * 180);
    assert_eq!([user(1), user(2)].map(|user| node.flood(user)), [10, 10]);
    assert_eq!(node.flood(RequestOwner::Trusted), 306);
    assert_eq!(node.flood(user(3)), 9);

    node.age(0);
    node.age(24);
    assert_eq!(node.rows(&layout::request_usage_key(&[])), []);
}

#[test]
fn erased_values_free_their_space_and_keep_their_requests() {
    let mut node = Node::new(300 * 100);
    assert_eq!(node.flood(RequestOwner::Trusted), 300);
    for expected in [256, 44, 0] {
        let stored_ids = requests_with_values(&node.machine.store().view(), None).unwrap();
        assert_eq!(stored_ids.len(), expected);
        node.act(Action::Requests(Arc::new(RequestsStep::EraseValues { stored_ids }))).unwrap();
    }
    assert!((0..300).all(|id| node.value(id) == Some(Bytes::new())));
    assert_eq!(node.flood(RequestOwner::Trusted), 312);
}

#[test]
fn in_an_old_log_an_erasure_takes_the_values_itself() {
    let mut node = Node::old(0);
    node.request(named(0)).unwrap();
    node.act(Action::Erasure(Arc::new(ErasureStep::Begin))).unwrap();
    assert_eq!(node.value(0), Some(Bytes::new()));
}

/// The fixture of the requests at protocol level 7.
#[test]
fn the_formats_with_arguments_stay_valid() {
    let hash = &blake3::derive_key("netabase fingerprint v1", b"key")[..16];
    let hashes = CallHashes { fingerprint: None, arguments: Some(Fingerprint::of(b"key")) };
    let name = IdempotentRequest { call: Some(Call { kind: CallKind::Transaction, hashes }), ..named(0) };
    let transaction = Transaction { name: Some(name.clone()), ..Transaction::default() };
    let encoded = [&[12][..], &[0; 16], b"\0\0\0\x04four", &[0, 0, 0, 0, 0, 2], hash, &[0; 8]].concat();
    assert_eq!(transaction.to_bytes(), encoded);
    assert_eq!(Transaction::decode(encoded.into()), Ok(transaction));

    let mut node = Node::new(u64::MAX);
    node.request(name).unwrap();
    node.age(0);
    let row = [&[0xff, 2, 0, 0, 2, 0, 4][..], b"four", &[0, 1, 0, 0, 1], hash].concat();
    assert_eq!(node.rows(&[layout::SPACE_REQUEST])[0].1, row);
    assert_eq!(node.rows(b"\x08levl\x10")[0].1, [1, 2, 0, 0][..]);
    assert_eq!(node.rows(b"\x08levl\x11\0")[0].1, 100_u64.to_be_bytes()[..]);

    let steps = [
        (RequestsStep::Age { round: 2, now_ms: 3 }, vec![0, 2, 3]),
        (RequestsStep::EraseValues { stored_ids: vec![RequestId([1; 16])] }, vec![1; 18]),
    ];
    for (step, bytes) in steps {
        let session = SessionId { round: 0, position: 0 };
        let command = Command::Execute { session, number: 0, floor: 0, action: Action::Requests(Arc::new(step)) };
        let encoded = Bytes::from([&[24][..], &[0; 28], &bytes].concat());
        assert_eq!(command.encode().as_bytes(), &encoded);
        assert_eq!(Command::decode(encoded), Ok(command));
    }
}
