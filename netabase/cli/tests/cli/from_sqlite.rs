//! The whole way from a SQLite file to a cluster. `shop.sql` makes the file, and `shop.rs` is its printed schema.

mod refusals;
// This is the unchanged output of `netabase schema`, with the `main` of a program.
#[allow(dead_code, unreachable_pub, clippy::all)]
#[rustfmt::skip]
mod shop;
mod values;

use rusqlite::Connection;

use self::shop::{Department, Employee, Log, Order, OrderDetails, Tables};
use super::*;

/// Returns the path of the new file.
fn create_shop(directory: &Path) -> Result<PathBuf> {
    let file = directory.join("shop.db");
    let sqlite = Connection::open(&file)?;
    sqlite.pragma_update(None, "synchronous", "OFF")?;
    sqlite.execute_batch(include_str!("from_sqlite/shop.sql"))?;
    Ok(file)
}

/// The SQLite file, and an empty node with its printed schema.
struct Setup {
    file: PathBuf,
    db: Netabase<Tables>,
    cli: Cli,
    root: TempDir,
}

impl Setup {
    async fn start() -> Result<Self> {
        let root = tempfile::tempdir()?;
        let db = start(&root.path().join("node")).await?;
        Ok(Setup { file: create_shop(root.path())?, cli: Cli::of(&db, Role::Admin).await?, db, root })
    }

    async fn import(&self) -> Result {
        self.cli.text(&format!("import {}", self.file.display())).await?;
        self.db.caught_up().await?;
        Ok(())
    }
}

#[tokio::test]
async fn the_printed_schema_is_the_one_that_these_tests_compile() -> Result {
    let root = tempfile::tempdir()?;
    let printed = Cli::default().text(&format!("schema {}", create_shop(root.path())?.display())).await?;
    assert!(printed == include_str!("from_sqlite/shop.rs").trim_end(), "`shop.rs` differs from:\n{printed}");

    for left_out in ["paid_orders", "log_removal"] {
        assert!(printed.contains(left_out), "the schema does not mention `{left_out}`");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rules_of_the_file_hold_after_the_import() -> Result {
    let setup = Setup::start().await?;
    setup.import().await?;
    let db = &setup.db;

    let order = db.get_record::<Order>(7).await?.ok_or("no order")?;
    let (_, created) = db.create_record(Order { id: 0, ..order }).await?;
    assert_eq!(created.id, 41);

    let employee = db.get_record::<Employee>(1).await?.ok_or("no employee")?;
    let namesake = db.put_record(Employee { id: 9, ..employee }).await;
    assert!(matches!(namesake, Err(Error::UniqueViolation { .. })), "{namesake:?}");

    let removed_boss = db.remove_record::<Employee>(2).await;
    assert!(matches!(removed_boss, Err(Error::StillReferenced { .. })), "{removed_boss:?}");

    db.remove_record::<Employee>(1).await?;
    assert_eq!(db.get_record::<Order>(7).await?.ok_or("no order")?.seller, None);

    assert!(db.get_record::<OrderDetails>((7, 2)).await?.is_some());
    db.remove_record::<Order>(7).await?;
    assert_eq!(db.count(OrderDetails::all()).await?, 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_committed_rows_of_the_write_ahead_log_arrive() -> Result {
    let setup = Setup::start().await?;
    let app = Connection::open(&setup.file)?;
    app.execute_batch(
        "PRAGMA journal_mode = WAL;
         INSERT INTO department VALUES ('committed', NULL);
         BEGIN;
         INSERT INTO department VALUES ('open', NULL);",
    )?;
    app.cache_flush()?;

    setup.import().await?;
    app.execute_batch("COMMIT")?;

    let departments = setup.db.query(Department::all()).await?;
    let codes: Vec<&str> = departments.iter().map(|department| department.code.as_str()).collect();
    assert_eq!(codes, ["007", "7", "committed"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_import_reports_the_records_that_the_file_has_lost() -> Result {
    let setup = Setup::start().await?;
    let app = Connection::open(&setup.file)?;
    app.execute_batch("INSERT INTO department VALUES ('closed', NULL)")?;
    setup.import().await?;

    app.execute_batch("DELETE FROM department WHERE code = 'closed'")?;
    let notices = setup.cli.run(&format!("import {}", setup.file.display()), "").await?.errors;
    assert!(notices.contains("`department` keeps 1 stored record "), "{notices}");
    assert_eq!(notices.matches(" keeps ").count(), 1, "{notices}");
    Ok(())
}

/// A connection that may write would move the log into the file when it closes.
#[tokio::test(flavor = "multi_thread")]
async fn the_files_of_a_crashed_app_stay_unchanged() -> Result {
    let setup = Setup::start().await?;
    let app = Connection::open(&setup.file)?;
    app.set_db_config(rusqlite::config::DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
    app.execute_batch("PRAGMA journal_mode = WAL; INSERT INTO department VALUES ('logged', NULL)")?;
    drop(app);

    let log = setup.file.with_extension("db-wal");
    let file_before = std::fs::read(&setup.file)?;
    let log_before = std::fs::read(&log)?;
    setup.import().await?;

    assert_eq!(setup.db.count(Department::all()).await?, 3);
    assert!(std::fs::read(&setup.file)? == file_before, "the file has changed");
    assert!(std::fs::read(&log)? == log_before, "the log has changed");
    Ok(())
}
