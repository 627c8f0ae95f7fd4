//! The health probes for an orchestrator or a load balancer.

use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;

use crate::node::PrivateNode;
use crate::tasks::time::timeout;
use crate::tools::Inspector;

/// Less than the second that Kubernetes waits by default.
const READY_TIMEOUT: Duration = Duration::from_millis(900);

/// Returns two routes that answer with status 200 or 503. They need no token, and reveal nothing else.
///
/// - `/livez`: this node has not stopped. It never depends on other nodes, since a restart does not bring a quorum back.
/// - `/readyz`: a majority of the voters has just confirmed that this node or client reads the latest writes.
pub fn probes<T>(inspector: Inspector) -> Router<T> {
    Router::new().route("/livez", get(live)).route("/readyz", get(ready)).with_state(inspector)
}

async fn live(State(inspector): State<Inspector>) -> (StatusCode, &'static str) {
    if let Some(client) = inspector.backend.as_client() {
        return answer(!client.shared.has_ended());
    }
    // The files of a stopped node stay readable.
    let Ok(node) = inspector.running() else { return answer(true) };
    answer(node.status().await.is_ok_and(|status| status.failure.is_none()))
}

async fn ready(State(inspector): State<Inspector>) -> (StatusCode, &'static str) {
    // A private network has no quorum.
    if inspector.backend.downcast::<PrivateNode>().is_some() {
        return live(State(inspector)).await;
    }
    answer(matches!(timeout(READY_TIMEOUT, inspector.catch_up()).await, Ok(Ok(()))))
}

fn answer(is_ok: bool) -> (StatusCode, &'static str) {
    if is_ok { (StatusCode::OK, "ok\n") } else { (StatusCode::SERVICE_UNAVAILABLE, "unavailable\n") }
}
