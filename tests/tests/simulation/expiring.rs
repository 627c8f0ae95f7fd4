//! Records expire while nodes lose power and the network is partitioned. No record is removed early or read after its
//! expiry. At the end, all expired records are removed from every node, and watchers received each removal once.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

use netabase::testing::{Cluster, Simulation, Unsynced, now, spawn};
use netabase::{Change, Changes, Error, Netabase, NetabaseSchema, Record as _, Tuning};
use netabase_tests::{Random, wait_until};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

const NODES: usize = 3;
const CALLERS: u64 = 6;
const ROUNDS: u64 = 5;
/// The id of the record that is written after all others.
const LAST_ID: u64 = u64::MAX;
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(ttl = "until_ms")]
struct Session {
    #[netabase(key)]
    id: u64,
    #[netabase(unique)]
    token: String,
    #[netabase(index)]
    caller: u64,
    until_ms: Option<u64>,
}

fn now_ms() -> u64 {
    now().duration_since(UNIX_EPOCH).map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

fn has_expired(session: &Session, at_ms: u64) -> bool {
    session.until_ms.is_some_and(|until| until <= at_ms)
}

#[test]
fn records_expire_once_and_never_early_under_faults() {
    Simulation::seeds(2).run(simulate);
}

async fn simulate(mut random: Random) -> netabase::Result<()> {
    let tuning = Tuning::default().request_timeout(Duration::from_secs(5));
    let mut cluster = Cluster::<Session>::start(NODES).tuning(tuning).await?;
    // Watch with a client, because the nodes crash.
    let client = cluster.client().await?;
    let watched = WatchedSessions::follow(client.watch(Session::all()).await?);
    let stop = Arc::new(AtomicBool::new(false));
    for round in 0..ROUNDS {
        stop.store(false, Ordering::Relaxed);
        let mut callers = Vec::new();
        for caller in 0..CALLERS {
            let node = random.index(NODES);
            let (db, random) = (cluster.node(node), Random::new(random.next_number()));
            let (watched, stop) = (watched.clone(), Arc::clone(&stop));
            callers.push(spawn(write(db, random, round * CALLERS + caller, watched, stop)));
        }
        sleep_random(&mut random, 200).await;
        inject_fault(&mut cluster, &mut random).await?;
        sleep_random(&mut random, 500).await;
        cluster.heal();
        for node in 0..NODES {
            cluster.restart(node).await?;
        }
        sleep_random(&mut random, 200).await;
        stop.store(true, Ordering::Relaxed);
        for caller in callers {
            caller.await.expect("no caller panics");
        }
    }
    // A watch that lags may hold no record with an expiry for a moment. Only this record shows that it has caught up.
    let last = Session { id: LAST_ID, token: "last".into(), caller: 0, until_ms: None };
    wait_until(async || cluster.node(0).put_record(last.clone()).await.is_ok()).await;
    let left = watched.wait_until_expired_are_removed().await;
    cluster.converged().await?;
    for node in 0..NODES {
        let found = cluster.node(node).query(Session::all()).await?;
        assert_eq!(found, left, "the records of node {node} do not match the changes");
    }
    assert!(watched.removed() > 0);
    cluster.shutdown().await
}

/// Writes, refreshes and reads sessions until `stop` is set or the node is down.
async fn write(
    db: Netabase<Session>,
    mut random: Random,
    caller: u64,
    watched: WatchedSessions,
    stop: Arc<AtomicBool>,
) {
    let mut id = caller << 32;
    while !stop.load(Ordering::Relaxed) {
        let until_ms = (!random.happens(50)).then(|| now_ms() + 20 + random.below(400));
        let session = Session { id, token: format!("token {id}"), caller, until_ms };
        watched.expect(&session);
        match db.put_record(session).await {
            Ok(_) => tokio::time::sleep(Duration::from_millis(random.below(30))).await,
            Err(Error::ShutDown | Error::Storage { .. } | Error::ConnectionLost) => break,
            Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
        }
        // Sometimes write the same id again with another expiry, before or after the record has expired.
        id += u64::from(!random.happens(300));
        let began_ms = now_ms();
        let Ok(mine) = db.query(Session::by_caller(caller)).await else { break };
        let late = mine.iter().find(|session| has_expired(session, began_ms));
        assert_eq!(late, None, "an expired record was read at {began_ms}");
    }
}

async fn inject_fault(cluster: &mut Cluster<Session>, random: &mut Random) -> netabase::Result<()> {
    let node = random.index(NODES);
    match random.below(4) {
        0 => {
            let leader = cluster.leader().await?;
            cluster.crash(leader).await;
        }
        1 => {
            let seed = random.next_number();
            cluster.crash_all(Unsynced::Torn { seed }).await;
        }
        2 => cluster.partition([&[node], &[(node + 1) % NODES, (node + 2) % NODES]]),
        _ => {
            let leader = cluster.leader().await?;
            cluster.partition([&[leader], &[(leader + 1) % NODES, (leader + 2) % NODES]]);
        }
    }
    Ok(())
}

/// Sleeps for the time between two faults, which is part of the test.
async fn sleep_random(random: &mut Random, at_most_ms: u64) {
    tokio::time::sleep(Duration::from_millis(50 + random.below(at_most_ms))).await;
}

/// The state according to the changes of the watch.
#[derive(Default)]
struct WatchState {
    records: BTreeMap<u64, Session>,
    /// The earliest expiry that was ever written for each record.
    earliest_expiries: BTreeMap<u64, u64>,
    removed: usize,
    error: Option<String>,
}

impl WatchState {
    fn take(&mut self, change: Change<Session>) -> Result<(), String> {
        let (at_ms, shown) = (now_ms(), format!("{change:?}"));
        let (id, previous, next) = match change {
            Change::Put { record, previous, .. } => (record.id, previous, Some(record)),
            Change::Remove { key, previous, .. } => (key.0, previous, None),
        };
        let known = self.records.remove(&id);
        if known != previous {
            return Err(format!("{shown} follows {known:?}"));
        }
        match next {
            // The test removes nothing, so only expired records may be removed. A write with a later expiry may have
            // failed or still be on its way, so compare with the earliest one.
            None if self.earliest_expiries.get(&id).is_none_or(|end| *end > at_ms) => {
                return Err(format!("{shown} at {at_ms}"));
            }
            None => self.removed += 1,
            Some(record) => drop(self.records.insert(id, record)),
        }
        Ok(())
    }
}

#[derive(Clone, Default)]
struct WatchedSessions(Arc<Mutex<WatchState>>);

impl WatchedSessions {
    fn follow(mut changes: Changes<Session>) -> Self {
        let watched = WatchedSessions::default();
        let seen = Arc::clone(&watched.0);
        drop(spawn(async move {
            while let Some(change) = changes.next().await {
                let mut seen = seen.lock().expect("no holder of the lock panics");
                let applied = change.map_err(|error| error.to_string()).and_then(|change| seen.take(change));
                if let Err(error) = applied {
                    seen.error = Some(error);
                    return;
                }
            }
        }));
        watched
    }

    /// Stores the expiry of a session before it is written.
    fn expect(&self, session: &Session) {
        let Some(until) = session.until_ms else { return };
        let mut seen = self.0.lock().expect("no holder of the lock panics");
        seen.earliest_expiries.entry(session.id).and_modify(|end| *end = until.min(*end)).or_insert(until);
    }

    fn removed(&self) -> usize {
        self.0.lock().expect("no holder of the lock panics").removed
    }

    /// Waits until the watch has received the last record, and the removal of every record with an expiry. Returns the
    /// remaining records.
    async fn wait_until_expired_are_removed(&self) -> Vec<Session> {
        let deadline = Instant::now() + REMOVAL_TIMEOUT;
        loop {
            {
                let seen = self.0.lock().expect("no holder of the lock panics");
                assert_eq!(seen.error, None);
                let has_last = seen.records.contains_key(&LAST_ID);
                let late = seen.records.values().find(|session| session.until_ms.is_some());
                if has_last && late.is_none() {
                    return seen.records.values().cloned().collect();
                }
                assert!(Instant::now() < deadline, "last record received: {has_last}, not removed: {late:?}");
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}
