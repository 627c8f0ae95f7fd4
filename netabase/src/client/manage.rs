//! The requests with which a tool examines and manages a cluster.

use std::time::Duration;

use libp2p::PeerId;

use super::ask::{RETRY_DELAY, ask_node, into_error};
use super::failure::RequestFailure;
use super::shared::Shared;
use crate::cluster::client_message::{Age, Execute, Release, Request, ServerError, Source};
use crate::cluster::rpc::{Head, Rpc};
use crate::cluster::tool_message::{BACKUP_LEASE, Describe, Description, HasCheck, Health, Report, StuckRecords};
use crate::error::{Error, Result};
use crate::network::{Channel, Network};
use crate::read::ReadKind as _;
use crate::read::execute::HistoryStart;
use crate::schema::{Plan, RecordId};
use crate::tasks::time::{self, Instant};

/// How long a node may take to report its health.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(2);
/// A member may have to read all its rows. If it dies meanwhile, the connection ends long before this.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(3_600);

impl Shared {
    pub(crate) async fn describe(&self) -> Result<Description> {
        self.read(Describe {}).await
    }

    pub(crate) async fn has_check(&self, record: RecordId) -> Result<bool> {
        self.read(HasCheck { record }).await
    }

    /// Returns the records that the current member cannot convert. With rules for this client, it names none.
    pub(crate) async fn stuck_at_member(&self) -> Result<Vec<StuckRecords>> {
        match self.read(Report {}).await {
            Err(Error::NotAuthorized { .. }) => Ok(Vec::new()),
            health => health?.stuck.map_err(|error| into_error(RequestFailure::ServerError(error))),
        }
    }

    pub(crate) async fn history_start_at(&self, member: PeerId, record: RecordId) -> Result<u64> {
        let request =
            Execute { source: Source::Newest(Age::Stale), plan: Plan::all(record), read: HistoryStart {}.into() };
        HistoryStart::output(
            ask_node(&self.network(), member, request, self.timeout()).await.map_err(into_error)?.result,
        )
    }

    /// Ends the backup of this client. Its thread waits for the answer before it ends.
    pub(crate) fn end_backup(&self, member: PeerId) {
        let payload = Request::from(Release { leases: vec![BACKUP_LEASE] }).encode(Head::default());
        let answer = self.network().request(member, Channel::Client, payload, self.timeout());
        self.farewell().on_backup_released(Box::pin(async { drop(answer.await) }));
    }

    /// Sends a request to this member, once.
    pub(crate) async fn ask_as_admin<R: Rpc>(&self, member: PeerId, request: R) -> Result<R::Reply> {
        let answer = ask_node(&self.network(), member, request, ADMIN_TIMEOUT).await;
        answer.map_err(|failure| match failure {
            RequestFailure::Lost => Error::ConnectionLost,
            RequestFailure::NotSent => {
                Error::Network { reason: format!("the member {member} is not connected: retry").into() }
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
    match ask_node(network, node, Report {}, health_timeout(network, node)).await {
        Err(RequestFailure::ServerError(ServerError::NotAuthorized { reason })) => Err(Error::NotAuthorized { reason }),
        answer => Ok(answer.ok().map(|health| (health, time::now() - asked))),
    }
}

/// The first request on a connection needs a round trip more, to open its stream.
fn health_timeout(network: &Network, node: PeerId) -> Duration {
    HEALTH_TIMEOUT + network.link(node).round_trips(3)
}
