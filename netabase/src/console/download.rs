//! Sends the whole result of a filter as JSON Lines. It holds one step of the query in memory, and reads the next one when the
//! browser has received it.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::Query;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};

use super::filter::Filter;
use super::layout::{Section, Site};
use super::model::Model;
use super::query::{ListQuery, STEP_RECORDS};
use super::values::json_line;
use crate::error::{Error, Result};
use crate::handle::PageToken;

struct Download {
    site: Site,
    filter: Filter,
}

pub(super) async fn send(site: Site, Query(filter): Query<Filter>) -> Response {
    let download = Arc::new(Download { site, filter });
    // An error in the first step can still be a page. A later one aborts the response, so the browser reports a failure.
    let (first, next) = match download.lines(None).await {
        Ok(step) => step,
        Err(error) => return download.site.page(Section::Records(&download.filter.record_type), Err(error)),
    };
    let name = download.filter.record_type.replace(|letter: char| !letter.is_ascii_alphanumeric(), "_");
    let rest = stream::try_unfold(next, move |after| {
        let download = Arc::clone(&download);
        async move {
            let Some(after) = after else { return Ok::<_, Error>(None) };
            download.lines(Some(&after)).await.map(Some)
        }
    });
    let file = format!("attachment; filename=\"{name}.jsonl\"");
    let body = Body::from_stream(stream::iter([Ok(first)]).chain(rest));
    ([(CONTENT_TYPE, "application/jsonl"), (CONTENT_DISPOSITION, &file)], body).into_response()
}

impl Download {
    async fn lines(&self, after: Option<&PageToken>) -> Result<(String, Option<PageToken>)> {
        let model = Model::of(self.site.records(), &self.filter.record_type)?;
        let query = ListQuery::new(&self.site, &model, &self.filter)?;
        let found = query.step(after, STEP_RECORDS).await?;
        let entries = found.records.iter().filter(|entry| query.accepts(entry));
        Ok((entries.map(|entry| json_line(&model.record, &entry.record) + "\n").collect(), found.next))
    }
}
