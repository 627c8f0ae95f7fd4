//! The conditions of the console: they select the same records with an index, with a filter and with a scan.

use std::time::Duration;

use chrono::{DateTime, Utc};
use netabase::prelude::*;
use netabase::tools::Inspector;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Browser, Result, TOKEN, open_empty, serve_console};

#[derive(Clone, Copy, Debug, PartialEq, PartialOrd, Serialize, Deserialize, NetabaseKey)]
enum Size {
    Small,
    Medium,
    Large,
}

/// The same values in record types with different indexes.
macro_rules! items {
    ($($name:ident: $(#[$words:meta] #[$other:meta])?;)*) => {$(
        #[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
        #[serde(rename_all = "camelCase")]
        struct $name {
            #[netabase(key)]
            id: u64,
            $(#[$other])?
            net_weight: i64,
            $(#[$other])?
            owner: Option<String>,
            $(#[$other])?
            size: Size,
            $(#[$other])?
            tags: Vec<String>,
            $(#[$other])?
            sold: DateTime<Utc>,
            $(#[$words])?
            title: String,
        }

        impl $name {
            fn new(id: u64) -> Self {
                let pick = |all: &[&str], step: u64| all[(id / step) as usize % all.len()].to_owned();
                $name {
                    id,
                    net_weight: (id % 23) as i64 - 11,
                    owner: (id % 5 > 0).then(|| pick(&["", "null", "ada", "adam"], 1)),
                    size: [Size::Small, Size::Medium, Size::Large][id as usize % 3],
                    tags: (1..=id % 4).map(|step| pick(&["a", "ab", "m", "x", "z"], step)).collect(),
                    sold: DateTime::UNIX_EPOCH + Duration::from_millis(500 * id),
                    title: pick(&["Crème brûlée", "The creme is cold", "Cold bread", "--"], 7),
                }
            }
        }
    )*};
}

items! {
    Indexed: #[netabase(index(words))] #[netabase(index)];
    Filtered: #[netabase(filter(words))] #[netabase(filter)];
    Plain: ;
}

#[derive(NetabaseSchema)]
enum Items {
    Indexed(Indexed),
    Filtered(Filtered),
    Plain(Plain),
}

/// More than a node returns at once.
const ITEMS: u64 = 300;

type Case = (&'static str, fn(&Plain) -> bool);

const CASES: [Case; 22] = [
    ("where=netWeight&val=-3", |it| it.net_weight == -3),
    ("where=netWeight&op=not&val=0", |it| it.net_weight != 0),
    ("where=netWeight&op=from&val=-2&where=netWeight&op=below&val=10", |it| (-2..10).contains(&it.net_weight)),
    ("where=netWeight&op=from&val=9&where=size&val=Large&index=(key)", |it| {
        it.net_weight >= 9 && it.size == Size::Large
    }),
    ("where=size&op=below&val=Large&reverse=true", |it| it.size < Size::Large),
    ("where=owner&op=none", |it| it.owner.is_none()),
    ("where=owner&op=some", |it| it.owner.is_some()),
    ("where=owner&val=", |it| it.owner.as_deref() == Some("")),
    ("where=owner&val=null", |it| it.owner.as_deref() == Some("null")),
    ("where=owner&op=not&val=ada", |it| it.owner.as_deref() != Some("ada")),
    ("where=owner&op=starts&val=ada", |it| it.owner.as_ref().is_some_and(|owner| owner.starts_with("ada"))),
    ("where=owner&op=below&val=b", |it| it.owner.as_deref().is_some_and(|owner| owner < "b")),
    ("where=owner&op=contains&val=UL", |it| it.owner.as_deref() == Some("null")),
    ("where=tags&val=a", |it| it.tags.iter().any(|tag| tag == "a")),
    ("where=tags&op=not&val=a", |it| it.tags.iter().all(|tag| tag != "a")),
    ("where=tags&op=from&val=y&where=tags&op=below&val=b", |it| {
        it.tags.iter().any(|tag| tag == "z") && it.tags.iter().any(|tag| tag.starts_with('a'))
    }),
    ("search=CREME", |it| it.title.contains("me ")),
    ("search=cold+cr", |it| it.title == "The creme is cold"),
    ("search=br&where=id&op=below&val=100", |it| it.title.contains("br") && it.id < 100),
    ("search=adam+cold&in=*", |it| it.owner.as_deref() == Some("adam") && it.title.contains("old")),
    ("where=sold&op=below&val=1970-01-01T00:00:02Z", |it| it.id < 4),
    ("where=sold&val=1969-12-31T23:01:00-01:00", |it| it.id == 120),
];

fn download(browser: &mut Browser, query: &str) -> Result<Vec<u64>> {
    let text = browser.fetch(&format!("'{}/download?{query}'", browser.url))?;
    let id = |line| serde_json::from_str::<Value>(line).ok().and_then(|record| record["id"].as_u64());
    Ok(text.lines().map(id).collect::<Option<_>>().ok_or(format!("{query}: {text}"))?)
}

fn check_cases(browser: &mut Browser) -> Result {
    for (query, selects) in CASES {
        let expected: Vec<u64> = (0..ITEMS).filter(|id| selects(&Plain::new(*id))).collect();
        assert!(!expected.is_empty(), "{query}");
        for name in ["indexed", "filtered", "plain"] {
            let mut found = download(browser, &format!("type={name}&{query}"))?;
            found.sort_unstable();
            assert_eq!(found, expected, "{name}: {query}");
        }
    }

    // The links of the releases name an index, which may have words.
    for (released, query) in [
        ("index=owner&operator=starts&value=adam", "where=owner&val=adam"),
        ("where=index:size&op=from&val=Medium&where=index:size&op=below&val=Large", "where=size&val=Medium"),
        ("index=title&operator=equals&value=bread", "search=bread"),
    ] {
        let expected = download(browser, &format!("type=plain&{query}"))?;
        assert_eq!(download(browser, &format!("type=indexed&{released}"))?, expected, "{released}");
    }
    Ok(())
}

/// Sorting once needed an index, and left out the records with `None`.
fn check_orders(browser: &mut Browser) -> Result {
    for (query, selects) in CASES.into_iter().step_by(3).chain([("", (|_| true) as fn(&Plain) -> bool)]) {
        let mut expected: Vec<u64> = (0..ITEMS).filter(|id| selects(&Plain::new(*id))).collect();
        expected.sort_by_key(|id| Plain::new(*id).owner);
        for reverse in [false, true] {
            for name in ["indexed", "filtered"] {
                let query = format!("type={name}&{query}&index=owner&reverse={reverse}");
                assert_eq!(download(browser, &query)?, expected, "{query}");
            }
            expected.reverse();
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: `tests/browser/run` runs it"]
async fn indexes_filters_and_scans_agree_on_a_node_a_client_and_a_directory() -> Result {
    let dir = tempfile::tempdir()?;
    let db = Netabase::<Items>::start().data_dir(dir.path()).listen("/ip4/127.0.0.1/tcp/0").await?;
    db.put_records((0..ITEMS).map(Indexed::new)).await?;
    db.put_records((0..ITEMS).map(Filtered::new)).await?;
    db.put_records((0..ITEMS).map(Plain::new)).await?;
    let mut browser = Browser::open(db.inspector()?, TOKEN).await?;
    check_cases(&mut browser)?;
    check_orders(&mut browser)?;
    for (name, plan) in
        [("indexed", "read the index net_weight"), ("filtered", "and check net_weight"), ("plain", "This is a scan")]
    {
        browser.visit(&format!("/records?type={name}&where=netWeight&val=-3")).await?;
        browser.sees("#plan", plan).await?;
    }
    let too_many = browser.fetch(&format!("'{}/records?type=plain{}'", browser.url, "&where=id".repeat(33)))?;
    assert!(too_many.contains("at most 32 conditions"), "{too_many}");
    let invite = db.shared_invite(Role::Reader, super::DEADLINE * 10).await?;
    browser.url = serve_console(Inspector::connect(&invite, super::DEADLINE).await?).await?;
    browser.visit("").await?;
    check_cases(&mut browser)?;
    check_orders(&mut browser)?;

    db.shutdown().await?;
    browser.url = serve_console(Inspector::open(dir.path()).await?).await?;
    browser.visit("/records?type=indexed&index=owner&where=id&op=below&val=5").await?;
    assert_eq!(browser.listed_ids()?, [4, 2, 3, 1], "{:?}", browser.texts("#plan"));
    browser.sees("#plan", "Records without a value in the index owner are not listed").await?;
    check_cases(&mut browser)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: `tests/browser/run` runs it"]
async fn a_scan_pauses_and_continues_without_a_gap() -> Result {
    let (mut browser, db, _dir) = open_empty::<Plain>().await?;
    let wanted = Vec::from_iter((0..30).chain([10_999]));
    let item = |id| Plain { title: if wanted.contains(&id) { "needle" } else { "hay" }.to_owned(), ..Plain::new(id) };
    db.put_records((0..11_000).map(item).collect::<Vec<_>>()).await?;
    browser.visit("/records?type=plain&where=title&val=needle").await?;
    assert_eq!(browser.listed_ids()?, wanted[..25]);
    browser.click("[rel=next]").await?;
    assert_eq!(browser.listed_ids()?, wanted[25..30]);
    browser.sees("#plan", "The scan has paused").await?;
    browser.sees("[rel=next]", "Continue the scan").await?;
    browser.click("[rel=next]").await?;
    assert_eq!(browser.listed_ids()?, wanted[30..]);
    assert_eq!(browser.run("!$('[rel=next]')")?, true);
    assert_eq!(download(&mut browser, "type=plain&where=title&val=needle")?, wanted);

    for (query, error) in [
        ("where=size&val=Huge", "size: expected one of Small, Medium, Large"),
        ("where=colour&val=red", "plain has no field or index colour"),
        ("page=x", "the token is damaged"),
    ] {
        browser.visit(&format!("/records?type=plain&{query}")).await?;
        browser.sees("#plan", error).await?;
    }
    Ok(())
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Place {
    city: String,
    height: f32,
}

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct Shelf {
    #[netabase(key)]
    room: String,
    #[netabase(key)]
    number: u8,
    #[netabase(index(lowercase))]
    label: String,
    place: Option<Place>,
}

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct Tour {
    #[netabase(key)]
    id: u64,
    #[netabase(references(Shelf))]
    stops: Vec<(String, u8)>,
}

#[derive(NetabaseSchema)]
enum Library {
    Shelf(Shelf),
    Tour(Tour),
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: `tests/browser/run` runs it"]
async fn keys_with_several_fields_nested_fields_and_lists_of_references() -> Result {
    let (mut browser, db, _dir) = open_empty::<Library>().await?;
    let shelves = [("east", 1, "Maps", None), ("east", 2, "MAPS", Some(9.5)), ("eastern", 1, "Music", Some(10.1))];
    db.put_records(shelves.map(|(room, number, label, height)| {
        let place = height.map(|height| Place { city: "Oslo".into(), height });
        Shelf { room: room.into(), number, label: label.into(), place }
    }))
    .await?;
    db.put_record(Tour { id: 1, stops: vec![("east".into(), 1), ("eastern".into(), 1)] }).await?;
    db.put_record(Tour { id: 2, stops: vec![("east".into(), 2)] }).await?;
    for (query, keys, plan) in [
        ("search=eastern&in=room", &["eastern / 1"][..], "the keys (beginning with"),
        ("search=ma&in=label", &["east / 1", "east / 2"], "2 recordsPlan"),
        ("where=room&val=east&reverse=true", &["east / 2", "east / 1"], "2 recordsPlan"),
        ("where=label&val=MAPS", &["east / 2"], "the index label"),
        ("where=number&val=1", &["east / 1", "eastern / 1"], "This is a scan"),
        ("where=place.height&op=from&val=10.1", &["eastern / 1"], "place.height"),
        ("where=index:(key)&op=from&val=[%22east%22,2]", &["east / 2", "eastern / 1"], "the keys"),
        ("where=place&op=below&val=1", &[], "place has no order"),
        ("search=music", &["eastern / 1"], "all fields"),
        ("search=music&in=room", &[], "0 records"),
    ] {
        browser.visit(&format!("/records?type=shelf&{query}")).await?;
        assert_eq!(browser.texts("td.key")?, keys, "{query}");
        browser.sees("#plan", plan).await?;
    }
    browser.click("#everywhere").await?;
    browser.click("td.key a").await?;
    browser.sees("h1", "shelf eastern / 1").await?;
    browser.click("#referring a").await?;
    assert_eq!(browser.listed_ids()?, [1]);
    browser.click("td .reference").await?;
    browser.sees("h1", "shelf east / 1").await?;
    browser.click("#edit").await?;
    browser.enter("value/label", "Atlases")?;
    browser.click("#save").await?;
    browser.sees("#history", "labelMapsAtlases").await
}
