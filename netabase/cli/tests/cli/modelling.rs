//! Generated keys, references, conditions, groups and removals.

use serde_json::json;
use tokio::io::{AsyncBufReadExt, BufReader};

use super::*;

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Project {
    #[netabase(key, generated)]
    id: u64,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(index(name = "by_label", fields(project, labels)))]
struct Issue {
    #[netabase(key, generated)]
    id: u64,
    #[netabase(references(Project, cascade))]
    project: u64,
    #[netabase(index(words))]
    title: String,
    labels: Vec<String>,
    #[netabase(filter)]
    priority: Option<u8>,
}

#[derive(NetabaseSchema)]
enum Tracker {
    Project(Project),
    Issue(Issue),
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tracker_is_used_without_its_types() -> Result {
    let root = tempfile::tempdir()?;
    let db = start::<Tracker>(&root.path().join("one")).await?;
    let cli = Cli::of(&db, Role::Admin).await?;
    cli.fails(r#"create issue {"project":1,"title":"","labels":[]}"#, 2, "refers to a record that does not exist")
        .await?;
    assert_eq!(cli.json("create project {}").await?, [json!({"id": 1})]);
    for issue in [
        json!({"project": 1, "title": "Café-crash", "labels": ["bug", "7"], "priority": 3}),
        json!({"project": 1, "title": "Crashes", "labels": ["bug"], "priority": null}),
    ] {
        cli.text(&format!("create issue {issue}")).await?;
    }
    for (selection, count) in [
        ("--index title --equals CRASH", "2"),
        ("--index title --equals cafe,cr", "1"),
        ("--index label --equals 1", "2"),
        ("--index label --leading 1 --equals 7", "1"),
        ("--where priority>=3", "1"),
        ("--where by_priority=3", "1"),
        ("--where !priority --where title=crash", "1"),
        ("--where priority!=3 --where priority", "0"),
    ] {
        assert_eq!(cli.text(&format!("count issue {selection}")).await?, count, "{selection}");
    }
    cli.fails("count issue --where priority=<3", 2, "use =, !=, <, <=, > or >=").await?;
    assert_eq!(cli.json("count issue --index label --by 2").await?[1], json!({"value": [1, "bug"], "records": 2}));
    assert!(cli.text("explain issue --where priority=3").await?.contains("This is a scan"));

    assert_eq!(cli.json("create project {}").await?, [json!({"id": 2})]);
    cli.text("rm project 2").await?;
    let other = start::<Tracker>(&root.path().join("other")).await?;
    let imported = Cli::of(&other, Role::Admin).await?.run("import", &cli.text("export").await?).await?;
    assert_eq!((imported.code, other.count(Issue::by_title("crash")).await?), (Some(0), 2), "{imported:?}");
    assert_eq!(other.create_record(Project { id: 0 }).await?.1.id, 3, "the export has the counter");

    let mut live = cli.command("query issue --live --json --reverse --limit 1").spawn()?;
    let mut lines = BufReader::new(live.stdout.take().ok_or("no output")?).lines();
    let mut next = async || Result::Ok(tokio::time::timeout(DEADLINE, lines.next_line()).await??.ok_or("it ended")?);
    assert!(next().await?.contains("Crashes"));
    cli.fails("rm-all issue --where !priority", 2, "this selects 1 of the records: add `--yes`").await?;
    assert_eq!(cli.text("rm-all issue --where !priority --yes").await?, "Removed 1.");
    assert!(next().await?.contains("Café"));
    live.kill().await?;
    cli.text("rm project 1").await?;
    assert_eq!(db.count(Issue::all()).await?, 0);
    other.shutdown().await?;
    Ok(db.shutdown().await?)
}
