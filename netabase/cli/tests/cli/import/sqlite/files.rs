//! Files that are in use, that have huge values, or that need the code of their app.

use std::sync::OnceLock;

use serde::Deserializer;
use tokio::sync::Notify;

use super::*;

static IS_DECODING: Notify = Notify::const_new();
static MAY_FINISH: OnceLock<()> = OnceLock::new();

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub(super) struct Memo {
    #[netabase(key, generated)]
    id: u64,
    #[serde(deserialize_with = "decode_slowly")]
    body: String,
}

/// Stands in for a value of many megabytes: the text "slow" takes as long as the test needs.
fn decode_slowly<'de, D: Deserializer<'de>>(deserializer: D) -> std::result::Result<String, D::Error> {
    let body = String::deserialize(deserializer)?;
    if body == "slow" {
        IS_DECODING.notify_one();
        MAY_FINISH.wait();
    }
    Ok(body)
}

/// The import once kept its lock on the file until its end. And the member decoded on the thread that answers all clients,
/// so they left it, and reported "no quorum".
#[tokio::test(flavor = "multi_thread")]
async fn a_slow_import_blocks_neither_the_app_nor_other_clients() -> Result {
    let setup = Setup::start("CREATE TABLE memo (body); INSERT INTO memo VALUES ('slow')").await?;
    let app = Connection::open(setup.path("app.db"))?;
    app.busy_timeout(Duration::ZERO)?;

    let meanwhile = async {
        let has_begun = tokio::time::timeout(DEADLINE, IS_DECODING.notified()).await.is_ok();
        let written = app.execute("INSERT INTO memo VALUES ('later')", []);
        let listed = setup.cli.run("export memo", "").await;
        MAY_FINISH.get_or_init(|| ());
        (has_begun, written, listed)
    };
    let (imported, (has_begun, written, listed)) = tokio::join!(setup.import("--timeout 60s"), meanwhile);

    assert!(has_begun);
    assert_eq!(written?, 1);
    assert_eq!(listed?.code, Some(0));
    assert_eq!(imported?, "Stored 1 record.");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_oversized_value_is_refused_without_its_content() -> Result {
    let setup =
        Setup::start("CREATE TABLE memo (body); INSERT INTO memo VALUES ('small'), (zeroblob(33 << 20))").await?;
    setup.assert_refused(&["table `memo`, rowid 2: `body`: the value has 34603008 bytes"]).await?;

    let bad = setup.path("bad");
    assert!(setup.import(&format!("--bad-rows {bad}")).await?.starts_with("Stored 1 record. Refused 1 row"));
    assert!(std::fs::read_to_string(&bad)?.contains(r#""body":{"omitted_bytes":34603008}"#));
    setup.cli.fails(&format!("import {bad}"), 2, "body").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_is_sorted_by_a_collation_of_the_app_arrives() -> Result {
    let setup = Setup::start("").await?;
    let app = Connection::open(setup.path("app.db"))?;
    app.create_collation("backwards", |one: &str, other: &str| other.cmp(one))?;
    app.execute_batch(
        "CREATE TABLE memo (id INT, body TEXT COLLATE backwards PRIMARY KEY) WITHOUT ROWID;
         INSERT INTO memo VALUES (1, 'a'), (2, 'b'), (3, 'c');",
    )?;

    assert_eq!(setup.import("").await?, "Stored 3 records.");
    let program = Cli::default().text(&format!("schema {}", setup.path("app.db"))).await?;
    assert!(program.contains("Left out: the collation of your app"), "{program}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_copy_keeps_the_encoding_and_the_page_size() -> Result {
    let sql = "
        PRAGMA encoding = 'UTF-16be';
        PRAGMA page_size = 512;
        CREATE TABLE memo (body);
        INSERT INTO memo VALUES ('Zoë');";
    let setup = Setup::start(sql).await?;
    setup.import("").await?;
    assert_eq!(setup.db.linearizable().query(Memo::all()).await?[0].body, "Zoë");
    Ok(())
}
