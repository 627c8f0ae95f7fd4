//! Each form of a file gives the same records.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn each_form_of_a_file_gives_the_same_records() -> Result {
    let (site, expected) = (Site::start().await?, orders()?);
    let lines = format!("{}\n{}", json!(expected[0]), line(2, "Lamp"));
    let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
    let german = r#"Aufträge;;
;;
ID ; Title;Pieces;Is Paid;WEIGHT;Due;Placed;Sent;Parts;
1; "Tür, ""groß""" ;1.200;Yes;1.234,5;25.03.2026;04.03.2026 15:30;2.1.1970 1:00;"[{""name"":""bolt""},{""count"":4,""material"":null,""name"":""nut""}]";

2,0; Lamp ;;0;n/a;;;;;;
;;;;;;;;;;"#;
    let american = TABLE
        .replace("1200,true,1234.5", "\"1,200\",Y,1.2345E+3")
        .replace("2026-03-25,2026-03-04T14:30:00Z", "\"March 25, 2026\",3/4/2026 9:30 AM -0500");
    let latin1: Vec<u8> = TABLE.chars().map(|letter| letter as u8).collect();
    let forms: [(&str, Vec<u8>); 13] = [
        ("", lines.clone().into()),
        ("", format!("\u{feff}{}", lines.replace('\n', "\r\n")).into()),
        ("", lines.replace("\"id\":2", "\"id\":2.0").replace("14:30:00Z", "20:00:00+05:30").into()),
        ("", json!(expected).to_string().into()),
        ("", format!("{:#}\n{:#}", json!(expected[0]), json!(expected[1])).into()),
        ("", utf16(&lines, u16::to_be_bytes)),
        ("--ignore-unknown", lines.replace("\"name\":\"nut\"", "\"name\":\"nut\",\"size\":8").into()),
        ("", TABLE.into()),
        ("", TABLE.replace('\n', "\r").into()),
        (
            "",
            utf16(
                &format!(
                    "\u{feff}{}",
                    TABLE.replace(',', "\t").replace("r\t", "r,").replace("}\t", "},").replace("\t\"\"", ",\"\"")
                ),
                u16::to_le_bytes,
            ),
        ),
        ("--utc-offset +01:00", german.replace('\n', "\r\n").into()),
        ("--date-order mdy", american.into()),
        ("--encoding windows-1252", latin1),
    ];
    let mut hashes = BTreeSet::new();
    for (number, (options, input)) in forms.into_iter().enumerate() {
        let outcome = site.import(options, input).await?;
        assert_eq!(outcome.output, "Stored 2 records.\n", "form {number}: {outcome:?}");
        hashes.insert(site.cli.content_hash().await?);
        assert_eq!(site.take_orders().await?, expected, "form {number}");
    }
    assert_eq!(hashes.len(), 1, "equal records have different bytes");

    site.cli.run("import --type price", "id;amount;since;discount\n1;-1.019,90;25 Mar 2026;NA").await?;
    let price = Price { id: 1, amount: "-1019.90".parse()?, pieces: 1, since: expected[0].due, discount: None };
    assert_eq!(site.db.get_record::<Price>(1).await?, Some(price));
    assert!(site.cli.text("export price --csv").await?.ends_with(r#"1,"'-1019.90",1,"2026-03-25","""#));
    site.cli.run("import --type price", r#"{"id": 2, "amount": 1.123456789012345678}"#).await?;
    assert_eq!(site.cli.json("get price 2").await?[0]["amount"], "1.123456789012345678");
    site.cli.run("import --type post", "id,likes\n1,3").await?;
    assert_eq!(site.cli.json("get post 1").await?, [json!({"id": 1, "rank": 1, "likes": 3})]);
    assert_eq!(site.cli.run("import --type pair", "[1, \"a\"]\n[2, \"b\"]\n").await?.output, "Stored 2 records.\n");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn variants_and_negative_numbers_have_several_spellings() -> Result {
    let site = Site::start().await?;
    for first in ["in progress,(3),(2.25)", "\" IN_PROGRESS \",3-,2.25-", "ＩｎＰｒｏｇｒｅｓｓ,－３,－２．２５"]
    {
        assert_eq!(site.import_bookings(&BOOKINGS.replace("InProgress,-3,-2.25", first)).await?, "");
    }
    for (first, message) in [
        ("setup,-3,-2.25", "Setup"),
        ("InProgress,(-3),-2.25", "`pieces`"),
        ("InProgress,-3-,-2.25", "`pieces`"),
        ("InProgress,-3,$2.25", "`amount`: \"$2.25\" has the unit `$`"),
    ] {
        let input = BOOKINGS.replace("InProgress,-3,-2.25", first);
        site.cli.run("import --type booking", &input).await?.assert_failure(2, message);
    }
    let json = json!({"id": 1, "state": "in_progress", "pieces": 1, "amount": "1"}).to_string();
    site.cli.run("import --type booking", &json).await?.assert_failure(2, "`InProgress`");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn comments_units_and_totals_are_no_records() -> Result {
    let site = Site::start().await?;
    for (input, notice) in [
        (format!("{BOOKINGS}Total,,9,-0.75"), "Skipped 1 row with totals, in line 4."),
        (format!("{BOOKINGS},Sum:,9,-0.75"), "Skipped 1 row with totals, in line 4."),
        (BOOKINGS.replace("amount\n", "amount\n,,pcs,$\n"), "Skipped 1 row with units, in line 2."),
        (format!("```csv\n{BOOKINGS}# end, at last\n```\n"), "Skipped 2 rows with comments, from line 5."),
    ] {
        let notices = site.import_bookings(&input).await?;
        assert!(notices.contains(notice), "{input}: {notices}");
    }
    let first = json!({"id": 1, "state": "InProgress", "pieces": -3, "amount": "-2.25"});
    let second = json!({"id": 2, "state": "SetUp", "pieces": 12, "amount": "1.5"});
    site.import_bookings(&format!("```json\n// exported\n{first}\n# {first}\n{second} // last\n```")).await?;
    site.import_bookings(&format!("// exported\n[\n{first},\n// next\n{second}\n]")).await?;

    for damaged in ["Total,SetUp,1,1", ",,pcs,$", ",SetUp,1,1", "#3,SetUp"] {
        site.cli.run("import --type booking", &format!("{BOOKINGS}{damaged}")).await?.assert_failure(2, "line 4: ");
    }
    let outcome = site.import("", "title,id,is_paid\nTotal,7,0").await?;
    assert!(outcome.errors.contains("in line 2, is read as a record"), "{outcome:?}");
    assert_eq!(site.take_orders().await?, [order(7, "Total")]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn text_that_looks_like_another_is_kept_with_a_notice() -> Result {
    let site = Site::start().await?;
    for (title, notice) in
        [("Tu\u{308}r", "separate characters, first in line 2"), ("a\u{a0}b", "spaces, first in line 2")]
    {
        let outcome = site.import("", line(1, "Tür") + &line(2, title)).await?;
        assert!(outcome.errors.contains(notice), "{outcome:?}");
        assert_eq!(site.take_orders().await?, [order(1, "Tür"), order(2, title)]);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn types_with_one_name_keep_their_fields() -> Result {
    let site = Site::start().await?;
    let mut trip = json!({"id": 1, "from": {"zip": "1", "city": "X"}, "to": {"city": "Y"}});
    site.cli.text(&format!("put trip {trip}")).await?;
    trip["to"]["zip"] = Value::Null;
    assert_eq!(site.cli.json("get trip 1").await?, [trip]);
    Ok(())
}

/// A `HashSet` has another order each time it is decoded, which must not change the content hash of an imported record.
#[tokio::test(flavor = "multi_thread")]
async fn a_set_is_sorted_only_if_its_type_sorts_it() -> Result {
    let site = Site::start().await?;
    let (ascending, descending) = (Vec::from_iter(0..20), Vec::from_iter((0..20).rev()));
    site.cli.text(&format!("put tags {}", json!({"id": 1, "sorted": descending, "hashed": []}))).await?;
    site.cli.text(&format!("put tags {}", json!({"id": 2, "sorted": [], "hashed": descending}))).await?;
    let stored = site.cli.json("query tags").await?;
    assert_eq!([&stored[0]["sorted"], &stored[1]["hashed"]], [&json!(ascending), &json!(descending)]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_long_numbers_of_sqlite3_fit_a_float_and_get_advice_for_a_decimal() -> Result {
    let site = Site::start().await?;
    let outcome = site.import("", r#"[{"Id":1,"Title":"a","IsPaid":0,"Weight":0.98999999999999999111}]"#).await?;
    assert_eq!(site.take_orders().await?, [Order { weight: Some(0.99), ..order(1, "a") }], "{outcome:?}");

    let import = async |json| site.cli.run("import --type price", json).await;
    import(r#"{"Id":1,"Amount":0.98999999999999999111}"#).await?.assert_failure(2, "`netabase import FILE.db`");

    let kept = import(r#"{"id":1,"amount":0.98999999999999999111}"#).await?;
    assert!(kept.errors.contains("is not 0.99. If `sqlite3`"), "{kept:?}");
    assert_eq!(site.cli.json("get price 1").await?[0]["amount"], "0.98999999999999999111");
    assert_eq!(import(r#"{"id":1,"amount":1.123456789012345678,"discount":1.500000000000000000}"#).await?.errors, "");
    Ok(())
}
