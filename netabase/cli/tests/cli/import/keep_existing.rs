//! `--keep-existing`. Without it, copying removed records from a backup also undoes each later edit of the others.

use super::*;

/// Follows "Copy records from a backup" in the manual.
#[tokio::test(flavor = "multi_thread")]
async fn removed_records_return_from_a_backup_and_later_edits_stay() -> Result {
    let cluster = Cluster::start(1, 600).await?;
    let (cli, db) = (&cluster.cli, &cluster.nodes[0]);
    cli.text(&format!("put post {POST}")).await?;
    cli.text(&format!("put post {}", POST.replace("-1", "2"))).await?;
    db.backup(cluster.path("backup")).await?;

    cli.text(r#"patch account 7 {"balance":99}"#).await?;
    cli.text(r#"patch post ["7",2] {"body":{"append":"!"},"likes":{"add":1}}"#).await?;
    let before_the_mistake = cli.content_hash().await?;
    cli.text("rm-all account --index city --equals Rome --yes").await?;
    cli.text(r#"rm post ["7",-1]"#).await?;

    let (backup, copy) = (cluster.path("backup"), cluster.path("copy"));
    cli.text(&format!("restore {} {} --continue-numbers", backup.display(), copy.display())).await?;
    let export = cli.text(&format!("--dir {} export", copy.display())).await?;

    let dry_run = cli.run("import --keep-existing --dry-run", &export).await?;
    assert_eq!(dry_run.output, "Would store 201 records. Would keep 401 existing records.\n", "{dry_run:?}");
    let import = cli.run("import --keep-existing", &export).await?;
    assert_eq!(import.output, "Stored 201 records. Kept 401 existing records.\n", "{import:?}");
    assert_eq!(cli.content_hash().await?, before_the_mistake);

    let repeated: Value = serde_json::from_str(&cli.run("import --keep-existing --json", &export).await?.output)?;
    assert_eq!((&repeated["records"], &repeated["kept"]), (&json!(0), &json!(602)));
    assert_eq!(cli.content_hash().await?, before_the_mistake);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_row_that_fits_gets_a_free_key() -> Result {
    let site = Site::start().await?;
    site.db.put_record(order(1, "stored")).await?;

    let rows = [line(1, "other"), line(2, "stored"), line(2, "first"), line(2, "second"), line(3, "new")];
    let outcome = site.import(&format!("--keep-existing --bad-rows {}", site.path("rest")), rows.concat()).await?;
    assert!(outcome.output.starts_with("Stored 2 records. Kept 2 existing records. Refused 1 row"), "{outcome:?}");
    assert_eq!(std::fs::read_to_string(site.path("rest"))?, rows[1]);
    assert_eq!(site.take_orders().await?, [order(1, "stored"), order(2, "first"), order(3, "new")]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_waits_for_the_record_to_which_it_refers() -> Result {
    let site = Site::start().await?;
    site.db.put_record(Step { id: 3, next: None }).await?;

    let outcome = site.cli.run("import --type step --keep-existing", "id,next\n1,2\n2,3\n3,9\n").await?;
    assert_eq!(outcome.output, "Stored 2 records. Kept 1 existing record.\n", "{outcome:?}");
    let steps = [Step { id: 1, next: Some(2) }, Step { id: 2, next: Some(3) }, Step { id: 3, next: None }];
    assert_eq!(site.db.linearizable().query(Step::all()).await?, steps);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_option_is_refused_where_it_would_have_no_effect() -> Result {
    let site = Site::start().await?;
    let sqlite = rusqlite::Connection::open(site.path("shop.db"))?;
    sqlite.execute_batch("CREATE TABLE steps (id, next); INSERT INTO steps VALUES (1, NULL)")?;

    site.cli
        .fails(&format!("import {} --keep-existing", site.path("shop.db")), 2, "does not apply to a SQLite")
        .await?;
    site.cli.fails("import --type step --keep-existing --generate-keys", 2, "cannot be used with").await?;
    assert_eq!(site.db.linearizable().count(Step::all()).await?, 0);
    Ok(())
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual", merge_fields)]
struct Note {
    #[netabase(key, scope)]
    team: u64,
    #[netabase(key)]
    id: u64,
    #[netabase(merge)]
    likes: Counter,
    #[netabase(merge)]
    body: Text,
}

/// An insert would begin another record under that key, to which the retry adds the old text and the old likes.
#[tokio::test(flavor = "multi_thread")]
async fn a_device_retries_its_offline_edit_on_the_copied_record() -> Result {
    let root = tempfile::tempdir()?;
    let db = start::<Note>(&root.path().join("node")).await?;
    let cli = Cli::of(&db, Role::Admin).await?;
    let device = Netabase::<Note>::connect(db.invite(Role::Client).await?).data_dir(root.path().join("device"));
    let device = device.scoped().await?;
    device.subscribe(1_u64).await?;

    let mut likes = Counter::default();
    likes.add(2);
    device.put_record(Note { team: 1, id: 1, likes, body: "milk".into() }).await?;
    device.synced().await?;
    let export = cli.text("export").await?;

    device.pause_sync()?;
    device.update_record::<Note>((1, 1), |note| note.likes.add(1)).await?;
    db.remove_record::<Note>((1, 1)).await?;
    assert_eq!(cli.run("import --keep-existing", &export).await?.output, "Stored 1 record.\n");

    device.resume_sync()?;
    device.synced().await?;
    for refused in device.refused_writes::<Note>().await? {
        device.retry_refused_write(refused.id).await?;
    }
    device.synced().await?;

    let stored = cli.json("get note [1,1]").await?;
    assert_eq!(stored, [json!({"team": 1, "id": 1, "likes": 3, "body": "milk"})]);
    device.shutdown().await?;
    Ok(db.shutdown().await?)
}
