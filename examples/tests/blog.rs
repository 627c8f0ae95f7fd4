//! The example `blog`, through its proxy. Each request has a new connection, and so reaches the next node.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};

struct Server {
    process: Child,
    address: String,
}

impl Server {
    fn start() -> Server {
        let mut command = Command::new(env!("CARGO_BIN_EXE_blog"));
        let mut process = command.arg("127.0.0.1:0").stdout(Stdio::piped()).spawn().expect("it starts");
        let mut line = String::new();
        BufReader::new(process.stdout.take().expect("its output is piped")).read_line(&mut line).expect("it prints");
        let address = line.trim().strip_prefix("listening on ").expect("it listens").to_owned();
        Server { process, address }
    }

    /// Returns the status and the body.
    fn request(&self, token: &str, request: &str, body: &Value) -> (u16, String) {
        let mut stream = TcpStream::connect(&self.address).expect("the server listens");
        stream.set_read_timeout(Some(Duration::from_secs(60))).expect("the timeout is valid");
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let headers = format!(
            "authorization: Bearer {token}\r\ncontent-type: application/json\r\ncontent-length: {}",
            body.len()
        );
        stream.write_all(format!("{request} HTTP/1.0\r\n{headers}\r\n\r\n{body}").as_bytes()).expect("it reads");

        let mut response = String::new();
        stream.read_to_string(&mut response).expect("the server answers in time");
        let (head, body) = response.split_once("\r\n\r\n").expect("a response");
        (head["HTTP/1.0 ".len()..][..3].parse().expect("a status"), body.to_owned())
    }

    #[track_caller]
    fn send(&self, token: &str, request: &str, body: &Value) -> Value {
        let (status, body) = self.request(token, request, body);
        assert_eq!(status, 200, "{request}: {body}");
        serde_json::from_str(&body).unwrap_or(Value::Null)
    }

    #[track_caller]
    fn call(&self, token: &str, request: &str) -> Value {
        self.send(token, request, &Value::Null)
    }

    fn sign_up(&self, name: &str) -> String {
        let answer = self.send("", "POST /users", &json!({"name": name, "password": "a long password"}));
        answer["token"].as_str().expect("a token").to_owned()
    }

    fn write(&self, token: &str, title: &str, tags: &[&str]) -> Value {
        self.send(token, "POST /articles", &json!({"title": title, "body": "", "tags": tags}))
    }

    #[track_caller]
    fn titles(&self, token: &str, path: &str) -> Value {
        column(&self.call(token, &format!("GET {path}"))["articles"], "title")
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn column(rows: &Value, name: &str) -> Value {
    rows.as_array().expect("a list").iter().map(|row| row[name].clone()).collect()
}

#[test]
fn the_lists_have_the_articles_that_their_filters_select() {
    let blog = Server::start();
    let [editor, guest, reader] = ["editor", "guest", "reader"].map(|name| blog.sign_up(name));
    let green = blog.write(&editor, "Green tea", &["tea", "japan"]);
    blog.write(&guest, "Black tea", &["tea"]);
    blog.write(&editor, "Green rice", &["rice"]);
    blog.write(&reader, "My notes", &[]);

    assert_eq!(blog.titles("", "/articles?tag=tea"), json!(["Black tea", "Green tea"]));
    assert_eq!(blog.titles("", "/articles?author=Editor"), json!(["Green rice", "Green tea"]));
    assert_eq!(blog.titles("", "/articles?search=gre&tag=tea&author=editor"), json!(["Green tea"]));
    assert_eq!(blog.titles("", "/articles?offset=3"), json!(["Green tea"]));
    assert_eq!(blog.call("", "GET /articles?offset=3")["total"], 4);
    assert_eq!(blog.call("", "GET /tags"), json!([["japan", 1], ["rice", 1], ["tea", 2]]));

    blog.call(&reader, "PUT /users/editor/follow");
    assert_eq!(blog.titles(&reader, "/feed"), json!(["My notes", "Green rice", "Green tea"]));
    blog.send(&editor, &format!("PUT /articles/{green}"), &json!({"title": "Sencha", "body": ""}));
    assert_eq!(blog.titles(&reader, "/feed?order=edited"), json!(["Sencha", "My notes", "Green rice"]));
    blog.call(&reader, "DELETE /users/editor/follow");
    assert_eq!(blog.titles(&reader, "/feed"), json!(["My notes"]));

    for token in [&reader, &guest] {
        blog.call(token, &format!("PUT /articles/{green}/favourite"));
    }
    let favourite =
        json!({"id": green, "author": "editor", "title": "Sencha", "body": "", "tags": [], "favourites": 2});
    assert_eq!(blog.call(&reader, "GET /favourites"), json!({"articles": [favourite], "total": 1}));
    blog.call(&reader, &format!("DELETE /articles/{green}/favourite"));
    assert_eq!(blog.titles(&reader, "/favourites"), json!([]));
}

#[test]
fn only_authors_change_what_they_wrote() {
    let blog = Server::start();
    let [editor, guest] = ["editor", "guest"].map(|name| blog.sign_up(name));
    let article = blog.write(&editor, "Green tea", &[]);
    let comments = format!("/articles/{article}/comments");
    let comment = blog.send(&guest, &format!("POST {comments}"), &json!({"body": "How hot?"}));
    blog.send(&editor, &format!("POST {comments}"), &json!({"body": "70 degrees"}));
    assert_eq!(column(&blog.call("", &format!("GET {comments}"))["comments"], "author"), json!(["guest", "editor"]));
    assert_eq!(column(&blog.call(&editor, "GET /replies")["comments"], "body"), json!(["How hot?"]));

    let status = |token: &str, request: &str, body| blog.request(token, request, &body).0;
    assert_eq!(status("", "POST /users", json!({"name": "EDITOR", "password": "another one"})), 409);
    assert_eq!(status("", "POST /logins", json!({"name": "editor", "password": "another one"})), 401);
    assert_eq!(status("", "POST /logins", json!({"name": "editor", "password": "a long password"})), 200);
    assert_eq!(status("unknown", "GET /feed", Value::Null), 401);
    assert_eq!(status(&guest, &format!("DELETE /articles/{article}"), Value::Null), 403);
    assert_eq!(status(&editor, &format!("DELETE /comments/{comment}"), Value::Null), 404);

    blog.call(&guest, &format!("DELETE /comments/{comment}"));
    blog.call(&editor, &format!("DELETE /articles/{article}"));
    assert_eq!(blog.call("", &format!("GET {comments}"))["comments"], json!([]));
    assert_eq!(status(&guest, &format!("PUT /articles/{article}/favourite"), Value::Null), 404);
}

#[test]
fn the_live_feed_changes_with_follows_and_articles() {
    let blog = Server::start();
    let editor = blog.sign_up("editor");
    let reader = blog.sign_up("reader");
    blog.write(&editor, "Green tea", &[]);

    let mut stream = TcpStream::connect(&blog.address).expect("the server listens");
    stream.set_read_timeout(Some(Duration::from_secs(60))).expect("the timeout is valid");
    write!(stream, "GET /feed/live HTTP/1.0\r\nauthorization: Bearer {reader}\r\n\r\n").expect("it reads");
    // Keep-alive comments would prevent the timeout.
    let lines = BufReader::new(stream).lines().map_while(Result::ok).take(24);
    let mut feeds =
        lines.filter_map(|line| Some(column(&serde_json::from_str(line.strip_prefix("data:")?).ok()?, "title")));

    assert_eq!(feeds.next(), Some(json!([])));
    blog.call(&reader, "PUT /users/editor/follow");
    assert_eq!(feeds.next(), Some(json!(["Green tea"])));
    blog.write(&editor, "Sencha", &[]);
    assert_eq!(feeds.next(), Some(json!(["Sencha", "Green tea"])));
    blog.call(&reader, "DELETE /users/editor/follow");
    assert_eq!(feeds.next(), Some(json!([])));
}

#[test]
fn each_of_a_thousand_requests_sees_the_writes_before_it() {
    let blog = Server::start();
    let editor = blog.sign_up("editor");
    for number in 0..500 {
        let title = format!("Note {number}");
        let article = blog.write(&editor, &title, &[]);
        assert_eq!(blog.call("", &format!("GET /articles/{article}"))["title"], title);
    }
}
