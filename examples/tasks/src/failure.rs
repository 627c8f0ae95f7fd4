//! The answers to failed requests. The page shows their text to the user.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

pub(crate) struct Failure(pub(crate) StatusCode, pub(crate) &'static str);

/// The cause goes only to the log.
impl<E: std::error::Error> From<E> for Failure {
    fn from(error: E) -> Self {
        eprintln!("A request has failed: {error}");
        Failure(StatusCode::SERVICE_UNAVAILABLE, "The server has a problem: try again later.")
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        (self.0, self.1).into_response()
    }
}
