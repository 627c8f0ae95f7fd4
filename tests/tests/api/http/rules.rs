//! Tokens that go to the rules for clients. A token is the number of a project, and its user owns that one's issues.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use netabase::http::Api;
use netabase::testing::Cluster;
use netabase::{AgreedRecords, ClientRules, Migrations, Record as _, Result, Tuning};
use netabase_tests::boards::{self, Boards, Grant};
use netabase_tests::test_in_simulation;
use netabase_tests::tracker::{Issue, Project, User};
use serde_json::{Value, json};

use super::user::HttpUser;
use super::{Note, Records, issue, new_issue};

test_in_simulation!(
    a_user_reaches_only_own_scopes,
    a_user_lists_and_restores_only_own_trash,
    the_trash_of_a_node_that_is_cut_off_serves_no_ended_login,
    a_user_waits_for_the_migration_steps_of_a_type,
    a_type_can_be_served_while_its_step_is_pending
);

/// Returns the user with all rights, and a switch that ends all logins. The issues 1 and 3 belong to project 1, and 2 to project 2.
async fn started() -> Result<(Cluster<Records>, HttpUser, Arc<AtomicBool>)> {
    let expired = Arc::new(AtomicBool::new(false));
    let has_expired = Arc::clone(&expired);
    let rules =
        ClientRules::new(move |token| token.parse::<u64>().ok().filter(|_| !has_expired.load(Ordering::Relaxed)))
            .allow_writes(|_, _: Option<&User>, _| true)
            .allow_reads(|own, issue: &Issue| issue.project == *own)
            .allow_writes(|own, before: Option<&Issue>, after| {
                before.into_iter().chain(after).all(|it| it.project == *own)
            })
            .allow_writes(|own, before: Option<&Note>, after| {
                before.into_iter().chain(after).all(|it| it.name == own.to_string())
            });
    let cluster = Cluster::start(1).client_rules(rules).await?;
    let db = cluster.node(0);
    db.put_records([1, 2].map(|id| Project { id })).await?;
    db.put_records([(1, 1), (2, 2), (3, 1)].map(|(id, project)| Issue { id, project, ..Issue::default() })).await?;
    Ok((cluster, HttpUser::of_api(Api::new(db.json()?).with_client_rules()?)?, expired))
}

#[tokio::test]
async fn a_user_reads_only_own_records() -> Result<()> {
    let (cluster, admin, _) = started().await?;
    let user = admin.with_token("1");
    assert_eq!(admin.with_token("nobody").get("count/issue").await.problem(), (401, "invalid_token"));
    assert_eq!((user.get("records/issue/1").await.status, user.get("records/issue/2").await.status), (200, 404));
    assert_eq!(user.get("count/issue").await.ok()["count"], 2);
    assert_eq!(user.get("records/project").await.ok(), json!({"records": [], "next": null}));
    let first = user.get("records/issue?limit=1").await.ok();
    let second =
        user.get(&format!("records/issue?limit=1&page={}", first["next"].as_str().expect("a token"))).await.ok();
    assert_eq!(
        [&first["records"][0]["key"], &second["records"][0]["key"], &second["next"]],
        [&json!(1), &json!(3), &Value::Null]
    );

    let check =
        json!({"op": "check", "type": "issue", "key": 2, "if_match": admin.get("records/issue/2").await.etag()});
    assert_eq!(user.send("POST", "transaction", json!({"operations": [check]})).await.status, 412);
    assert_eq!(admin.send("POST", "transaction", json!({"operations": [check]})).await.status, 200);
    assert_eq!(HttpUser::of(&cluster.node(0))?.with_token("1").get("count/issue").await.status, 401);
    // A client does not have the rules.
    assert!(Api::new(cluster.client_with_token("2").await?.json()?).with_client_rules().is_err());
    let client = HttpUser::of(&cluster.client_with_token("2").await?)?;
    assert_eq!(client.with_token("1").get("count/issue").await.status, 401);
    assert_eq!(client.get("count/issue").await.ok()["count"], 1);
    cluster.shutdown().await
}

#[tokio::test]
async fn a_user_changes_only_own_records() -> Result<()> {
    let (cluster, admin, _) = started().await?;
    cluster.node(0).put_record(Issue { id: 2, project: 2, parent: Some(3), ..Issue::default() }).await?;
    admin.send("PUT", "records/note/2", json!({"name": "2", "likes": 1})).await.ok();
    let (user, before) = (admin.with_token("1"), cluster.node(0).content_hash().await?);
    let own_then_other = [1, 2].map(|key| json!({"op": "remove", "type": "issue", "key": key}));
    for (method, path, body) in [
        ("PUT", "records/issue/2", issue(2, 1, "taken")),
        ("PUT", "records/issue/1", issue(1, 2, "given away")),
        ("PUT", "records/issue/1", json!({"unreadable": "", "bytes": "00"})),
        ("POST", "records/issue", new_issue(2, "foreign")),
        ("POST", "records/project", json!({})),
        ("DELETE", "records/issue/2", Value::Null),
        // Its cascade has the issue 2.
        ("DELETE", "records/issue/3", Value::Null),
        ("POST", "transaction", json!({"operations": own_then_other})),
        ("PUT", "records/note/2", json!({"name": "2", "likes": 5})),
        ("POST", "records/note", json!({"name": "3"})),
        ("DELETE", "records/note/2", Value::Null),
    ] {
        assert_eq!(user.send(method, path, &body).await.problem(), (403, "not_allowed"), "{method} {path} {body}");
    }
    assert_eq!(cluster.node(0).content_hash().await?, before);

    // The user may write all users, and read none.
    let (only_new, ada) = (user.with("if-none-match", "*"), json!({"id": 1, "tenant": 1, "email": "ada"}));
    only_new.send("PUT", "records/user/1", &ada).await.ok();
    assert_eq!(only_new.send("PUT", "records/user/1", &ada).await.problem(), (409, "already_exists"));
    user.send("PUT", "records/note/1", json!({"name": "1", "likes": 5})).await.ok();
    user.send("DELETE", "records/issue/1", "").await.ok();
    assert_eq!(admin.get("records/note/1").await.ok()["likes"], 5);
    assert_eq!(admin.get("records/issue/1").await.status, 404);
    cluster.shutdown().await
}

#[tokio::test]
async fn a_watch_does_not_tell_whether_a_hidden_record_meets_its_query() -> Result<()> {
    let (cluster, admin, _) = started().await?;
    let db = cluster.node(0);
    let urgent = |id, project, priority| Issue { id, project, priority, ..Issue::default() };
    db.put_records([urgent(1, 1, 9), urgent(3, 1, 9), urgent(4, 1, 0), urgent(5, 1, 9)]).await?;
    let of_hidden = db.watch(Issue::range(2..)).with_current().await?.next().await.expect("the node runs")?.cursor();
    let probing = admin.with_token("1").with("last-event-id", of_hidden.to_string());
    assert_eq!(probing.get("watch/issue?index=priority&equals=0").await.problem(), (410, "missed_changes"));

    let mut events = admin.with_token("1").watch("issue?index=priority&equals=9").await;
    events.expect("ready").await;

    // Issue 4 meets the query only once it is hidden. Issue 5 leaves it, and stays readable.
    for issue in [urgent(4, 2, 9), urgent(1, 2, 9), urgent(3, 2, 0), urgent(5, 1, 0)] {
        db.put_record(issue).await?;
    }
    for id in [1, 3, 5] {
        let left = json!({"key": id, "record": null, "previous": urgent(id, 1, 9), "has_left": true});
        assert_eq!(events.expect("change").await, left);
    }
    cluster.shutdown().await
}

#[tokio::test]
async fn a_watch_shows_only_own_records_and_ends_with_the_login() -> Result<()> {
    let (cluster, admin, expired) = started().await?;
    let mut events = admin.with_token("2").watch("issue?current=true").await;
    assert_eq!(events.expect("record").await["id"], 2);
    events.expect("ready").await;
    admin.send("PUT", "records/issue/1", issue(1, 1, "secret")).await.ok();
    admin.send("PUT", "records/issue/1", issue(1, 2, "moved")).await.ok();
    assert_eq!(events.expect("change").await, json!({"key": 1, "record": issue(1, 2, "moved"), "previous": null}));
    let mut open = Vec::new();
    for _ in 0..256 {
        open.push(admin.with_token("1").watch("issue?stale=true").await);
    }
    assert_eq!(admin.with_token("1").get("watch/issue").await.status, 503);
    admin.with_token("2").watch("issue").await.expect("ready").await;
    expired.store(true, Ordering::Relaxed);
    assert_eq!(events.expect("problem").await["code"], "invalid_token");
    assert!(events.has_ended().await);
    cluster.shutdown().await
}

async fn a_user_reaches_only_own_scopes() -> Result<()> {
    let cluster = Cluster::<Boards>::start(1).client_rules(boards::rules()).await?;
    let db = cluster.node(0);
    db.put_records([Grant::of("ada", "team", true), Grant::of("ada", "news", false)]).await?;
    db.put_records(["team", "news", "secret"].map(|board| boards::Note::of(board, 1, "first"))).await?;
    let user = HttpUser::of_api(Api::new(db.json()?).with_client_rules()?)?.with_token("user ada");

    assert_eq!(user.get("count/note").await.ok()["count"], 2);
    let note = |board| json!({"board": board, "id": 2, "text": "second"});
    for board in ["news", "secret"] {
        assert_eq!(user.send("POST", "records/note", note(board)).await.problem(), (403, "not_allowed"), "{board}");
    }
    user.send("POST", "records/note", note("team")).await.ok();
    assert_eq!(db.query(boards::Note::by_text("second")).await?, [boards::Note::of("team", 2, "second")]);
    cluster.shutdown().await
}

async fn a_user_lists_and_restores_only_own_trash() -> Result<()> {
    let cluster = Cluster::<Boards>::start(1).client_rules(boards::rules()).await?;
    let db = cluster.node(0);
    db.put_records([Grant::of("ada", "team", true), Grant::of("ada", "news", false)]).await?;
    let card = |board| boards::Card { text: "x".repeat(300_000).into(), ..boards::Card::of(board, 1) };
    db.put_records(["team", "news", "secret"].map(card)).await?;
    db.remove_records(boards::Card::all()).await?;
    let admin = HttpUser::of_api(Api::new(db.json()?).with_client_rules()?)?;
    let user = admin.with_token("user ada");

    let mut keys = Vec::new();
    let mut path = Some("trash/card".to_owned());
    while let Some(next) = path {
        let page = user.get(&next).await.ok();
        keys.extend(page["records"].as_array().into_iter().flatten().map(|removed| removed["key"].clone()));
        path = page["next"].as_str().map(|token| format!("trash/card?page={token}"));
    }
    assert_eq!(keys, [json!(["news", 1]), json!(["team", 1])]);
    assert_eq!(user.get("trash/note").await.status, 400);

    let of_board = |board| format!("trash/card/%5B%22{board}%22,1%5D");
    for (board, status) in [("secret", 404), ("news", 403), ("team", 204), ("team", 404)] {
        assert_eq!(user.send("POST", &of_board(board), "").await.status, status, "{board}");
    }
    assert_eq!(admin.send("POST", &of_board("secret"), "").await.status, 204);
    assert!(db.query(boards::Card::all()).await? == ["secret", "team"].map(card));

    // A move needs the rights for both keys.
    for (from, to, status) in [("secret", "team", 404), ("team", "news", 403)] {
        let path = of_board(from).replace("trash", "move");
        assert_eq!(user.send("POST", &path, &json!({"board": to, "id": 2}).to_string()).await.status, status, "{from}");
    }
    assert!(db.query(boards::Card::all()).await? == ["secret", "team"].map(card));
    cluster.shutdown().await
}

async fn the_trash_of_a_node_that_is_cut_off_serves_no_ended_login() -> Result<()> {
    let log_in = |user: &str, records: &AgreedRecords<Boards>| records.get_record::<Grant>((user, "team"));
    let rules = ClientRules::new_with(log_in).allow_reads_by_key::<boards::Card>(|_, _| true);
    let mut cluster = Cluster::<Boards>::start(3).client_rules(rules).await?;
    cluster.node(0).put_record(Grant::of("ada", "team", false)).await?;
    cluster.converged().await?;
    let user = HttpUser::of_api(Api::new(cluster.node(2).json()?).with_client_rules()?)?.with_token("ada");
    user.get("trash/card").await.ok();

    cluster.partition([&[0, 1], &[2]]);
    tokio::time::sleep(Duration::from_secs(60)).await;
    cluster.node(0).remove_record::<Grant>(("ada", "team")).await?;
    assert_eq!(user.get("trash/card").await.status, 503);
    Ok(())
}

#[test]
fn a_watch_ends_when_its_user_gains_or_loses_a_scope() {
    netabase::testing::Simulation::seeds(1).run(async |_| {
        let cluster = Cluster::<Boards>::start(1).client_rules(boards::rules()).await?;
        let db = cluster.node(0);
        db.put_record(boards::Note::of("team", 1, "first")).await?;
        let user = HttpUser::of_api(Api::new(db.json()?).with_client_rules()?)?.with_token("user ada");

        let mut events = user.watch("note?current=true").await;
        events.expect("ready").await;
        db.put_record(Grant::of("ada", "team", false)).await?;
        assert_eq!(events.expect("problem").await["code"], "missed_changes");

        let mut events = user.watch("note?current=true").await;
        events.expect("record").await;
        events.expect("ready").await;
        db.remove_record::<Grant>(("ada", "team")).await?;
        assert_eq!(events.expect("problem").await["code"], "missed_changes");
        cluster.shutdown().await
    });
}

async fn a_user_waits_for_the_migration_steps_of_a_type() -> Result<()> {
    let rules = ClientRules::<Records, ()>::new(|_| Some(()))
        .allow_reads(|(), _: &Project| true)
        .allow_reads(|(), issue: &Issue| issue.title != "secret");
    let mut cluster = Cluster::start(1).client_rules(rules).tuning(Tuning::default().upgrade_trial(true)).await?;
    cluster.node(0).put_record(Project { id: 1 }).await?;
    let cursor = cluster.node(0).watch(Issue::all()).await?.cursor().expect("it has no current records");
    cluster.node(0).put_record(Issue { id: 1, project: 1, ..Issue::default() }).await?;
    let steps = Migrations::<Records>::new()
        .for_each("hide", |tx, issue: Issue| tx.put_record(Issue { title: "secret".into(), ..issue }));
    cluster.change_migrations(steps)?;
    cluster.stop(0).await?;
    cluster.restart(0).await?;

    let user = HttpUser::of_api(Api::new(cluster.node(0).json()?).with_client_rules()?)?.with_token("ada");
    for path in ["records/issue/1", "records/issue", "count/issue", "watch/issue?current=true"] {
        assert_eq!(user.get(path).await.problem(), (503, "unavailable"), "{path}");
    }
    let check = json!({"operations": [{"op": "check", "type": "issue", "key": 1, "if_match": "*"}]});
    assert_eq!(user.send("POST", "transaction", check).await.problem(), (503, "unavailable"));
    assert_eq!(user.get("count/project").await.ok()["count"], 1);

    cluster.node(0).finish_upgrade().await?;
    assert_eq!(user.get("count/issue").await.ok()["count"], 0);
    let resumed = user.with("last-event-id", cursor.to_string());
    assert_eq!(resumed.get("watch/issue").await.problem(), (410, "missed_changes"));
    resumed.watch("project").await;
    assert_eq!(resumed.get("watch/project?current=true").await.problem(), (410, "missed_changes"));
    user.watch("issue?current=true").await.expect("ready").await;
    cluster.shutdown().await
}

async fn a_type_can_be_served_while_its_step_is_pending() -> Result<()> {
    let rules = ClientRules::<Records, ()>::new(|_| Some(()))
        .allow_reads(|(), issue: &Issue| issue.title != "secret")
        .serve_during_migrations::<Issue>();
    let mut cluster = Cluster::start(1).client_rules(rules).tuning(Tuning::default().upgrade_trial(true)).await?;
    cluster.node(0).put_record(Project { id: 1 }).await?;
    cluster.node(0).put_record(Issue { id: 1, project: 1, ..Issue::default() }).await?;
    let steps = Migrations::<Records>::new()
        .for_each("hide", |tx, issue: Issue| tx.put_record(Issue { title: "secret".into(), ..issue }));
    cluster.change_migrations(steps)?;
    cluster.stop(0).await?;
    cluster.restart(0).await?;

    let db = cluster.node(0);
    let user = HttpUser::of_api(Api::new(db.json()?).with_client_rules()?)?.with_token("ada");
    let waited = tokio::time::timeout(Duration::from_secs(2), db.wait_for_migrations()).await;
    assert!(waited.is_err(), "the step waits for the end of the trial: {waited:?}");
    assert_eq!(user.get("count/issue").await.ok()["count"], 1);

    db.finish_upgrade().await?;
    db.wait_for_migrations().await?;
    assert_eq!(user.get("count/issue").await.ok()["count"], 0);
    cluster.shutdown().await
}
