//! The form of the console with many kinds of fields.

use std::collections::BTreeMap;

use netabase::prelude::*;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Browser, Result, open_empty};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
enum State {
    #[default]
    Open,
    Moved(u64),
    Closed {
        reason: String,
        at: (u8, f32),
    },
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Tree {
    name: String,
    children: Vec<Tree>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Sample {
    #[netabase(key)]
    name: String,
    large: u128,
    signed: i64,
    floats: Vec<f64>,
    texts: Vec<String>,
    note: Option<String>,
    twice: Option<Option<bool>>,
    state: State,
    tree: Option<Tree>,
    scores: BTreeMap<String, i8>,
    bytes: Vec<u8>,
}

/// Stored as JSON, where a field can be missing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(json)]
struct Loose {
    #[netabase(key)]
    id: u64,
    #[serde(default = "seven", skip_serializing_if = "is_seven")]
    limit: Option<u8>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    tags: Vec<String>,
    extra: Value,
}

fn seven() -> Option<u8> {
    Some(7)
}

fn is_seven(limit: &Option<u8>) -> bool {
    *limit == seven()
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Post {
    #[netabase(key)]
    id: u64,
    #[netabase(merge)]
    likes: netabase::Counter,
    #[netabase(merge)]
    tags: netabase::Set<String>,
    #[netabase(merge)]
    body: netabase::Text,
}

#[derive(NetabaseSchema)]
enum Samples {
    Sample(Sample),
    Loose(Loose),
    Post(Post),
}

/// Opens each record of a type from its list, and saves it without a change.
async fn save_each(browser: &mut Browser, record_type: &str, count: usize) -> Result {
    for row in 1..=count {
        browser.visit(&format!("/records?type={record_type}")).await?;
        browser.click(&format!("tr:nth-child({row}) td.key a")).await?;
        browser.click("#edit").await?;
        assert_eq!(browser.run("!$('[name=json]')")?, true, "the form of {record_type} {row} is a box for JSON");
        browser.click("#save").await?;
        browser.sees("#record", "Fields").await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: `tests/browser/run` runs it"]
async fn an_unchanged_form_stores_the_same_record() -> Result {
    let (mut browser, db, _dir) = open_empty::<Samples>().await?;
    let texts = [
        "",
        " a ",
        "\nfirst",
        "a\nb\n",
        "a\r\nb\r\n",
        "a\r\nb\n",
        "a\rb",
        "\r\r\n",
        "\0",
        "\t",
        "null",
        "\"a\"",
        "</textarea>&amp;",
    ];
    let leaf = Tree { name: "a\r".into(), children: Vec::new() };
    let samples = [
        Sample::default(),
        Sample {
            name: "7".into(),
            note: Some(String::new()),
            twice: Some(None),
            texts: vec!["a".into(); 120],
            ..Sample::default()
        },
        Sample {
            name: "a\r\n\u{202e}/".into(),
            large: u128::MAX,
            signed: i64::MIN + 1,
            floats: vec![0.1 + 0.2, -0.0, 5e-324, f64::MAX, 1e21, f64::NAN, f64::NEG_INFINITY],
            texts: texts.map(String::from).into(),
            note: Some("null".into()),
            twice: Some(Some(false)),
            state: State::Closed { reason: "done".into(), at: (255, 0.1) },
            tree: Some(Tree { name: "root".into(), children: vec![leaf] }),
            scores: [("a/b".to_owned(), -128)].into(),
            bytes: vec![0, 255],
        },
        Sample { name: "z".into(), state: State::Moved(u64::MAX), ..Sample::default() },
    ];
    db.put_records(samples.clone()).await?;
    save_each(&mut browser, "sample", samples.len()).await?;
    browser.sees("#history", "Stored unchanged").await?;
    // Unlike `==`, this compares NaN and the sign of zero.
    assert_eq!(format!("{:?}", db.query(Sample::all()).await?), format!("{samples:?}"));

    let loose = [
        Loose { id: 1, limit: seven(), tags: Vec::new(), extra: Value::Null },
        Loose { id: u64::MAX, limit: None, tags: vec!["a".into()], extra: json!({"a": [u64::MAX, 1.0, "\r"]}) },
    ];
    db.put_records(loose.clone()).await?;
    save_each(&mut browser, "loose", loose.len()).await?;
    assert_eq!(db.query(Loose::all()).await?, loose);

    let (records, post) = (db.json()?, json!({"id": 1, "likes": 3, "tags": ["a", "b"], "body": "one\ntwo"}));
    records.put_record("post", &post).await?;
    save_each(&mut browser, "post", 1).await?;
    assert_eq!(records.get_record("post", &json!(1)).await?, Some(post));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: `tests/browser/run` runs it"]
async fn a_new_record_keeps_its_inputs_after_an_error() -> Result {
    let (mut browser, db, _dir) = open_empty::<Samples>().await?;
    browser.visit("/edit?type=sample").await?;
    browser.enter("value/name", "new")?;
    browser.enter("value/large", " 9007199254740993 ")?;
    browser.enter("value/signed", "1.5")?;
    browser.tick("[name='some/note']")?;
    let is_reason_visible = "$('[name=\"value/state/Closed/reason\"]').checkVisibility()";
    assert_eq!(browser.run(is_reason_visible)?, false);
    browser.tick("[name='value/state'][value=Closed]")?;
    assert_eq!(browser.run(is_reason_visible)?, true);
    browser.enter("value/state/Closed/reason", "two\nlines")?;
    browser.enter("value/state/Closed/at/0", "1")?;
    browser.enter("value/state/Closed/at/1", "1e999")?;
    for (position, text) in ["dropped", "kept"].into_iter().enumerate() {
        browser.click("[name=add][value='/texts']").await?;
        browser.enter(&format!("value/texts/{position}"), text)?;
    }
    browser.tick("[name='dropped/texts/0']")?;
    browser.click("#save").await?;
    browser.sees("main", "signed: expected an integer, and not \"1.5\"").await?;
    browser.enter("value/signed", "-1")?;
    browser.click("#save").await?;
    browser.sees("main", "state.Closed.at.1: expected a number").await?;
    assert_eq!(db.count(Sample::all()).await?, 0);
    browser.enter("value/state/Closed/at/1", "2.5")?;
    browser.click("#save").await?;
    let expected = Sample {
        name: "new".into(),
        large: (1 << 53) + 1,
        signed: -1,
        texts: vec!["kept".into()],
        note: Some(String::new()),
        state: State::Closed { reason: "two\nlines".into(), at: (1, 2.5) },
        ..Sample::default()
    };
    assert_eq!(db.query(Sample::all()).await?, [expected]);
    browser.sees("#record", "\"reason\": \"two\\nlines\",\n    \"at\"").await
}
