//! The health probes for an orchestrator or a load balancer.

use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;

use crate::cluster::{Stall, StallCause};
use crate::consensus::LocalStatus;
use crate::error::Cause;
use crate::node::PrivateNode;
use crate::tasks::time::timeout;
use crate::tools::{Inspector, short_id};

/// Less than the second that Kubernetes waits by default.
const READY_TIMEOUT: Duration = Duration::from_millis(900);
/// A follower and its leader may each finish an earlier confirmation first, and a client needs a round trip more.
const READY_ROUND_TRIPS: u32 = 5;

/// Returns two routes that answer with status 200 or 503. They need no token, and reveal no records.
///
/// - `/livez`: this node has not stopped. It never depends on other nodes, since a restart does not bring a quorum back.
/// - `/readyz`: a majority of the voters has just confirmed that this node or client reads the latest writes. A node
///   also fails it while it is [stalled](crate::Stall) or a round does not close, and then names the stalls in further lines.
///   A new node fails it until it has fetched the eventually consistent records, and a voter until it votes.
///
/// `/readyz` answers within 0.9 s, or five round trips if those take longer. So it can also fail while a large record is on its
/// way to this node.
///
/// # During the first sync
/// Until its [first sync](crate::docs::cluster#the-first-sync) of those records is complete, also after a restart, a node treats
/// other callers as follows:
///
/// | Caller | Result |
/// | --- | --- |
/// | a client with a copy or a stored key | uses another node |
/// | another client | changes to another node with its first call for such a record |
/// | the HTTP API | waits up to 3 s for such a record, and then answers with 503 |
/// | a backup, or an admin's verification at this node | waits up to 3 s, and then fails |
/// | the node's own program and console | use the records that have arrived |
///
/// Once the node has the records of another one whose own first sync is complete, it skips the nodes that it has not reached for
/// 3 s. It waits about 30 s for one that is connected but sends no records, or has left during a fetch.
pub fn probes<T>(inspector: Inspector) -> Router<T> {
    Router::new().route("/livez", get(live)).route("/readyz", get(ready)).with_state(inspector)
}

async fn live(State(inspector): State<Inspector>) -> (StatusCode, String) {
    if let Some(client) = inspector.backend.as_client() {
        return answer(!client.shared.has_ended());
    }
    // The files of a stopped node stay readable.
    let Ok(node) = inspector.running("console") else { return answer(true) };
    answer(node.status().await.is_ok_and(|status| status.failure.is_none()))
}

async fn ready(State(inspector): State<Inspector>) -> (StatusCode, String) {
    // A private network has no quorum.
    if inspector.backend.downcast::<PrivateNode>().is_some() {
        return live(State(inspector)).await;
    }
    if let Some(stalls) = stalls(&inspector) {
        return unavailable(&stalls);
    }
    if inspector.backend.as_member().is_some_and(|node| !node.first_sync().is_complete()) {
        return unavailable(&format!("{}\n", Cause::FirstSyncPending));
    }
    if inspector.backend.as_member().is_some_and(|node| node.readiness().awaits_vote()) {
        return unavailable("this node does not vote yet\n");
    }

    let patience = READY_TIMEOUT.max(READY_ROUND_TRIPS * longest_round_trip(&inspector));
    match timeout(patience, inspector.catch_up()).await {
        Ok(result) => answer(result.is_ok()),
        Err(_) if has_leader(&inspector) => unavailable("the latest writes have not arrived here yet\n"),
        Err(_) => answer(false),
    }
}

fn has_leader(inspector: &Inspector) -> bool {
    inspector.backend.as_member().is_some_and(|node| node.local_status().working_leader().is_some())
}

/// Returns a line for each stall, if one of them affects this node. A read needs no disk, so it would succeed nevertheless.
fn stalls(inspector: &Inspector) -> Option<String> {
    let node = inspector.backend.as_member()?;
    let LocalStatus { stalls, voters, .. } = node.local_status();
    let affects_node = |stall: &Stall| match stall.cause {
        StallCause::OpenRound { .. } => true,
        // The read shows these two, and without a delay once they are over.
        StallCause::NoMajority | StallCause::NoLeader => false,
        // It still reads, and under a load all voters may have this. Callers then have no better node.
        StallCause::SlowStore if voters.iter().all(|voter| stalls.iter().any(|stall| stall.node == *voter)) => false,
        _ => stall.node == node.peer_id(),
    };

    let line = |stall: &Stall| format!("node {} {}\n", short_id(stall.node), stall.cause);
    stalls.iter().any(affects_node).then(|| stalls.iter().map(line).collect())
}

fn longest_round_trip(inspector: &Inspector) -> Duration {
    let of_node = inspector.backend.as_member().map(|node| node.network().round_trips());
    let of_client = || inspector.backend.as_client().map(|client| client.shared.network().round_trips());
    of_node.or_else(of_client).into_iter().flatten().map(|(_, round_trip)| round_trip).max().unwrap_or_default()
}

fn answer(is_ok: bool) -> (StatusCode, String) {
    if is_ok { (StatusCode::OK, "ok\n".into()) } else { unavailable("") }
}

fn unavailable(causes: &str) -> (StatusCode, String) {
    (StatusCode::SERVICE_UNAVAILABLE, format!("unavailable\n{causes}"))
}
