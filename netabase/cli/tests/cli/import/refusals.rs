//! What an import refuses, and what it reports.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_names_the_line_the_value_and_the_remedy() -> Result {
    let site = Site::start().await?;
    let table = |column: &str, cell: &str| format!("id,title,is_paid,{column}\r\n\r\n1,a,no,{cell}\r\n");
    let json = |fields: &str| format!("\n\n{{\"id\":1,\"title\":\"a\",{fields}}}");
    for (input, message) in [
        (
            table("due", "03/04/2026"),
            "line 3: `due`: \"03/04/2026\" can begin with the day or with the month: add `--date-order",
        ),
        (table("due", "2026-02-30"), "line 3: `due`: expected a value such as \"2000-01-01\", and not \"2026-02-30\""),
        (
            table("placed", "2026-03-04 10:00"),
            "has no time zone: write \"2026-03-04T10:00:00Z\" if it is in UTC, or add `--utc-offset`",
        ),
        (table("weight", "\"1,234\""), "line 3: `weight`: \"1,234\" can have a fraction or thousands: add `--decimal"),
        (table("due", "46106"), "line 3: `due`: \"46106\" may be a spreadsheet's count of days"),
        (table("due", "Wed. 03/04/2026"), "`--date-order"),
        (table("placed", "2026-03-04-05:00"), "expected a value such as"),
        (table("weight,pieces", "\"1,5\",\"1,000\""), "add `--decimal"),
        (table("parts", &format!("\" {}\"", "[".repeat(200))), "nested too deeply"),
        (table("pieces", "1.000"), "can have a fraction or thousands"),
        (table("pieces", "1.5"), "`pieces`: expected an integer from -2147483648 to 2147483647, and not \"1.5\""),
        (table("pieces", "1.23457E+15"), "may be rounded"),
        (table("weight", "1,5"), "line 3: column 5 has no name, but the value \"5\""),
        (table("note", "\"open\r\n2,b,no,c"), "line 3: a cell begins with a quote"),
        (table("note,due", "cut"), "line 3: the header has 5 columns, but this row only 4"),
        (table("wieght", "1"), "line 1: the column `wieght` is no field"),
        (table("Title", "b"), "two columns are named `title`"),
        ("1,a,no".into(), "none of its first 50 lines is the header"),
        (json("\"weight\": NaN"), "line 3: this is not valid JSON: it has no NaN"),
        (json("\"weight\":-Infinity"), "no Infinity"),
        (json("\"pieces\":1"), "line 3: `is_paid`: this field is missing"),
        (json("\"is_paid\":true,\"parts\":[{\"name\":\"a\"},{}]"), "`parts.1.name`: this field is missing"),
        (json("\"is_paid\":true,\"url\":1"), "line 3: `url`: there is no such field"),
        (json("\"note\":\"cut\n"), "line 3: this is not valid JSON: a string is not closed"),
        ("[{\"id\":\"x\"}]".into(), "line 1, record 1 of the array: `id`: expected an integer"),
        ("[".into(), "the array is not closed"),
        ("{\"type\":\"order\",\"record\":{}}".into(), "this is an export: omit `--type`"),
    ] {
        let outcome = site.import("", &input).await?;
        outcome.assert_failure(2, message);
        assert!(site.take_ids().await?.is_empty(), "{input}");
    }
    let outcome = site.import("", [line(1, "a").as_bytes(), b"{\"title\":\"\xf6\"}"].concat()).await?;
    outcome.assert_failure(2, "line 2 is not valid UTF-8: save it as UTF-8");
    outcome.assert_failure(2, "Stored 1 record.");
    site.cli.run("import", TABLE).await?.assert_failure(2, "`--type`");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_says_what_it_has_stored_and_can_skip_bad_rows() -> Result {
    let site = Site::start().await?;
    site.db.put_record(order(1, "old")).await?;
    let bad = ["{\"id\":\"x\"}\n", "{\"id\":7,\n", "{\"id\":8,\"title\":\"cu\n"];
    let input =
        [&line(1, "a"), &line(2, "b"), bad[0], &line(3, "c"), bad[1], &line(4, "d"), bad[2], &line(5, "e")].concat();

    let dry = site.import("--dry-run", &input).await?;
    dry.assert_failure(2, "Would store 5 records: 4 new, 1 replaced. Would refuse 3 rows.");
    assert!(["line 3: ", "line 5: ", "line 7: "].iter().all(|line| dry.errors.contains(line)), "{dry:?}");
    assert_eq!(site.db.query(Order::all()).await?, [order(1, "old")]);

    site.import("", &input).await?.assert_failure(2, "Stored 2 records: 1 new, 1 replaced. Refused 1 row.");
    assert_eq!(site.take_ids().await?, [1, 2]);
    let error: Value = serde_json::from_str(&site.import("--json", &input).await?.errors)?;
    assert_eq!([&error["records"], &error["refused"], &error["code"]], [2, 1, 2]);

    let skip = format!("--bad-rows {}", site.path("rest"));
    let skipped = site.import(&skip, format!("{input}{}", line(6, "a"))).await?;
    assert!(skipped.output.starts_with("Stored 5 records: 3 new, 2 replaced. Refused 4 rows: see "), "{skipped:?}");
    assert!(skipped.errors.contains("line 9: `title` is \"a\": another `order` already has"), "{skipped:?}");
    assert_eq!(std::fs::read_to_string(site.path("rest"))?, bad.concat() + &line(6, "a"));
    #[cfg(unix)]
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&std::fs::metadata(site.path("rest"))?) & 0o777, 0o600);
    assert_eq!(site.take_ids().await?, [1, 2, 3, 4, 5]);
    site.import(&skip, &input).await?.assert_failure(2, "needs a new file");
    assert!(site.take_ids().await?.is_empty());

    site.import(&format!("{skip}.csv"), "id;title;is_paid\r\nx;\"a\nb\";no\r\n2;c;no").await?;
    assert_eq!(std::fs::read_to_string(site.path("rest.csv"))?, "id;title;is_paid\nx;\"a\nb\";no\n");
    Ok(())
}

/// A line of 60 MB once aborted the process, because its parsed form took 3.5 GB.
#[tokio::test(flavor = "multi_thread")]
async fn input_above_a_limit_gets_a_short_refusal() -> Result {
    let site = Site::start().await?;
    for (record, message) in [
        (format!("{{\"parts\":[{}0]}}", "{},".repeat(500_000)), "more than 500000 objects"),
        (format!("{{\"parts\":[{}0]}}", "0,".repeat(4_000_000)), "more than 4000000 values"),
        (format!("{{\"parts\":{}", "[".repeat(1_000)), "nested too deeply"),
        (format!("{{\"{}\":1}}", "a".repeat(100_000)), "there is no such field"),
    ] {
        std::fs::write(site.path("large"), record)?;
        for command in ["import --type order", "put order"] {
            let ended = site.cli.command(command).stdin(std::fs::File::open(site.path("large"))?).output().await?;
            let errors = String::from_utf8(ended.stderr)?;
            assert!(
                ended.status.code() == Some(2) && errors.contains(message) && errors.len() < 500,
                "{command}: {errors:.600}"
            );
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_can_refer_to_a_later_one() -> Result {
    let (old, new) = (Site::start().await?, Site::start().await?);
    for id in (0..20).rev() {
        old.db.put_record(Step { id, next: Some(id + 1).filter(|next| *next < 20) }).await?;
    }
    assert_eq!(new.cli.run("import", &old.cli.text("export").await?).await?.output, "Stored 20 records.\n");
    assert_eq!(new.cli.content_hash().await?, old.cli.content_hash().await?);

    // The first row waits, and must not replace the second one.
    let outcome = new.cli.run("import --type step", "id,next\n30,31\n30,0\n31,\n40,41\n41,40").await?;
    outcome.assert_failure(2, "`next` is 41: the `next` of this `step` refers to a record that does not exist");
    outcome.assert_failure(2, "Stored 3 records: 2 new, 1 replaced. Refused 2 rows.");
    assert_eq!(new.db.query(Step::range(30..)).await?, [Step { id: 30, next: Some(0) }, Step { id: 31, next: None }]);

    // The second row must not cost the first one.
    let outcome = new.cli.run("import --type step", "id,next\n50,51\n50,99\n51,").await?;
    outcome.assert_failure(2, "line 3: an earlier row has the same key");
    assert_eq!(new.db.query(Step::range(50..)).await?, [Step { id: 50, next: Some(51) }, Step { id: 51, next: None }]);
    Ok(())
}

/// A table that was imported before the one that it refers to once printed 2,241 lines.
#[tokio::test(flavor = "multi_thread")]
async fn equal_errors_are_summed_up() -> Result {
    let site = Site::start().await?;
    let orphans: String = (0..50).map(|id| format!("{id},{}\n", id + 100)).collect();
    let outcome = site.cli.run("import --type step", &format!("id,next\n{orphans}")).await?;
    outcome.assert_failure(2, "46 more rows");
    outcome.assert_failure(2, "Refused 50 rows.");
    assert!(outcome.errors.lines().count() <= 6, "{outcome:?}");

    let words: String = (1..100).map(|id| format!("{id},{}\n", "x".repeat(id))).collect();
    let input = format!("id,next\n{words}rare,1\n");
    let outcome = site.cli.run(&format!("import --type step --bad-rows {}", site.path("rest")), &input).await?;
    assert!(outcome.errors.contains("96 more rows") && outcome.errors.contains("line 101: `id`"), "{outcome:?}");
    assert_eq!(std::fs::read_to_string(site.path("rest"))?, input);

    let listed = site.cli.run("import --type step --dry-run --json", &input).await?;
    assert_eq!(listed.errors.matches("\"line\":").count(), 100);
    Ok(())
}
