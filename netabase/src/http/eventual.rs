//! The routes that only eventually consistent records have: moves, and with merged fields the trash.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

use super::problem::Problem;
use super::request::{Body, Call};

pub(super) async fn trash(mut call: Call) -> Result<Response, Problem> {
    let token: Option<String> = call.take("page", "the `next` of the page before")?;
    Ok(Json(call.caller.trash(&call.record_type, &call.query()?, token.as_deref()).await?).into_response())
}

pub(super) async fn restore(call: Call) -> Result<StatusCode, Problem> {
    check_plain_request(&call)?;
    let key = call.key()?;
    let is_restored = call.caller.restore_from_trash(&call.record_type, &key).await?;
    status_of(is_restored, format!("the trash has no `{}` with the key {key}", call.record_type))
}

pub(super) async fn move_record(call: Call, body: Body) -> Result<StatusCode, Problem> {
    check_plain_request(&call)?;
    let key = call.key()?;
    let moved = call.caller.move_record(&call.record_type, &key, &call.record_in(body)?).await;
    let is_moved = moved.map_err(|error| Problem::of_write(&error))?;
    status_of(is_moved, format!("there is no `{}` with the key {key}", call.record_type))
}

fn check_plain_request(call: &Call) -> Result<(), Problem> {
    if ["if-match", "if-none-match", "idempotency-key"].iter().any(|name| call.header(name).is_some()) {
        return Err(Problem::invalid(
            "this route takes neither a condition nor an `Idempotency-Key`: remove that header",
        ));
    }
    call.no_query()
}

fn status_of(is_found: bool, detail: String) -> Result<StatusCode, Problem> {
    if is_found { Ok(StatusCode::NO_CONTENT) } else { Err(Problem::new(StatusCode::NOT_FOUND, "not_found", detail)) }
}
