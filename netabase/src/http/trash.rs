//! The routes that list the removed records with merged fields, and restore one.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

use super::problem::Problem;
use super::request::Call;

pub(super) async fn page(mut call: Call) -> Result<Response, Problem> {
    let token: Option<String> = call.take("page", "the `next` of the page before")?;
    Ok(Json(call.caller.trash(&call.record_type, &call.query()?, token.as_deref()).await?).into_response())
}

pub(super) async fn restore(call: Call) -> Result<StatusCode, Problem> {
    call.no_query()?;
    if ["if-match", "if-none-match", "idempotency-key"].iter().any(|name| call.header(name).is_some()) {
        return Err(Problem::invalid(
            "a restore takes neither a condition nor an `Idempotency-Key`: remove that header",
        ));
    }

    let key = call.key()?;
    if !call.caller.restore_from_trash(&call.record_type, &key).await? {
        let detail = format!("the trash has no `{}` with the key {key}", call.record_type);
        return Err(Problem::new(StatusCode::NOT_FOUND, "not_found", detail));
    }
    Ok(StatusCode::NO_CONTENT)
}
