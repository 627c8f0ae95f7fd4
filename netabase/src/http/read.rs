//! The routes that read a record, a page and a count.

use std::num::NonZeroUsize;

use axum::Json;
use axum::http::StatusCode;
use axum::http::header::ETAG;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

use super::problem::Problem;
use super::request::Call;
use crate::handle::{Condition, JsonEntry, Page, Rejection};

pub(super) async fn record(mut call: Call) -> Result<Response, Problem> {
    call.catch_up().await?;
    call.no_query()?;
    let key = call.key()?;
    let (record, tag) = call.caller.get(&call.record_type, &key).await?.ok_or_else(|| {
        Problem::new(StatusCode::NOT_FOUND, "not_found", format!("no `{}` has the key {key}", call.record_type))
    })?;
    let Condition { if_match, if_none_match } = call.condition();
    if !(Condition { if_match, if_none_match: None }).holds(Some(tag)) {
        return Err((&Rejection::Unmet(0)).into());
    }

    let is_wanted = Condition { if_match: None, if_none_match }.holds(Some(tag));
    let headers = [(ETAG, tag.to_string())];
    Ok(if is_wanted {
        (headers, Json(record)).into_response()
    } else {
        (StatusCode::NOT_MODIFIED, headers).into_response()
    })
}

pub(super) async fn page(mut call: Call) -> Result<Json<Page<JsonEntry>>, Problem> {
    call.catch_up().await?;
    let token = call.take("page", "the `next` of the page before")?;
    let (limit, reverse) = (call.take::<NonZeroUsize>("limit", "a number from 1 on")?, call.take_flag("reverse")?);
    let query = if reverse { call.query()?.reverse() } else { call.query()? };
    let query = if let Some(limit) = limit { query.limit(limit.get()) } else { query };
    Ok(Json(call.caller.page(&call.record_type, &query, token.as_ref()).await?))
}

pub(super) async fn count(mut call: Call) -> Result<Json<Value>, Problem> {
    call.catch_up().await?;
    Ok(Json(json!({"count": call.caller.count(&call.record_type, &call.query()?).await?})))
}
