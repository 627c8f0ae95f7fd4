//! Imports of SQLite files into structs that were written by hand.

mod files;
mod times;

use rusqlite::Connection;
use uuid::Uuid;

use self::files::Memo;
use super::*;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[serde(rename_all = "camelCase")]
#[netabase(unique(name = "by_seat", fields(seat_row, seat)))]
struct User {
    #[netabase(key)]
    id: Uuid,
    #[netabase(unique(lowercase))]
    email: String,
    seat_row: u8,
    seat: Option<u8>,
    #[netabase(references(User))]
    invited_by: Option<Uuid>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Delivery {
    #[netabase(key, generated)]
    id: u64,
    at: DateTime<Utc>,
    is_paid: bool,
    price: Decimal,
    weight: Option<f64>,
    photo: Vec<u8>,
    sizes: Vec<u32>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Folder {
    #[netabase(key)]
    id: i64,
    #[netabase(references(Folder))]
    parent: i64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(unique(name = "by_digit", with = last_digit, key_type = u64))]
struct Ticket {
    #[netabase(key)]
    id: u64,
}

fn last_digit(ticket: &Ticket) -> Option<u64> {
    Some(ticket.id % 10)
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Visit {
    #[netabase(key, generated)]
    id: u64,
    at: DateTime<Utc>,
}

#[derive(NetabaseSchema)]
enum App {
    Memo(Memo),
    Visit(Visit),
    User(User),
    Delivery(Delivery),
    Folder(Folder),
    Ticket(Ticket),
    Step(Step),
    Post(Post),
}

struct Setup {
    db: Netabase<App>,
    cli: Cli,
    root: TempDir,
}

impl Setup {
    async fn start(sql: &str) -> Result<Setup> {
        let root = tempfile::tempdir()?;
        let db = start(&root.path().join("node")).await?;
        let setup = Setup { cli: Cli::of(&db, Role::Admin).await?, db, root };
        setup.execute(sql)?;
        Ok(setup)
    }

    fn path(&self, name: &str) -> String {
        self.root.path().join(name).display().to_string()
    }

    fn execute(&self, sql: &str) -> Result {
        Ok(Connection::open(self.path("app.db"))?.execute_batch(&format!("PRAGMA synchronous = OFF; {sql}"))?)
    }

    async fn import(&self, options: &str) -> Result<String> {
        self.cli.text(format!("import {} {options}", self.path("app.db")).trim_end()).await
    }

    async fn assert_refused(&self, messages: &[&str]) -> Result {
        let before = self.db.content_hash().await?;
        let outcome = self.cli.run(&format!("import {}", self.path("app.db")), "").await?;
        messages.iter().for_each(|message| outcome.assert_failure(2, message));
        assert_eq!(self.db.content_hash().await?, before);
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_names_and_values_of_frameworks_arrive() -> Result {
    let sql = "
        CREATE TABLE schema_migrations (version);
        CREATE TABLE deliveries (at, isPaid, price, weight, photo, sizes, legacy);
        INSERT INTO deliveries VALUES
            (1700000000123, 't', 0.99, 0.1, x'00ff', '[1, 300]', 0),
            (20000000, 0, 5, '', '[1]', '[]', 0),
            ('2026-01-31 12:00:00', 1, '1.50', 9007199254740993, x'', '[]', 0);
        CREATE TABLE Post (id, likes);
        INSERT INTO Post VALUES (1, 4);";
    let setup = Setup::start(sql).await?;
    setup.assert_refused(&["`schema_migrations` has no record type", "`legacy` of the table `deliveries`"]).await?;
    assert_eq!(setup.import("--type post").await?, "Stored 1 record.");

    let lenient = "--ignore-unknown --null=";
    setup.cli.fails(&format!("import {} {lenient}", setup.path("app.db")), 2, "a float would round").await?;
    setup.execute("UPDATE deliveries SET weight = 2 WHERE rowid = 3")?;
    assert_eq!(setup.import(lenient).await?, "Stored 4 records: 3 new, 1 replaced.");

    let stored = setup.db.query(Delivery::all()).await?;
    let shown = |it: &Delivery| {
        format!("{} {:?} {} {} {:?} {:?} {:?}", it.id, it.at, it.is_paid, it.price, it.weight, it.photo, it.sizes)
    };
    let expected = [
        "1 2023-11-14T22:13:20.123Z true 0.99 Some(0.1) [0, 255] [1, 300]",
        "2 1970-01-01T05:33:20Z false 5 None [91, 49, 93] []",
        "3 2026-01-31T12:00:00Z true 1.50 Some(2.0) [] []",
    ];
    assert_eq!(stored.iter().map(shown).collect::<Vec<_>>(), expected);
    assert_eq!(setup.cli.json("get post 1").await?[0]["likes"], 4);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn collisions_are_found_as_the_indexes_compare_and_also_with_stored_records() -> Result {
    let sql = "
        CREATE TABLE users (id, email, seat_row, seat, invited_by);
        INSERT INTO users VALUES
            (printf('%032X', 10), 'ada@example.org', 1, NULL, printf('%032x', 11)),
            (unhex(printf('%032x', 11)), 'bob@example.org', 1, 2, printf('%032X', 10)),
            (printf('%032x', 12), 'ADA@example.org', 1, 3, NULL),
            (printf('%032x', 13), 'eve@example.org', '1', NULL, NULL);";
    let setup = Setup::start(sql).await?;
    setup
        .assert_refused(&["table `users`, rowid 3: `email`", "rowid 4: `seatRow`, `seat` are [1,null]: an earlier"])
        .await?;

    let skipping = format!("--bad-rows {}", setup.path("bad"));
    assert!(setup.import(&skipping).await?.starts_with("Stored 2 records. Refused 2 rows"));

    setup.execute("DELETE FROM users WHERE rowid < 3")?;
    setup.assert_refused(&["rowid 3: `email`", "[1,null]: a stored record", "Refused 2 rows"]).await?;

    setup.execute("UPDATE users SET email = rowid, seat = rowid, invited_by = printf('%032x', 10)")?;
    assert_eq!(setup.import("").await?, "Stored 2 records.");
    assert_eq!(setup.import("").await?, "Stored 2 records: 0 new, 2 replaced.");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chain_and_a_cycle_that_exceed_a_transaction_arrive() -> Result {
    let sql = "
        CREATE VIEW numbers AS WITH n (id) AS (SELECT 0 UNION SELECT id + 1 FROM n WHERE id < 1099)
            SELECT id FROM n ORDER BY id * 7919 % 1100;
        CREATE TABLE step AS SELECT id, (id + 1) % 1100 AS next FROM numbers;
        CREATE TABLE folder AS SELECT id + (1 << 53) - 9 AS id, min(id + 1, 1099) + (1 << 53) - 9 AS parent FROM numbers;";
    let setup = Setup::start(sql).await?;
    assert_eq!(setup.import("--dry-run").await?, "Would store 2,200 records.");
    assert_eq!(setup.import("").await?, "Stored 2,200 records.");

    let ring: Vec<_> = (0..1100).map(|id| Step { id, next: Some((id + 1) % 1100) }).collect();
    assert_eq!(setup.db.query(Step::all()).await?, ring);
    assert_eq!(setup.db.count(Folder::all()).await?, 1100);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_rows_include_their_referrers_and_can_be_corrected() -> Result {
    let sql = "
        CREATE TABLE folder (id PRIMARY KEY, parent);
        INSERT INTO folder VALUES (1, 1), (2, 3), (3, 4), (4, 99), (5, 6), (6, 5);";
    let setup = Setup::start(sql).await?;
    setup.assert_refused(&["key 4: `parent` is 99", "key 5: `parent` leads into a cycle", "Refused 3 rows"]).await?;

    let bad = setup.path("bad");
    let summary = setup.import(&format!("--bad-rows {bad} --dry-run")).await?;
    assert!(summary.starts_with("Would store 1 record. Would refuse 5 rows"), "{summary}");

    let corrected = std::fs::read_to_string(bad)?.replace("99", "4").replace(r#""parent":5"#, r#""parent":4"#);
    assert_eq!(setup.cli.run("import", &corrected).await?.output, "Stored 5 records.\n");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_computed_index_refuses_only_its_row_of_a_transaction() -> Result {
    let setup =
        Setup::start("CREATE TABLE ticket (id INTEGER PRIMARY KEY); INSERT INTO ticket VALUES (1), (11), (12)").await?;
    setup.cli.fails(&format!("import {}", setup.path("app.db")), 2, "table `ticket`, key 11").await?;

    setup.import(&format!("--bad-rows {}", setup.path("bad"))).await?;
    assert_eq!(setup.db.query(Ticket::all()).await?, [Ticket { id: 1 }, Ticket { id: 12 }]);
    Ok(())
}
