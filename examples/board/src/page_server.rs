//! A small HTTP server for the files of the page, and for the login. A real application has its own, with HTTPS.
//!
//! | Request | Body | Answer |
//! |---|---|---|
//! | `POST /login` | a name and a password, on two lines | a token and the invite, on two lines |
//! | `POST /user` | a token | the name of its user, or 401 |
//! | `POST /logout` | a token | nothing |

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use netabase::{Netabase, Text};
use netabase_board::{Board, Card, Column, Right};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::logins::Logins;
use crate::rules::PRIVATE;

const KINDS: [(&str, &str); 4] =
    [(".html", "text/html"), (".css", "text/css"), (".js", "text/javascript"), (".wasm", "application/wasm")];
const REQUEST_BYTES_MAX: u64 = 64 << 10;

pub(crate) struct Site {
    /// The folder with the files of the page.
    pub(crate) folder: PathBuf,
    pub(crate) db: Netabase<Board>,
    pub(crate) invite: String,
    pub(crate) logins: Arc<Logins>,
}

/// A status, a content type and a body.
type Response = (&'static str, &'static str, Vec<u8>);

impl Site {
    /// Starts the server, and returns its address.
    pub(crate) async fn start(self) -> io::Result<SocketAddr> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let site = Arc::new(self);
        tokio::spawn(async move {
            while let Ok((connection, _)) = listener.accept().await {
                let site = Arc::clone(&site);
                // A browser that closes its connection is no error.
                tokio::spawn(async move { site.answer(connection).await.is_ok() });
            }
        });
        Ok(address)
    }

    async fn answer(&self, mut connection: TcpStream) -> io::Result<()> {
        let (request, body) = read_request(&mut connection).await?;
        let mut words = request.split([' ', '?']);
        let (status, kind, body) = match (words.next(), words.next().unwrap_or_default()) {
            (Some("POST"), "/login") => self.log_in(&body).await,
            (Some("POST"), "/user") => match self.logins.user(&body) {
                Some(user) => text("200 OK", user.name),
                None => text("401 Unauthorized", "The login has expired: log in again."),
            },
            (Some("POST"), "/logout") => {
                self.logins.log_out(&body);
                text("200 OK", "")
            }
            (_, "/") => self.file("index.html").await,
            (_, path) => self.file(path.trim_start_matches('/')).await,
        };
        let length = body.len();
        let head = format!(
            "HTTP/1.1 {status}\r\nContent-Type: {kind}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n"
        );
        connection.write_all(head.as_bytes()).await?;
        connection.write_all(&body).await?;
        connection.shutdown().await
    }

    async fn log_in(&self, body: &str) -> Response {
        let (name, password) = body.split_once('\n').unwrap_or_default();
        match self.logins.log_in(name, password) {
            Err(reason) => text("401 Unauthorized", reason),
            Ok(token) => match self.create_private_board(name).await {
                Ok(()) => text("200 OK", format!("{token}\n{}", self.invite)),
                Err(error) => text("503 Service Unavailable", error.to_string()),
            },
        }
    }

    /// Does nothing if the user has that board.
    async fn create_private_board(&self, user: &str) -> netabase::Result<()> {
        let board = format!("{user}/{PRIVATE}");
        if self.db.get_record::<Right>((user.to_owned(), board.clone())).await?.is_some() {
            return Ok(());
        }
        for (id, column, text) in [
            ("1", Column::Done, "Log in"),
            ("2", Column::Doing, "Log in as another user in a second window"),
            ("3", Column::Todo, "Create a board, and share it"),
        ] {
            let (board, id, text) = (board.clone(), id.to_owned(), Text::from(text));
            self.db.put_record(Card { board, id, column, text, likes: Default::default(), trashed_on: None }).await?;
        }
        self.db.put_record(Right { user: user.to_owned(), board, may_edit: true }).await.map(drop)
    }

    async fn file(&self, name: &str) -> Response {
        let kind = KINDS.iter().find(|(ending, _)| name.ends_with(ending));
        // Only files in this folder: without separators, no path leads out of it.
        if let Some((_, kind)) = kind.filter(|_| !name.contains(['/', '\\', ':']))
            && let Ok(content) = tokio::fs::read(self.folder.join(name)).await
        {
            return ("200 OK", kind, content);
        }
        text("404 Not Found", "")
    }
}

fn text(status: &'static str, text: impl Into<String>) -> Response {
    (status, "text/plain; charset=utf-8", text.into().into_bytes())
}

/// Returns the first line and the body.
async fn read_request(connection: &mut TcpStream) -> io::Result<(String, String)> {
    let mut reader = BufReader::new(connection.take(REQUEST_BYTES_MAX));
    let (mut request, mut header, mut body) = (String::new(), String::new(), String::new());
    reader.read_line(&mut request).await?;
    let mut body_bytes = 0;
    while reader.read_line(&mut header).await? > "\r\n".len() {
        if let Some(length) = header.to_ascii_lowercase().strip_prefix("content-length:") {
            body_bytes = length.trim().parse().map_err(io::Error::other)?;
        }
        header.clear();
    }
    reader.take(body_bytes).read_to_string(&mut body).await?;
    Ok((request, body))
}
