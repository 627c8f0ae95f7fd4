//! Files that cannot arrive whole are refused before the first write.

use super::*;

const PAGE_BYTES: usize = 4_096;

/// The app has changed its file since the schema was printed.
#[tokio::test(flavor = "multi_thread")]
async fn a_value_that_cannot_arrive_is_named_with_its_table() -> Result {
    let setup = Setup::start().await?;
    let intact = std::fs::read(&setup.file)?;
    let empty = setup.cli.content_hash().await?;

    for (change, table, cause) in [
        ("INSERT INTO [Order Details] VALUES (1, 404, 5, NULL)", "Order Details", "404"),
        ("INSERT INTO [Order Details] VALUES (3, 7, 'free', NULL)", "Order Details", "free"),
        ("UPDATE employee SET born = '2023-02-29' WHERE id = 3", "employee", "born"),
        ("INSERT INTO log VALUES (2, x'ff')", "log", "UTF-8"),
        ("INSERT INTO department VALUES (NULL, NULL)", "department", "not null"),
        // In SQLite, a blob differs from the text with the same bytes.
        ("INSERT INTO department VALUES (CAST('007' AS BLOB), NULL)", "department", "key"),
        ("UPDATE employee SET name = CAST('+49 30 123' AS BLOB) WHERE id = 2", "employee", "unique"),
        ("UPDATE [Order] SET type = hex(zeroblob(600000)) WHERE id = 40", "Order", "bytes"),
        ("ALTER TABLE employee ADD COLUMN phone DEFAULT '123'", "employee", "phone"),
        ("CREATE TABLE coupon AS SELECT 1 AS id", "coupon", "record type"),
    ] {
        std::fs::write(&setup.file, &intact)?;
        Connection::open(&setup.file)?.execute_batch(&format!("PRAGMA foreign_keys = OFF; {change}"))?;

        let outcome = setup.cli.run(&format!("import {}", setup.file.display()), "").await?;
        outcome.assert_failure(2, table);
        outcome.assert_failure(2, cause);
        assert_eq!(setup.cli.content_hash().await?, empty, "{change}: {outcome:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_or_encrypted_file_gets_one_error() -> Result {
    let setup = Setup::start().await?;
    let intact = std::fs::read(&setup.file)?;
    let empty = setup.cli.content_hash().await?;

    let truncated = intact[..intact.len() / 2].to_vec();
    // The last page holds the rows of one table, so the catalog and the other tables remain readable.
    let mut overwritten = intact.clone();
    overwritten[intact.len() - PAGE_BYTES..].fill(0xAA);
    // SQLCipher also encrypts the header.
    let key_stream = (1..).map(|position: u32| position.wrapping_mul(0x9E37_79B9).to_be_bytes()[0]);
    let encrypted = intact.iter().zip(key_stream).map(|(byte, key)| byte ^ key).collect();

    for (content, cause) in [(truncated, "is damaged"), (overwritten, "is damaged"), (encrypted, "is encrypted")] {
        std::fs::write(&setup.file, content)?;
        for command in ["schema", "import"] {
            let outcome = setup.cli.run(&format!("{command} {}", setup.file.display()), "").await?;
            outcome.assert_failure(2, &format!("shop.db` {cause}"));
            assert_eq!(outcome.errors.lines().count(), 1, "{outcome:?}");
            assert_eq!(outcome.output, "");
        }
    }
    assert_eq!(setup.cli.content_hash().await?, empty);
    Ok(())
}
