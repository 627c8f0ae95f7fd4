//! Backups through pipes, and restores of scheduled backups.

use super::*;

async fn restore(cluster: &Cluster, backup: &[u8], name: &str) -> Result<std::process::Output> {
    std::fs::write(cluster.path("input"), backup)?;
    let mut restore = Cli::default().command(&format!("restore - {}", cluster.path(name).display()));
    Ok(restore.stdin(std::fs::File::open(cluster.path("input"))?).output().await?)
}

async fn restored_hash(cluster: &Cluster, backup: &[u8], name: &str) -> Result<String> {
    let restored = restore(cluster, backup, name).await?;
    assert!(restored.status.success() && !cluster.path(name).join("received.backup").exists(), "{restored:?}");
    Cli::of(&start::<Bank>(&cluster.path(name)).await?, Role::Admin).await?.content_hash().await
}

/// Returns the id of the cluster, and that of a node as a sign of the roster. Keys of the cluster derive from both.
async fn ids_of(cluster: &Cluster) -> Result<[Vec<u8>; 2]> {
    let status = cluster.cli.json("status").await?;
    let id = u128::from_str_radix(status[0]["cluster"].as_str().ok_or("no id")?, 16)?;
    Ok([id.to_be_bytes().to_vec(), cluster.nodes[0].peer_id().to_bytes()])
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_goes_through_pipes() -> Result {
    let cluster = Cluster::start(1, 10).await?;
    // More than one chunk.
    cluster.nodes[0].put_records((10..14).map(|id| Account { city: "x".repeat(200_000), ..account(id) })).await?;
    cluster.cli.text(&format!("put post {POST}")).await?;
    let hash = cluster.cli.content_hash().await?;
    let ids = ids_of(&cluster).await?;
    let running = cluster.cli.command("backup -").output().await?.stdout;
    let (backup, own) = cluster.nodes[0].backup_to(Vec::new()).await?;
    assert_eq!(backup.bytes, own.len() as u64);

    let mut unread = cluster.cli.command("backup -").spawn()?;
    drop(unread.stdout.take());
    assert_eq!(unread.wait().await?.code(), Some(1), "the reader has no backup");
    cluster.stop(0).await?;
    let stored = std::fs::read(cluster.path("0/node"))?;
    assert!(ids.iter().all(|id| memchr::memmem::find(&stored, id).is_some()), "a node stores the ids in another form");
    let stopped = Cli::in_dir(cluster.path(0)).command("backup -").output().await?.stdout;

    for (name, backup) in [("running", &running), ("own", &own), ("stopped", &stopped)] {
        assert_eq!(restored_hash(&cluster, backup, name).await?, hash, "{name}");
        for id in &ids {
            assert_eq!(memchr::memmem::find(backup, id), None, "{name} contains {id:?}");
        }
    }
    Netabase::<Bank>::restore_with(netabase::Restore::reader(std::io::Cursor::new(own)), cluster.path("typed")).await?;
    assert_eq!(start::<Bank>(&cluster.path("typed")).await?.count(Account::all()).await?, 14);
    let cut = restore(&cluster, &running[..running.len() - 1], "cut").await?;
    assert!(String::from_utf8(cut.stderr)?.contains("it ends early") && !cluster.path("cut").exists());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_restored_for_an_existing_key() -> Result {
    let cluster = Cluster::start(1, 10).await?;
    let [backup, restored, key] = ["backup", "restored", "node.key"].map(|name| cluster.path(name));
    cluster.nodes[0].backup(&backup).await?;
    let restore = format!("restore {} {} --key {}", backup.display(), restored.display(), key.display());
    Cli::default().fails(&restore, 2, "does not exist").await?;
    assert!(!key.exists() && !restored.exists());

    let identity = netabase::Identity::load_or_create_file(key)?;
    Cli::default().text(&restore).await?;
    assert_eq!(start::<Bank>(&restored).identity(identity).await?.count(Account::all()).await?, 10);
    assert!(!restored.join("identity.key").exists());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_of_a_directory_has_the_writes_in_its_log_or_fails() -> Result {
    let cluster = Cluster::start(1, 1).await?;
    let old_hash = cluster.cli.content_hash().await?;
    cluster.stop(0).await?;
    let before_flush = std::fs::read(cluster.path("0/store.redb"))?;

    let db = start::<Bank>(&cluster.path(0)).await?;
    db.put_record(account(1)).await?;
    let hash = Cli::of(&db, Role::Admin).await?.content_hash().await?;
    db.shutdown().await?;
    std::fs::write(cluster.path("0/store.redb"), before_flush)?;
    std::fs::remove_file(cluster.path("0/identity.key"))?;

    let cli = Cli::in_dir(cluster.path(0));
    cli.fails("backup -", 1, "Inspector::open_as::<YourSchema>").await?;
    let file = cluster.path("backup");
    netabase::tools::Inspector::open_as::<Bank>(cluster.path(0)).await?.backup(&file, |_| ()).await?;
    assert_eq!(restored_hash(&cluster, &std::fs::read(file)?, "complete").await?, hash);

    std::fs::remove_file(cluster.path("0/log.redb"))?;
    std::fs::remove_file(cluster.path("0/log.journal"))?;
    cli.fails("backup -", 1, "add `--stale`").await?;
    let stale = cli.command("backup - --stale").output().await?.stdout;
    assert_eq!(restored_hash(&cluster, &stale, "stale").await?, old_hash);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn scheduled_backups_are_listed_and_restored_to_a_time() -> Result {
    let root = tempfile::tempdir()?;
    let [node, folder, restored] = ["node", "backups", "restored"].map(|name| root.path().join(name));
    for id in 0..2 {
        let db = start::<Bank>(&node).backups(&folder, HOUR, 1).continuous_backup().await?;
        db.put_record(account(id)).await?;
        db.shutdown().await?;
    }
    let cli = Cli::default();
    let listed = cli.json(&format!("backups {}", folder.display())).await?.remove(0);
    let last = listed["spans"][0]["last"].as_str().ok_or("no time")?;
    assert!(cli.text(&format!("backups {}", folder.display())).await?.contains("(the newest)"));

    let restore = format!("restore {} {}", folder.display(), restored.display());
    cli.fails(&format!("{restore} --before 2001-01-01T00:00:00Z"), 2, "nothing from before that time").await?;
    cli.fails(&format!("{restore} --before {}", last.trim_end_matches('Z')), 2, "a zone").await?;
    cli.fails(&format!("{restore} --series 0"), 2, listed["series"].as_str().ok_or("no series")?).await?;

    // The last moment before the second run has stopped, as a clock one hour ahead of UTC shows it.
    let local =
        humantime::format_rfc3339_millis(humantime::parse_rfc3339(last)? + HOUR - Duration::from_millis(1)).to_string();
    let earlier = cli.json(&format!("{restore} --before {}", local.replace('Z', "+01:00"))).await?.remove(0);
    assert_eq!((&earlier["records"]["account"], &earlier["series"]), (&1.into(), &listed["series"]));

    std::fs::remove_dir_all(&restored)?;
    let text = cli.text(&restore).await?;
    assert!(text.contains("The state of 20") && text.contains("at round "), "{text}");
    assert_eq!(start::<Bank>(&restored).await?.count(Account::all()).await?, 2);
    Ok(())
}
