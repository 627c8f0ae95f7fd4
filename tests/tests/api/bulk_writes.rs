//! The records of `put_records` and of an import share commands, but each has the outcome of a write of its own.

use netabase::prelude::*;
use netabase::testing::Cluster;
use netabase::{Error, Result};
use netabase_tests::{HandleKind, test_in_simulation};
use prometheus_client::registry::Registry;
use serde::{Deserialize, Serialize};

use crate::monitoring::{scrape, value};

test_in_simulation!(
    node and client:
    a_refused_record_is_named_and_spares_its_neighbours,
    an_import_counts_only_new_records,
    equal_keys_are_stored_in_their_order
);

test_in_simulation!(records_share_commands);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Seat {
    #[netabase(key)]
    id: u64,
    #[netabase(unique)]
    ticket: u64,
}

fn seat(id: u64) -> Seat {
    Seat { id, ticket: id }
}

async fn a_refused_record_is_named_and_spares_its_neighbours(handle_kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Seat>::start(3).await?;
    let db = handle_kind.of(&cluster).await?;
    db.put_record(Seat { id: 1_000, ticket: 70 }).await?;

    let error = db.put_records((0..100).map(seat)).await.expect_err("the ticket 70 is taken");
    let Error::Batch { applied, index, unknown, source } = error else { panic!("{error:?}") };
    assert_eq!((index, unknown), (70, 0));
    assert!(matches!(*source, Error::UniqueViolation { .. }), "{source:?}");

    let stored = db.query(Seat::range(..100)).await?;
    assert_eq!(stored.len() as u64, applied);
    assert_eq!(stored[..70], Vec::from_iter((0..70).map(seat)));
    assert!(!stored.contains(&seat(70)));
    cluster.shutdown().await
}

async fn an_import_counts_only_new_records(handle_kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Seat>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    let taken = [3, 64, 65, 199].map(|id| Seat { id, ticket: id + 1_000 });
    db.put_records(taken.clone()).await?;

    assert_eq!(db.import_records((0..300).map(seat)).await?, 296);
    assert_eq!(db.count(Seat::all()).await?, 300);
    assert_eq!(db.query(Seat::by_ticket(1_000..)).await?, taken);
    cluster.shutdown().await
}

async fn equal_keys_are_stored_in_their_order(handle_kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Seat>::start(3).await?;
    let db = handle_kind.of(&cluster).await?;
    cluster.reorder_messages(300);

    db.put_records((0..500).map(|ticket| Seat { id: ticket % 90, ticket })).await?;
    let tickets = Vec::from_iter(db.query(Seat::by_ticket(..)).await?.iter().map(|seat| seat.ticket));
    assert_eq!(tickets, Vec::from_iter(410..500));
    cluster.shutdown().await
}

async fn records_share_commands() -> Result<()> {
    let cluster = Cluster::<Seat>::start(1).await?;
    let db = cluster.node(0);
    let mut registry = Registry::default();
    db.metrics(&mut registry)?;
    db.put_records((0..640).map(seat)).await?;

    let count = value(&scrape(&registry), "write_seconds_count");
    assert!((10..=40).contains(&count), "{count} commands");
    assert_eq!(db.count(Seat::all()).await?, 640);
    cluster.shutdown().await
}
