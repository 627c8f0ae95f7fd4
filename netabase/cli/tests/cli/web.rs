//! Starts the HTTP API and the console in both ways, and sends requests to them over a socket.

use netabase::console::Console;
use netabase::http::Api;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::*;

pub(crate) const TOKEN: &str = "the-token-of-this-test";
pub(crate) const ORIGIN: &str = "https://app.example.org";

/// A server with the console under `/db`, and the API under `/db/api`. Dropping it stops the server.
pub(crate) struct Site {
    pub(crate) address: String,
    _process: Option<tokio::process::Child>,
    _tasks: JoinSet<std::io::Result<()>>,
}

#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    headers: BTreeMap<String, String>,
    rest: BufReader<TcpStream>,
}

impl Site {
    /// Returns one that is mounted on the node, and one of `netabase serve`.
    pub(crate) async fn both<S: Schema>(db: &Netabase<S>, is_readable: bool) -> Result<[Site; 2]> {
        Ok([Site::mounted(db, is_readable).await?, Site::served(db, is_readable).await?])
    }

    async fn mounted<S: Schema>(db: &Netabase<S>, is_readable: bool) -> Result<Site> {
        let records = if is_readable { db.json()?.readable() } else { db.json()? };
        let api = Api::new(records).with_token(TOKEN)?.allow_origin(ORIGIN)?.router()?;
        let console = Console::new(db.inspector()?)?.with_token(TOKEN)?.editing(true).router();
        let app = axum::Router::new().nest("/db", console.nest("/api", api));

        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        let mut tasks = JoinSet::new();
        tasks.spawn(axum::serve(listener, app).into_future());
        Ok(Site { address, _process: None, _tasks: tasks })
    }

    pub(crate) async fn served<S: Schema>(db: &Netabase<S>, is_readable: bool) -> Result<Site> {
        let readable = if is_readable { " --readable" } else { "" };
        let arguments = format!(
            "serve --listen 127.0.0.1:0 --api --edit --token {TOKEN} --prefix /db --allow-origin {ORIGIN}{readable}"
        );
        let mut process = Cli::of(db, Role::Admin).await?.command(&arguments).spawn()?;

        let mut lines = BufReader::new(process.stdout.take().ok_or("no output")?).lines();
        let line = lines.next_line().await?.ok_or("it has ended")?;
        let address = line.strip_prefix("Open http://").and_then(|link| link.strip_suffix("/db")).ok_or("no link")?;
        Ok(Site { address: address.to_owned(), _process: Some(process), _tasks: JoinSet::new() })
    }

    /// Sends a request such as `GET records/account/7` to the API, with the token.
    pub(crate) async fn api(&self, request: &str, headers: &[&str], body: impl ToString) -> Result<Answer> {
        let token = format!("authorization: Bearer {TOKEN}");
        send(&self.address, &request.replacen(' ', " /db/api/", 1), &[headers, &[&token]].concat(), &body.to_string())
            .await
    }

    /// Returns the header that opens the console.
    pub(crate) async fn cookie(&self) -> Result<String> {
        let login = send(&self.address, &format!("GET /db?token={TOKEN}"), &[], "").await?;
        Ok(format!("cookie: {}", login.header("set-cookie")))
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Value> {
        self.api(&format!("GET {path}"), &[], "").await?.json().await
    }
}

/// Returns when the head of the answer has arrived.
pub(crate) async fn send(address: &str, request: &str, headers: &[&str], body: &str) -> Result<Answer> {
    let headers: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
    let request =
        format!("{request} HTTP/1.0\r\nhost: {address}\r\n{headers}content-length: {}\r\n\r\n{body}", body.len());
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(request.as_bytes()).await?;

    let mut answer = Answer { status: 0, headers: BTreeMap::new(), rest: BufReader::new(stream) };
    answer.status = answer.line().await?.split(' ').nth(1).ok_or("no status")?.parse()?;
    while let Some((name, value)) = answer.line().await?.split_once(": ") {
        answer.headers.insert(name.to_ascii_lowercase(), value.to_owned());
    }
    Ok(answer)
}

impl Answer {
    /// Empty if there is none.
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    async fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        if tokio::time::timeout(DEADLINE, self.rest.read_line(&mut line)).await?? == 0 {
            return Err("the answer has ended".into());
        }
        Ok(line.trim_end().to_owned())
    }

    pub(crate) async fn text(mut self) -> Result<String> {
        let mut text = String::new();
        tokio::time::timeout(DEADLINE, self.rest.read_to_string(&mut text)).await??;
        Ok(text)
    }

    pub(crate) async fn json(self) -> Result<Value> {
        Ok(serde_json::from_str(&self.text().await?)?)
    }

    /// Returns the status and the message of a problem.
    pub(crate) async fn problem(self) -> Result<(u16, String)> {
        Ok((self.status, self.json().await?["detail"].as_str().unwrap_or_default().to_owned()))
    }

    /// Returns the data of the next server-sent event with this name.
    pub(crate) async fn event(&mut self, name: &str) -> Result<Value> {
        while self.line().await? != format!("event: {name}") {}
        loop {
            if let Some(data) = self.line().await?.strip_prefix("data: ") {
                return Ok(serde_json::from_str(data)?);
            }
        }
    }
}
