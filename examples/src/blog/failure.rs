//! The errors of the blog, and their HTTP status.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use netabase::Error;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("the name, the password or the token is not valid: log in again")]
    NotLoggedIn,
    #[error("only its author can change this")]
    NotTheAuthor,
    #[error("this does not exist")]
    NotFound,
    #[error(transparent)]
    Database(#[from] Error),
    #[error("the server has failed: {0}")]
    Server(String),
}

impl Failure {
    pub(crate) fn server(error: impl ToString) -> Failure {
        Failure::Server(error.to_string())
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let status = match self {
            Failure::NotLoggedIn => StatusCode::UNAUTHORIZED,
            Failure::NotTheAuthor => StatusCode::FORBIDDEN,
            Failure::NotFound | Failure::Database(Error::MissingReference { .. }) => StatusCode::NOT_FOUND,
            Failure::Database(Error::UniqueViolation { .. }) => StatusCode::CONFLICT,
            Failure::Database(Error::InvalidCall { .. } | Error::RecordTooLarge { .. }) => StatusCode::BAD_REQUEST,
            Failure::Database(_) => StatusCode::SERVICE_UNAVAILABLE,
            Failure::Server(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        (status, self.to_string()).into_response()
    }
}
