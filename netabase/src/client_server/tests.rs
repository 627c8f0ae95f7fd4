//! Clients that violate the protocol, and peers that are no clients. Nothing that they send may harm the member or
//! other clients.

mod eventual;

use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;

use crate::cluster::Role;
use crate::cluster::client_message::{
    Age, COMMANDS_IN_PROGRESS_MAX, CommandStatus, Conclude, Confirm, Execute, Get, Hello, LEASES_MAX, LeaseRef,
    REQUESTS_MAX, Release, Request, ServerError, Source, StateHash, StepGet, StepPage, StepResult, StepWrites, Submit,
    Watch, Watched,
};
use crate::cluster::rpc::{Head, Rpc, decode_answer};
use crate::command::{Action, COMMANDS_MAX, Command, SessionId, Transaction, Write};
use crate::event::Start;
use crate::handle::ClientRules;
use crate::network::{Channel, Identity, Network, NetworkEvent, RequestError};
use crate::read::execute::{All, Count, History, HistoryStart, Values};
use crate::read::{Part, Read, ReadKind};
use crate::schema::{After, Catalog, IndexId, Plan, RecordId, Schema, Summary};
use crate::storage::ChangePosition;
use crate::testing::Cluster;
use crate::testing::fixture::Item;
use crate::testing::waiting::simulated;

const TIMEOUT: Duration = Duration::from_secs(10);

/// A peer that can send anything.
struct Peer {
    network: Network,
    _events: tokio::sync::mpsc::Receiver<NetworkEvent>,
    member: PeerId,
}

impl Peer {
    async fn join<S: Schema>(cluster: &Cluster<S>, role: Option<Role>) -> Self {
        let peer = Identity::generate().peer_id();
        if let Some(role) = role {
            cluster.admit(peer, role).await.expect("there is a leader");
        }
        let (network, events) = cluster.fabric().join(peer);
        Peer { network, _events: events, member: cluster.peer_id(0) }
    }

    fn send(&self, payload: Bytes) -> impl Future<Output = Result<Bytes, RequestError>> + use<> {
        self.network.request(self.member, Channel::Client, payload, TIMEOUT)
    }

    async fn ask<R: Rpc>(&self, request: R) -> Result<R::Reply, ServerError> {
        self.ask_encoded(encoded(request)).await
    }

    async fn ask_encoded<T: serde::de::DeserializeOwned>(&self, payload: Bytes) -> Result<T, ServerError> {
        decode_answer(&self.send(payload).await.expect("a client is answered")).expect("the answer decodes")
    }

    async fn page(&self, plan: Plan) -> Result<Part<Bytes>, ServerError> {
        Ok(Values::output(self.ask(read(plan, Values {})).await?.result).expect("the answer has values"))
    }

    async fn is_refused(&self, payload: impl Into<Bytes>) -> bool {
        matches!(self.send(payload.into()).await, Err(RequestError::Refused(_)))
    }
}

fn all() -> Plan {
    Plan::all(RecordId::named("item"))
}

fn item(id: u64) -> Item {
    Item { id, name: format!("item {id}") }
}

fn value(id: u64) -> Bytes {
    use crate::schema::Record as _;
    item(id).__encode().expect("it encodes").into()
}

fn encoded(request: impl Into<Request>) -> Bytes {
    request.into().encode(Head::default())
}

fn read(plan: Plan, kind: impl Into<Read>) -> Execute {
    Execute { source: Source::Newest(Age::Fresh), plan, read: kind.into() }
}

fn watch(plan: Plan, start: Start, wait_ms: u32) -> Watch {
    Watch { plan, log: None, start, wait_ms, follower: None, is_stale: false }
}

fn submit(commands: Vec<Bytes>) -> Submit {
    Submit { commands, ended_leases: Vec::new() }
}

fn execute(session: SessionId, number: u64) -> Bytes {
    let write = Write::Insert { record: RecordId::named("item"), value: value(number) };
    Command::Execute { session, number, floor: 0, action: write.into() }.encode().as_bytes().clone()
}

fn step(id: u64, new: bool, first: u32, writes: Vec<Write>) -> StepWrites {
    let bytes = Transaction { writes, ..Transaction::default() }.to_bytes();
    StepWrites { lease: LeaseRef { id, new }, first, bytes }
}

async fn assert_works_after(cluster: &Cluster<Item>, id: u64, what: &str) {
    let db = cluster.node(0);
    db.put_record(item(id)).await.unwrap_or_else(|error| panic!("after {what}: {error}"));
    let client = cluster.client().await.unwrap_or_else(|error| panic!("after {what}: {error}"));
    assert!(client.get_record::<Item>(id).await.is_ok_and(|item| item.is_some()), "after {what}");
    client.shutdown().await.expect("it stops");
}

#[test]
fn only_clients_get_answers() {
    simulated(async || {
        let cluster = Cluster::<Item>::start(1).await.unwrap();
        let stranger = Peer::join(&cluster, None).await;
        for request in [encoded(Confirm {}), encoded(read(all(), Values {})), encoded(submit(Vec::new()))] {
            assert_eq!(stranger.ask_encoded::<()>(request).await, Err(ServerError::NotAClient));
        }
        assert_works_after(&cluster, 1, "a stranger").await;
        cluster.shutdown().await.unwrap();
    });
}

#[test]
fn a_wrong_cluster_or_schema_is_reported() {
    simulated(async || {
        let cluster = Cluster::<Item>::start(1).await.unwrap();
        let peer = Peer::join(&cluster, Some(Role::Client)).await;
        let ours = Catalog::of::<Item>().unwrap().summary();
        let cluster_id = crate::network::ClusterId([9; 16]);
        let hello = |cluster, schema| Hello {
            cluster,
            schema,
            token: String::new(),
            has_stored_key: false,
            earlier_user: None,
        };
        let told = peer.ask(hello(cluster_id, ours.clone())).await;
        let Err(ServerError::OtherCluster { cluster: member }) = told else { panic!("{told:?}") };
        assert!(peer.ask(hello(member, ours)).await.is_ok());
        assert!(peer.ask(hello(member, Summary::default())).await.is_ok(), "an empty schema has no differences");
        for schema in [("item", 1, "other"), ("item", 2, "later"), ("else", 1, "")] {
            let told = peer.ask(hello(member, Summary::from_versions(&[schema]))).await;
            assert!(matches!(told, Err(ServerError::SchemaMismatch { .. })), "{told:?}");
        }
        cluster.shutdown().await.unwrap();
    });
}

#[test]
fn invalid_requests_are_refused() {
    simulated(async || {
        let cluster = Cluster::<Item>::start(1).await.unwrap();
        cluster.node(0).put_records((0..100).map(item)).await.unwrap();
        let peer = Peer::join(&cluster, Some(Role::Client)).await;
        let whole = encoded(read(all(), Values {}));
        for garbage in [&[][..], &[0xff; 40], &[7; 4_000], &whole[..whole.len() - 1], &[&whole[..], &[0]].concat()] {
            assert!(peer.is_refused(garbage.to_vec()).await, "{} bytes", garbage.len());
        }
        let malformed = |answer: Result<Part<Bytes>, ServerError>| matches!(answer, Err(ServerError::Malformed { .. }));
        assert!(malformed(peer.page(Plan { record: RecordId(1), ..all() }).await));
        assert!(malformed(peer.page(Plan { index: Some(IndexId(1)), ..all() }).await));
        let unbounded = peer.ask(read(all(), All { skipped_max: usize::MAX })).await;
        assert!(matches!(unbounded, Err(ServerError::Malformed { .. })), "{unbounded:?}");
        // Reversed bounds and positions that do not exist are no errors.
        let name = Some(IndexId::named("name"));
        for index in [None, name] {
            for reverse in [false, true] {
                for (lower, upper) in [(vec![0xff; 9], vec![0]), (vec![5], vec![5]), (Vec::new(), Vec::new())] {
                    for after in [None, Some(After::Row { index_key: vec![0xff; 70], key: vec![1] })] {
                        let bounds = (Bound::Excluded(lower.clone()), Bound::Excluded(upper.clone()));
                        let plan = Plan { index, lower: bounds.0, upper: bounds.1, reverse, after, ..all() };
                        peer.page(plan.clone()).await.unwrap();
                        let start = Start::At(ChangePosition { round: u64::MAX, position: u32::MAX });
                        assert!(peer.ask(watch(plan.clone(), start, 0)).await.unwrap().events.is_empty());
                        let start = Start::Rest { base: 1, last: Some((vec![0xff; 3], Bytes::from_static(b"\xff"))) };
                        peer.ask(watch(plan, start, 0)).await.unwrap();
                    }
                }
            }
        }
        let huge = vec![0xee; 1 << 20];
        let plan = Plan { lower: Bound::Included(huge.clone()), upper: Bound::Included(huge), limit: Some(0), ..all() };
        assert_eq!(peer.page(plan).await.unwrap().rows.len(), 0);
        let lookup = |record| Get {
            source: Source::Newest(Age::Fresh),
            record,
            keys: vec![Bytes::new(); 100_000],
            as_written: false,
        };
        let unknown = peer.ask(lookup(RecordId(3))).await;
        assert!(matches!(unknown, Err(ServerError::Malformed { .. })), "{unknown:?}");
        let lookup = peer.ask(lookup(RecordId::named("item"))).await.unwrap();
        assert!(lookup.result.iter().all(Option::is_none));
        // A round that is never reached.
        let request = Request::from(read(all(), Values {})).encode(Head { seen: u64::MAX, cancel_id: None });
        let behind = peer.ask_encoded::<()>(request).await;
        assert_eq!(behind, Err(ServerError::Behind));
        assert_works_after(&cluster, 1_000, "nonsense").await;
        cluster.shutdown().await.unwrap();
    });
}

/// The rules allow this client nothing, not even to log in.
#[test]
fn a_client_without_rights_reads_and_writes_nothing() {
    simulated(async || {
        let rules = ClientRules::<Item, ()>::new(|_| None).allow_reads(|(), _: &Item| true);
        let cluster = Cluster::<Item>::start(1).client_rules(rules).await.unwrap();
        let node = cluster.node(0);
        node.put_records((0..10).map(item)).await.unwrap();
        let peer = Peer::join(&cluster, Some(Role::Client)).await;
        let before = node.state_hash().await.unwrap();
        let session = SessionId { round: 1, position: 0 };
        let (item, key) = (RecordId::named("item"), Bytes::from_static(&[0; 8]));
        let requests: [Request; _] = [
            read(all(), Values {}).into(),
            Get { source: Source::Newest(Age::Fresh), record: item, keys: vec![key.clone()], as_written: false }.into(),
            read(all(), Count {}).into(),
            StateHash {}.into(),
            Confirm {}.into(),
            submit(vec![execute(session, 1)]).into(),
            watch(all(), Start::Current, 0).into(),
            StepGet { writes: step(1, true, 0, Vec::new()), keys: vec![(item, key)] }.into(),
            StepPage { writes: step(2, true, 0, Vec::new()), plan: all() }.into(),
        ];
        for request in requests {
            // No answer has any content.
            let told = peer.ask_encoded::<()>(encoded(request.clone())).await;
            assert!(matches!(told, Err(ServerError::Elsewhere { .. })), "{request:?}: {told:?}");
        }
        assert_eq!(node.state_hash().await.unwrap(), before);
        cluster.shutdown().await.unwrap();
    });
}

/// The position at which a client continues must not contain the key of a record that it may not read.
#[test]
fn no_answer_contains_the_key_of_a_hidden_record() {
    simulated(async || {
        let rules = ClientRules::<Item, ()>::new(|_| Some(())).allow_reads(|(), item: &Item| item.id.is_multiple_of(4));
        let cluster = Cluster::<Item>::start(1).client_rules(rules).await.unwrap();
        let long = |id| Item { id, name: "n".repeat(3_000) };
        cluster.node(0).put_records((0..2_000).map(long)).await.unwrap();
        let peer = Peer::join(&cluster, Some(Role::Client)).await;
        let schema = Catalog::of::<Item>().unwrap().summary();
        let hello = |cluster| Hello {
            cluster,
            schema: schema.clone(),
            token: String::new(),
            has_stored_key: false,
            earlier_user: None,
        };
        let Err(ServerError::OtherCluster { cluster: id }) = peer.ask(hello(crate::network::ClusterId([9; 16]))).await
        else {
            panic!("it is another cluster")
        };
        peer.ask(hello(id)).await.unwrap();
        let is_readable = |key: &[u8]| key.last().unwrap().is_multiple_of(4);

        let first = Part { rows: Vec::new(), next: None };
        let (mut pages, mut in_transaction) = (vec![first.clone()], vec![first]);
        for (paged, pages) in [&mut pages, &mut in_transaction].into_iter().enumerate() {
            while pages.len() == 1 || pages.last().unwrap().next.is_some() {
                let plan = Plan { after: pages.last().unwrap().next.clone(), ..all() };
                pages.push(if paged == 0 {
                    peer.page(plan).await.unwrap()
                } else {
                    let new = pages.len() == 1;
                    peer.ask(StepPage { writes: step(1, new, 0, Vec::new()), plan }).await.unwrap().result.found
                });
            }
            assert!(pages.len() > 2 && pages.iter().map(|page| page.rows.len()).sum::<usize>() == 500);
            let mut positions = pages.iter().filter_map(|page| page.next.as_ref());
            assert!(positions.all(|next| matches!(next, After::Key(key) if is_readable(key))));
        }

        for of_all_records in [Read::from(History { key: None, before: None, limit: 10 }), HistoryStart {}.into()] {
            let told = peer.ask(read(all(), of_all_records)).await;
            assert!(matches!(told, Err(ServerError::NotAuthorized { .. })), "{told:?}");
        }

        let (mut start, mut changes) = (Start::Current, 0);
        while changes < 500 {
            let watched = peer.ask(watch(all(), start, 0)).await.unwrap();
            changes += watched.events.len();
            assert!(watched.events.iter().all(|change| is_readable(&change.key)));
            if let Start::Rest { last: Some((_, key)), .. } = &watched.next {
                assert!(is_readable(key));
            }
            start = watched.next;
        }
        cluster.shutdown().await.unwrap();
    });
}

#[test]
fn leases_are_limited_and_private_to_their_client() {
    simulated(async || {
        let cluster = Cluster::<Item>::start(1).await.unwrap();
        cluster.node(0).put_records((0..100).map(item)).await.unwrap();
        let (greedy, other) =
            (Peer::join(&cluster, Some(Role::Client)).await, Peer::join(&cluster, Some(Role::Client)).await);
        let get = |writes| StepGet { writes, keys: vec![(RecordId::named("item"), Bytes::from_static(&[0; 8]))] };
        let mut begun = 0;
        for id in 0..10_000 {
            match greedy.ask(get(step(id, true, 0, Vec::new()))).await {
                Ok(_) => begun += 1,
                Err(ServerError::Overloaded { limit }) => assert_eq!(limit, LEASES_MAX as u64),
                Err(error) => panic!("{error:?}"),
            }
        }
        // More than the limit, since some leases have expired in the meantime.
        assert!(begun >= LEASES_MAX, "{begun}");
        let unknown = other.ask(get(step(0, false, 0, Vec::new()))).await;
        assert_eq!(unknown, Err(ServerError::NoLease), "the lease of another client");
        assert!(other.ask(get(step(0, true, 0, Vec::new()))).await.is_ok(), "there is room");
        let missing = other.ask(get(step(0, false, 7, Vec::new()))).await;
        assert!(matches!(missing, Err(ServerError::Malformed { .. })), "{missing:?}");
        let moment = Execute { source: Source::Leased(LeaseRef { id: 0, new: false }), ..read(all(), Values {}) };
        assert!(
            matches!(other.ask(moment).await, Err(ServerError::Malformed { .. })),
            "the lease belongs to a transaction"
        );
        other.ask(Release { leases: (0..10_000).collect() }).await.unwrap();
        let released = other.ask(get(step(0, false, 0, Vec::new()))).await;
        assert_eq!(released, Err(ServerError::NoLease));
        assert_works_after(&cluster, 1_000, "10,000 transactions begun").await;
        cluster.shutdown().await.unwrap();
    });
}

#[test]
fn a_transaction_too_large_for_an_entry_is_refused() {
    simulated(async || {
        let cluster = Cluster::<Item>::start(1).await.unwrap();
        let peer = Peer::join(&cluster, Some(Role::Client)).await;
        let key = |n: u32| {
            let mut key = vec![0; 100_000];
            key[..4].copy_from_slice(&n.to_be_bytes());
            vec![(RecordId::named("item"), key.into())]
        };
        let mut refused = None;
        for n in 0..100 {
            if let Err(error) = peer.ask(StepGet { writes: step(1, n == 0, 0, Vec::new()), keys: key(n) }).await {
                refused = Some((n, error));
                break;
            }
        }
        let Some((n, ServerError::TransactionTooLarge { .. })) = refused else { panic!("{refused:?}") };
        assert!(n > 5, "{n}");
        // A step that arrives twice is executed once.
        let insert = vec![Write::Insert { record: RecordId::named("item"), value: value(1) }];
        for new in [true, false, false] {
            let told = peer.ask(Conclude { writes: step(2, new, 0, insert.clone()) }).await;
            match told {
                Ok(StepResult { refusals, .. }) => assert_eq!((refusals, new), (vec![None], true)),
                Err(error) => assert_eq!((error, new), (ServerError::NoLease, false)),
            }
        }
        for new in [true, false] {
            let told = peer.ask(StepPage { writes: step(3, new, 0, insert.clone()), plan: all() }).await;
            let StepResult { refusals, result, .. } = told.unwrap();
            assert_eq!((refusals, result.found.rows), (vec![None], vec![value(1)]), "new: {new}");
        }
        cluster.shutdown().await.unwrap();
    });
}

#[test]
fn only_commands_that_a_client_may_send_are_accepted() {
    simulated(async || {
        let cluster = Cluster::<Item>::start(3).await.unwrap();
        let (writer, reader) =
            (Peer::join(&cluster, Some(Role::Client)).await, Peer::join(&cluster, Some(Role::Reader)).await);
        let open = Command::Open { nonce: [7; 16] }.encode().as_bytes().clone();
        let opened = writer.ask(submit(vec![open.clone()])).await.unwrap();
        let [CommandStatus::Opened(session)] = opened.settled[..] else { panic!("{opened:?}") };
        let forbidden = reader.ask(submit(vec![execute(session, 1)])).await;
        assert!(matches!(forbidden, Err(ServerError::NotAuthorized { .. })), "{forbidden:?}");
        let close = Command::Close { session }.encode().as_bytes().clone();
        let oversized = Write::Put { record: RecordId::named("item"), value: vec![0; 2 << 20].into() };
        let oversized = Command::Execute { session, number: 1, floor: 0, action: oversized.into() }.encode();
        // Only members may say what has expired and which version is written.
        let said = |action| Command::Execute { session, number: 1, floor: 0, action }.encode().as_bytes().clone();
        let late = said(Action::Expire { now_ms: u64::MAX });
        let upgrade = said(Action::Upgrade(RecordId::named("item")));
        let upgrade_late = said(Action::UpgradeAt { record: RecordId::named("item"), now_ms: u64::MAX });
        let malformed = Bytes::from_static(b"\xff");
        for bytes in [close, late, upgrade, upgrade_late, malformed, Bytes::new(), oversized.as_bytes().clone()] {
            // The valid command in the same request is not accepted either.
            let refused = writer.ask(submit(vec![execute(session, 1), bytes])).await;
            assert!(matches!(refused, Err(ServerError::Malformed { .. })), "{refused:?}");
        }
        let too_many = submit(vec![open; COMMANDS_IN_PROGRESS_MAX + 1]);
        assert_eq!(
            writer.ask(too_many).await,
            Err(ServerError::Overloaded { limit: COMMANDS_IN_PROGRESS_MAX as u64 }),
            "of {COMMANDS_MAX} in an entry"
        );
        // Copies of a command are applied once, and each copy gets the outcome.
        let done = writer.ask(submit(vec![execute(session, 1); 50])).await.unwrap();
        let first = done.settled[0].clone();
        assert!(
            matches!(first, CommandStatus::Done(Ok(_))) && done.settled.iter().all(|settled| *settled == first),
            "{done:?}"
        );
        let none = SessionId { round: 1 << 40, position: 0 };
        let gone = writer.ask(submit(vec![execute(none, 1)])).await.unwrap();
        assert_eq!(gone.settled, [CommandStatus::SessionGone]);
        let confirmed = reader.ask(Confirm {}).await.unwrap();
        assert!(confirmed >= gone.applied);
        assert_works_after(&cluster, 1_000, "commands that are not a client's").await;
        cluster.shutdown().await.unwrap();
    });
}

/// A client has a limited number of waiting requests, and the others are served in parallel.
#[test]
fn a_client_with_too_many_requests_does_not_delay_others() {
    simulated(async || {
        let cluster = Cluster::<Item>::start(1).await.unwrap();
        let peer = Peer::join(&cluster, Some(Role::Reader)).await;
        let now: Watched = peer.ask(watch(all(), Start::Now, 0)).await.unwrap();
        let watch = watch(all(), now.next, u32::MAX);
        let watch = encoded(watch);
        let mut waiting: Vec<_> = (0..REQUESTS_MAX).map(|_| Box::pin(peer.send(watch.clone()))).collect();
        // The refusal shows that all requests before it have arrived.
        assert!(peer.is_refused(watch.clone()).await);
        assert_works_after(&cluster, 1, "a client that waits").await;
        // All waiting requests get the change.
        for waiting in &mut waiting {
            let answer = waiting.await.expect("a client is answered");
            let watched: Result<Watched, ServerError> = decode_answer(&answer).unwrap();
            assert_eq!(watched.unwrap().events.len(), 1);
        }
        cluster.shutdown().await.unwrap();
    });
}

/// Otherwise the start of a watch that rarely matches would fall out of the changes that are kept.
#[test]
fn a_watch_advances_even_if_nothing_matches() {
    simulated(async || {
        let cluster = Cluster::<Item>::start(1).await.unwrap();
        let peer = Peer::join(&cluster, Some(Role::Reader)).await;
        let plan = Plan { lower: Bound::Included(vec![0xff; 8]), ..all() };
        let rare = |start, wait_ms| watch(plan.clone(), start, wait_ms);
        let begun: Watched = peer.ask(rare(Start::Now, 0)).await.unwrap();
        let round = cluster.node(0).put_records((0..100).map(item)).await.unwrap().round().unwrap();
        let mut next = begun.next;
        let mut asked = 0;
        while !matches!(next, Start::At(place) if place.round > round) {
            asked += 1;
            assert!(asked < 50, "it stays at {next:?}");
            let watched: Watched = peer.ask(rare(next, 100)).await.unwrap();
            assert_eq!((watched.events.len(), watched.lagged), (0, None));
            next = watched.next;
        }
        // Another watcher continues where the previous one ended, and repeats nothing.
        let all = |start| watch(all(), start, 0);
        let (mut told, mut next) = (0, Start::Current);
        while told < 100 {
            let watched: Watched = peer.ask(all(next)).await.unwrap();
            told += watched.events.len();
            next = match &watched.events[..] {
                // Take one record per request, as if the answer had held no more.
                [first, ..] if told < 100 => {
                    told -= watched.events.len() - 1;
                    Start::Rest { base: first.place.round, last: Some((Vec::new(), first.key.clone())) }
                }
                _ => watched.next,
            };
        }
        assert_eq!(told, 100);
        let over: Watched = peer.ask(all(next)).await.unwrap();
        assert_eq!(over.events, []);
        cluster.shutdown().await.unwrap();
    });
}
