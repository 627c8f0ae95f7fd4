//! What depends on the system: files, locks, sockets and the size of a `usize`. These tests run here, and their nodes on the system
//! that `.ci/systems` names.

mod process;

use std::fs::File;
use std::path::Path;

use tempfile::tempdir;

use self::process::{Process, System, until};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

#[tokio::test]
async fn acknowledged_writes_survive_restarts_and_kills() -> Result {
    let folder = tempdir()?;
    let system = System::tested(folder.path());
    for stored in (0..120).step_by(20) {
        let mut node = system.start(&["node", "a"]).await?;
        assert_eq!(node.ask("count").await?, format!("{stored} {stored}"));
        assert_eq!(node.ask("shelf 0").await?, (stored / 5).to_string());

        for id in stored..stored + 20 {
            node.ask(&format!("put {id} {} 100", id + 1)).await?;
        }
        node.send("put 0 20 9000").await?;
        if stored == 40 { node.stop().await? } else { node.kill().await? }
    }
    Ok(())
}

#[tokio::test]
async fn a_directory_has_one_node_and_its_backup_is_restored() -> Result {
    let folder = tempdir()?;
    let system = System::tested(folder.path());
    let mut node = system.start(&["node", "a"]).await?;
    let second = system.run(&["node", "a"]).await;
    assert!(second.as_ref().is_err_and(|error| error.to_string().contains("another")), "{second:?}");

    node.ask("put 0 30 100").await?;
    node.ask("backup saved").await?;
    system.run(&["restore", "saved", "b"]).await?;
    assert_eq!(system.start(&["node", "b"]).await?.ask("count").await?, "30 30");
    node.stop().await
}

#[tokio::test]
async fn the_files_of_a_node_and_of_a_store_are_compacted() -> Result {
    let folder = tempdir()?;
    let system = System::tested(folder.path());
    let megabytes = |file| folder.path().join(file).metadata().map(|file| file.len() >> 20);
    let mut node = system.start(&["node", "a"]).await?;
    for _ in 0..2 {
        for start in (0..100).step_by(10) {
            node.ask(&format!("put {start} {} 50000", start + 10)).await?;
        }
        until(async || if megabytes("a/store.redb")? >= 4 { Ok(()) } else { Err("no flush".into()) }).await?;
        node.ask("remove 5").await?;
        node.ask("forget").await?;
        assert!(megabytes("a/store.redb")? < 3);
    }
    node.kill().await?;
    assert_eq!(system.start(&["node", "a"]).await?.ask("count").await?, "5 100");

    system.run(&["store", "items"]).await?;
    assert!(megabytes("items")? < 3);
    Ok(())
}

#[tokio::test]
async fn a_device_syncs_after_a_kill_and_is_erased() -> Result {
    let folder = tempdir()?;
    let system = System::tested(folder.path());
    let mut node = system.start(&["node", "a"]).await?;
    let invite = node.ask("invite client").await?;
    let mut device = system.start(&["device", "b", &invite]).await?;
    device.ask("note 1").await?;
    device.kill().await?;
    node.ask("note 2").await?;

    let mut device = system.start(&["device", "b", &invite]).await?;
    device.ask("synced").await?;
    assert_eq!([device.ask("count").await?, node.ask("count").await?], ["0 2"; 2]);
    device.stop().await?;
    system.run(&["erase", "b"]).await?;
    assert!(!folder.path().join("b/eventual.redb").exists());
    Ok(())
}

#[tokio::test]
async fn the_directory_of_each_release_opens() -> Result {
    for release in ["12c9215", "ad177f5b", "5a97e1d2", "e781e464", "6990286f", "fef2f25f", "9cd425e6"] {
        let folder = tempdir()?;
        let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../fixtures/{release}/engines.tar.gz"));
        tar::Archive::new(flate2::read::GzDecoder::new(File::open(archive)?)).unpack(&folder)?;
        System::tested(folder.path()).run(&["released", "node-redb"]).await?;
    }
    Ok(())
}

/// Kills each voter in turn, and lets it miss more than the log holds. Returns them with 90 items, once they have equal hashes.
async fn kill_each_voter(systems: [System<'_>; 3]) -> Result<Vec<Process>> {
    let names = ["a", "b", "c"];
    let mut nodes = vec![systems[0].start(&["node", "a"]).await?];
    for joiner in 1..3 {
        let invite = nodes[0].ask("invite voter").await?;
        nodes.push(systems[joiner].start(&["node", names[joiner], &invite]).await?);
    }

    for killed in 0..3 {
        nodes[killed].kill().await?;
        let writer = &mut nodes[(killed + 1) % 3];
        let stored = 30 * (killed + 1);
        for id in stored - 30..stored {
            // The first ones may meet an election.
            writer.ask_until(&format!("put {id} {} 250000", id + 1), "done").await?;
        }

        let store = systems[killed].folder.join(names[killed]).join("store.redb");
        let created = store.metadata()?.created()?;
        nodes[killed] = systems[killed].start(&["node", names[killed]]).await?;
        nodes[killed].ask_until("count", &format!("{stored} {stored}")).await?;
        assert_ne!(store.metadata()?.created()?, created, "no snapshot has replaced the store");
    }

    until(async || {
        let hashes = [nodes[0].ask("hash").await?, nodes[1].ask("hash").await?, nodes[2].ask("hash").await?];
        if hashes.iter().all(|hash| *hash == hashes[0]) { Ok(()) } else { Err(format!("{hashes:?}").into()) }
    })
    .await?;
    Ok(nodes)
}

#[tokio::test]
async fn three_voters_return_from_kills_with_snapshots() -> Result {
    let folder = tempdir()?;
    kill_each_voter([(); 3].map(|()| System::tested(folder.path()))).await.map(drop)
}

#[tokio::test]
#[ignore = "needs other systems: `.ci/systems` runs it"]
async fn a_mixed_cluster_agrees_and_serves_the_command_line() -> Result {
    let folder = tempdir()?;
    let named = |variable| System::named(variable, folder.path());
    let systems = [named("NETABASE_32_BIT_NODE")?, named("NETABASE_WINDOWS_NODE")?, System::tested(folder.path())];
    let tool = named("NETABASE_CLI")?;
    let export = async |node: &mut Process| -> Result<usize> {
        let invite = node.ask("invite admin").await?;
        // As `>` writes it in Windows PowerShell.
        let text = format!("\u{feff}{invite}\r\n");
        std::fs::write(folder.path().join("invite"), Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes)))?;
        tool.run(&["--invite", "invite", "verify"]).await?;
        Ok(tool.run(&["--invite", &invite, "export"]).await?.matches("shelf").count())
    };

    // In a cluster, the tool could read from another node.
    let mut alone = systems[0].start(&["node", "alone"]).await?;
    alone.ask("put 0 300 10").await?;
    assert_eq!(export(&mut alone).await?, 300);

    assert_eq!(export(&mut kill_each_voter(systems).await?[0]).await?, 90);
    Ok(())
}
