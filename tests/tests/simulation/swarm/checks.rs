//! Checks the state of the cluster after all faults are repaired.

use std::collections::{BTreeMap, BTreeSet};

use netabase::testing::Cluster;
use netabase::testing::linearize;
use netabase::{Change, Error, Netabase, Receipt, Record as _, Tx};
use netabase_tests::DEADLINE;
use tokio::time::Instant;

use super::load::{Cell, Done, SwarmSchema, Tally, Tick, TickResult};

/// The key of the last record of the test.
const MARKER: u64 = u64::MAX;

/// Checks the cluster against the results that its clients received.
pub(super) async fn check(cluster: &Cluster<SwarmSchema>, founders: usize, done: &Done) -> netabase::Result<()> {
    if let Err(violation) = linearize::check(&done.calls) {
        panic!("{violation}");
    }
    let leader = cluster.leader().await?;
    let marked = write_marker(&cluster.node(leader)).await?;
    cluster.converged().await?;
    cluster.agreed()?;
    cluster.verified()?;
    for node in (founders..cluster.len()).filter(|node| cluster.is_running(*node)) {
        let again = cluster.present_again(node).await;
        assert!(matches!(again, Err(Error::InvalidInvite { .. })), "an invite was accepted twice: {again:?}");
    }
    for node in (0..cluster.len()).filter(|node| cluster.is_running(*node)) {
        let db = cluster.node(node);
        check_ticks(&db, done).await?;
        check_watch(&db, marked.round()).await?;
        assert_eq!(db.status().await?.paxos_restarts, 0, "node {node} restarted its Paxos instance");
    }
    Ok(())
}

/// Writes the last record. Retries during a change of the leader.
async fn write_marker(db: &Netabase<SwarmSchema>) -> netabase::Result<Receipt> {
    let deadline = Instant::now() + DEADLINE;
    loop {
        match db.put_record(Cell { key: MARKER, value: 0 }).await {
            Err(Error::NoQuorum | Error::Timeout) if Instant::now() < deadline => {}
            marked => return marked,
        }
    }
}

/// Checks that all acknowledged ticks exist, that no refused one does, and that each was counted once.
async fn check_ticks(db: &Netabase<SwarmSchema>, done: &Done) -> netabase::Result<()> {
    // A tick with an unknown outcome may still arrive, so both queries must see one state.
    let read_both = async |tx: Tx<SwarmSchema>| Ok((tx.query(Tick::all()).await?, tx.query(Tally::all()).await?));
    let (_, (all_ticks, tallies)) = db.transaction(read_both).await?;

    let ticks: BTreeSet<u64> = all_ticks.iter().map(|tick| tick.id).collect();
    for (id, result) in &done.ticks {
        match result {
            TickResult::Done => assert!(ticks.contains(id), "tick {id} was acknowledged and is lost"),
            TickResult::Refused => assert!(!ticks.contains(id), "tick {id} was refused but exists"),
            TickResult::Unknown => {}
        }
    }
    let mut counts: BTreeMap<u64, u64> = BTreeMap::new();
    for tick in all_ticks {
        *counts.entry(tick.tally).or_default() += 1;
    }
    for tally in tallies {
        let ticks = counts.remove(&tally.id).unwrap_or_default();
        assert_eq!(tally.count, ticks, "tally {} counted {} of {ticks} ticks", tally.id, tally.count);
    }
    assert!(counts.is_empty(), "ticks without a tally: {counts:?}");
    Ok(())
}

/// Checks that each change of a cell replaces the value that the last change left, and that the changes lead to the current
/// cells. That need not happen in the round `marked`: a write with an unknown outcome may follow, if a frozen node still had it.
async fn check_watch(db: &Netabase<SwarmSchema>, marked: Option<u64>) -> netabase::Result<()> {
    let mut changes = db.watch(Cell::all()).from_round(1).await?;
    let mut state: BTreeMap<u64, u64> = BTreeMap::new();
    let mut last = None;
    let mut is_marked = false;
    loop {
        let Ok(change) = tokio::time::timeout(DEADLINE, changes.next()).await else {
            panic!("the changes end at {state:?}, but the cells are {:?}", cells(db).await?);
        };
        let change = change.ok_or(Error::ShutDown)??;
        let (cursor, key) = (change.cursor(), change.key().0);
        assert!(last < Some(cursor), "changes out of order at {cursor}");
        last = Some(cursor);
        let (before, previous) = match change {
            Change::Put { record, previous, .. } => (state.insert(key, record.value), previous),
            Change::Remove { previous, .. } => (state.remove(&key), previous),
        };
        assert_eq!(before, previous.map(|cell| cell.value), "a change is missing before {cursor}");

        is_marked |= key == MARKER && Some(cursor.round()) >= marked;
        if is_marked && state == cells(db).await? {
            return Ok(());
        }
    }
}

async fn cells(db: &Netabase<SwarmSchema>) -> netabase::Result<BTreeMap<u64, u64>> {
    Ok(db.query(Cell::all()).await?.into_iter().map(|cell| (cell.key, cell.value)).collect())
}
