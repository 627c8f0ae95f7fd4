//! The frame of every page, and the links between the pages.
//!
//! The script replaces the contents of each element with `data-live`. Such an element contains no input except for checkboxes, and
//! stays while one is checked. So nothing that a user enters is lost.

use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::{FromRequestParts, NestedPath};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{Html, IntoResponse, Response};
use maud::{DOCTYPE, Markup, html};
use serde::Serialize;
use serde_json::Value;

use super::monitor::{Monitor, State, Tone};
use super::values::{escaped, prose};
use super::{Console, Shared};
use crate::error::{Error, Result};
use crate::handle::JsonRecords;

/// The console, and the path under which it is mounted.
pub(super) struct Site {
    shared: Arc<Shared>,
    /// Without a slash at its end.
    base: String,
    home: String,
}

/// The entry of the navigation to which a page belongs.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Section<'s> {
    Cluster,
    Schema,
    Records(&'s str),
}

impl FromRequestParts<Arc<Shared>> for Site {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, shared: &Arc<Shared>) -> Result<Self, Infallible> {
        let nested = NestedPath::from_request_parts(parts, shared).await;
        let home = nested.as_ref().map_or("/", NestedPath::as_str);
        Ok(Site { shared: Arc::clone(shared), base: home.trim_end_matches('/').to_owned(), home: home.to_owned() })
    }
}

impl Site {
    pub(super) fn console(&self) -> &Console {
        &self.shared.console
    }

    pub(super) fn monitor(&self) -> &Monitor {
        &self.shared.monitor
    }

    pub(super) fn records(&self) -> &JsonRecords {
        self.console().inspector.records()
    }

    pub(super) fn is_directory(&self) -> bool {
        self.console().inspector.stopped().is_some()
    }

    pub(super) fn is_store(&self) -> bool {
        self.console().inspector.stopped().is_some_and(|node| node.directory.store_file.is_some())
    }

    pub(super) fn check_editing(&self) -> Result<()> {
        let reason = "this console is read-only: start it with `editing(true)` or `--edit`";
        if self.console().editing { Ok(()) } else { Err(Error::NotAuthorized { reason: reason.into() }) }
    }

    pub(super) fn home(&self) -> &str {
        &self.home
    }

    pub(super) fn path(&self, page: &str) -> String {
        format!("{}/{page}", self.base)
    }

    pub(super) fn link(&self, page: &str, query: impl Serialize) -> String {
        format!(
            "{}?{}",
            self.path(page),
            serde_urlencoded::to_string(query).expect("each query is a flat list of values")
        )
    }

    pub(super) fn type_link(&self, page: &str, record_type: &str) -> String {
        self.link(page, [("type", record_type)])
    }

    pub(super) fn record_link(&self, page: &str, record_type: &str, key: &Value) -> String {
        self.link(page, [("type", record_type), ("key", &key.to_string())])
    }

    pub(super) fn brand(&self) -> Markup {
        html! { a.brand href=(self.home) { img src=(self.path("logo.svg")) alt="" width="28" height="28"; "Netabase" } }
    }

    pub(super) fn document(&self, title: &str, body: &Markup) -> Html<String> {
        let document = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    title { (escaped(title)) " · Netabase" }
                    link rel="icon" href=(self.path("logo.svg"));
                    link rel="stylesheet" href=(self.path("console.css"));
                    script src=(self.path("console.js")) defer {}
                    script src=(self.path("forms.js")) defer {}
                }
                body { (body) }
            }
        };
        Html(document.into_string())
    }

    pub(super) fn page(&self, section: Section<'_>, content: Result<Markup>) -> Response {
        let status = content.as_ref().err().map_or(StatusCode::OK, status_of);
        let (tone, health) = self.health(&self.monitor().state());
        let current = |entry: Section<'_>| (entry == section).then_some("page");
        let body = html! {
            aside {
                (self.brand())
                div #health data-live { a.badge.dot.(tone.class()) href=(self.home) { (health) } }
                nav {
                    a href=(self.home) aria-current=[current(Section::Cluster)] { "Cluster" }
                    a href=(self.path("schema")) aria-current=[current(Section::Schema)] { "Schema" }
                    h2 { "Records" }
                    @for known in self.records().types().unwrap_or_default() {
                        a href=(self.type_link("records", &known.name)) aria-current=[current(Section::Records(&known.name))] {
                            (known.name)
                        }
                    }
                }
                footer { @if self.console().editing { "Editing is on" } @else { "Read-only" } }
            }
            main {
                p #offline .notice.bad role="alert" hidden { "This page cannot be updated, so it may be out of date." }
                (content.unwrap_or_else(|error| error_notice(&error)))
            }
        };
        let title = match section {
            Section::Cluster => "Cluster",
            Section::Schema => "Schema",
            Section::Records(name) => name,
        };
        (status, self.document(title, &body)).into_response()
    }

    fn health(&self, state: &State) -> (Tone, String) {
        match state.overview.as_ref().map(|overview| overview.findings.first()) {
            _ if state.error.is_some() => (Tone::Bad, "Unavailable".into()),
            None => (Tone::Neutral, "Connecting".into()),
            Some(Some(finding)) => (Tone::of(finding.fault), finding.fault.to_string()),
            Some(None) if self.is_store() => (Tone::Neutral, "Store".into()),
            Some(None) if self.is_directory() => (Tone::Neutral, "Stopped node".into()),
            Some(None) => (Tone::Good, "Healthy".into()),
        }
    }
}

pub(super) fn status_of(error: &Error) -> StatusCode {
    match error {
        Error::InvalidCall { .. } | Error::Codec { .. } | Error::CheckFailed { .. } | Error::RecordTooLarge { .. } => {
            StatusCode::BAD_REQUEST
        }
        Error::UniqueViolation { .. } | Error::MissingReference { .. } | Error::StillReferenced { .. } => {
            StatusCode::CONFLICT
        }
        Error::NotAuthorized { .. } => StatusCode::FORBIDDEN,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

pub(super) fn error_notice(error: &Error) -> Markup {
    let text = match error {
        // The user has not made a call, so its name would not help.
        Error::InvalidCall { reason, .. } => reason.clone(),
        Error::Codec { record, reason } => format!("The record does not fit the type `{record}`: {reason}"),
        _ => error.to_string(),
    };
    html! { p.notice.bad role="alert" { (prose(&text)) } }
}
