//! Passes WebSockets on to the node, so that the page and its database share one port and one certificate.

use std::net::Ipv4Addr;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::header::SEC_WEBSOCKET_KEY;
use axum::middleware::Next;
use axum::response::Response;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::TcpStream;

use crate::failure::Failure;

pub(crate) async fn forward(State(node_port): State<u16>, request: Request, next: Next) -> Result<Response, Failure> {
    let Some(key) = request.headers().get(SEC_WEBSOCKET_KEY) else {
        return Ok(next.run(request).await);
    };

    let node = TcpStream::connect((Ipv4Addr::LOCALHOST, node_port)).await?;
    node.set_nodelay(true)?;
    let mut node = BufReader::new(node);
    let response = handshake(&mut node, key.to_str()?).await?;

    tokio::spawn(async move {
        if let Ok(browser) = hyper::upgrade::on(request).await {
            // After an error, the page connects again.
            let _ = copy_bidirectional(&mut TokioIo::new(browser), &mut node).await;
        }
    });
    Ok(response)
}

/// Opens a WebSocket with the key of the browser, and returns the answer of the node.
async fn handshake(node: &mut BufReader<TcpStream>, key: &str) -> Result<Response, Failure> {
    let request = format!(
        "GET / HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {key}\r\n\r\n"
    );
    node.write_all(request.as_bytes()).await?;

    let mut lines = node.lines();
    let status = lines.next_line().await?.unwrap_or_default();
    if !status.starts_with("HTTP/1.1 101") {
        return Err(Failure(StatusCode::BAD_GATEWAY, "The node has refused the connection: try again later."));
    }

    let mut response = Response::builder().status(StatusCode::SWITCHING_PROTOCOLS);
    while let Some(line) = lines.next_line().await?
        && let Some((name, value)) = line.split_once(':')
    {
        response = response.header(name, value.trim());
    }
    Ok(response.body(Body::empty())?)
}
