//! What an export or the terminal shows is text, and imports unchanged.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn csv_has_no_formulas_and_imports_unchanged() -> Result {
    let site = Site::start().await?;
    let texts = [
        "=1+1",
        "+49",
        "-x",
        "@a",
        " =1",
        "\t=1",
        "'=1",
        "'tis",
        "'",
        "",
        " a ",
        "null",
        "007",
        "a\r\n\"b\";",
        "\u{202e}",
    ];
    let with_text =
        |(id, text): (u64, &str)| Order { pieces: -5, weight: Some(1.234), note: Some(text.into()), ..order(id, text) };
    site.db.put_records(orders()?.into_iter().chain((10..).zip(texts).map(with_text))).await?;
    let exported = site.cli.text("export order --csv").await?;
    for row in csv::Reader::from_reader(exported.as_bytes()).records() {
        let is_formula = |cell: &str| cell.trim_start().starts_with(['=', '+', '-', '@']) && cell != "-5";
        assert!(!row?.iter().any(is_formula), "{exported}");
    }
    let before = site.take_orders().await?;
    let outcome = site.import("", exported).await?;
    assert_eq!(site.take_orders().await?, before, "{outcome:?}");
    site.cli.fails("export --csv", 2, "name one of").await
}

#[tokio::test(flavor = "multi_thread")]
async fn csv_keeps_bytes_arrays_and_enums_with_fields() -> Result {
    let site = Site::start().await?;
    let labels = [
        Label { id: 1, code: vec![0x12, 0x34], seal: Some(vec![]), size: [1, 2], copies: Some(None), origin: Err(1) },
        Label { id: 2, code: vec![], seal: None, size: [3, 4], copies: None, origin: Ok(State::Setup) },
    ];
    site.db.put_records(labels.clone()).await?;
    let exported = site.cli.text("export label --csv").await?;
    site.db.remove_records(Label::all()).await?;
    let outcome = site.cli.run("import --type label", &exported).await?;
    assert_eq!(site.db.linearizable().query(Label::all()).await?, labels, "{outcome:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn csv_keeps_a_default_that_is_not_serialized() -> Result {
    let site = Site::start().await?;
    let tools = [
        Tool { id: 1, material: steel(), unit: piece(), note: None },
        Tool { id: 2, material: None, unit: String::new(), note: Some(String::new()) },
        Tool { id: 3, material: Some(r"\D".into()), unit: r"'\D".into(), note: None },
    ];
    site.db.put_records(tools.clone()).await?;
    let exported = site.cli.text("export tool --csv").await?;
    assert_eq!(exported.lines().nth(1), Some(r#"1,"\D","\D","""#));
    site.db.remove_records(Tool::all()).await?;
    let outcome = site.cli.run("import --type tool", &exported).await?;
    assert_eq!(site.db.linearizable().query(Tool::all()).await?, tools, "{outcome:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_terminal_shows_records_unambiguously() -> Result {
    let site = Site::start().await?;
    let hidden = "\u{1b}\u{9b}\u{202e}\u{2066}";
    site.db.put_records([order(1, hidden), Order { note: Some("null".into()), ..order(2, "b") }]).await?;
    for command in [
        "get order 1",
        "get order 1 --json",
        "query order",
        "history order",
        "export",
        "count order --index title --by 1",
    ] {
        let text = site.cli.text(command).await?;
        assert!(text.contains(r"\u001b\u009b\u202e\u2066"), "{command}: {text}");
    }
    assert_eq!(site.cli.json("get order 1").await?[0]["title"], hidden);
    let table = site.cli.text("query order").await?;
    assert_eq!(table.lines().map(|row| row.contains("\"null\"")).collect::<Vec<_>>(), [false, false, true], "{table}");
    assert!(site.cli.text("get order 2").await?.starts_with("{\n  \"id\": 2,\n  \"title\": \"b\",\n  \"pieces\": 1,"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn csv_reports_its_apostrophes_or_omits_them() -> Result {
    let site = Site::start().await?;
    let orders = [order(1, "+1 555"), Order { note: Some(String::new()), ..order(2, "a") }];
    site.db.put_records(orders.clone()).await?;
    let notice = site.cli.run("export order --csv", "").await?.errors;
    assert!(notice.contains("to 2 cells") && notice.contains("`--no-apostrophes`"), "{notice}");
    assert_eq!(site.cli.run("export step --csv", "").await?.errors, "");

    let plain = site.cli.run("export order --csv --no-apostrophes", "").await?;
    let rows: Vec<_> = plain.output.lines().skip(1).collect();
    assert_eq!(rows, [r#"1,"+1 555",1,"false",,,,,,"[]""#, r#"2,"a",1,"false",,,,,"","[]""#]);
    assert_eq!(plain.errors, "");
    assert!(!plain.output.starts_with('\u{feff}'));

    site.take_orders().await?;
    let outcome = site.import("--null=", plain.output).await?;
    assert_eq!(site.take_orders().await?, orders, "{outcome:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_and_its_directory_print_their_record_types() -> Result {
    let site = Site::start().await?;
    let text = site.cli.text("schema").await?;
    for part in [
        "step (version 1, linearizable)\n  id: integer\n  next: optional integer\n  key (id)\n  index next references step\n",
        "post (version 1, eventual)",
        "parts: list of {count: integer, material: optional text, name: text}",
        "unique index title",
        "due: optional date",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    let types = site.cli.json("schema").await?;
    let price = types.iter().find(|known| known["name"] == "price").ok_or("no price")?;
    assert_eq!(price["value"]["amount"], "decimal");

    site.db.clone().shutdown().await?;
    assert_eq!(Cli::in_dir(site.path("node")).text("schema").await?, text);
    Ok(())
}
