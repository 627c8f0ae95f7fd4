//! The HTTP request and answer with which a WebSocket begins (RFC 6455, section 4).
//!
//! The address of the page that connects (`Origin`) is not checked. It protects servers that recognize users by cookies, but
//! here a peer proves its identity with a key.

use std::io;

use futures::{
    AsyncBufReadExt, AsyncReadExt, AsyncWriteExt,
    io::{BufReader, BufWriter, Cursor},
};
use soketto::{
    connection::{Builder, Mode},
    handshake::{self, Client, Server, ServerResponse, server::Response},
};

use super::stream::{Socket, WebSocketStream};
use crate::network::{read_limit::ReadLimit, tcp::TcpStream};

/// The greatest request or answer. Browsers add the cookies of the host to a request.
const HTTP_BYTES_MAX: usize = 16 << 10;
/// The headers that decide whether a request is accepted.
const NEEDED_HEADERS: [&str; 5] = ["Host:", "Upgrade:", "Connection:", "Sec-WebSocket-Key:", "Sec-WebSocket-Version:"];
/// The answer to other requests, such as those of a person who opens the address in a browser. The refusals of `soketto` have
/// no headers.
const REFUSAL: &str = "HTTP/1.1 426 Upgrade Required\r\nUpgrade: websocket\r\nConnection: Upgrade, close\r\n\
                       Sec-WebSocket-Version: 13\r\nContent-Type: text/plain\r\nContent-Length: 47\r\n\r\n\
                       This is a Netabase node: connect by WebSocket.\n";

/// Requests a WebSocket on a new connection. `name` is the host name that was dialled, if there is one.
pub(super) async fn request(socket: TcpStream, name: Option<String>) -> io::Result<WebSocketStream> {
    let at = socket.peer_address()?;
    let host = name.map_or_else(|| at.to_string(), |name| format!("{name}:{}", at.port()));
    let mut socket = buffered(socket);
    let mut client = Client::new(ReadLimit::new(&mut socket, HTTP_BYTES_MAX), &host, "/");
    match client.handshake().await.map_err(io::Error::other)? {
        ServerResponse::Accepted { .. } => {}
        ServerResponse::Redirect { status_code, .. } | ServerResponse::Rejected { status_code } => {
            return Err(invalid(format!("{host} does not accept a WebSocket, but answers with status {status_code}")));
        }
    }
    let received = client.take_buffer();
    let mut connection = Builder::new(socket, Mode::Client);
    connection.set_buffer(received);
    Ok(WebSocketStream::new(connection))
}

/// Answers the request for a WebSocket on a connection that was accepted.
pub(super) async fn accept(socket: TcpStream) -> io::Result<WebSocketStream> {
    let mut socket = buffered(socket);
    match answer_to(read_request(&mut socket).await?).await {
        Ok(answer) => {
            socket.write_all(&answer).await?;
            socket.flush().await?;
            Ok(WebSocketStream::new(Builder::new(socket, Mode::Server)))
        }
        Err(error) => {
            socket.write_all(REFUSAL.as_bytes()).await?;
            socket.close().await?;
            Err(invalid(format!("the peer sent another request than one for a WebSocket: {error}")))
        }
    }
}

/// `soketto` reads and writes the header of a frame separately from its payload.
fn buffered(socket: TcpStream) -> Socket {
    BufReader::new(BufWriter::new(socket))
}

/// Reads a request, and returns it with only the needed headers. `soketto` refuses more than 8 KiB or 32 headers, which cookies
/// and proxies can exceed.
async fn read_request(socket: &mut Socket) -> io::Result<Vec<u8>> {
    let mut socket = socket.take(HTTP_BYTES_MAX as u64);
    let mut request = Vec::new();
    loop {
        let mut line = Vec::new();
        socket.read_until(b'\n', &mut line).await?;
        if !line.ends_with(b"\n") {
            return Err(invalid(format!("the peer sent no complete request within {HTTP_BYTES_MAX} bytes")));
        }
        let is_header = |name: &str| line.get(..name.len()).is_some_and(|at| at.eq_ignore_ascii_case(name.as_bytes()));
        if request.is_empty() || line == b"\r\n" || NEEDED_HEADERS.into_iter().any(is_header) {
            request.extend_from_slice(&line);
        }
        if line == b"\r\n" {
            return Ok(request);
        }
    }
}

/// Returns the answer that accepts this request. Fails if it is no request for a WebSocket.
async fn answer_to(request: Vec<u8>) -> Result<Vec<u8>, handshake::Error> {
    let key = Server::new(Cursor::new(request)).receive_request().await?.key();
    let mut server = Server::new(Cursor::new(Vec::new()));
    server.send_response(&Response::Accept { key, protocol: None }).await?;
    Ok(server.into_inner().into_inner())
}

fn invalid(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}
