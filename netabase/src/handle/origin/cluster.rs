//! The calls that need a cluster, on a member and on a client.

use std::sync::Arc;
use std::time::Duration;

use super::Origin;
#[cfg(feature = "paxos")]
use super::refused_on_client;
use crate::client::Shared;
use crate::cluster::Submitter;
use crate::command::{Action, Applied, RequestId};
use crate::error::{Error, Result};
use crate::level::Level;
use crate::machine::{Recorded, recorded};
#[cfg(feature = "paxos")]
use crate::node::Node;
use crate::schema::{Catalog, RecordId};
use crate::tasks::time;

/// How long a call waits for the second protocol level. A new cluster activates it just after its start, and a client learns
/// that from its next greeting.
const LEVEL_TIMEOUT: Duration = Duration::from_secs(5);
const LEVEL_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// An origin that belongs to a cluster.
pub(in crate::handle) enum InCluster<'o> {
    #[cfg(feature = "paxos")]
    Member(&'o Arc<Node>),
    Client(&'o Arc<Shared>),
}

impl Origin {
    /// Fails on a node of a private network, which cannot do what `call` does.
    #[cfg_attr(not(feature = "native"), expect(unused_variables, reason = "only private nodes fail"))]
    pub(in crate::handle) fn in_cluster(&self, call: &str) -> Result<InCluster<'_>> {
        match self {
            #[cfg(feature = "paxos")]
            Origin::Member(node) => Ok(InCluster::Member(node)),
            #[cfg(feature = "native")]
            Origin::Private(_) => Err(Error::NotAuthorized {
                reason: format!("`{call}` needs a cluster, but this node was started with `private_network`"),
            }),
            Origin::Client { client, .. } => Ok(InCluster::Client(&client.shared)),
        }
    }

    /// Returns the node if it is a member of a cluster, which `call` needs.
    #[cfg(feature = "paxos")]
    pub(crate) fn node(&self, call: &str) -> Result<Arc<Node>> {
        match self.in_cluster(call)? {
            InCluster::Member(node) => Ok(Arc::clone(node)),
            InCluster::Client(_) => Err(refused_on_client(call)),
        }
    }

    /// Returns the submitter, through which all writes to the cluster go.
    pub(in crate::handle) fn submitter(&self) -> Result<Arc<Submitter>> {
        Ok(Arc::clone(match self.in_cluster("write")? {
            #[cfg(feature = "paxos")]
            InCluster::Member(node) => &node.submitter,
            InCluster::Client(client) => &client.submitter,
        }))
    }

    /// Submits a write or a transaction, and waits until it is applied.
    pub(crate) async fn submit(&self, action: Action) -> Result<Applied> {
        self.submitter()?.submit_writes(action, Some(self.record_bytes_max())).await
    }

    /// Takes the next number for a generated key of the record type with this id and name.
    pub(in crate::handle) async fn take_number(&self, (record, name): (RecordId, &str)) -> Result<u64> {
        let deadline = time::now() + LEVEL_TIMEOUT;
        while self.active(RecordId::LEVEL)? < Some(Level::SECOND.number()) {
            self.confirm_reads().await?;
            if time::now() >= deadline {
                return Err(Error::UpgradePending { record: name.to_owned(), active: None });
            }
            time::sleep(LEVEL_POLL_INTERVAL).await;
        }
        match self.submit(Action::TakeNumber(record)).await {
            // At most a number is lost, and no record is written.
            Err(Error::Timeout | Error::ConnectionLost) => Err(Error::NoQuorum),
            // Only a member that breaks the protocol returns no number.
            taken => taken?.number.ok_or(Error::NoQuorum),
        }
    }

    pub(in crate::handle) fn catalog(&self) -> Result<Catalog> {
        Ok(match self.in_cluster("write")? {
            #[cfg(feature = "paxos")]
            InCluster::Member(node) => node.catalog.clone(),
            InCluster::Client(client) => client.catalog.clone(),
        })
    }

    /// Returns the stored outcome of a call with a request id. `None` if there is none where this handle reads.
    pub(in crate::handle) async fn recorded(&self, id: RequestId) -> Result<Option<Recorded>> {
        match self.in_cluster("request_id")? {
            #[cfg(feature = "paxos")]
            InCluster::Member(node) => recorded(&node.view()?, id),
            InCluster::Client(client) => client.recorded(id).await,
        }
    }

    /// Runs the closure of a transaction. Drops it if the node shuts down or the client ends: a shutdown must not wait for
    /// the view that the closure holds.
    pub(in crate::handle) async fn until_shutdown<T>(&self, closure: impl Future<Output = T>) -> Result<T> {
        let ended = async {
            Err(match self.in_cluster("transaction")? {
                #[cfg(feature = "paxos")]
                InCluster::Member(node) => {
                    node.shutting_down().await;
                    Error::ShutDown
                }
                InCluster::Client(client) => client.ended().await,
            })
        };
        tokio::select! {
            biased;
            returned = closure => Ok(returned),
            ended = ended => ended,
        }
    }

    /// Resolves when later reads include every write that any node had acknowledged before the call.
    pub(crate) async fn confirm_reads(&self) -> Result<()> {
        match self.in_cluster("linearizable")? {
            #[cfg(feature = "paxos")]
            InCluster::Member(node) => node.confirm_reads().await,
            InCluster::Client(client) => client.confirm_reads().await,
        }
    }
}
