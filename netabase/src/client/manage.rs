//! The requests with which a tool examines and manages a cluster.

use std::time::Duration;

use libp2p::PeerId;
use serde::de::DeserializeOwned;

use super::ask::{RETRY_DELAY, ask_node, into_error};
use super::failure::RequestFailure;
use super::shared::Shared;
use crate::cluster::client_message::{Request, ServerError};
use crate::cluster::tool_message::{AdminRequest, Description, Health, ToolRequest};
use crate::error::{Error, Result};
use crate::level::Level;
use crate::network::Network;
use crate::schema::RecordId;
use crate::tasks::time::{self, Instant};

/// How long a node may take to report its health.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(2);
/// A member may have to read all its rows. If it dies meanwhile, the connection ends long before this.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(3_600);

impl Shared {
    pub(crate) async fn describe(&self) -> Result<Description> {
        self.read(|| Request::Tool(ToolRequest::Describe)).await
    }

    pub(crate) async fn history_start_at(&self, member: PeerId, record: RecordId) -> Result<u64> {
        let request = Request::Tool(ToolRequest::HistoryStart { record });
        self.ask_peer(member, &request, self.timeout).await.map_err(into_error)
    }

    /// Sends a request to this member, once.
    pub(crate) async fn ask_as_admin<T: DeserializeOwned>(&self, member: PeerId, request: AdminRequest) -> Result<T> {
        let answer = self.ask_peer(member, &Request::Tool(ToolRequest::Admin(request)), ADMIN_TIMEOUT).await;
        answer.map_err(|failure| match failure {
            RequestFailure::Lost => Error::ConnectionLost,
            RequestFailure::NotSent => {
                Error::Network { reason: format!("the member {member} is not connected: retry") }
            }
            failure => into_error(failure),
        })
    }
}

/// Returns the report of a node, and how long its answer took. Waits for a connection until `connect_by`. `None` if the node does
/// not answer. Fails if rules limit this client.
pub(crate) async fn ask_health(
    network: &Network,
    node: PeerId,
    connect_by: Instant,
) -> Result<Option<(Health, Duration)>> {
    while !network.is_connected(node) && time::now() < connect_by {
        time::sleep(RETRY_DELAY).await;
    }
    let asked = time::now();
    match ask_node(network, node, &Request::Tool(ToolRequest::Health), health_timeout(network, node)).await {
        Err(RequestFailure::ServerError(ServerError::NotAuthorized { reason })) => Err(Error::NotAuthorized { reason }),
        answer => Ok(answer.ok().map(|health| (health, time::now() - asked))),
    }
}

/// Asks a node for a list that exists from this protocol level on. Empty if the node has a lower level, or does not answer.
pub(crate) async fn ask_list<T: DeserializeOwned>(
    network: &Network,
    node: PeerId,
    level: Level,
    request: ToolRequest,
) -> Vec<T> {
    // The node may have opened another connection since its last answer. Only a request shows the level on that one.
    if network.level_with(node) == Some(Level::FIRST) {
        let _ = ask_health(network, node, time::now()).await;
    }
    if network.level_with(node) < Some(level) {
        return Vec::new();
    }
    ask_node(network, node, &Request::Tool(request), health_timeout(network, node)).await.unwrap_or_default()
}

/// The first request on a connection needs a round trip more, to open its stream.
fn health_timeout(network: &Network, node: PeerId) -> Duration {
    HEALTH_TIMEOUT + network.link(node).round_trips(3)
}
