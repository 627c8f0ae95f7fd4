//! Netabase: three node processes, or one. The callers run in the process of the leader, or in a client.

use std::path::{Path, PathBuf};

use netabase::prelude::*;
use netabase::{Identity, PeerId};
use serde::{Deserialize, Serialize};

use super::{NODES, http};
use crate::Result;
use crate::load::{Store, add_sale};
use crate::order::Order;
use crate::process::{Worker, free_ports};
use crate::running::Running;
use crate::usage;
use crate::worker::Role as WorkerRole;

/// A client selects its member at random, so it may have to connect several times.
const CONNECTS_MAX: usize = 50;
/// Enough reads to see in the CPU time which member serves them.
const PROBES: u64 = 1_000;

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct Blob {
    #[netabase(key)]
    id: u64,
    value: Vec<u8>,
}

#[derive(NetabaseSchema)]
enum Records {
    Blob(Blob),
    Order(Order),
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Node {
    data_dir: PathBuf,
    listen: String,
    founders: Vec<String>,
    /// Where to store an invite for a client.
    invite: PathBuf,
    http_port: Option<u16>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Client {
    invite: PathBuf,
    /// The process and the id of each node.
    nodes: Vec<(u32, PeerId)>,
    /// Whether to connect to the leader or to a follower.
    to_leader: bool,
}

/// A cluster of one.
#[derive(Serialize, Deserialize)]
pub(crate) struct SingleNode {
    pub(crate) data_dir: PathBuf,
    pub(crate) fjall: bool,
}

#[derive(Clone)]
pub(crate) struct Handle {
    db: Netabase<Records>,
    leader: PeerId,
}

/// Starts three nodes. The callers run in the process of the leader.
pub(crate) async fn start(directory: &Path) -> Result<Running> {
    let (mut running, _) = start_nodes(directory, NODES, false).await?;
    running.call_at_leader().await?;
    Ok(running)
}

/// Starts a cluster of one. The callers run in its process.
pub(crate) async fn start_alone(directory: &Path) -> Result<Running> {
    let role = WorkerRole::NetabaseSingleNode(SingleNode { data_dir: directory.to_owned(), fjall: false });
    Running::new(Vec::new(), vec![Worker::start(&role)?]).await
}

/// Starts that many nodes, and a client for the callers.
pub(crate) async fn start_with_client(directory: &Path, node_count: usize, to_leader: bool) -> Result<Running> {
    let (running, started) = start_nodes(directory, node_count, false).await?;
    let nodes = running.workers.iter().zip(started).map(|(worker, (id, _))| (worker.process.id(), id)).collect();
    let client = Client { invite: invite_file(directory, 0), nodes, to_leader };
    with_callers(running, &WorkerRole::NetabaseClient(client)).await
}

/// Starts three nodes that serve the HTTP API, and a process whose callers use that of the leader.
pub(crate) async fn start_with_http(directory: &Path) -> Result<Running> {
    let (mut running, started) = start_nodes(directory, NODES, true).await?;
    running.call_at_leader().await?;
    let (_, port) = started[running.callers];
    with_callers(running, &WorkerRole::HttpClient(http::Client { port })).await
}

async fn with_callers(Running { mut workers, servers, .. }: Running, role: &WorkerRole) -> Result<Running> {
    let mut callers = Worker::start(role)?;
    callers.wait_until_started().await?;
    workers.push(callers);
    Ok(Running { servers, callers: workers.len() - 1, workers })
}

/// Also returns the id of each node, and its port for HTTP.
async fn start_nodes(directory: &Path, node_count: usize, serves_http: bool) -> Result<(Running, Vec<(PeerId, u16)>)> {
    let (mut nodes, mut started) = (Vec::new(), Vec::new());
    for (index, ports) in free_ports(2 * node_count)?.chunks(2).enumerate() {
        let data_dir = directory.join(index.to_string());
        std::fs::create_dir_all(&data_dir)?;
        started.push((Identity::load_or_create(&data_dir)?.peer_id(), ports[1]));
        let (listen, invite) = (format!("/ip4/127.0.0.1/tcp/{}", ports[0]), invite_file(directory, index));
        nodes.push(Node { data_dir, listen, founders: Vec::new(), invite, http_port: serves_http.then_some(ports[1]) });
    }
    let founders: Vec<String> =
        nodes.iter().zip(&started).map(|(node, (id, _))| format!("{}/p2p/{id}", node.listen)).collect();
    let start = |node| Worker::start(&WorkerRole::NetabaseNode(Node { founders: founders.clone(), ..node }));
    let workers = nodes.into_iter().map(start).collect::<Result<_>>()?;
    Ok((Running::new(Vec::new(), workers).await?, started))
}

fn invite_file(directory: &Path, node: usize) -> PathBuf {
    directory.join(format!("{node}.invite"))
}

impl Node {
    pub(crate) async fn start(self) -> Result<Handle> {
        let db =
            Netabase::<Records>::start().data_dir(self.data_dir).listen(self.listen).founders(self.founders).await?;
        std::fs::write(self.invite, db.invite(Role::Client).await?.to_string())?;
        if let Some(port) = self.http_port {
            http::serve(&db, port).await?;
        }
        Ok(Handle { leader: db.peer_id(), db })
    }
}

impl SingleNode {
    pub(crate) async fn start(self) -> Result<Handle> {
        let engine = if self.fjall { StoreKind::Fjall } else { StoreKind::Redb };
        let db = Netabase::<Records>::start().data_dir(self.data_dir).store(engine).await?;
        Ok(Handle { leader: db.peer_id(), db })
    }
}

impl Client {
    pub(crate) async fn connect(self) -> Result<Handle> {
        let invite: Invite = std::fs::read_to_string(&self.invite)?.parse()?;
        // An invite is for one identity, which can use it again.
        let identity = Identity::generate();
        for _ in 0..CONNECTS_MAX {
            let db = Netabase::<Records>::connect(invite.clone()).identity(identity.clone()).await?;
            let member = self.member_of(&db).await?;
            if let Some(leader) = db.status().await?.leader
                && (leader == member) == self.to_leader
            {
                return Ok(Handle { db, leader });
            }
            db.shutdown().await?;
        }
        Err("the client never selected the member to measure".into())
    }

    /// Returns the member that the client uses. A client does not report it, but it serves all local reads, which takes CPU
    /// time.
    async fn member_of(&self, db: &Netabase<Records>) -> Result<PeerId> {
        let cpu_times = || self.nodes.iter().map(|(process, _)| usage::cpu_time(*process)).collect::<Option<Vec<_>>>();
        let before = cpu_times();
        for id in 0..PROBES {
            db.get_record::<Blob>(id).await?;
        }
        let (Some(before), Some(after)) = (before, cpu_times()) else {
            return Err("only Linux shows which member a client uses".into());
        };
        let used = before.iter().zip(&after).map(|(before, after)| *after - *before);
        let (_, (_, member)) = used.zip(&self.nodes).max_by_key(|(used, _)| *used).ok_or("there are no nodes")?;
        Ok(*member)
    }
}

impl Store for Handle {
    async fn put(&self, id: u64, value: Vec<u8>) -> Result<()> {
        self.db.put_record(Blob { id, value }).await?;
        Ok(())
    }

    async fn put_all(&self, records: Vec<(u64, Vec<u8>)>) -> Result<()> {
        self.db.put_records(records.into_iter().map(|(id, value)| Blob { id, value })).await?;
        Ok(())
    }

    async fn checkout(&self, changed: [u64; 2], order: u64, value: Vec<u8>) -> Result<()> {
        let checkout = move |tx: Tx<Records>| {
            let order = Blob { id: order, value: value.clone() };
            async move {
                for found in tx.get_records::<Blob>(changed).await? {
                    let mut blob = found.ok_or_else(|| Error::abort("a record is missing"))?;
                    add_sale(&mut blob.value);
                    tx.put_record(blob)?;
                }
                tx.put_record(order)
            }
        };
        self.db.transaction(checkout).await?;
        Ok(())
    }

    async fn put_orders(&self, orders: Vec<Order>) -> Result<()> {
        self.db.put_records(orders).await?;
        Ok(())
    }

    async fn get(&self, id: u64, linearizable: bool) -> Result<Option<Vec<u8>>> {
        let found = if linearizable {
            self.db.linearizable().get_record::<Blob>(id).await?
        } else {
            self.db.get_record::<Blob>(id).await?
        };
        Ok(found.map(|blob| blob.value))
    }

    async fn has_expected_leader(&self) -> Result<bool> {
        Ok(self.db.status().await?.leader == Some(self.leader))
    }
}

/// Waits until the store has all applied rounds on its disk, so that no flush runs during the next measurement.
pub(crate) async fn wait_for_flush<S: netabase::Schema>(db: &Netabase<S>) -> Result<()> {
    let applied = db.status().await?.applied_round;
    // A node leaves a few rounds to its next flush for up to a minute.
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(5);
    while db.status().await?.durable_round < applied && std::time::Instant::now() < deadline {
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    Ok(())
}
