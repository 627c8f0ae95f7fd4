//! Clients that send any writes to eventually consistent records.

use serde::{Deserialize, Serialize};

use super::*;
use crate::NetabaseSchema;
use crate::cluster::client_message::{SentBasis, WriteEventual, WriteId};
use crate::command::{Outcome, Refusal};
use crate::schema::{Counter, Record as _};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(crate = "crate", consistency = "eventual")]
struct Page {
    #[netabase(key)]
    id: u64,
    title: String,
    #[netabase(merge)]
    visits: Counter,
}

#[derive(Clone, Debug, PartialEq, NetabaseSchema)]
#[netabase(crate = "crate")]
enum Site {
    Item(Item),
    Page(Page),
}

const PAGE: fn() -> RecordId = RecordId::of_member::<Site, Page>;

fn put(title: &str) -> Write {
    let page = Page { id: 7, title: title.to_owned(), visits: Counter::from(1) };
    Write::Put { record: PAGE(), value: page.__encode().expect("it encodes").into() }
}

fn numbered(number: u64) -> WriteId {
    WriteId { client: 1, slot: 0, number, repeated: false }
}

async fn write(peer: &Peer, id: WriteId, basis: SentBasis, write: Write) -> Result<Outcome, ServerError> {
    peer.ask(WriteEventual { id, request: None, basis, write }).await
}

#[test]
fn only_valid_writes_are_made() {
    simulated(async || {
        let cluster = Cluster::<Site>::start(1).await.unwrap();
        let (writer, reader) =
            (Peer::join(&cluster, Some(Role::Client)).await, Peer::join(&cluster, Some(Role::Reader)).await);
        let refused = write(&reader, numbered(1), SentBasis::Nothing, put("by a reader")).await;
        assert!(matches!(refused, Err(ServerError::NotAuthorized { .. })), "{refused:?}");

        let item = RecordId::of_member::<Site, Item>();
        let remove = Write::Remove { record: PAGE(), key: Bytes::from_static(&[0; 8]) };
        let unknown_slot = WriteId { slot: u8::MAX, ..numbered(1) };
        for (id, basis, malformed) in [
            (numbered(1), SentBasis::Nothing, Write::Put { record: item, value: value(1) }),
            (numbered(1), SentBasis::Nothing, Write::Remove { record: RecordId(1), key: Bytes::new() }),
            (numbered(1), SentBasis::Nothing, put(&"x".repeat(2 << 20))),
            (numbered(1), SentBasis::Nothing, Write::Remove { record: PAGE(), key: vec![0; 2 << 20].into() }),
            (numbered(1), SentBasis::Stored([0; 32]), remove.clone()),
            (unknown_slot, SentBasis::Nothing, put("in an unknown slot")),
        ] {
            let refused = write(&writer, id, basis, malformed.clone()).await;
            assert!(matches!(refused, Err(ServerError::Malformed { .. })), "{malformed:?}: {refused:?}");
        }
        for (number, bytes) in (1..).zip([&b""[..], b"\x01", &[0xff; 100], &[1; 1_000]]) {
            let undecodable = Write::Insert { record: PAGE(), value: Bytes::copy_from_slice(bytes) };
            let refused = write(&writer, numbered(number), SentBasis::Nothing, undecodable).await;
            assert!(matches!(refused, Ok(Err(_))), "{bytes:?}: {refused:?}");
        }
        // Such a record in the log would belong to no copy.
        let open = Command::Open { nonce: [7; 16] }.encode().as_bytes().clone();
        let opened = writer.ask(submit(vec![open])).await.unwrap();
        let [CommandStatus::Opened(session)] = opened.settled[..] else { panic!("{opened:?}") };
        let transaction = Transaction { writes: vec![put("in a transaction")], ..Transaction::default() };
        for action in [Action::Write(put("in the log")), Action::Transact(transaction.into())] {
            let command = Command::Execute { session, number: 1, floor: 0, action }.encode().as_bytes().clone();
            let refused = writer.ask(submit(vec![command])).await;
            assert!(matches!(refused, Err(ServerError::Malformed { .. })), "{refused:?}");
        }
        assert_eq!(cluster.node(0).count(Page::all()).await.unwrap(), 0);
        cluster.shutdown().await.unwrap();
    });
}

/// This needs a runtime that starts its tasks in order: a repetition that overtakes the first copy gets `OutcomeUnknown`.
#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_arrives_several_times_is_made_once() {
    let cluster = Cluster::<Site>::start(1).await.unwrap();
    let (peer, db) = (Peer::join(&cluster, Some(Role::Client)).await, cluster.node(0));
    let copies = (0..20).map(|copy| {
        let id = WriteId { repeated: copy > 0, ..numbered(1) };
        write(&peer, id, SentBasis::Nothing, put("first"))
    });
    let outcomes = futures::future::join_all(copies).await;
    let made = outcomes[0].clone();
    assert!(matches!(made, Ok(Ok(_))) && outcomes.iter().all(|outcome| *outcome == made), "{outcomes:?}");
    let visits = async || db.get_record::<Page>(7).await.unwrap().expect("it was stored").visits.value();
    assert_eq!(visits().await, 1);

    // A replacement is made only if the client has seen the current value.
    assert_eq!(write(&peer, numbered(2), SentBasis::Stored([0; 32]), put("second")).await, Ok(Err(Refusal::Conflict)));
    let current = peer.page(Plan::all(PAGE())).await.unwrap();
    let hash = *blake3::hash(&current.rows[0]).as_bytes();
    assert!(matches!(write(&peer, numbered(3), SentBasis::Stored(hash), put("second")).await, Ok(Ok(_))));
    assert_eq!(visits().await, 2);
    let insert = Write::Insert { record: PAGE(), value: current.rows[0].clone() };
    let exists = Refusal::AlreadyExists { record: PAGE() };
    assert_eq!(write(&peer, numbered(4), SentBasis::Nothing, insert).await, Ok(Err(exists)));
    cluster.shutdown().await.unwrap();
}

/// A tab without a copy sends its unanswered writes again, through the client of the next owner.
#[test]
fn a_write_with_a_request_id_counts_once_from_any_client() {
    simulated(async || {
        let cluster = Cluster::<Site>::start(1).await.unwrap();
        let before = serde_json::json!({"id": 7, "title": "home", "visits": 0});
        let after = serde_json::json!({"id": 7, "title": "home", "visits": 1});
        cluster.node(0).json().unwrap().put_record("page", &before).await.unwrap();
        for _ in 0..2 {
            let client = cluster.client().await.unwrap();
            let once = client.json().unwrap().request_id([1; 16]);
            once.save_changes("page", &before, &after).await.unwrap();
            assert_eq!(client.get_record::<Page>(7).await.unwrap().unwrap().visits.value(), 1);
        }
    });
}
