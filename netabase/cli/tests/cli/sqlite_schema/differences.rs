//! Where the structs cannot do what SQLite does, a comment says so, and its remedy works.

use super::*;

async fn print(file: &str) -> Result<String> {
    Cli::default().text(&format!("schema {file}")).await
}

#[tokio::test]
async fn the_printed_query_finds_the_rows_that_cost_a_reference_or_a_check() -> Result {
    let root = tempfile::tempdir()?;
    let sql = "
        PRAGMA ignore_check_constraints = ON;
        CREATE TABLE author (id INTEGER PRIMARY KEY);
        CREATE TABLE book (id INTEGER PRIMARY KEY, author INT REFERENCES author, pages INT CHECK (pages > 0));
        INSERT INTO author VALUES (1);
        INSERT INTO book VALUES (1, 1, 10), (2, 404, 10), (3, NULL, 0), (4, NULL, NULL);";
    let file = create(&root, sql)?;
    let rules = ["references(Author)", "check = check_book"];

    let before = print(&file).await?;
    assert!(!rules.iter().any(|rule| before.contains(rule)), "{before}");

    let sqlite = Connection::open(&file)?;
    for (_, rows) in before.lines().filter_map(|line| line.split_once("To find them: SELECT * ")) {
        assert_eq!(sqlite.execute(&format!("DELETE {rows}"), [])?, 1, "{rows}");
    }

    let after = print(&file).await?;
    assert!(rules.iter().all(|rule| after.contains(rule)), "{after}");
    Ok(())
}

/// In each of these, Rust would get another result than SQLite, or a part could be taken for the whole.
#[tokio::test]
async fn a_check_that_is_not_simple_is_named_and_not_translated() -> Result {
    let checks = [
        "number + 1 > 0",
        "number > 0 = 0",
        "number BETWEEN 1 AND 2 * 3",
        "number > 0.5",
        "number > '5'",
        "number IN (1, NULL)",
        "number > 0 AND name LIKE 'a%'",
        "name > 5",
        "name = 'a' COLLATE NOCASE",
        "name <> x'61'",
        "name <> CURRENT_DATE",
        "padded <> ''",
        "day > '2020'",
    ];
    let constraints = checks.map(|check| format!("CHECK ({check})")).join(", ");
    let root = tempfile::tempdir()?;
    let sql = format!("CREATE TABLE entry (number INT, name TEXT, padded TEXT COLLATE RTRIM, day DATE, {constraints})");

    let program = print(&create(&root, &sql)?).await?;
    for check in checks {
        assert!(program.contains(&format!("    // Left out: CHECK ({check})\n")), "{check}: {program}");
    }
    assert!(!program.contains("fn check_entry"), "{program}");
    Ok(())
}

#[tokio::test]
async fn an_empty_time_column_follows_its_table_or_takes_any_time() -> Result {
    let root = tempfile::tempdir()?;
    let sql = "
        CREATE TABLE session (expires DATETIME NOT NULL);
        CREATE TABLE post (created DATETIME NOT NULL, deleted DATETIME);
        INSERT INTO post VALUES ('2024-01-01 12:00:00', NULL);";

    let program = print(&create(&root, sql)?).await?;
    assert!(program.contains("pub expires: chrono::DateTime<chrono::Utc>,"), "{program}");
    assert!(program.contains("pub deleted: Option<chrono::NaiveDateTime>,"), "{program}");
    Ok(())
}

#[tokio::test]
async fn times_of_common_libraries_get_a_time_type_or_a_remedy() -> Result {
    let root = tempfile::tempdir()?;
    let sql = "
        CREATE TABLE post (id INTEGER PRIMARY KEY, sequelize DATETIME NOT NULL, go DATETIME NOT NULL, never DATETIME NOT NULL);
        INSERT INTO post VALUES (1, '2023-05-01 10:00:00.000 +00:00', '2023-05-01 10:00:00+02:00', 0);
        CREATE TABLE ZNOTE (Z_PK INTEGER PRIMARY KEY, ZCREATED TIMESTAMP NOT NULL);
        INSERT INTO ZNOTE VALUES (1, 700000000);";

    let program = print(&create(&root, sql)?).await?;
    for part in ["pub sequelize: chrono::DateTime<chrono::Utc>,", "chrono::FixedOffset", "--time-unit", "created: f64,"]
    {
        assert!(program.contains(part), "{part}: {program}");
    }
    Ok(())
}
