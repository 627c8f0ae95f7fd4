//! The routes that read a record, a page, a count and totals.

use std::num::NonZeroUsize;

use axum::Json;
use axum::http::StatusCode;
use axum::http::header::ETAG;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

use super::problem::Problem;
use super::request::Call;
use crate::handle::{Condition, JsonEntry, JsonQuery, JsonTotals, Page, Rejection};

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
    let query = limited_query(&mut call)?;
    Ok(Json(call.caller.page(&call.record_type, &query, token.as_ref()).await?))
}

pub(super) async fn count(mut call: Call) -> Result<Json<Value>, Problem> {
    call.catch_up().await?;
    Ok(Json(json!({"count": call.caller.count(&call.record_type, &call.query()?).await?})))
}

pub(super) async fn totals(mut call: Call) -> Result<Json<JsonTotals>, Problem> {
    call.catch_up().await?;
    let of = take_index(&mut call, "of")?;
    let query = limited_query(&mut call)?;
    Ok(Json(call.caller.totals(&call.record_type, &query, &of).await?))
}

pub(super) async fn totals_by(mut call: Call) -> Result<Json<Value>, Problem> {
    call.catch_up().await?;
    let by = take_index(&mut call, "by")?;
    let of = take_index(&mut call, "of")?;
    let query = limited_query(&mut call)?;

    let groups = call.caller.totals_by(&call.record_type, &query, &by, &of).await?;
    let groups: Value = groups.into_iter().map(|(value, totals)| json!({"value": value, "totals": totals})).collect();
    Ok(Json(json!({"groups": groups})))
}

fn take_index(call: &mut Call, parameter: &str) -> Result<String, Problem> {
    const EXPECTED: &str = "the name of an index or a filter";
    call.take(parameter, EXPECTED)?
        .ok_or_else(|| Problem::invalid(format!("`{parameter}` is missing: pass {EXPECTED}")))
}

/// Returns the query of all remaining parameters, which may include `limit` and `reverse`.
fn limited_query(call: &mut Call) -> Result<JsonQuery, Problem> {
    let limit = call.take::<NonZeroUsize>("limit", "a number from 1 on")?;
    let reverse = call.take_flag("reverse")?;
    let query = call.query()?.with_reverse(reverse);
    Ok(if let Some(limit) = limit { query.limit(limit.get()) } else { query })
}
