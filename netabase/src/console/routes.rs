//! The routes of the console.

use std::io;
use std::sync::Arc;

use axum::http::header::CONTENT_TYPE;
use axum::routing::{get, post};
use axum::{Router, middleware};
use tokio::net::TcpListener;

use super::monitor::Monitor;
use super::probes::probes;
use super::{Console, Shared, edit, guard, overview, record, records};

impl Console {
    /// Returns the routes, for `Router::nest` or as a whole site. Starts a task that follows the cluster until they are dropped.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub fn router<T>(self) -> Router<T> {
        let shared = Arc::new(Shared { monitor: Monitor::start(self.inspector.clone()), console: self });
        let file = |kind: &'static str, text: &'static str| get(move || async move { ([(CONTENT_TYPE, kind)], text) });
        Router::new()
            .route("/", get(overview::show))
            .route("/records", get(records::show))
            .route("/record", get(record::show))
            .route("/edit", get(edit::show).post(edit::save))
            .route("/remove", post(edit::remove))
            .route_layer(middleware::from_fn_with_state(Arc::clone(&shared), guard::require_token))
            .route("/console.css", file("text/css; charset=utf-8", include_str!("console.css")))
            .route("/console.js", file("text/javascript; charset=utf-8", include_str!("console.js")))
            .route("/logo.svg", file("image/svg+xml", include_str!("logo.svg")))
            .route_layer(middleware::from_fn_with_state(Arc::clone(&shared), guard::require_own_site))
            .with_state(shared)
    }

    /// Serves the console and the [`probes`] until the future is dropped.
    ///
    /// # Cancel safety
    /// Dropping the future closes the listener. Open connections continue.
    ///
    /// # Errors
    /// Those of the listener.
    pub async fn serve(self, listener: TcpListener) -> io::Result<()> {
        let probes = probes(self.inspector.clone());
        axum::serve(listener, self.router().merge(probes)).await
    }
}
