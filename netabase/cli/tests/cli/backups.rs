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
    Netabase::<Bank>::restore_from(std::io::Cursor::new(own), cluster.path("typed")).await?;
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

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs age and rclone: `.ci/run` runs it"]
async fn the_nightly_script_encrypts_and_removes_old_backups_only_after_a_new_one() -> Result {
    let cluster = Cluster::start(1, 10).await?;
    let hash = cluster.cli.content_hash().await?;
    let [store, key, recipients] = ["store", "key", "recipients"].map(|name| cluster.path(name));
    Command::new("age-keygen").arg("-o").arg(&key).output().await.expect("age is installed");
    std::fs::write(&recipients, Command::new("age-keygen").arg("-y").arg(&key).output().await?.stdout)?;
    std::fs::create_dir(&store)?;
    for name in ["netabase-old.backup", "netabase-old.backup.age", "other.backup"] {
        std::fs::File::create(store.join(name))?.set_modified(std::time::UNIX_EPOCH + HOUR)?;
    }

    let programs = Path::new(env!("CARGO_BIN_EXE_netabase")).parent().ok_or("no directory")?;
    let run = async |invite: &str, recipients: Option<&Path>| -> Result<std::process::Output> {
        let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/deploy/netabase-backup"));
        script.env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH")?)).env("NETABASE_INVITE", invite);
        script.env("BACKUP_REMOTE", &store).env("BACKUP_KEEP", "30d").env("RCLONE_CONFIG", cluster.path("none"));
        Ok(script.envs(recipients.map(|file| ("BACKUP_RECIPIENTS", file))).output().await?)
    };
    let stored = |ending: &str| -> Result<Vec<PathBuf>> {
        Ok(files(&store)?.into_keys().filter(|path| path.extension().is_some_and(|found| found == ending)).collect())
    };
    let invite = cluster.cli.invite.as_deref().ok_or("no invite")?;
    for (invite, recipients) in [("netabase-invite-damaged", &recipients), (invite, &cluster.path("missing"))] {
        assert!(!run(invite, Some(recipients)).await?.status.success());
        assert_eq!(stored("age")?, [store.join("netabase-old.backup.age")]);
    }

    let output = run(invite, Some(&recipients)).await?;
    assert!(output.status.success(), "{output:?}");
    assert_eq!(stored("backup")?, [store.join("other.backup")]);
    let encrypted = stored("age")?;
    assert_eq!(encrypted.len(), 1);
    let refused = restore(&cluster, &std::fs::read(&encrypted[0])?, "refused").await?;
    assert!(String::from_utf8(refused.stderr)?.contains("age --decrypt"));
    let decrypted = Command::new("age").args(["--decrypt", "--identity"]).args([&key, &encrypted[0]]).output().await?;
    assert_eq!(restored_hash(&cluster, &decrypted.stdout, "decrypted").await?, hash);

    // The unit of 0.1.2 names no recipients.
    assert!(String::from_utf8(run(invite, None).await?.stderr)?.contains("not encrypted"));
    assert_eq!(restored_hash(&cluster, &std::fs::read(&stored("backup")?[0])?, "plain").await?, hash);
    Ok(())
}
