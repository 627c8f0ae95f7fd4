//! `netabase schema` for names, values and constraints that cannot be taken over as they are.

// This is the unchanged output for `corners.sql`, with the `main` of a program.
#[allow(dead_code, unreachable_pub, clippy::all)]
#[rustfmt::skip]
mod corners;
mod differences;
mod random_rows;
// The same for `rules.sql`.
#[allow(dead_code, unreachable_pub, clippy::all)]
#[rustfmt::skip]
mod rules;
#[cfg(unix)]
mod sigterm;

use rusqlite::Connection;

use super::*;

/// Returns the path of the new file.
fn create(directory: &TempDir, sql: &str) -> Result<String> {
    let file = directory.path().join("app.db");
    Connection::open(&file)?.execute_batch(&format!("PRAGMA foreign_keys = OFF; PRAGMA synchronous = OFF; {sql}"))?;
    Ok(file.display().to_string())
}

#[tokio::test]
async fn the_printed_structs_start_and_accept_the_rows() -> Result {
    let root = tempfile::tempdir()?;
    let file = create(&root, include_str!("sqlite_schema/corners.sql"))?;
    let program = Cli::default().text(&format!("schema {file}")).await?;
    assert_eq!(program, include_str!("sqlite_schema/corners.rs").trim_end());

    let db = start::<corners::Tables>(&root.path().join("node")).await?;
    Cli::of(&db, Role::Admin).await?.text(&format!("import {file}")).await?;

    assert!(db.get_record::<corners::Api>(0).await?.is_some());
    assert_eq!(db.count(corners::OptionRecord::by_in(1)).await?, 1);
    assert_eq!(db.count(corners::Größe::all()).await?, 2);
    assert_eq!(db.count(corners::Role::by_api(1)).await?, 2);
    assert_eq!(db.count(corners::Store::by_manager(1)).await?, 1);
    assert_eq!(db.query(corners::Notes::all()).await?[0].body.as_deref(), Some("hello"));

    assert_eq!(db.query(corners::PageContent::all()).await?[0].author.as_deref(), Some("Ann"));

    let log = db.get_record::<corners::Log2024>(1).await?.ok_or("no log")?;
    assert_eq!(log.prisma, chrono::DateTime::from_timestamp_millis(1_709_208_000_123));
    assert_eq!(log.latin, Some(vec![0xe9]));
    Ok(db.shutdown().await?)
}

#[tokio::test]
async fn a_large_row_raises_the_limit_of_records() -> Result {
    let root = tempfile::tempdir()?;
    let file = create(&root, "CREATE TABLE photo AS SELECT zeroblob(2000000) AS image")?;
    let program = Cli::default().text(&format!("schema {file}")).await?;
    assert!(program.contains(".record_bytes_max(16 << 20)"), "{program}");
    Ok(())
}

#[tokio::test]
async fn a_file_without_tables_is_refused() -> Result {
    let root = tempfile::tempdir()?;
    let file = create(&root, "CREATE VIEW one AS SELECT 1")?;
    Cli::default().fails(&format!("schema {file}"), 2, "has 0 tables").await
}
