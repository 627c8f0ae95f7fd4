//! Reads, writes, conditions and errors.

use futures::future::join_all;
use netabase::http::Api;
use netabase::testing::Cluster;
use netabase::{Error, Result};
use netabase_tests::tracker::{Issue, Project};
use netabase_tests::{HandleKind, test_in_simulation};
use serde_json::{Value, json};

use super::user::HttpUser;
use super::{Records, issue, new_issue};

test_in_simulation!(
    node and client:
    records_are_written_queried_and_removed,
    a_write_needs_its_condition,
    a_transaction_writes_all_or_nothing,
    a_repetition_writes_nothing,
    records_with_a_request_id_are_not_served,
    a_transaction_generates_no_number_that_it_has_used,
    eventual_records_are_written_alone,
    bad_requests_get_a_short_problem
);

test_in_simulation!(a_node_without_a_majority_says_what_may_have_happened);

/// Returns a cluster with the project 1.
async fn started(kind: HandleKind) -> Result<(Cluster<Records>, HttpUser)> {
    let cluster = Cluster::start(1).await?;
    let user = HttpUser::of(&kind.of(&cluster).await?)?;
    assert_eq!(user.send("POST", "records/project", "{}").await.ok()["key"], 1);
    Ok((cluster, user))
}

fn keys(page: &Value) -> Value {
    page["records"].as_array().into_iter().flatten().map(|entry| entry["key"].clone()).collect()
}

async fn records_are_written_queried_and_removed(kind: HandleKind) -> Result<()> {
    let (cluster, user) = started(kind).await?;
    for (id, title) in [(1, "Crash at start"), (2, "Slow start"), (3, "Another crash")] {
        let created = user.send("POST", "records/issue", new_issue(1, title)).await;
        let stored = user.get(&format!("records/issue/{id}")).await;
        assert_eq!((created.status, created.etag(), &stored.body), (201, stored.etag(), &issue(id, 1, title)));
        assert_eq!(created.body, json!({"key": id, "etag": stored.etag()}));
        assert_eq!(user.with("if-none-match", stored.etag()).get(&format!("records/issue/{id}")).await.status, 304);
    }
    let query = "records/issue?index=title&equals=crash&where=priority=1&reverse=true&limit=1";
    let first = user.get(query).await.ok();
    let second = user.get(&format!("{query}&page={}", first["next"].as_str().expect("a token"))).await.ok();
    assert_eq!((keys(&first), keys(&second), &second["next"]), (json!([3]), json!([1]), &Value::Null));
    assert_eq!(user.get("count/issue?from=2").await.ok(), json!({"count": 2}));

    cluster.node(0).put_records((4..400).map(|id| Issue { id, project: 1, ..Issue::default() })).await?;
    assert_eq!(keys(&user.get("records/issue?limit=1000").await.ok()), (1..=256).collect::<Value>());
    let on_condition = user.with("if-match", "*").with("idempotency-key", "a");
    assert_eq!(on_condition.send("DELETE", "records/project/1", "").await.status, 204);
    assert_eq!(user.get("records/issue/2").await.problem(), (404, "not_found"));
    assert_eq!(user.get("count/issue").await.ok()["count"], 0);
    cluster.shutdown().await
}

async fn a_write_needs_its_condition(kind: HandleKind) -> Result<()> {
    let (cluster, user) = started(kind).await?;
    let put = async |user: HttpUser, title: String| user.send("PUT", "records/issue/7", issue(7, 1, &title)).await;
    assert_eq!(put(user.with("if-match", "*"), "none".into()).await.problem(), (412, "condition_failed"));
    let tag = put(user.with("if-none-match", "*"), "first".into()).await.etag();
    assert_eq!(put(user.with("if-none-match", "*"), "again".into()).await.problem(), (412, "condition_failed"));

    let rivals = (0..8).map(|rival| put(user.with("if-match", format!("\"other\", {tag}")), rival.to_string()));
    let statuses: Vec<u16> = join_all(rivals).await.iter().map(|answer| answer.status).collect();
    assert_eq!(statuses.iter().filter(|status| **status == 412).count(), 7, "{statuses:?}");
    let winner = statuses.iter().position(|status| *status == 200).expect("one has written");
    for (wrong, status) in [(tag.as_str(), 412), ("", 400), ("é", 400), (tag.trim_matches('"'), 400)] {
        assert_eq!(user.with("if-match", wrong).send("DELETE", "records/issue/7", "").await.status, status);
    }
    assert_eq!(user.get("records/issue/7").await.ok()["title"], winner.to_string());
    cluster.shutdown().await
}

async fn a_transaction_writes_all_or_nothing(kind: HandleKind) -> Result<()> {
    let (cluster, user) = started(kind).await?;
    let run = async |last: Value| {
        let project = json!({"op": "put", "type": "project", "record": {"id": 2}});
        let issue = json!({"op": "put", "type": "issue", "record": issue(5, 2, "new")});
        user.send("POST", "transaction", json!({"operations": [project, issue, last]})).await
    };
    let unmet = run(json!({"op": "check", "type": "project", "key": 9, "if_match": "*"})).await;
    assert_eq!((unmet.problem(), &unmet.body["operation"]), ((412, "condition_failed"), &json!(2)));
    let invalid = run(json!({"op": "put", "type": "project", "record": {"id": "x"}})).await;
    assert_eq!((invalid.problem(), &invalid.body["operation"]), ((422, "invalid_record"), &json!(2)));
    let dangling = run(json!({"op": "create", "type": "issue", "record": new_issue(9, "lost")})).await;
    assert_eq!(dangling.problem(), (409, "missing_reference"));
    assert_eq!(keys(&user.get("records/project").await.ok()), json!([1]));

    let results = run(json!({"op": "remove", "type": "project", "key": 1})).await.ok();
    assert_eq!(results["results"][1], json!({"key": 5, "etag": user.get("records/issue/5").await.etag()}));
    assert_eq!(keys(&user.get("records/project").await.ok()), json!([2]));
    cluster.shutdown().await
}

async fn a_repetition_writes_nothing(kind: HandleKind) -> Result<()> {
    let (cluster, user) = started(kind).await?;
    let creations = vec![json!({"op": "create", "type": "issue", "record": new_issue(1, "one of many")}); 100];
    let (named, body) = (user.with("idempotency-key", "many"), json!({"operations": creations}));
    let (first, second) =
        tokio::join!(named.send("POST", "transaction", &body), named.send("POST", "transaction", &body));
    assert_eq!(first.ok(), second.ok());
    assert_eq!(named.send("POST", "records/project", "{}").await.problem(), (422, "reused_idempotency_key"));
    assert_eq!(user.get("count/issue").await.ok()["count"], 100);

    // The condition no longer holds, and the fields have another order.
    let named = user.with("idempotency-key", "one").with("if-none-match", "*");
    let first = named.send("PUT", "records/user/1", r#"{"id": 1, "tenant": 1, "email": "a"}"#).await.ok();
    assert_eq!(named.send("PUT", "records/user/1", r#"{"email":"a","tenant":1,"id":1}"#).await.ok(), first);
    cluster.shutdown().await
}

async fn records_with_a_request_id_are_not_served(kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Records>::start(1).await?;
    let named = kind.of(&cluster).await?.json()?.request_id([1; 16]);
    let router = Api::new(named).with_token("a-token-that-is-long-enough")?.router::<()>();
    assert!(matches!(router, Err(Error::Configuration { option: "request_id", .. })));
    cluster.shutdown().await
}

async fn eventual_records_are_written_alone(kind: HandleKind) -> Result<()> {
    let (cluster, user) = started(kind).await?;
    let (path, note) = ("records/note/a%2Fb%20%C3%A9", json!({"name": "a/b é", "likes": 2}));
    for _ in 0..2 {
        assert_eq!(user.send("PUT", path, &note).await.ok(), json!({"key": "a/b é", "etag": null}));
    }
    assert_eq!(user.send("POST", "records/note", &note).await.problem(), (409, "already_exists"));
    for header in ["if-match", "idempotency-key"] {
        assert_eq!(user.with(header, "*").send("DELETE", path, "").await.problem(), (400, "invalid_request"));
    }
    assert_eq!(user.get(path).await.ok(), note);
    user.send("DELETE", path, "").await.ok();
    assert_eq!(user.get(path).await.status, 404);
    cluster.shutdown().await
}

async fn bad_requests_get_a_short_problem(kind: HandleKind) -> Result<()> {
    let (cluster, user) = started(kind).await?;
    let (long_name, deep) = (format!("{{\"{}\": 1}}", "a".repeat(1 << 20)), "[".repeat(100_000) + &"]".repeat(100_000));
    let too_many = json!({"operations": vec![json!({"op": "remove", "type": "project", "key": 1}); 101]}).to_string();
    let only =
        |op, record_type, key: Value| json!({"operations": [{"op": op, "type": record_type, "key": key}]}).to_string();
    for (method, path, body, status, named) in [
        ("GET", "nothing", "", 404, "openapi.json"),
        ("POST", "records/project/1", "", 405, "openapi.json"),
        ("GET", "records/projects", "", 404, "project"),
        ("GET", "records/project/x", "", 400, "integer"),
        ("GET", "records/project/%FF", "", 400, "UTF-8"),
        ("GET", "records/issue?title=a", "", 400, "`title`"),
        ("GET", "records/issue?index=nothing", "", 400, "labels"),
        ("GET", "records/issue?from=1&from=2", "", 400, "twice"),
        ("GET", "records/issue?limit=0", "", 400, "`limit`"),
        ("GET", "records/issue?page=x", "", 400, "`page`"),
        ("DELETE", "records/project/1?dry_run=true", "", 400, "`dry_run`"),
        ("PUT", "records/project/1", r#"{"id": 2}"#, 409, "key 2"),
        ("PUT", "records/project/0", r#"{"id": 0}"#, 400, "`POST`"),
        ("POST", "records/project", r#"{"id": 2}"#, 400, "generated"),
        ("POST", "records/user", r#"{"id": 1, "tenant": 256, "email": ""}"#, 422, "`tenant`"),
        ("POST", "records/user", "{", 400, "line 1"),
        ("POST", "records/user", &long_name, 422, "user"),
        ("POST", "records/user", &deep, 400, "recursion"),
        ("POST", "records/user", &" ".repeat(3 << 20), 413, "2 MiB"),
        ("POST", "transaction", &too_many, 400, "100"),
        ("POST", "transaction", &only("check", "project", 1.into()), 400, "`if_match`"),
        ("POST", "transaction", &only("remove", "note", "a".repeat(3 << 19).into()), 413, "limit"),
    ] {
        let answer = user.send(method, path, body).await;
        let detail = answer.body["detail"].as_str().unwrap_or_default();
        assert!(answer.problem().0 == status && detail.contains(named) && detail.len() < 2_000, "{path}: {answer:?}");
    }
    assert_eq!(keys(&user.get("records/project").await.ok()), json!([1]));
    cluster.shutdown().await
}

#[tokio::test]
async fn nothing_is_open_by_default() -> Result<()> {
    let (cluster, user) = started(HandleKind::Node).await?;
    let api = || cluster.node(0).json().map(Api::new);
    assert!(matches!(api()?.router::<()>(), Err(Error::Configuration { .. })));
    assert!(api()?.with_token("short").is_err());
    let document = user.get("openapi.json").await.ok();
    assert_eq!(document["servers"][0]["url"], "/api");
    let routes = document["paths"].as_object().expect("the document has paths");
    assert_eq!(routes.len(), 4 * 4 + 2 * 2 + 2 + 1 + 1);
    for (path, methods) in routes {
        for method in methods.as_object().expect("a path has methods").keys() {
            let answer = user.with_token("").send(&method.to_uppercase(), &path[1..].replace("{key}", "1"), "{}").await;
            assert_eq!(answer.problem(), (401, "invalid_token"), "{method} {path}");
        }
    }
    let reader = HttpUser::of_api(api()?.writing(false))?;
    assert_eq!(reader.send("DELETE", "records/project/1", "").await.problem(), (403, "not_allowed"));
    assert_eq!(reader.get("records/project/1").await.ok(), json!({"id": 1}));
    cluster.shutdown().await
}

async fn a_node_without_a_majority_says_what_may_have_happened() -> Result<()> {
    let mut cluster = Cluster::<Records>::start(3).await?;
    let leader = cluster.leader().await?;
    let (others, user) = ([(leader + 1) % 3, (leader + 2) % 3], HttpUser::of(&cluster.node(leader))?);
    cluster.node(leader).put_record(Project { id: 1 }).await?;
    cluster.partition([&[leader], &others]);
    let (written, read) = tokio::join!(user.send("DELETE", "records/project/1", ""), user.get("records/project/1"));
    assert_eq!((written.status, &written.body["may_have_happened"]), (503, &json!(true)), "{written:?}");
    assert_eq!(read.problem(), (503, "unavailable"));
    assert_eq!(user.get("records/project/1?stale=true").await.ok(), json!({"id": 1}));
    cluster.heal();
    cluster.shutdown().await
}

async fn a_transaction_generates_no_number_that_it_has_used(kind: HandleKind) -> Result<()> {
    let (cluster, user) = started(kind).await?;
    let operations = json!([
        {"op": "put", "type": "project", "record": {"id": 2}},
        {"op": "remove", "type": "project", "key": 2},
        {"op": "create", "type": "project", "record": {}},
    ]);
    let answer = user.send("POST", "transaction", json!({"operations": operations})).await.ok();
    assert_eq!(answer["results"][2]["key"], 3);
    cluster.shutdown().await
}
