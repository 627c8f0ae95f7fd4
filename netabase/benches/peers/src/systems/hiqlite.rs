//! hiqlite: three node processes with a replicated SQLite database. The callers run in the process of the leader.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use hiqlite::{LogSync, NodeConfig, Param, Row};
use serde::{Deserialize, Serialize};

use super::NODES;
use super::sqlite::{GET, INSERT_ORDER, PUT, TABLES};
use crate::Result;
use crate::load::Store;
use crate::order::Order;
use crate::process::{Worker, free_ports};
use crate::running::Running;
use crate::worker::Role;

const START_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Serialize, Deserialize)]
pub(crate) struct Node {
    /// Counts from 1.
    id: u64,
    nodes: Vec<hiqlite::Node>,
    data_dir: PathBuf,
}

#[derive(Clone)]
pub(crate) struct Handle(hiqlite::Client);

pub(crate) async fn start(directory: &Path) -> Result<Running> {
    let addresses: Vec<String> = free_ports(2 * NODES)?.iter().map(|port| format!("127.0.0.1:{port}")).collect();
    let nodes: Vec<_> = (1..)
        .zip(addresses.chunks(2))
        .map(|(id, pair)| hiqlite::Node { id, addr_raft: pair[0].clone(), addr_api: pair[1].clone() })
        .collect();
    let start = |id: u64| {
        let data_dir = directory.join(id.to_string());
        std::fs::create_dir_all(&data_dir)?;
        Worker::start(&Role::HiqliteNode(Node { id, nodes: nodes.clone(), data_dir }))
    };
    let workers = nodes.iter().map(|node| start(node.id)).collect::<Result<_>>()?;
    let mut running = Running::new(Vec::new(), workers).await?;
    running.call_at_leader().await?;
    Ok(running)
}

impl Node {
    pub(crate) async fn start(self) -> Result<Handle> {
        let client = hiqlite::start_node(NodeConfig {
            node_id: self.id,
            nodes: self.nodes,
            listen_addr_api: "127.0.0.1".into(),
            listen_addr_raft: "127.0.0.1".into(),
            data_dir: self.data_dir.to_string_lossy().into_owned().into(),
            // Syncs the log before a write is acknowledged, as etcd and Netabase do. By default, hiqlite syncs it every
            // 200 ms, and a power failure can lose acknowledged writes.
            wal_sync: LogSync::Immediate,
            secret_raft: "a secret of the benchmark".into(),
            secret_api: "a secret of the benchmark".into(),
            ..NodeConfig::default()
        })
        .await?;
        let started = Instant::now();
        while client.metrics_db().await?.membership_config.membership().voter_ids().count() < NODES {
            if started.elapsed() > START_TIMEOUT {
                return Err("the nodes formed no cluster in time".into());
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        client.wait_until_healthy_db_timeout(START_TIMEOUT).await?;
        for table in TABLES {
            client.execute(table, vec![]).await?;
        }
        Ok(Handle(client))
    }
}

impl Handle {
    /// Runs the statements in one transaction.
    async fn write(&self, statements: Vec<(&'static str, Vec<Param>)>) -> Result<()> {
        for changed in self.0.txn(statements).await? {
            changed?;
        }
        Ok(())
    }
}

impl Store for Handle {
    async fn put(&self, id: u64, value: Vec<u8>) -> Result<()> {
        self.0.execute(PUT, row(id, value)).await?;
        Ok(())
    }

    async fn put_all(&self, records: Vec<(u64, Vec<u8>)>) -> Result<()> {
        self.write(records.into_iter().map(|(id, value)| (PUT, row(id, value))).collect()).await
    }

    async fn put_orders(&self, orders: Vec<Order>) -> Result<()> {
        let row = |Order { id, number, customer, city, note }| {
            let (id, customer) = (Param::Blob(id.into_bytes().into()), Param::Integer(customer.into()));
            (INSERT_ORDER, vec![id, Param::Text(number), customer, Param::Text(city), Param::Text(note)])
        };
        self.write(orders.into_iter().map(row).collect()).await
    }

    async fn get(&self, id: u64, linearizable: bool) -> Result<Option<Vec<u8>>> {
        let id = vec![Param::Integer(id as i64)];
        let mut rows: Vec<Row<'_>> =
            if linearizable { self.0.query_consistent(GET, id).await? } else { self.0.query_raw(GET, id).await? };
        Ok(rows.pop().map(|mut row| row.get("value")))
    }

    async fn has_expected_leader(&self) -> Result<bool> {
        Ok(self.0.is_leader_db().await)
    }
}

fn row(id: u64, value: Vec<u8>) -> Vec<Param> {
    vec![Param::Integer(id as i64), Param::Blob(value)]
}
