//! The commands and the options with keys.

use netabase::encryption::EncryptionKey;

use super::*;

const RECIPIENT: &str = "age18xe9acv94f3wpfqgw8nz99e7kdxxjg9yf7kn82hpydcqjhfy33rsp636s7";
const IDENTITY: &str = "AGE-SECRET-KEY-1A8W4MA0SYDZEPTJJHR63HUQXT0V0L04S6M40496JN9LKNLMF7XHQYDACW2";

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_is_encrypted_read_backed_up_and_restored() -> Result {
    let cluster = Cluster::start(1, 10).await?;
    let hash = cluster.cli.content_hash().await?;
    cluster.stop(0).await?;
    let [dir, old, new, identity, backup, restored] =
        ["0", "old", "new", "identity", "backup", "restored"].map(|name| cluster.path(name).display().to_string());
    std::fs::write(&old, format!("{}\n", "01".repeat(32)))?;
    std::fs::write(&new, [2; 32])?;
    std::fs::write(&identity, IDENTITY)?;

    let cli = Cli::default();
    cli.fails(&format!("encrypt {dir}"), 2, "--encryption-key-file").await?;
    cli.fails(&format!("encrypt {restored} --encryption-key-file {old}"), 2, "correct the path").await?;
    cli.text(&format!("encrypt {dir} --encryption-key-file {old}")).await?;
    cli.text(&format!("encrypt {dir} --encryption-key-file {new} --previous-key-file {old}")).await?;

    let stopped = Cli::in_dir(&dir);
    stopped.fails("doctor", 2, "no key was given").await?;
    stopped.fails(&format!("count account --encryption-key-file {old}"), 2, "another key").await?;
    let with_key = format!("--encryption-key-file {new}");
    assert_eq!(stopped.text(&format!("count account {with_key}")).await?, "10");
    assert!(stopped.text(&format!("doctor {with_key}")).await?.contains("No fault found."));

    stopped.fails(&format!("backup {backup} {with_key}"), 2, "--recipient").await?;
    stopped.text(&format!("backup {backup} {with_key} --recipient {RECIPIENT}")).await?;
    cli.fails(&format!("restore {backup} {restored}"), 2, "--backup-identity-file").await?;
    cli.text(&format!("restore {backup} {restored} --backup-identity-file {identity} {with_key}")).await?;
    let db = start::<Bank>(restored.as_ref()).encryption_key(EncryptionKey::read_file(&new)?).await?;
    let admin = Cli::of(&db, Role::Admin).await?;
    assert_eq!(admin.content_hash().await?, hash);
    assert!(admin.command("backup - --plain").output().await?.stdout.starts_with(b"netabase backup"));

    cli.text(&format!("decrypt {dir} {with_key}")).await?;
    assert_eq!(stopped.text("count account").await?, "10");
    Ok(db.shutdown().await?)
}

/// Regression test: after one changed byte, redb read no further page, and the export lost a batch of 256 records and all later ones.
#[tokio::test(flavor = "multi_thread")]
async fn an_export_loses_only_the_records_near_a_changed_byte() -> Result {
    const ACCOUNTS: u64 = 2_000;
    let root = tempfile::tempdir()?;
    let [path, key] = ["store", "key"].map(|name| root.path().join(name));
    std::fs::write(&key, [2; 32])?;
    let store =
        netabase::store::Store::<Account>::options().encryption_key([2; 32]).open(&path, netabase::StoreKind::Redb)?;
    store.put_records((0..ACCOUNTS).map(|id| Account { city: "x".repeat(200), ..account(id) }))?;
    drop(store);

    let intact = std::fs::read(&path)?;
    let mut saved_counts = Vec::new();
    for at in (0..intact.len()).step_by(intact.len() / 24).skip(1) {
        let mut bytes = intact.clone();
        bytes[at] ^= 1;
        std::fs::write(&path, bytes)?;

        let export = Cli::in_dir(&path).run(&format!("export --encryption-key-file {}", key.display()), "").await?;
        let saved = export.output.matches("@example.org").count() as u64;
        if (1..ACCOUNTS).contains(&saved) {
            export.assert_failure(1, "The export is incomplete");
            saved_counts.push(saved);
        }
    }
    assert!(!saved_counts.is_empty() && saved_counts.iter().all(|saved| ACCOUNTS - saved < 100), "{saved_counts:?}");
    Ok(())
}
