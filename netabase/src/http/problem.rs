//! Errors as the problem details of RFC 9457.

use std::fmt::Display;

use axum::Json;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

use crate::error::Cause;
use crate::error::Error;
use crate::handle::Rejection;

pub(super) const MEDIA_TYPE: &str = "application/problem+json";
/// A message may repeat a part of the request.
const DETAIL_CHARS_MAX: usize = 1_000;

#[derive(Debug)]
pub(super) struct Problem {
    status: StatusCode,
    code: &'static str,
    detail: String,
    may_have_happened: bool,
    /// The position of the operation that caused it.
    operation: Option<usize>,
}

impl Problem {
    pub(super) fn new(status: StatusCode, code: &'static str, detail: impl Display) -> Problem {
        let detail = detail.to_string().chars().take(DETAIL_CHARS_MAX).collect();
        Problem { status, code, detail, may_have_happened: false, operation: None }
    }

    pub(super) fn invalid(detail: impl Display) -> Problem {
        Problem::new(StatusCode::BAD_REQUEST, "invalid_request", detail)
    }

    pub(super) fn invalid_token() -> Problem {
        let detail = "the token is missing, wrong or expired: send `Authorization: Bearer TOKEN`";
        Problem::new(StatusCode::UNAUTHORIZED, "invalid_token", detail)
    }

    pub(super) fn of_write(error: &Error) -> Problem {
        let mut problem = Problem { may_have_happened: error.may_have_happened(), ..Problem::of(error) };
        if problem.may_have_happened && problem.status == StatusCode::SERVICE_UNAVAILABLE {
            problem.detail =
                "the write may have happened: read the record, or repeat the request if it had an `Idempotency-Key`"
                    .into();
        }
        problem
    }

    fn of(error: &Error) -> Problem {
        if let Some(rejection) = error.aborted::<Rejection>() {
            return rejection.into();
        }
        let conflict = |code| (StatusCode::CONFLICT, code);
        if let Error::Network { reason } = error
            && let Some(
                cause @ (Cause::LoginFailed | Cause::FirstSyncPending | Cause::BeingRemoved | Cause::RulesMissing),
            ) = reason.cause()
        {
            return Problem::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", cause);
        }

        let (status, code) = match error {
            Error::Batch { source, .. } => return Problem::of(source),
            Error::AlreadyExists { .. } => {
                let detail = "a record with this key exists: put the record to replace it";
                return Problem::new(StatusCode::CONFLICT, "already_exists", detail);
            }
            // `after` refuses the cursor of another log.
            Error::Compacted { .. } | Error::Lagged { .. } | Error::InvalidCall { call: "after", .. } => {
                let detail =
                    "the watch has missed changes: start it again with `current=true`, and without `Last-Event-ID`";
                return Problem::new(StatusCode::GONE, "missed_changes", detail);
            }
            Error::CheckFailed { reason, .. } => {
                return Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "check_failed", reason);
            }
            Error::InvalidCall { reason, .. } => return Problem::invalid(reason),
            Error::NotAuthorized { reason } if reason.cause() == Some(&Cause::LoginRefused) => {
                return Problem::invalid_token();
            }
            Error::NotAuthorized { .. } => (StatusCode::FORBIDDEN, "not_allowed"),
            Error::UniqueViolation { .. } => conflict("unique_violation"),
            Error::MissingReference { .. } => conflict("missing_reference"),
            Error::StillReferenced { .. } => conflict("still_referenced"),
            Error::CascadeTooLarge { .. } => conflict("cascade_too_large"),
            Error::Conflict => conflict("conflict"),
            Error::RecordTooLarge { .. } | Error::TransactionTooLarge { .. } => {
                (StatusCode::PAYLOAD_TOO_LARGE, "too_large")
            }
            Error::Codec { .. } => (StatusCode::UNPROCESSABLE_ENTITY, "invalid_record"),
            Error::RequestIdReused { .. } => (StatusCode::UNPROCESSABLE_ENTITY, "reused_idempotency_key"),
            Error::NoQuorum
            | Error::Timeout
            | Error::ConnectionLost
            | Error::TransactionTooSlow { .. }
            | Error::Overloaded { .. }
            | Error::UpgradePending { .. }
            | Error::IndexNotReady { .. }
            | Error::ConversionStuck { .. }
            | Error::MigrationFailed { .. }
            | Error::MigrationPending { .. }
            | Error::Removed
            | Error::ShutDown => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
            // These messages have paths and addresses.
            _ => {
                tracing::error!(%error, "a request of the HTTP API failed");
                let detail = "the node has failed, and its log says why: use another one";
                return Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "failed", detail);
            }
        };
        Problem::new(status, code, error)
    }

    pub(super) fn to_json(&self) -> Value {
        let Problem { status, code, detail, may_have_happened, operation } = self;
        let mut json = json!({
            "title": status.canonical_reason(),
            "status": status.as_u16(),
            "detail": detail,
            "code": code,
            "may_have_happened": may_have_happened,
        });
        if let Some(position) = *operation {
            json["operation"] = position.into();
        }
        json
    }
}

/// For a call that cannot have written anything.
impl From<Error> for Problem {
    fn from(error: Error) -> Problem {
        Problem::of(&error)
    }
}

impl From<&Rejection> for Problem {
    fn from(rejection: &Rejection) -> Problem {
        let new = |status, code| Problem::new(status, code, rejection);
        match rejection {
            Rejection::Invalid(position, error) => Problem { operation: Some(*position), ..Problem::of(error) },
            Rejection::Unmet(position) => {
                Problem { operation: Some(*position), ..new(StatusCode::PRECONDITION_FAILED, "condition_failed") }
            }
            Rejection::Missing(position) => {
                Problem { operation: Some(*position), ..new(StatusCode::NOT_FOUND, "not_found") }
            }
            Rejection::OtherKey(_) => new(StatusCode::CONFLICT, "other_key"),
            Rejection::ReusedIdempotencyKey => new(StatusCode::UNPROCESSABLE_ENTITY, "reused_idempotency_key"),
        }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let mut response = (self.status, [(header::CONTENT_TYPE, MEDIA_TYPE)], Json(self.to_json())).into_response();
        let (name, value) = match self.status {
            StatusCode::UNAUTHORIZED => (header::WWW_AUTHENTICATE, "Bearer"),
            StatusCode::SERVICE_UNAVAILABLE => (header::RETRY_AFTER, "1"),
            _ => return response,
        };
        response.headers_mut().insert(name, HeaderValue::from_static(value));
        response
    }
}
