//! Peers that connect by WebSocket, and strangers that misuse it.

use libp2p::multiaddr::Protocol;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};

use super::*;

const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nHost: db.example.com\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
                         Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\r\n";
/// No test lasts that long: whatever ends earlier did not time out.
const NEVER: Duration = Duration::from_secs(3_600);

/// Returns a node that listens on WebSocket, and the key of the peer that may connect.
async fn node_and_peer(handshake_timeout: Duration) -> (Node, Keypair) {
    let peer = Keypair::generate_ed25519();
    let limits = NetworkLimits { handshake_timeout, ..NetworkLimits::default() };
    let peers = [(peer.public().to_peer_id(), Vec::new())];
    (try_start(&Keypair::generate_ed25519(), &[WEBSOCKET], &peers, limits).await.unwrap(), peer)
}

fn port(node: &Node) -> u16 {
    let address = node.network.listen_addresses().remove(0);
    let Some(Protocol::Tcp(port)) = address.iter().nth(1) else { panic!("{address} has no port") };
    port
}

async fn connect(node: &Node) -> TcpStream {
    TcpStream::connect(("127.0.0.1", port(node))).await.unwrap()
}

/// Reads a request or an answer without a body.
async fn read_http(socket: &mut TcpStream) -> String {
    let mut http = String::new();
    while !http.ends_with("\r\n\r\n") {
        http.push(within(socket.read_u8()).await.unwrap().into());
    }
    http
}

/// Returns a connection whose request the node has accepted.
async fn websocket(node: &Node, request: &[u8]) -> TcpStream {
    let mut socket = connect(node).await;
    socket.write_all(request).await.unwrap();
    let answer = read_http(&mut socket).await;
    // The key and this value are the example in RFC 6455.
    assert!(answer.starts_with("HTTP/1.1 101 ") && answer.contains("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="), "{answer}");
    socket
}

/// Sends these bytes on a new connection, and returns what the node answers until it closes the connection.
async fn answer_to(node: &Node, bytes: &[u8]) -> Vec<u8> {
    answer_on(connect(node).await, bytes).await
}

async fn answer_on(mut socket: TcpStream, bytes: &[u8]) -> Vec<u8> {
    let mut answer = Vec::new();
    // Both fail if the node closes the connection before it has read everything.
    let _ = socket.write_all(bytes).await;
    let _ = within(socket.read_to_end(&mut answer)).await;
    answer
}

/// Returns a frame whose mask changes nothing.
fn frame(first: u8, payload: &[u8]) -> Vec<u8> {
    [&[first, 0x80 | payload.len() as u8, 0, 0, 0, 0], payload].concat()
}

async fn assert_serves(node: &mut Node, peer: &Keypair) {
    let addresses = node.network.listen_addresses();
    let mut peer = started(peer, &[], &[(node.peer_id(), addresses)]).await;
    peer.wait_until(node.peer_id(), true).await;
}

#[tokio::test]
async fn a_node_can_listen_on_tcp_and_websocket() {
    let peer = Keypair::generate_ed25519();
    let node = started(&Keypair::generate_ed25519(), &[TCP, WEBSOCKET], &[(peer.public().to_peer_id(), vec![])]).await;
    let addresses = node.network.listen_addresses();
    let is_websocket = |address: &Multiaddr| address.to_string().ends_with("/ws");
    assert_eq!(addresses.iter().filter(|address| is_websocket(address)).count(), 1, "{addresses:?}");
    // Browsers use a third address, which nodes cannot dial.
    let for_browsers: Multiaddr = "/dns4/localhost/tcp/443/tls/ws".parse().unwrap();
    for address in addresses {
        let known = [(node.peer_id(), vec![for_browsers.clone(), address])];
        started(&peer, &[], &known).await.wait_until(node.peer_id(), true).await;
    }
}

#[tokio::test]
async fn an_endless_request_is_refused() {
    let (mut node, peer) = node_and_peer(NEVER).await;
    assert_eq!(answer_to(&node, &b"GET / HTTP/1.1\r\nCookie: a=b\r\n".repeat(100_000)).await, b"");
    assert_eq!(answer_to(&node, &vec![0; 1 << 20]).await, b"");
    assert_serves(&mut node, &peer).await;
}

#[tokio::test]
async fn other_requests_are_told_the_version_of_websocket() {
    let (node, _) = node_and_peer(NEVER).await;
    for (from, to) in [
        ("GET", "POST"),
        ("Upgrade: websocket", "Upgrade: h2c"),
        ("Connection: Upgrade", "Connection: close"),
        ("Version: 13", "Version: 8"),
        ("Sec-WebSocket-Key", "Key"),
    ] {
        let request = String::from_utf8_lossy(REQUEST).replace(from, to);
        let answer = String::from_utf8(answer_to(&node, request.as_bytes()).await).unwrap();
        let (head, text) = answer.split_once("\r\n\r\n").unwrap();
        assert!(head.starts_with("HTTP/1.1 426 ") && head.contains("\nSec-WebSocket-Version: 13\r"), "{to}: {head}");
        assert!(head.ends_with(&format!("\nContent-Length: {}", text.len())), "{head}");
    }
}

/// `soketto` alone accepts only 8 KiB and 32 headers.
#[tokio::test]
async fn a_browser_may_send_many_cookies_through_many_proxies() {
    let (node, _) = node_and_peer(NEVER).await;
    let (cookie, proxies) = ("a=b; ".repeat(2_500), "Via: 1.1 proxy\r\n".repeat(40));
    let headers = format!(
        "Cookie: {cookie}\r\n{proxies}Sec-WebSocket-Extensions: permessage-deflate\r\nconnection: keep-alive, Upgrade"
    );
    websocket(&node, String::from_utf8_lossy(REQUEST).replace("Connection: Upgrade", &headers).as_bytes()).await;
}

/// Returns a node that dials `host`, the other end of its connection, and the request that it has sent.
async fn dialled_at(host: &str) -> (Node, TcpStream, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("{host}/tcp/{}/ws", listener.local_addr().unwrap().port());
    let peers = [(PeerId::random(), vec![address.parse().unwrap()])];
    let limits = NetworkLimits { handshake_timeout: NEVER, ..NetworkLimits::default() };
    let node = try_start(&Keypair::generate_ed25519(), &[], &peers, limits).await.unwrap();
    let (mut socket, _) = within(listener.accept()).await.unwrap();
    let request = read_http(&mut socket).await;
    (node, socket, request)
}

/// Regression: the request had the IP address, so a proxy that routes by name did not find the node.
#[tokio::test]
async fn a_request_has_the_name_that_was_dialled() {
    for (host, expected) in [("/dns4/localhost", "localhost"), ("/ip4/127.0.0.1", "127.0.0.1")] {
        let (_node, socket, request) = dialled_at(host).await;
        let port = socket.local_addr().unwrap().port();
        assert!(request.contains(&format!("\r\nHost: {expected}:{port}\r\n")), "{request}");
    }
}

#[tokio::test]
async fn an_endless_answer_is_refused() {
    let (_node, socket, _) = dialled_at("/ip4/127.0.0.1").await;
    let answer = [&b"HTTP/1.1 101 Switching Protocols\r\nServer: "[..], &[b'a'; 64 << 10]].concat();
    assert_eq!(answer_on(socket, &answer).await, b"");
}

#[tokio::test]
async fn invalid_frames_end_the_connection() {
    let (mut node, peer) = node_and_peer(NEVER).await;
    for (what, bytes) in [
        ("text", frame(0x81, b"hello")),
        ("a reserved bit", frame(0xc2, b"hello")),
        ("a ping in parts", frame(0x09, b"hello")),
        ("an invalid handshake", frame(0x82, &[0xff; 100])),
        ("the header of a frame of 1 MiB", b"\x82\xff\0\0\0\0\0\x10\0\0\0\0\0\0".to_vec()),
    ] {
        assert_eq!(answer_on(websocket(&node, REQUEST).await, &bytes).await, b"", "{what}");
    }
    assert_serves(&mut node, &peer).await;
}

#[tokio::test]
async fn silent_strangers_time_out() {
    let (mut node, peer) = node_and_peer(Duration::from_millis(200)).await;
    let half_frame = [REQUEST, &frame(0x82, &[0; 100])[..50]].concat();
    let strangers = [b"", &REQUEST[..40], REQUEST, &half_frame];
    futures::future::join_all(strangers.map(|bytes| answer_to(&node, bytes))).await;
    assert_serves(&mut node, &peer).await;
}

/// Regression: a pong waited for other traffic.
#[tokio::test]
async fn a_ping_on_a_quiet_connection_is_answered() {
    let (node, _) = node_and_peer(NEVER).await;
    let mut socket = websocket(&node, REQUEST).await;
    socket.write_all(&frame(0x89, b"ping")).await.unwrap();
    let mut pong = [0; 6];
    within(socket.read_exact(&mut pong)).await.unwrap();
    assert_eq!(&pong, b"\x8a\x04ping");
}

/// Regression: without the answer, a browser reported that the connection had failed.
#[tokio::test]
async fn a_close_is_answered() {
    let (node, _) = node_and_peer(NEVER).await;
    for code in [&b""[..], &1_000_u16.to_be_bytes()] {
        let answer = answer_on(websocket(&node, REQUEST).await, &frame(0x88, code)).await;
        assert_eq!(answer, [&[0x88, code.len() as u8], code].concat());
    }
}

/// An empty message must not look like the end of the stream.
#[tokio::test]
async fn messages_may_be_empty_or_come_in_fragments() {
    let (node, _) = node_and_peer(NEVER).await;
    let mut socket = websocket(&node, REQUEST).await;
    let frames = [frame(0x82, b""), frame(0x02, b"\x13/multi"), frame(0x89, b""), frame(0x80, b"stream/1.0.0\n")];
    socket.write_all(&frames.concat()).await.unwrap();
    let mut answer = [0; 24];
    within(socket.read_exact(&mut answer)).await.unwrap();
    assert_eq!(&answer, b"\x8a\x00\x82\x14\x13/multistream/1.0.0\n");
}
