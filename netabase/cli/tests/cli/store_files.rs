//! The file of a `Store`: tools read it without changing it, and programs take turns with it.

use std::fs;

use netabase::store::Store;
use netabase::tools::Inspector;
use tokio::io::{AsyncBufReadExt, BufReader};

use super::web::{TOKEN, send};
use super::*;

const KINDS: [StoreKind; 3] = [StoreKind::Redb, StoreKind::Sled, StoreKind::Fjall];

/// Returns a closed store with six accounts, in a directory that `Store::open` had to create.
fn closed_store(kind: StoreKind) -> Result<(TempDir, PathBuf)> {
    let root = tempfile::tempdir()?;
    let path = root.path().join("my-tool").join("accounts");
    Store::<Account>::open(&path, kind)?.put_records((0..6).map(account))?;
    Ok((root, path))
}

#[tokio::test]
async fn commands_read_each_engine_and_change_no_file() -> Result {
    for kind in KINDS {
        let (root, path) = closed_store(kind)?;
        let before = files(root.path())?;
        let cli = Cli::in_dir(path);

        assert_eq!(cli.json("get account 4").await?, [serde_json::to_value(account(4))?]);
        assert_eq!(cli.text("count account --index city --equals Rome").await?, "2");
        assert_eq!(cli.text("export").await?.matches("@example.org").count(), 6);
        assert_eq!(cli.json("status").await?[0]["types"][0]["name"], "account");
        assert_eq!(cli.json("verify").await?[0]["records"], 6);
        cli.text("doctor").await?;
        assert!(cli.run("history account", "").await?.errors.contains("A `Store` keeps no history"));
        cli.fails("rm account 4", 2, "a `Store` is read-only").await?;
        cli.fails("query account --order-by city", 2, "list an index instead").await?;
        cli.fails("backup -", 2, "Store::backup").await?;
        assert!(files(root.path())? == before, "{kind:?}");
    }
    Ok(())
}

#[tokio::test]
async fn the_stores_of_releases_are_exported() -> Result {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures");
    for (release, store) in [("12c9215", "store-redb"), ("12c9215", "store-sled"), ("ad177f5b", "store-fjall")] {
        let root = tempfile::tempdir()?;
        let archive = fixtures.join(release).join("engines.tar.gz");
        assert!(Command::new("tar").arg("xzf").arg(archive).current_dir(&root).status().await?.success());

        let lines = Cli::in_dir(root.path().join(store)).json("export").await?;
        assert_eq!(lines.iter().filter(|line| line["record"].is_object()).count(), 41, "{store}");
    }
    Ok(())
}

#[tokio::test]
async fn the_console_shows_the_records() -> Result {
    let (_root, path) = closed_store(StoreKind::Redb)?;
    let arguments = format!("serve --listen 127.0.0.1:0 --token {TOKEN}");
    let mut process = Cli::in_dir(path).command(&arguments).stderr(Stdio::inherit()).spawn()?;
    let mut lines = BufReader::new(process.stdout.take().ok_or("no output")?).lines();
    let line = tokio::time::timeout(DEADLINE, lines.next_line()).await??.ok_or("it has ended")?;
    let address = line.trim_start_matches("Open http://").trim_end_matches('/');

    let login = send(address, &format!("GET /?token={TOKEN}"), &[], "").await?;
    let cookie = format!("cookie: {}", login.header("set-cookie"));
    for (request, expected) in [("GET /", "<h1>Store</h1>"), ("GET /records?type=account", "user-4@example.org")] {
        let page = send(address, request, &[&cookie], "").await?.text().await?;
        assert!(page.contains(expected), "{page}");
    }
    Ok(())
}

#[tokio::test]
async fn a_program_waits_for_a_tool_and_then_excludes_it() -> Result {
    for kind in KINDS {
        let (_root, path) = closed_store(kind)?;
        let cli = Cli::in_dir(&path);
        let inspector = Inspector::open(&path).await?;

        let mut opening = tokio::task::spawn_blocking(move || Store::<Account>::open(path, kind));
        assert!(tokio::time::timeout(Duration::from_millis(200), &mut opening).await.is_err(), "{kind:?}");
        drop(inspector);

        let _store = opening.await??;
        cli.fails("count account", 1, "accounts` is open in another process").await?;
    }
    Ok(())
}

#[tokio::test]
async fn other_files_are_refused_with_their_path() -> Result {
    let (root, path) = closed_store(StoreKind::Redb)?;
    let notes = root.path().join("notes");
    fs::write(&notes, "no database")?;
    Cli::in_dir(&notes).fails("status", 1, "notes` is not the file of a `Store`").await?;

    let node = root.path().join("node");
    start::<Account>(&node).await?.shutdown().await?;
    let of_node = node.join("store.redb");
    Cli::in_dir(&of_node).fails("status", 1, "store.redb` belongs to a node").await?;

    fs::File::options().write(true).open(&path)?.set_len(5_000)?;
    Cli::in_dir(&path).fails("status", 1, "accounts` is damaged").await?;

    for refused in [notes.join("below"), notes, node, of_node, path] {
        let error = Store::<Account>::open(&refused, StoreKind::Redb).unwrap_err().to_string();
        assert!(error.contains(&format!("`{}`", refused.display())), "{error}");
    }
    Ok(())
}

#[tokio::test]
async fn a_changed_byte_is_reported_with_advice_for_a_store() -> Result {
    let (_root, path) = closed_store(StoreKind::Redb)?;
    let mut bytes = fs::read(&path)?;
    while let Some(at) = bytes.windows(5).position(|text| text == b"Parma") {
        bytes[at] = b'K';
    }
    fs::write(&path, bytes)?;

    for command in ["doctor", "verify", "export"] {
        let outcome = Cli::in_dir(&path).run(command, "").await?;
        let has_advice = [&outcome.output, &outcome.errors].iter().any(|text| text.contains("a copy of a backup"));
        assert!(outcome.code != Some(0) && has_advice, "{command}: {outcome:?}");
    }
    Ok(())
}
