//! Reading, writing, export and import.

use std::time::Instant;

use serde_json::json;
use tokio::io::{AsyncBufReadExt, BufReader};

use super::*;

/// Checks 600 accounts, of which number 7 was changed, and one post.
async fn check_reads(cli: &Cli) -> Result {
    let ids = async |query: &str| -> Result<Vec<Value>> {
        Ok(cli.json(&format!("query account {query}")).await?.iter().map(|account| account["id"].clone()).collect())
    };
    assert_eq!(cli.json("get account 3").await?, [json!(account(3))]);
    assert_eq!(cli.text(r#"get post ["7",-1] --json"#).await?, POST);
    assert_eq!(ids("--from 0").await?, Vec::from_iter(0..600), "several pages");
    assert_eq!(ids("--index city --equals Rome --reverse --limit 2").await?, [599, 596]);
    assert_eq!(ids(r#"--index place --equals ["Parma",-5]"#).await?, [7]);
    assert_eq!(ids(r#"--index by_place --equals ["Parma",-5]"#).await?, [7]);
    assert_eq!(ids("--index city --starts-with Par").await?.len(), 400);
    assert_eq!(cli.text("count account --from 9 --below 3").await?, "0");
    assert_eq!(cli.text("count post --equals 7").await?, "1");
    assert_eq!(
        cli.text("query account --limit 1").await?,
        "id  email               city   balance\n0   user-0@example.org  Paris  10"
    );
    assert!(cli.text("explain account --index city --equals Rome").await?.contains("200 rows of the index"));
    let history = cli.text("history account 7").await?;
    assert!(history.lines().count() == 2 && history.contains("7  balance: 10 → -5\n"), "{history}");
    assert!(cli.text("status").await?.contains("place (city, balance)"));
    assert_eq!(cli.json("members").await?[0]["role"], "voter");
    cli.fails("get account 600", 3, "no `account` with the key 600").await?;
    cli.fails("get account x", 2, "expected an integer").await?;
    cli.fails("get post 7", 2, "all of board_name, number").await?;
    cli.fails("count acount --json", 2, "it has account, post\"}").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_and_a_directory_of_each_engine_give_the_same_answers() -> Result {
    for kind in [StoreKind::Redb, StoreKind::Fjall, StoreKind::Sled] {
        let dir = tempfile::tempdir()?;
        let db = start::<Bank>(dir.path()).store(kind).await?;
        let (cli, stopped) = (Cli::of(&db, Role::Admin).await?, Cli::in_dir(dir.path()));
        db.put_records((0..600).map(account)).await?;
        db.update_record::<Account>(7, |account| account.balance = -5).await?;
        cli.text(&format!("put post {POST}")).await?;
        if kind == StoreKind::Redb {
            check_reads(&cli).await?;
        }
        let hash = cli.content_hash().await?;
        stopped.fails("status", 1, "its node is running").await?;
        db.shutdown().await?;

        let before = files(dir.path())?;
        if kind == StoreKind::Redb {
            check_reads(&stopped).await?;
        }
        assert_eq!(stopped.content_hash().await?, hash);
        assert_eq!(stopped.json("watch account --current --below 2").await?.len(), 2);
        stopped.fails("rm account 1", 2, "read-only").await?;
        assert!(before == files(dir.path())?, "a file has changed with {kind:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_reach_the_program_and_a_watch() -> Result {
    let cluster = Cluster::start(3, 1).await?;
    let cli = &cluster.cli;
    let mut watch = cli.command("watch account --current").spawn()?;
    let mut lines = BufReader::new(watch.stdout.take().ok_or("no output")?).lines();
    let mut next =
        async || -> Result<String> { Ok(tokio::time::timeout(DEADLINE, lines.next_line()).await??.ok_or("it ended")?) };
    assert!(next().await?.starts_with("0  {"));

    let large = Account { city: "\u{1b}[2J\u{9b}2J".into(), ..account(u64::MAX) };
    assert_eq!(cli.run("put account", &json!(large).to_string()).await?.output, "Created.\n");
    assert_eq!(cluster.nodes[1].linearizable().get_record::<Account>(u64::MAX).await?, Some(large));
    assert!(next().await?.contains(r#""id":"18446744073709551615""#));
    assert!(!cli.text("query account").await?.contains(['\u{1b}', '\u{9b}']), "a record controls the terminal");

    cli.fails(&format!("put account {}", json!(Account { id: 1, ..account(0) })), 2, "unique index `email`").await?;
    cli.fails(r#"put account {"id":1}"#, 2, "`email`: this field is missing").await?;
    cli.text("rm account 0").await?;
    assert_eq!(next().await?, "0  removed");
    cli.fails("rm account 0", 3, "there is no").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_tells_a_departure_from_a_removal() -> Result {
    let cluster = Cluster::start(1, 1).await?;
    let mut watch = cluster.cli.command("watch account --index city --equals Paris --current").spawn()?;
    let mut lines = BufReader::new(watch.stdout.take().ok_or("no output")?).lines();
    let mut next =
        async || -> Result<String> { Ok(tokio::time::timeout(DEADLINE, lines.next_line()).await??.ok_or("it ended")?) };
    assert!(next().await?.starts_with("0  {"));

    cluster.nodes[0].put_record(Account { city: "Rome".into(), ..account(0) }).await?;
    assert_eq!(next().await?, "0  left the selection");
    Ok(())
}

/// `NETABASE_RECORDS=160000` makes this a measurement.
#[tokio::test(flavor = "multi_thread")]
async fn a_pipe_moves_all_records_to_a_new_cluster() -> Result {
    let records = std::env::var("NETABASE_RECORDS").map_or(Ok(2_000), |records| records.parse())?;
    let (old, new) = (Cluster::start(3, records).await?, Cluster::start(3, 0).await?);
    let hash = old.cli.content_hash().await?;
    assert_ne!(new.cli.content_hash().await?, hash);
    let began = Instant::now();
    let mut export = old.cli.command("export").spawn()?;
    let pipe: Stdio = export.stdout.take().ok_or("no output")?.try_into()?;
    let import = new.cli.command("import").stdin(pipe).output().await?;
    println!("moved {records} records in {:.1?}", began.elapsed());
    assert!(import.status.success() && export.wait().await?.success(), "{import:?}");
    assert_eq!(new.cli.content_hash().await?, hash);
    new.nodes[0].update_record::<Account>(5, |account| account.balance += 1).await?;
    assert_ne!(new.cli.content_hash().await?, hash);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_can_be_repeated_and_names_a_wrong_line() -> Result {
    let cluster = Cluster::start(1, 2).await?;
    let cli = &cluster.cli;
    cli.text(&format!("put post {POST}")).await?;
    let export = cli.text("export").await?;
    cli.text(r#"rm post ["7",-1]"#).await?;
    for counts in ["1 new, 2 replaced", "0 new, 3 replaced"] {
        assert_eq!(cli.run("import", &export).await?.output, format!("Stored 3 records: {counts}.\n"));
        assert_eq!(cli.text("export").await?, export, "merged fields must not count twice");
    }
    cli.run("import", export.rsplit_once('\n').ok_or("one line")?.0).await?.assert_failure(2, "ends early");
    cli.run("import", &export.replace(r#""version":1"#, r#""version":2"#)).await?.assert_failure(2, "has version 2");
    cli.run("import", "").await?.assert_failure(2, "ends early");

    let taken = json!(Account { id: 99, ..account(0) }).to_string();
    for (id, (wrong, message)) in
        (2..).zip([("{", "this is not valid JSON"), ("{}", "`id`: this field is missing"), (&taken, "`email` is")])
    {
        let last = Account { balance: 11, ..account(id) };
        let lines = format!("{}\n\n{}\n{wrong}\n", json!(account(id)), json!(last));
        cli.run("import --type account", &lines).await?.assert_failure(2, &format!("line 4: {message}"));
        assert_eq!(cluster.nodes[0].get_record::<Account>(id).await?, Some(last));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_directory_of_a_private_network_can_be_read() -> Result {
    let dir = tempfile::tempdir()?;
    let db = Netabase::<Post>::start().data_dir(dir.path()).private_network(netabase::NetworkKey::generate()?).await?;
    db.json()?.put_record("post", &serde_json::from_str(POST)?).await?;
    db.shutdown().await?;
    assert_eq!(Cli::in_dir(dir.path()).text("query post --json").await?, POST);
    assert_eq!(Cli::in_dir(dir.path()).text("doctor").await?, "No fault found.");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_json_query_accepts_the_name_of_the_function_of_an_index() -> Result {
    let cluster = Cluster::start(1, 7).await?;
    let records = cluster.nodes[0].json()?;
    for name in ["city", "by_city"] {
        let city = records.parse_key("account", Some(name), "Paris")?;
        let in_paris = netabase::JsonQuery::index(name).equals(city);
        let later = records.query("account", &in_paris.clone().after(serde_json::to_value(account(0))?)).await?;
        assert_eq!(later, [serde_json::to_value(account(3))?, serde_json::to_value(account(6))?]);
        assert_eq!(records.count_by("account", &in_paris, 1).await?, [("Paris".into(), 3)]);
        assert_eq!(records.count("account", &netabase::JsonQuery::all().and_not(in_paris)).await?, 4);
    }
    Ok(())
}
