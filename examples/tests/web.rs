//! The example `web` stops at SIGTERM although a feed is open, and the feed resumes after a restart.
#![cfg(unix)]

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

struct Server {
    process: Child,
    address: String,
}

impl Server {
    fn start(directory: &Path) -> Server {
        let mut command = Command::new(env!("CARGO_BIN_EXE_web"));
        let mut process = command.arg(directory).arg("127.0.0.1:0").stdout(Stdio::piped()).spawn().expect("it starts");
        let output = BufReader::new(process.stdout.take().expect("its output is piped"));
        let address = value(&mut output.lines().map_while(Result::ok), "listening on ");
        Server { process, address }
    }

    /// Sends a request, and returns the lines of the response after its status.
    fn request(&self, request: &str, header: &str, body: &str) -> impl Iterator<Item = String> + use<> {
        let mut stream = TcpStream::connect(&self.address).expect("the server listens");
        stream.set_read_timeout(Some(Duration::from_secs(30))).expect("the timeout is valid");
        write!(stream, "{request} HTTP/1.0\r\n{header}\r\ncontent-length: {}\r\n\r\n{body}", body.len())
            .expect("it reads");
        let mut lines = BufReader::new(stream).lines().map(|line| line.expect("the server answers in time"));
        assert!(value(&mut lines, "HTTP/1.0 ").starts_with("20"));
        lines
    }

    fn put(&self, product: &str) {
        self.request("POST /products", "content-type: application/json", product).for_each(drop);
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Returns the rest of the next line with this prefix.
fn value(lines: &mut impl Iterator<Item = String>, prefix: &str) -> String {
    lines.find_map(|line| line.strip_prefix(prefix).map(str::to_owned)).expect(prefix)
}

#[test]
fn the_server_stops_with_an_open_feed_which_resumes_later() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut server = Server::start(directory.path());
    let mut feed = server.request("GET /feed", "accept: */*", "");
    server.put(r#"{"id": 1, "name": "tea"}"#);
    let cursor = value(&mut feed, "id: ");
    let kill = Command::new("sh").arg("-c").arg(format!("kill -TERM {}", server.process.id())).status();
    assert!(kill.expect("there is a shell").success());
    assert!(feed.all(|line| !line.contains("reload")));
    assert!(server.process.wait().expect("it has started").success());

    let server = Server::start(directory.path());
    server.put(r#"{"id": 2, "name": "rice"}"#);
    let mut feed = server.request("GET /feed", &format!("last-event-id: {cursor}"), "");
    assert!(value(&mut feed, "data: ").contains("rice"));
    let page = server.request("GET /products", "accept: */*", "").last();
    assert_eq!(page.as_deref(), Some(r#"{"records":[{"id":2,"name":"rice"},{"id":1,"name":"tea"}],"next":null}"#));
}
