//! The clients of the test, and the results that they received.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, RwLock};
use std::time::Duration;

use futures::future::BoxFuture;
use netabase::testing::linearize::{Call, Op, Outcome, Registers};
use netabase::testing::{Cluster, Random, spawn};
use netabase::{Error, Netabase, NetabaseSchema, Tx};
use netabase_tests::DEADLINE;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

const CLIENTS: usize = 7;
/// The longest pause between two calls of a client.
const PAUSE_MS_MAX: u64 = 20;
const KEYS: u64 = 3;
const TALLIES: u64 = 3;
const EMAILS: u64 = 6;
/// The number of calls between two faults.
const CALLS_BETWEEN: usize = 40;

/// A register.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
pub(super) struct Cell {
    #[netabase(key)]
    pub(super) key: u64,
    pub(super) value: u64,
}

/// A person with a unique e-mail address.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
pub(super) struct Person {
    #[netabase(key)]
    id: u64,
    #[netabase(unique)]
    email: String,
    #[netabase(index)]
    age: u64,
}

/// A person after an upgrade.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "person")]
pub(super) struct NextPerson {
    #[netabase(key)]
    id: u64,
    #[netabase(unique)]
    email: String,
    #[netabase(index)]
    age: u64,
    #[netabase(index, since = 2)]
    city: u64,
}

/// A counter of ticks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
pub(super) struct Tally {
    #[netabase(key)]
    pub(super) id: u64,
    pub(super) count: u64,
}

/// One tick, written in the transaction that counts it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
pub(super) struct Tick {
    #[netabase(key)]
    pub(super) id: u64,
    #[netabase(index)]
    pub(super) tally: u64,
}

#[derive(NetabaseSchema)]
pub(super) enum SwarmSchema {
    Cell(Cell),
    Person(Person),
    Tally(Tally),
    Tick(Tick),
}

#[derive(NetabaseSchema)]
pub(super) enum NextSchema {
    Cell(Cell),
    Person(NextPerson),
    Tally(Tally),
    Tick(Tick),
}

/// The result of a tick as its caller received it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TickResult {
    Done,
    Refused,
    Unknown,
}

/// The results that the clients received.
pub(super) struct Done {
    pub(super) calls: Vec<Call<Registers>>,
    pub(super) ticks: BTreeMap<u64, TickResult>,
}

/// The running clients.
pub(super) struct Load {
    shared: Arc<Shared>,
    clients: Vec<BoxFuture<'static, Option<()>>>,
}

/// The state that the clients share with the test.
struct Shared {
    /// The current handles of the running nodes.
    handles: RwLock<Vec<Netabase<SwarmSchema>>>,
    app: Netabase<SwarmSchema>,
    stop: AtomicBool,
    /// The next value. Each value and each tick id is used only once.
    values: AtomicU64,
    returned: AtomicU64,
    /// Orders the starts and the returns of all calls. Many of them have the same virtual time.
    moments: AtomicU64,
    calls: Mutex<Vec<Call<Registers>>>,
    ticks: Mutex<BTreeMap<u64, TickResult>>,
}

impl Load {
    pub(super) async fn start(cluster: &Cluster<SwarmSchema>, random: &mut Random) -> netabase::Result<Self> {
        let shared = Arc::new(Shared {
            handles: RwLock::new((0..cluster.len()).map(|node| cluster.node(node)).collect()),
            app: cluster.client().await?,
            stop: AtomicBool::new(false),
            values: AtomicU64::new(0),
            returned: AtomicU64::new(0),
            moments: AtomicU64::new(0),
            calls: Mutex::default(),
            ticks: Mutex::default(),
        });
        let mut clients = Vec::<BoxFuture<'_, _>>::new();
        for number in 0..CLIENTS {
            let random = Random::new(random.next_number());
            clients.push(Box::pin(spawn(Client { number, random, shared: Arc::clone(&shared) }.run())));
        }
        Ok(Load { shared, clients })
    }

    /// Waits until [`CALLS_BETWEEN`] more calls have returned.
    pub(super) async fn wait_for_more_calls(&self) {
        let deadline = Instant::now() + DEADLINE;
        let made = || self.shared.returned.load(Ordering::Relaxed) as usize;
        let wanted = made() + CALLS_BETWEEN;
        while made() < wanted {
            if Instant::now() >= deadline {
                let nodes = self.shared.handles.read().expect("no holder of the lock panics").clone();
                for node in nodes {
                    println!("{:?}", node.status().await);
                }
                panic!("the cluster does not answer enough calls");
            }
            sleep(Duration::from_millis(5)).await;
        }
    }

    /// Replaces the handles after nodes were restarted.
    pub(super) fn update_handles(&self, cluster: &Cluster<SwarmSchema>) {
        let running = (0..cluster.len()).filter(|node| cluster.is_running(*node));
        let handles: Vec<_> = running.map(|node| cluster.node(node)).collect();
        if !handles.is_empty() {
            *self.shared.handles.write().expect("no holder of the lock panics") = handles;
        }
    }

    pub(super) async fn stop(self) -> Done {
        self.shared.stop.store(true, Ordering::Relaxed);
        for client in self.clients {
            client.await.expect("a client does not panic");
        }
        let _ = self.shared.app.clone().shutdown().await;
        Done {
            calls: std::mem::take(&mut *self.shared.calls.lock().expect("no holder of the lock panics")),
            ticks: std::mem::take(&mut *self.shared.ticks.lock().expect("no holder of the lock panics")),
        }
    }
}

/// Makes one call after the other, always at the same node.
struct Client {
    number: usize,
    random: Random,
    shared: Arc<Shared>,
}

impl Client {
    async fn run(mut self) {
        while !self.shared.stop.load(Ordering::Relaxed) {
            sleep(Duration::from_millis(1 + self.random.below(PAUSE_MS_MAX))).await;
            let db = self.handle();
            let value = self.shared.values.fetch_add(1, Ordering::Relaxed);
            match self.random.below(10) {
                0..6 => self.register(&db, value).await,
                6..8 => self.tick(&db, value).await,
                _ => self.person(&db).await,
            }
        }
    }

    fn handle(&self) -> Netabase<SwarmSchema> {
        if self.number + 1 == CLIENTS {
            return self.shared.app.clone();
        }
        let handles = self.shared.handles.read().expect("no holder of the lock panics");
        handles[self.number % handles.len()].clone()
    }

    fn now(&self) -> u64 {
        self.shared.moments.fetch_add(1, Ordering::SeqCst)
    }

    /// Returns after how long the next call is dropped.
    fn patience(&mut self) -> Duration {
        if self.random.happens(50) { self.random.duration(Duration::ZERO..Duration::from_millis(4)) } else { DEADLINE }
    }

    async fn register(&mut self, db: &Netabase<SwarmSchema>, value: u64) {
        let (key, other) = (self.random.below(KEYS), self.random.below(KEYS));
        let (called, patience) = (self.now(), self.patience());
        let (op, result) = match self.random.below(10) {
            0..4 => {
                let found = within(patience, db.linearizable().get_record::<Cell>(key)).await;
                (Op::Get(key), found.map(|cell| Outcome::Value(cell.map(|cell| cell.value))))
            }
            4..6 => (Op::Put(key, value), existed(within(patience, db.put_record(Cell { key, value })).await)),
            6 => (Op::Insert(key, value), existed(within(patience, db.insert_record(Cell { key, value })).await)),
            7 => (Op::Remove(key), existed(within(patience, db.remove_record::<Cell>(key)).await)),
            _ => transact(db, key, other, value).await,
        };
        let returned = match result {
            Ok(outcome) => Some((self.now(), outcome)),
            Err(Error::AlreadyExists { .. }) => Some((self.now(), Outcome::Refused)),
            Err(error) if error.may_have_happened() => None,
            // The call did not happen. If it did, the checker finds a read of its value.
            Err(_) => return,
        };
        if returned.is_some() {
            self.shared.returned.fetch_add(1, Ordering::Relaxed);
        }
        let call = Call { client: self.number, op, called, returned };
        self.shared.calls.lock().expect("no holder of the lock panics").push(call);
    }

    /// Increments a tally and writes a tick in the same transaction.
    async fn tick(&mut self, db: &Netabase<SwarmSchema>, id: u64) {
        let tally = id % TALLIES;
        let ticked = db.transaction(async |tx: Tx<SwarmSchema>| {
            let count = tx.get_record::<Tally>(tally).await?.map_or(0, |tally| tally.count);
            tx.put_record(Tally { id: tally, count: count + 1 })?;
            tx.insert_record(Tick { id, tally })
        });
        let result = match within(self.patience(), ticked).await {
            Ok(_) => TickResult::Done,
            Err(error) if error.may_have_happened() => TickResult::Unknown,
            Err(_) => TickResult::Refused,
        };
        self.shared.ticks.lock().expect("no holder of the lock panics").insert(id, result);
    }

    /// Inserts, changes or removes a person, with an address that may be in use.
    async fn person(&mut self, db: &Netabase<SwarmSchema>) {
        let (id, email, age) = (self.random.below(EMAILS), self.random.below(EMAILS), self.random.below(90));
        let person = Person { id, email: format!("{email}@example.org"), age };
        let _ = match self.random.below(4) {
            0 => db.remove_record::<Person>(id).await,
            1 => db.insert_record(person).await,
            _ => db.put_record(person).await,
        };
    }
}

/// Drops a call after this time. Its outcome is then unknown, as after a timeout.
async fn within<T>(patience: Duration, call: impl IntoFuture<Output = netabase::Result<T>>) -> netabase::Result<T> {
    timeout(patience, call).await.unwrap_or(Err(Error::Timeout))
}

fn existed(receipt: netabase::Result<netabase::Receipt>) -> netabase::Result<Outcome> {
    receipt.map(|receipt| Outcome::Existed(receipt.existed()))
}

/// Moves the value of one key to another key, and writes a new value under the first one.
async fn transact(db: &Netabase<SwarmSchema>, from: u64, to: u64, value: u64) -> (Op, netabase::Result<Outcome>) {
    // The reads and writes of the last run. The earlier runs had conflicts and did not happen.
    let last = Mutex::new((Vec::new(), Vec::new()));
    let done = db.transaction(async |tx: Tx<SwarmSchema>| {
        let mut reads = Vec::new();
        for key in [from, to] {
            reads.push((key, tx.get_record::<Cell>(key).await?.map(|cell| cell.value)));
        }
        let mut writes = Vec::new();
        if to != from {
            match reads[0].1 {
                Some(moved) => tx.put_record(Cell { key: to, value: moved })?,
                None => tx.remove_record::<Cell>(to)?,
            }
            writes.push((to, reads[0].1));
        }
        tx.put_record(Cell { key: from, value })?;
        writes.push((from, Some(value)));
        *last.lock().expect("no holder of the lock panics") = (reads, writes);
        Ok(())
    });
    let done = done.await;
    let (reads, writes) = last.into_inner().expect("no holder of the lock panics");
    (Op::Transact { reads, writes }, done.map(|_| Outcome::Committed))
}
