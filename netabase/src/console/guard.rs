//! Decides which requests the console answers.
//!
//! Invariants:
//! - Without the token, a request gets nothing about the cluster.
//! - A request under an unknown host name is refused. Otherwise another site could point its own name at this address.
//! - Another site cannot use the cookie of a user, also if it only has another port: it cannot send a form, read an answer, or show a
//!   page in a frame.
//! - A page runs no script but ours, whatever a record contains.

use axum::extract::{Query, Request};
use axum::http::uri::Authority;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Redirect, Response};
use maud::html;
use serde::Deserialize;

use super::layout::Site;

const HEADERS: [(HeaderName, &str); 4] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    // With `no-referrer`, our own forms would have no origin.
    (header::REFERRER_POLICY, "same-origin"),
    (header::CACHE_CONTROL, "no-store"),
];

pub(super) async fn require_own_site(site: Site, request: Request, next: Next) -> Response {
    let mut response = match refusal(&site.console().hosts, &request) {
        Some(reason) => (StatusCode::FORBIDDEN, reason).into_response(),
        None => next.run(request).await,
    };
    response.headers_mut().extend(HEADERS.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}

fn text<'r>(request: &'r Request, header: &str) -> Option<&'r str> {
    request.headers().get(header).map(|value| value.to_str().unwrap_or_default())
}

fn refusal(hosts: &[String], request: &Request) -> Option<&'static str> {
    // HTTP/2 has the host in the URI.
    let host = text(request, "host").or(request.uri().authority().map(Authority::as_str)).unwrap_or_default();
    if !host.parse::<Authority>().is_ok_and(|host| hosts.iter().any(|known| known.eq_ignore_ascii_case(host.host()))) {
        return Some(
            "The console does not answer under this host name: use `localhost`, or add the name with `allow_host` or `--allow-host`.\n",
        );
    }
    let has_own_origin = match text(request, "origin") {
        Some(origin) => origin.split_once("://").is_some_and(|(_, origin)| origin.eq_ignore_ascii_case(host)),
        None => request.method().is_safe(),
    };
    // Images, scripts and frames have no `Origin`. A link from another site is harmless.
    let is_embedded = matches!(text(request, "sec-fetch-site"), Some("cross-site" | "same-site"))
        && text(request, "sec-fetch-dest") != Some("document");
    (!has_own_origin || is_embedded).then_some("The console refuses requests from other sites.\n")
}

#[derive(Deserialize)]
struct Login {
    token: String,
}

pub(super) async fn require_token(site: Site, request: Request, next: Next) -> Response {
    let token = &site.console().token;
    // Hashes are compared in constant time.
    let is_token = |text: &str| blake3::hash(text.trim().as_bytes()) == blake3::hash(token.as_bytes());
    // All ports of a host share their cookies, so each console has a name of its own.
    let cookie = format!("netabase-{}=", &blake3::hash(token.as_bytes()).to_hex()[..8]);
    let login = Query::<Login>::try_from_uri(request.uri()).ok();
    if login.as_ref().is_some_and(|login| is_token(&login.token)) {
        let secure = if text(&request, "x-forwarded-proto") == Some("https") { "; Secure" } else { "" };
        let cookie = format!("{cookie}{token}; Path={}; HttpOnly; SameSite=Lax{secure}", site.home());
        // The redirect removes the token from the address bar.
        return ([(header::SET_COOKIE, cookie)], Redirect::to(site.home())).into_response();
    }
    let has_cookie = |line: &str| line.split(';').any(|part| part.trim().strip_prefix(&cookie).is_some_and(is_token));
    if request.headers().get_all(header::COOKIE).iter().any(|line| line.to_str().is_ok_and(has_cookie)) {
        return next.run(request).await;
    }
    let form = html! {
        form.login.card action=(site.home()) {
            (site.brand())
            p.muted { "Enter the token that the program printed when it started the console." }
            @if login.is_some() { p.notice.bad role="alert" { "This token is wrong." } }
            label { "Token" input type="password" name="token" required autofocus; }
            button.primary { "Open the console" }
        }
    };
    (StatusCode::UNAUTHORIZED, site.document("Token", &form)).into_response()
}
