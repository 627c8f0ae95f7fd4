//! etcd: three servers with their default settings, and callers that use the leader.
//!
//! The messages that the callers need are written down here, because the crate `etcd-client` cannot be built without `protoc`.
//! As with etcd's own client, all callers share one connection.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use prost::Message;
use serde::{Deserialize, Serialize};
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

use super::NODES;
use crate::Result;
use crate::load::{Store, add_sale};
use crate::process::{Process, Worker, free_ports};
use crate::running::Running;
use crate::worker::Role;

const TXN: &str = "/etcdserverpb.KV/Txn";
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// The addresses of the servers.
#[derive(Serialize, Deserialize)]
pub(crate) struct Client(Vec<String>);

#[derive(Clone)]
pub(crate) struct Handle(Channel);

/// Returns the version that is installed.
pub(crate) fn version() -> Result<String> {
    let output = Command::new("etcd").arg("--version").output().map_err(|_| {
        "`etcd` is not in PATH: install it, on Debian with `apt-get install etcd-server`, or download it from https://etcd.io"
    })?;
    let text = String::from_utf8_lossy(&output.stdout);
    let version = text.lines().find_map(|line| line.strip_prefix("etcd Version: "));
    Ok(version.ok_or("`etcd --version` prints no version")?.to_owned())
}

pub(crate) async fn start(directory: &Path) -> Result<Running> {
    let urls: Vec<String> = free_ports(2 * NODES)?.iter().map(|port| format!("http://127.0.0.1:{port}")).collect();
    let (clients, peers) = urls.split_at(NODES);
    let cluster: Vec<String> = peers.iter().enumerate().map(|(node, url)| format!("{node}={url}")).collect();
    let mut servers = Vec::new();
    for (node, (client, peer)) in clients.iter().zip(peers).enumerate() {
        let mut command = Command::new("etcd");
        command.args(["--name", &node.to_string(), "--initial-cluster", &cluster.join(",")]);
        command.args(["--listen-client-urls", client, "--advertise-client-urls", client]);
        command.args(["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]);
        command.args(["--logger", "zap", "--log-level", "error", "--data-dir"]).arg(directory.join(node.to_string()));
        servers.push(Process::start(&mut command)?);
    }
    Running::new(servers, vec![Worker::start(&Role::EtcdClient(Client(clients.to_vec())))?]).await
}

impl Client {
    /// Connects to the leader. Waits until there is one.
    pub(crate) async fn connect(self) -> Result<Handle> {
        let started = Instant::now();
        while started.elapsed() < START_TIMEOUT {
            for url in &self.0 {
                // Fails until the server has started.
                if let Ok(channel) = Endpoint::from_shared(url.clone())?.connect().await
                    && Handle(channel.clone()).has_expected_leader().await.unwrap_or(false)
                {
                    return Ok(Handle(channel));
                }
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Err("the servers elected no leader in time".into())
    }
}

impl Handle {
    async fn call<A>(&self, path: &'static str, request: impl Message + 'static) -> Result<A>
    where
        A: Message + Default + 'static,
    {
        let mut grpc = Grpc::new(self.0.clone());
        grpc.ready().await?;
        let answer = grpc.unary(tonic::Request::new(request), PathAndQuery::from_static(path), ProstCodec::default());
        Ok(answer.await?.into_inner())
    }
}

impl Store for Handle {
    async fn put(&self, id: u64, value: Vec<u8>) -> Result<()> {
        let Empty {} = self.call("/etcdserverpb.KV/Put", Put::new(id, value)).await?;
        Ok(())
    }

    async fn put_all(&self, records: Vec<(u64, Vec<u8>)>) -> Result<()> {
        let puts = records.into_iter().map(|(id, value)| RequestOp::put(id, value)).collect();
        let Empty {} = self.call(TXN, Txn { success: puts, ..Txn::default() }).await?;
        Ok(())
    }

    /// As in the software transactional memory of etcd's own client, a failed attempt returns the values for the next one.
    async fn checkout(&self, changed: [u64; 2], order: u64, value: Vec<u8>) -> Result<()> {
        let reads = || changed.map(RequestOp::get).to_vec();
        let mut answer: TxnAnswer = self.call(TXN, Txn { success: reads(), ..Txn::default() }).await?;
        loop {
            let mut attempt =
                Txn { success: vec![RequestOp::put(order, value.clone())], failure: reads(), ..Txn::default() };
            for (id, response) in changed.into_iter().zip(answer.responses) {
                let mut found = response.range.and_then(|mut range| range.kvs.pop()).ok_or("a record is missing")?;
                add_sale(&mut found.value);
                attempt.compare.push(Compare::unchanged(id, found.mod_revision));
                attempt.success.push(RequestOp::put(id, found.value));
            }

            answer = self.call(TXN, attempt).await?;
            if answer.succeeded {
                return Ok(());
            }
        }
    }

    async fn get(&self, id: u64, linearizable: bool) -> Result<Option<Vec<u8>>> {
        let request = Range { key: id.to_be_bytes().to_vec(), serializable: !linearizable };
        let mut found: RangeAnswer = self.call("/etcdserverpb.KV/Range", request).await?;
        Ok(found.kvs.pop().map(|found| found.value))
    }

    async fn has_expected_leader(&self) -> Result<bool> {
        let status: Status = self.call("/etcdserverpb.Maintenance/Status", Empty {}).await?;
        Ok(status.leader != 0 && status.header.is_some_and(|header| header.member == status.leader))
    }
}

// From `rpc.proto` and `kv.proto` of etcd, without the fields that are not used here.

#[derive(Clone, PartialEq, Message)]
struct Empty {}

#[derive(Clone, PartialEq, Message)]
struct Put {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

impl Put {
    fn new(id: u64, value: Vec<u8>) -> Self {
        Put { key: id.to_be_bytes().to_vec(), value }
    }
}

#[derive(Clone, PartialEq, Message)]
struct Txn {
    #[prost(message, repeated, tag = "1")]
    compare: Vec<Compare>,
    /// The operations if all conditions hold.
    #[prost(message, repeated, tag = "2")]
    success: Vec<RequestOp>,
    #[prost(message, repeated, tag = "3")]
    failure: Vec<RequestOp>,
}

#[derive(Clone, PartialEq, Message)]
struct Compare {
    #[prost(int32, tag = "2")]
    target: i32,
    #[prost(bytes = "vec", tag = "3")]
    key: Vec<u8>,
    #[prost(int64, tag = "6")]
    mod_revision: i64,
}

impl Compare {
    fn unchanged(id: u64, mod_revision: i64) -> Self {
        const MOD_REVISION: i32 = 2;
        Compare { target: MOD_REVISION, key: id.to_be_bytes().to_vec(), mod_revision }
    }
}

#[derive(Clone, PartialEq, Message)]
struct TxnAnswer {
    #[prost(bool, tag = "2")]
    succeeded: bool,
    #[prost(message, repeated, tag = "3")]
    responses: Vec<ResponseOp>,
}

#[derive(Clone, PartialEq, Message)]
struct ResponseOp {
    #[prost(message, optional, tag = "1")]
    range: Option<RangeAnswer>,
}

#[derive(Clone, PartialEq, Message)]
struct RequestOp {
    #[prost(message, optional, tag = "1")]
    range: Option<Range>,
    #[prost(message, optional, tag = "2")]
    put: Option<Put>,
}

impl RequestOp {
    fn get(id: u64) -> Self {
        RequestOp { range: Some(Range { key: id.to_be_bytes().to_vec(), serializable: false }), put: None }
    }

    fn put(id: u64, value: Vec<u8>) -> Self {
        RequestOp { range: None, put: Some(Put::new(id, value)) }
    }
}

#[derive(Clone, PartialEq, Message)]
struct Range {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bool, tag = "7")]
    serializable: bool,
}

#[derive(Clone, PartialEq, Message)]
struct RangeAnswer {
    #[prost(message, repeated, tag = "2")]
    kvs: Vec<KeyValue>,
}

#[derive(Clone, PartialEq, Message)]
struct KeyValue {
    #[prost(int64, tag = "3")]
    mod_revision: i64,
    #[prost(bytes = "vec", tag = "5")]
    value: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct Status {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(uint64, tag = "2")]
    member: u64,
}
