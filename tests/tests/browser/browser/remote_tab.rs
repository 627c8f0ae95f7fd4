//! The server from which one tab fetches its commands. `tests/browser/remote.js` is the other side.
//!
//! Each tab has its own port, because a browser opens only six connections to one.

use std::io::{self, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use netabase_tests::{TestError, failed};
use serde_json::{Value, json};

use crate::page_server::request;

/// Includes the first start of a browser, which creates its profile.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(120);
/// After this time a request gets an empty command, so that it never times out in the browser.
const POLL_TIMEOUT: Duration = Duration::from_secs(10);
/// `leave` has no answer, so the next command can wait behind it.
const COMMANDS_MAX: usize = 2;
const EMPTY_PAGE: &str =
    concat!("<!doctype html><script type=module>", include_str!("../../../browser/remote.js"), "</script>");
const HEAD: &str = "HTTP/1.1 200 OK\r\nContent-Type: text/html; charset=utf-8\r\nX-Content-Type-Options: nosniff\r\n\
                    Access-Control-Allow-Origin: *\r\nConnection: close\r\n\r\n";

type Answer = Result<Value, String>;

pub(super) struct RemoteTab {
    port: u16,
    commands: SyncSender<Value>,
    answers: Receiver<Answer>,
}

struct Server {
    commands: Mutex<Receiver<Value>>,
    answers: SyncSender<Answer>,
}

impl RemoteTab {
    pub(super) fn listen() -> Result<Self, TestError> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).map_err(failed)?;
        let port = listener.local_addr().map_err(failed)?.port();
        let (commands, command_receiver) = sync_channel(COMMANDS_MAX);
        let (answer_sender, answers) = sync_channel(1);

        let server = Arc::new(Server { commands: Mutex::new(command_receiver), answers: answer_sender });
        thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let server = Arc::clone(&server);
                thread::spawn(move || server.respond(&stream));
            }
        });
        Ok(RemoteTab { port, commands, answers })
    }

    pub(super) fn title(&self) -> String {
        format!("tab {}", self.port)
    }

    /// Returns the address at which a page runs the commands of this tab.
    pub(super) fn address_of(&self, page: &str) -> Result<String, TestError> {
        let mut url = url::Url::parse(page).map_err(failed)?;
        url.query_pairs_mut().append_pair("remote", &self.port.to_string());
        Ok(url.into())
    }

    pub(super) fn address_of_empty_page(&self) -> Result<String, TestError> {
        self.address_of(&format!("http://127.0.0.1:{}/", self.port))
    }

    pub(super) fn send(&self, name: &str, argument: impl Into<Value>) -> Result<(), TestError> {
        self.commands.try_send(json!({ "name": name, "argument": argument.into() })).map_err(failed)
    }

    pub(super) fn call(&self, name: &str, argument: impl Into<Value>) -> Result<Value, TestError> {
        let argument = argument.into();
        self.send(name, argument.clone())?;
        let answer = self.answers.recv_timeout(ANSWER_TIMEOUT).unwrap_or_else(|_| Err("no answer".into()));
        answer.map_err(|error| failed(format!("{name} {argument}: {error}")))
    }
}

impl Server {
    /// Returns `None` if the tab or the test has ended.
    fn respond(&self, mut stream: &TcpStream) -> Option<()> {
        let (path, body) = request(stream)?;
        match path.as_str() {
            "/next" => {
                if !body.is_empty() {
                    self.answers.send(serde_json::from_str(&body).unwrap_or(Err(body))).ok()?;
                }
                let command = self.commands.lock().unwrap_or_else(PoisonError::into_inner).recv_timeout(POLL_TIMEOUT);
                stream.write_all(format!("{HEAD}{}", command.unwrap_or(json!({}))).as_bytes()).ok()
            }
            "/closing" => {
                // This response has no end. The browser closes or resets its connection when the tab is gone.
                write!(stream, "{HEAD}{EMPTY_PAGE}").ok()?;
                let _ = io::copy(&mut stream, &mut io::sink());
                self.answers.send(Ok(Value::Null)).ok()
            }
            _ => write!(stream, "{HEAD}{EMPTY_PAGE}").ok(),
        }
    }
}
