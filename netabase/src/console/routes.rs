//! The routes of the console.

use std::io;
use std::sync::Arc;

use axum::extract::DefaultBodyLimit;
use axum::http::header::CONTENT_TYPE;
use axum::routing::{get, post};
use axum::{Router, middleware};
use tokio::net::TcpListener;

use super::monitor::Monitor;
use super::probes::probes;
use super::{Console, Shared, download, edit, guard, overview, record, records, remove, schema, trash};

/// The largest form of a record. A record has at most 16 MiB, and a browser sends three bytes for some of them.
const FORM_BYTES_MAX: usize = 64 << 20;

impl Console {
    /// Returns the routes, for `Router::nest` or as a whole site. Starts a task that follows the cluster until they are dropped.
    pub fn router<T>(self) -> Router<T> {
        let shared = Arc::new(Shared { monitor: Monitor::start(self.inspector.clone()), console: self });
        let file = |kind: &'static str, text: &'static str| get(move || async move { ([(CONTENT_TYPE, kind)], text) });
        Router::new()
            .route("/", get(overview::show))
            .route("/records", get(records::show))
            .route("/record", get(record::show))
            .route("/edit", get(edit::show).post(edit::save).layer(DefaultBodyLimit::max(FORM_BYTES_MAX)))
            .route("/remove", post(remove::submit))
            .route("/trash", get(trash::show).post(trash::restore))
            .route("/download", get(download::send))
            .route("/schema", get(schema::show))
            .route_layer(middleware::from_fn_with_state(Arc::clone(&shared), guard::require_token))
            .route("/console.css", file("text/css; charset=utf-8", include_str!("console.css")))
            .route("/console.js", file("text/javascript; charset=utf-8", include_str!("console.js")))
            .route("/forms.js", file("text/javascript; charset=utf-8", include_str!("forms.js")))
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
