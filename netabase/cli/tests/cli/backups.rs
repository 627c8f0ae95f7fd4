//! Backups through pipes, and the script for nightly backups in `examples/deploy`.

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

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_goes_through_pipes() -> Result {
    let cluster = Cluster::start(1, 10).await?;
    // More than one chunk.
    cluster.nodes[0].put_records((10..14).map(|id| Account { city: "x".repeat(200_000), ..account(id) })).await?;
    cluster.cli.text(&format!("put post {POST}")).await?;
    let hash = cluster.cli.content_hash().await?;
    let running = cluster.cli.command("backup -").output().await?.stdout;
    let (backup, own) = cluster.nodes[0].backup_to(Vec::new()).await?;
    assert_eq!(backup.bytes, own.len() as u64);

    let mut unread = cluster.cli.command("backup -").spawn()?;
    drop(unread.stdout.take());
    assert_eq!(unread.wait().await?.code(), Some(1), "the reader has no backup");
    cluster.stop(0).await?;
    let stopped = Cli::in_dir(cluster.path(0)).command("backup -").output().await?.stdout;

    for (name, backup) in [("running", &running), ("own", &own), ("stopped", &stopped)] {
        assert_eq!(restored_hash(&cluster, backup, name).await?, hash, "{name}");
    }
    Netabase::<Bank>::restore_from(std::io::Cursor::new(own), cluster.path("typed")).await?;
    assert_eq!(start::<Bank>(&cluster.path("typed")).await?.count(Account::all()).await?, 14);
    let cut = restore(&cluster, &running[..running.len() - 1], "cut").await?;
    assert!(String::from_utf8(cut.stderr)?.contains("it ends early") && !cluster.path("cut").exists());
    Ok(())
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
async fn the_nightly_script_removes_old_backups_only_after_a_new_one() -> Result {
    if Command::new("rclone").arg("version").output().await.is_err() {
        println!("SKIPPED: rclone is not installed");
        return Ok(());
    }
    let cluster = Cluster::start(1, 10).await?;
    let store = cluster.path("store");
    std::fs::create_dir(&store)?;
    for name in ["netabase-old.backup", "other.backup"] {
        std::fs::File::create(store.join(name))?.set_modified(std::time::UNIX_EPOCH + HOUR)?;
    }
    let programs = Path::new(env!("CARGO_BIN_EXE_netabase")).parent().ok_or("no directory")?;
    let run = async |invite: &str| -> Result<(bool, Vec<Vec<u8>>)> {
        let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/deploy/netabase-backup"));
        script.env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH")?)).env("NETABASE_INVITE", invite);
        let script =
            script.env("BACKUP_REMOTE", &store).env("BACKUP_KEEP", "30d").env("RCLONE_CONFIG", cluster.path("none"));
        let has_succeeded = script.output().await?.status.success();
        let backups =
            files(&store)?.into_iter().filter(|(path, _)| path.extension().is_some_and(|ending| ending == "backup"));
        Ok((has_succeeded, backups.map(|(_, bytes)| bytes).collect()))
    };
    assert_eq!(run("netabase-invite-damaged").await?, (false, vec![Vec::new(); 2]));
    let (has_succeeded, backups) = run(cluster.cli.invite.as_ref().ok_or("no invite")?).await?;
    assert!(has_succeeded && backups.len() == 2 && store.join("other.backup").exists());
    assert_eq!(restored_hash(&cluster, &backups[0], "restored").await?, cluster.cli.content_hash().await?);
    Ok(())
}
