//! The calls that need a cluster, on a member and on a client.

use std::sync::Arc;

use super::Origin;
use crate::client::{Client, Shared};
use crate::cluster::Submitter;
use crate::command::{Action, Applied, RequestId};
use crate::error::{Error, Result};
use crate::handle::local_node::{ClusterMember, LocalNode};
use crate::machine::{Recorded, recorded};
#[cfg(feature = "paxos")]
use crate::node::Node;
use crate::schema::Catalog;

impl Origin {
    /// Returns the submitter, through which all writes to the cluster go.
    pub(in crate::handle) fn submitter(&self) -> Result<Arc<Submitter>> {
        Ok(match self {
            Origin::Node(node) => Arc::clone(member(node, "write")?.submitter()),
            Origin::Client { client, .. } => Arc::clone(&client.shared.submitter),
        })
    }

    /// Submits a write or a transaction, and waits until it is applied.
    pub(crate) async fn submit(&self, action: Action) -> Result<Applied> {
        self.submitter()?.submit_writes(action, Some(self.record_bytes_max())).await
    }

    pub(in crate::handle) fn catalog(&self) -> Result<Catalog> {
        match self {
            Origin::Node(node) => Ok(member(node, "write")?.catalog().clone()),
            Origin::Client { client, .. } => Ok(client.shared.catalog.clone()),
        }
    }

    /// Returns the stored outcome of a call with a request id. `None` if there is none where this handle reads.
    pub(in crate::handle) async fn recorded(&self, id: RequestId) -> Result<Option<Recorded>> {
        match self {
            Origin::Node(node) => recorded(&member(node, "request_id")?.view()?, id),
            Origin::Client { client, .. } => client.shared.recorded(id).await,
        }
    }

    /// Returns the node if it is a member of a cluster, which `call` needs.
    #[cfg(feature = "paxos")]
    pub(crate) fn node(&self, call: &str) -> Result<Arc<Node>> {
        match self {
            Origin::Node(node) => cluster_node(node, call),
            Origin::Client { .. } => Err(refused_on_client(call)),
        }
    }

    /// Runs the closure of a transaction. Drops it if the node shuts down or the client ends: a shutdown must not wait for
    /// the view that the closure holds.
    pub(in crate::handle) async fn until_shutdown<T>(&self, closure: impl Future<Output = T>) -> Result<T> {
        let ended = async {
            match self {
                Origin::Node(node) => member(node, "transaction")?.shutting_down().await,
                Origin::Client { client, .. } => return Err(client.shared.ended().await),
            }
            Err(Error::ShutDown)
        };
        tokio::select! {
            biased;
            returned = closure => Ok(returned),
            ended = ended => ended,
        }
    }

    /// Resolves when later reads include every write that any node had acknowledged before the call.
    pub(crate) async fn confirm_reads(&self) -> Result<()> {
        match self {
            Origin::Node(node) => member(node, "linearizable")?.confirm_reads().await,
            Origin::Client { client, .. } => client.shared.confirm_reads().await,
        }
    }
}

/// Returns the node if it is a member of a cluster, which `call` needs.
pub(in crate::handle) fn member(node: &Arc<dyn LocalNode>, call: &str) -> Result<Arc<dyn ClusterMember>> {
    Arc::clone(node).member().ok_or_else(|| needs_cluster(call))
}

/// The same, for the calls that manage the cluster.
#[cfg(feature = "paxos")]
pub(in crate::handle) fn cluster_node(node: &Arc<dyn LocalNode>, call: &str) -> Result<Arc<Node>> {
    Arc::clone(node).cluster_node().ok_or_else(|| needs_cluster(call))
}

fn needs_cluster(call: &str) -> Error {
    Error::NotAuthorized {
        reason: format!("`{call}` needs a cluster, but this node was started with `private_network`"),
    }
}

pub(super) fn refused_on_client(call: &str) -> Error {
    Error::NotAuthorized { reason: format!("a client cannot call `{call}`: call it on a node") }
}

/// Returns the shared part of a client, which does not keep the client running.
pub(in crate::handle) fn shared_client(client: &Client) -> Arc<Shared> {
    Arc::clone(&client.shared)
}
