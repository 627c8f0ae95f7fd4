//! Tests of expiring records through handles: on nodes and clients whose clocks are wrong.

#![expect(clippy::disallowed_methods, reason = "these tests set times relative to the clock")]

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use super::Tx;
use super::transaction::Run;
use crate::clock::{skew_clock, skew_thread_clock};
use crate::command::Write;
use crate::error::{Error, Result};
use crate::schema::{Record as _, RecordId};
use crate::sync::lock;
use crate::testing::isolated::{isolated, isolated_simulation};
use crate::testing::{Cluster, Unsynced};
use crate::{Change, Netabase};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
#[netabase(crate = "crate", ttl = "until")]
struct Login {
    #[netabase(key)]
    id: u64,
    #[netabase(unique)]
    token: String,
    until: Option<SystemTime>,
}

const DAY_S: i64 = 86_400;

fn login(id: u64, lasts: impl Into<Option<Duration>>) -> Login {
    let until = lasts.into().map(|lasts| SystemTime::now() + lasts);
    Login { id, token: format!("token {id}"), until }
}

fn hour() -> Duration {
    Duration::from_secs(3_600)
}

async fn three_nodes() -> Cluster<Login> {
    Cluster::start(3).await.expect("the node starts")
}

/// Returns the ids of the records that a handle reads. Checks that all kinds of reads agree.
async fn visible_ids(db: &Netabase<Login>) -> Result<Vec<u64>> {
    let found: Vec<u64> = db.query(Login::all()).await?.into_iter().map(|login| login.id).collect();
    let got = db.get_records::<Login>(0..10_u64).await?.into_iter().flatten().map(|login| login.id);
    assert_eq!(got.collect::<Vec<_>>(), found);
    let mut one_by_one = Vec::new();
    for id in 0..10_u64 {
        one_by_one.extend(db.get_record::<Login>(id).await?.map(|login| login.id));
    }
    assert_eq!(one_by_one, found);
    let mut streamed = Vec::new();
    let mut logins = db.stream(Login::all());
    while let Some(login) = logins.next().await {
        streamed.push(login?.id);
    }
    assert_eq!(streamed, found);
    let by_token: Vec<Login> = db.query(Login::by_token(..)).await?;
    assert_eq!(by_token.len(), found.len());
    assert_eq!(db.count(Login::all()).await?, found.len() as u64);
    assert_eq!(db.count(Login::by_token(..)).await?, found.len() as u64);
    assert_eq!(seen_by_closure(db).await?.len(), found.len());
    Ok(found)
}

/// Returns the records that a run of a transaction reads. Unlike its result, that needs no majority.
async fn seen_by_closure(db: &Netabase<Login>) -> Result<Vec<Login>> {
    let run = Run::begin(&db.origin, &Arc::default()).await?;
    let seen = Tx::<Login>::of(Arc::clone(&run)).query(Login::all()).await;
    run.snapshot.abandon();
    seen
}

#[tokio::test]
async fn expired_records_are_removed_on_all_nodes_despite_a_slow_clock() {
    let cluster = three_nodes().await;
    let leader = cluster.leader().await.unwrap();
    let follower = cluster.node((leader + 1) % 3);
    let mut changes = follower.watch(Login::all()).await.unwrap();
    follower.put_record(login(2, None)).await.unwrap();
    follower.put_record(login(3, hour())).await.unwrap();
    follower.put_record(login(1, Duration::from_millis(50))).await.unwrap();
    // Only the clock of this thread, which the handle uses. The voters have their own threads.
    skew_thread_clock(-DAY_S);
    let mut put = 0;
    let removed = loop {
        match changes.next().await.expect("the node runs").unwrap() {
            Change::Put { .. } => put += 1,
            Change::Remove { key, previous, .. } => break (key, previous),
        }
    };
    assert_eq!((put, removed.0.0, removed.1.map(|login| login.token)), (3, 1, Some("token 1".to_owned())));
    assert_eq!(visible_ids(&follower).await.unwrap(), [2, 3]);
    assert!(follower.insert_record(login(1, hour())).await.is_ok());
    skew_thread_clock(0);
    cluster.converged().await.unwrap();
    for place in 0..3 {
        assert_eq!(visible_ids(&cluster.node(place)).await.unwrap(), [1, 2, 3]);
    }
    cluster.shutdown().await.unwrap();
}

/// Regression test: such a handle removed the records for all nodes, by inserting their keys or unique values.
#[tokio::test]
async fn a_fast_clock_hides_records_from_its_own_handle_only() {
    let cluster = three_nodes().await;
    let leader = cluster.leader().await.unwrap();
    let (db, follower) = (cluster.node(leader), cluster.node((leader + 1) % 3));
    for id in 0..6 {
        follower.put_record(login(id, (id != 5).then(hour))).await.unwrap();
    }
    skew_thread_clock(DAY_S);
    assert_eq!(visible_ids(&follower).await.unwrap(), [5]);
    assert_eq!(current_ids(&follower).await.unwrap(), [5]);
    assert!(follower.update_record::<Login>(0_u64, |login| login.until = None).await.unwrap().is_none());
    // These writes wait for the removal of the hidden records. It never happens, because all other clocks are behind.
    let lasting = |id: u64| Login { until: None, ..login(id, None) };
    let named = follower.request_id(*b"once and no more");
    let refused = tokio::join!(
        follower.insert_record(lasting(0)),
        follower.put_record(Login { token: "token 1".into(), ..lasting(6) }),
        follower.put_records([Login { token: "token 2".into(), ..lasting(7) }]),
        follower.transaction(async |tx| tx.insert_record(lasting(3))),
        named.insert_record(lasting(4)),
    );
    assert!(matches!(refused.0, Err(Error::AlreadyExists { .. })), "{:?}", refused.0);
    assert!(matches!(refused.1, Err(Error::UniqueViolation { .. })), "{:?}", refused.1);
    assert!(matches!(refused.2, Err(Error::Batch { .. })), "{:?}", refused.2);
    assert!(matches!(refused.3, Err(Error::AlreadyExists { .. })), "{:?}", refused.3);
    assert!(matches!(refused.4, Err(Error::AlreadyExists { .. })), "{:?}", refused.4);
    // A put with the same key replaces the hidden record.
    assert!(follower.put_record(lasting(4)).await.unwrap().existed());
    assert_eq!(visible_ids(&follower).await.unwrap(), [4, 5]);
    skew_thread_clock(0);
    cluster.converged().await.unwrap();
    assert_eq!(visible_ids(&db).await.unwrap(), [0, 1, 2, 3, 4, 5]);
    cluster.shutdown().await.unwrap();
}

/// The writes arrive after the expiry, and before the leader has removed the records.
#[test]
fn a_write_waits_for_the_removal_of_expired_records() {
    isolated(async || {
        let cluster = three_nodes().await;
        let db = cluster.node((cluster.leader().await.unwrap() + 1) % 3);
        let client = cluster.client().await.unwrap();
        for id in 0..5 {
            db.put_record(login(id, hour())).await.unwrap();
        }
        // The client may use a node that lags by a round.
        cluster.converged().await.unwrap();
        assert_eq!(visible_ids(&client).await.unwrap(), [0, 1, 2, 3, 4]);
        let thief = |id: u64| Login { token: format!("token {id}"), ..login(id + 4, None) };
        // Now the records have expired on all nodes, but are not removed yet.
        skew_clock(DAY_S);
        let (inserted, put, in_one, by_client, by_client_in_one) = tokio::join!(
            db.insert_record(login(0, None)),
            db.put_record(thief(1)),
            db.transaction(async |tx| tx.insert_record(login(4, None))),
            client.insert_record(login(2, None)),
            client.transaction(async |tx| tx.insert_record(thief(3))),
        );
        assert!(!inserted.unwrap().existed() && !put.unwrap().existed() && !by_client.unwrap().existed());
        assert!(in_one.unwrap().0.round().is_some() && by_client_in_one.unwrap().0.round().is_some());
        let found = db.linearizable().query(Login::all()).await.unwrap();
        let found: Vec<u64> = found.into_iter().map(|login| login.id).collect();
        assert_eq!(found, [0, 2, 4, 5, 7]);
        skew_clock(0);
        cluster.shutdown().await.unwrap();
    });
}

/// Returns the ids of the records with which a watch starts.
async fn current_ids(db: &Netabase<Login>) -> Result<Vec<u64>> {
    let mut changes = db.watch(Login::all()).with_current().await?;
    let mut visible_ids = Vec::new();
    // Stop after the last record.
    while visible_ids.last() != Some(&5) {
        let change = changes.next().await.expect("the node runs")?;
        visible_ids.push(change.key().0);
    }
    Ok(visible_ids)
}

/// Without a leader, nothing is removed. The member still hides expired records from the client.
#[test]
fn clients_do_not_read_expired_records_without_a_leader() {
    isolated(async || {
        let mut cluster = three_nodes().await;
        let db = cluster.node(0);
        for id in 0..4 {
            db.put_record(login(id, (id % 2 == 0).then(hour))).await.unwrap();
        }
        let client = cluster.client().await.unwrap();
        assert_eq!(visible_ids(&client).await.unwrap(), [0, 1, 2, 3]);
        cluster.converged().await.unwrap();
        cluster.crash_leaving(1, Unsynced::Kept).await;
        cluster.crash_leaving(2, Unsynced::Kept).await;
        skew_clock(DAY_S);
        assert_eq!(visible_ids(&client.stale()).await.unwrap(), [1, 3]);
        assert_eq!(visible_ids(&db.stale()).await.unwrap(), [1, 3]);
        drop(db);
        // A write waits if an expired record prevents it, but not if a visible one does. Neither write is sent.
        for (id, again) in [(0, true), (1, false)] {
            let (value, earlier_runs) = (login(id, None).__encode().unwrap().into(), Arc::default());
            let insert = Write::Insert { record: RecordId::named("login"), value };
            let run = Run::begin(&client.origin, &earlier_runs).await.unwrap();
            let tx = Tx::<Login>::of(Arc::clone(&run));
            run.write(insert).unwrap();
            assert!(matches!(tx.get_record::<Login>(id).await, Err(Error::Conflict)), "the closure must run again");
            assert!(run.snapshot.end(true, false).await.unwrap().again);
            assert_eq!(lock(&earlier_runs).refusals.take_awaits_expiry_removal(), again, "login {id}");
        }
        cluster.restart(1).await.unwrap();
        cluster.restart(2).await.unwrap();
        // With a leader, the expired records are removed.
        client.insert_record(login(0, None)).await.unwrap();
        assert_eq!(client.linearizable().count(Login::all()).await.unwrap(), 3);
        cluster.shutdown().await.unwrap();
    });
}

/// A page ends after 4,096 hidden records, even if it is empty. On real time, a busy machine misses heartbeats during this load.
#[test]
fn records_after_thousands_of_expired_ones_are_found() {
    isolated_simulation(async || {
        let mut cluster = three_nodes().await;
        let db = cluster.node(0);
        let until = Some(crate::clock::now() + hour());
        db.put_records((0..11_000).map(move |id| Login { until, ..login(id, None) })).await.unwrap();
        db.put_record(login(11_000, None)).await.unwrap();
        let client = cluster.client().await.unwrap();
        assert_eq!(client.count(Login::all()).await.unwrap(), 11_001);
        cluster.converged().await.unwrap();
        cluster.crash_leaving(1, Unsynced::Kept).await;
        cluster.crash_leaving(2, Unsynced::Kept).await;
        skew_clock(DAY_S);
        for db in [db.stale(), client.stale()] {
            let ids = |logins: Vec<Login>| logins.into_iter().map(|login| login.id).collect::<Vec<_>>();
            assert_eq!(ids(db.query(Login::all().limit(1)).await.unwrap()), [11_000]);
            assert_eq!(ids(db.query(Login::by_token(..)).await.unwrap()), [11_000]);
            assert_eq!(ids(seen_by_closure(&db).await.unwrap()), [11_000]);
            let mut logins = db.stream(Login::by_token(..).reverse());
            assert_eq!(logins.next().await.unwrap().unwrap().id, 11_000);
            assert!(logins.next().await.is_none());
            let mut logins = db.stream(Login::all());
            assert_eq!(logins.next().await.unwrap().unwrap().id, 11_000);
            let mut changes = db.watch(Login::all()).with_current().await.unwrap();
            assert_eq!(changes.next().await.unwrap().unwrap().key().0, 11_000);
        }
        skew_clock(0);
        drop((db, client));
        cluster.shutdown().await.unwrap();
    });
}
