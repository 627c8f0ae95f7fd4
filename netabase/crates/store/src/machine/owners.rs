//! Tests that the shared tables keep users apart.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::requests::{REQUESTS_MAX, Requests, recorded};
use super::roster::Roster;
use super::sessions::{Admission, LogPosition, SESSIONS_MAX, SessionLimits, Sessions};
use crate::command::{
    Applied, IdempotentRequest, KeptClient, Login, MemberId, MemberRole, MembershipChange, OwnerId, Refusal, RequestId,
    RequestOwner, SessionId, Transaction,
};
use crate::level::Level;
use crate::storage::{MemoryEngine, Rows as _, Store, layout};

fn at(round: usize) -> LogPosition {
    LogPosition { round: round as u64, position: 0 }
}

fn login(user: u8, token: u8, client: u8) -> RequestOwner {
    let [user, token, client] = [user, token, client].map(|byte| OwnerId([byte; 16]));
    RequestOwner::User(Login { user, token, client })
}

fn request(id: usize, owner: RequestOwner) -> IdempotentRequest {
    IdempotentRequest { owner, ..RequestId((id as u128).to_be_bytes()).returning("result") }
}

/// Stores them by the rules of protocol level 5.
fn store_with(all: impl IntoIterator<Item = IdempotentRequest>) -> Store {
    let mut store = Store::open(Arc::new(MemoryEngine::default())).unwrap();
    let mut requests = Requests::load(&store.view(), SessionLimits::default()).unwrap();
    let mut draft = store.draft();
    for (round, request) in all.into_iter().enumerate() {
        requests.record(&mut draft, Level::FIFTH, &request, at(round), Ok(Applied::new(1, false))).unwrap();
    }
    draft.install(1).unwrap();
    store
}

#[test]
fn only_its_owner_gets_the_result_of_a_request() {
    let result = Some((None, "result".into()));
    let refused = Some((Some(Refusal::OtherToken), bytes::Bytes::new()));
    let cases = [
        (login(1, 2, 3), login(1, 4, 5), &result),
        (login(1, 2, 3), login(6, 7, 3), &None),
        (login(1, 2, 3), RequestOwner::Trusted, &None),
        (RequestOwner::Trusted, login(1, 2, 3), &None),
        (RequestOwner::Trusted, RequestOwner::Trusted, &result),
        // Without a name.
        (login(2, 2, 3), login(2, 2, 5), &result),
        (login(2, 2, 3), login(4, 4, 3), &result),
        (login(2, 2, 3), login(4, 4, 5), &refused),
        // Across an upgrade.
        (login(2, 2, 3), login(1, 2, 5), &result),
        (RequestOwner::Unknown, login(1, 2, 3), &result),
    ];
    for (first, second, expected) in cases {
        let found = recorded(&store_with([request(1, first)]).view(), request(1, first).id, second).unwrap();
        assert_eq!(&found.map(|found| (found.outcome.err(), found.value)), expected, "{first:?}, then {second:?}");
    }

    let view = store_with([request(1, RequestOwner::Trusted)]).view();
    let (key, _) = view.scan_prefix(&[layout::SPACE_REQUEST]).unwrap().next().unwrap().unwrap();
    assert_eq!(recorded(&view, RequestId(layout::split_request_key(&key).unwrap()), login(1, 2, 3)).unwrap(), None);
}

#[test]
fn a_flood_of_requests_and_sessions_displaces_only_those_of_its_user() {
    let flood = (0..=REQUESTS_MAX).map(|id| request(id, login(6, 7, 8)));
    let view = store_with([request(0, login(1, 2, 3))].into_iter().chain(flood)).view();
    let is_kept = |owner| recorded(&view, RequestId([0; 16]), owner).unwrap().is_some();
    assert_eq!([login(1, 2, 3), login(6, 7, 8)].map(is_kept), [true, false]);

    let mut sessions = Sessions::default();
    let user = |round| Some(OwnerId([u8::from(round > 0); 16]).tag());
    let ids: Vec<_> = (0..=SESSIONS_MAX).map(|round| sessions.open_secret(at(round), [0; 16], user(round))).collect();
    let is_open = |id| sessions.admit(id, 0, 0, at(2 * SESSIONS_MAX)) == Admission::Execute;
    assert_eq!([ids[0], ids[1]].map(is_open), [true, false]);
}

#[test]
fn page_loads_replace_no_client_and_no_invite_in_use() {
    let member = |number: usize| MemberId::new(number.to_be_bytes().to_vec());
    let hash = |number: usize| *blake3::hash(&number.to_be_bytes()).as_bytes();
    let invite = |number| MembershipChange::Invite { hash: hash(number), role: MemberRole::Client, expires_at_ms: 1 };
    let [unused, earlier, backend, device, first_page, second_invite] = [0, 1, 2, 3, 4, 9_999];

    let mut roster = Roster::founded([], BTreeMap::new());
    let mut rounds = 1..;
    let mut apply = |roster: &mut Roster, change| {
        roster.change_membership(&change, at(rounds.next().unwrap()), Level::FOURTH).unwrap()
    };
    apply(&mut roster, invite(unused));
    for number in 1..4_200 {
        apply(&mut roster, invite(number));
        apply(&mut roster, MembershipChange::Admit { hash: hash(number), member: member(number) });
        if number == earlier {
            roster.keep_all_clients();
        }
        if number == first_page {
            apply(&mut roster, invite(second_invite));
            apply(&mut roster, MembershipChange::Admit { hash: hash(second_invite), member: member(earlier) });
        }
        if number % 100 == device {
            let connected = if number == device { device } else { backend };
            let connected = KeptClient { member: member(connected), user: None, is_lasting: number == device };
            let due = roster.to_report([connected].into_iter());
            apply(&mut roster, MembershipChange::Keep(due));
        }
    }

    let is_kept = |number| (roster.member(&member(number)).is_some(), roster.expires_at_ms(&hash(number)).is_some());
    assert_eq!([backend, device].map(is_kept), [(true, true); 2]);
    assert_eq!([earlier, second_invite].map(is_kept), [(true, false), (false, true)]);
    assert_eq!([unused, first_page].map(is_kept), [(false, true), (false, false)]);
}

/// The fixture of protocol level 4. Its hashes and rows are replicated state.
#[test]
fn the_formats_with_owners_stay_valid() {
    let user = Some(OwnerId([1; 16]).tag());
    let session = SessionId { round: 1, position: 2 }.into_secret([3; 16], user);
    assert_eq!(session, SessionId { round: 16_262_891_344_335_536_897, position: 0x0101_0101 });

    let logins = [[1; 16], [2; 16], [3; 16]].concat();
    let transaction = Transaction { name: Some(request(0, login(1, 2, 3))), ..Transaction::default() };
    let encoded = [&[6][..], &logins, &[0; 16], b"\0\0\0\x06result", &[0; 8]].concat();
    assert_eq!(Transaction::decode(encoded.into()).as_ref(), Ok(&transaction));

    let mut store = store_with(transaction.name);
    let (key, row) = store.view().scan_prefix(&[layout::SPACE_REQUEST]).unwrap().next().unwrap().unwrap();
    assert_eq!(
        layout::split_request_key(&key).map(u128::from_be_bytes),
        Some(0x6266_d4ad_da30_d5f5_4c0e_18e3_efb8_0e84)
    );
    assert_eq!(row, [&[0, 0, 0, 1, 0, 6][..], b"result", &[1], &logins].concat());

    let row = [&[0; 8][..], &[1, 1, 7, 1, 5], &[1, 1, 8], &[9; 32]].concat();
    let mut draft = store.draft();
    draft.write(crate::storage::WriteSet::of_row(&draft, layout::roster_key(), Some(row.into())).unwrap());
    assert_eq!(Roster::load(&draft).unwrap().unwrap().recall_secret(&MemberId::new(vec![8])), Some([9; 32]));
}

/// The fixture of protocol level 5.
#[test]
fn the_formats_with_calls_stay_valid() {
    use crate::command::{Call, CallHashes, CallKind, Fingerprint, GroupedRequest, TurnRequest};
    use crate::schema::RecordId;

    let hashes = CallHashes { fingerprint: Some(Fingerprint::of(b"body")), arguments: None };
    let call = Call { kind: CallKind::Update(RecordId(9)), hashes };
    let hash = &blake3::derive_key("netabase fingerprint v1", b"body")[..16];
    let name = IdempotentRequest { call: Some(call), ..request(0, RequestOwner::Trusted) };
    let transaction = Transaction {
        turn: Some(TurnRequest { queue: 3, hold_ms: 256, renewable: Some(RecordId(8)) }),
        grouped: vec![GroupedRequest { name: name.clone(), existed: true }],
        ..Transaction::default()
    };
    let turn = [1, 0, 0, 0, 0, 0, 0, 0, 3, 1, 0, 1, 0, 0, 0, 8];
    let encoded = [&[0; 9][..], &turn, &[3, 12], &[0; 16], b"\0\0\0\x06result", &[4, 0, 0, 0, 9, 1], hash].concat();
    assert_eq!(transaction.to_bytes(), encoded);
    assert_eq!(Transaction::decode(encoded.into()), Ok(transaction));

    let (_, row) = store_with([name]).view().scan_prefix(&[layout::SPACE_REQUEST]).unwrap().next().unwrap().unwrap();
    assert_eq!(row, [&[0, 0, 0, 1, 0, 6][..], b"result", &[0], &[4, 9, 1], hash].concat());
}

#[test]
fn an_outcome_without_a_call_answers_each_call() {
    use crate::command::{Call, CallHashes, CallKind};

    let old = request(0, RequestOwner::Trusted);
    let found = recorded(&store_with([old.clone()]).view(), old.id, old.owner).unwrap().unwrap();
    let call = Call { kind: CallKind::Transaction, hashes: CallHashes::default() };
    assert!(found.for_call(Some(call)).outcome.unwrap().is_repetition);
}
