//! Where the server listens, and where browsers reach it.

use std::env;
use std::net::IpAddr;

use axum::http::Uri;
use tokio::net::TcpListener;

use crate::Outcome;

pub(crate) async fn listen() -> Outcome<TcpListener> {
    let host = env::var("LISTEN_IP").unwrap_or("127.0.0.1".into());
    let port = env::var("PORT").or(env::var("NODE_PORT")).unwrap_or("8080".into());
    let listener = TcpListener::bind(format!("{host}:{port}")).await;
    Ok(listener.map_err(|error| format!("cannot listen on {host}:{port} ({error}): set another PORT or LISTEN_IP"))?)
}

/// Turns `https://example.com` into `/dns/example.com/tcp/443/tls/ws`.
pub(crate) fn for_invites(public_url: &str) -> Outcome<String> {
    let invalid = || format!("PUBLIC_URL is `{public_url}`: use HTTPS and no path, as in https://tasks.example.com");
    let url: Uri = public_url.parse().map_err(|_| invalid())?;
    let host = url.host().ok_or_else(invalid)?.trim_matches(['[', ']']);

    let (default_port, transport) = match (url.scheme_str(), url.path()) {
        (Some("https"), "/") => (443, "tls/ws"),
        // Elsewhere, browsers allow no database without HTTPS.
        (Some("http"), "/") if ["localhost", "127.0.0.1", "::1"].contains(&host) => (80, "ws"),
        _ => return Err(invalid().into()),
    };
    let kind = match host.parse() {
        Ok(IpAddr::V4(_)) => "ip4",
        Ok(IpAddr::V6(_)) => "ip6",
        Err(_) => "dns",
    };
    Ok(format!("/{kind}/{host}/tcp/{}/{transport}", url.port_u16().unwrap_or(default_port)))
}
