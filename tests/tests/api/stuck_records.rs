//! Records that do not fit the next version. Eventually consistent ones vanished without a report.

use std::path::Path;

use netabase::prelude::*;
use netabase::tools::Inspector;
use netabase::{NetworkKey, Schema, Start};
use netabase_tests::{impl_from, record, wait_until};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

record!(Note(consistency = "eventual") { text: String });
record!(Indexed(name = "note", consistency = "eventual", index(name = "by_both", fields(id, words(text)), since = 2)) {
    #[netabase(index(words, since = 2))] text: String,
});

/// Declares a second version whose `From` converts the text with a function.
macro_rules! converted {
    ($name:ident, $convert:expr) => {
        record!($name(name = "note", consistency = "eventual", version = 2, from = Note) { text: String });
        impl_from!(Note => $name, |Note { id, text }| {
            let convert: fn(String) -> String = $convert;
            $name { id, text: convert(text) }
        });
    };
}
converted!(Faulty, |text| if text == "odd" { panic!("a faulty conversion") } else { text });
converted!(Corrected, |text| text);
converted!(Grown, |text| text.repeat(500_000));

fn start<S: Schema>(dir: &Path) -> Start<S> {
    Netabase::start().data_dir(dir).listen("/ip4/127.0.0.1/tcp/0")
}

async fn directory_with(texts: &[&str]) -> Result<tempfile::TempDir> {
    let dir = tempfile::tempdir()?;
    let db = start::<Note>(dir.path()).await?;
    for (id, text) in (0..).zip(texts) {
        db.put_record(Note { id, text: (*text).to_owned() }).await?;
    }
    db.shutdown().await?;
    Ok(dir)
}

async fn stuck<S: Schema>(db: &Netabase<S>) -> (u64, String) {
    db.status().await.expect("the node runs").records[0].stuck.clone().unwrap_or_default()
}

#[tokio::test]
async fn a_new_word_index_covers_a_long_text_or_names_it() -> Result {
    let words = |count| (0..count).map(|number| format!("w{number} ")).collect::<String>();
    let dir = directory_with(&[&words(5_000), &words(33_000)]).await?;
    let db = start::<Indexed>(dir.path()).await?;

    // This word sorts last.
    assert_eq!(db.count(Indexed::by_text("w999")).await?, 1);
    assert_eq!(db.count(Indexed::by_both((0, "w999"))).await?, 1);
    db.update_record::<Indexed>(0, |note| note.text.push_str("edited")).await?;
    assert_eq!(db.count(Indexed::by_text("edited")).await?, 1);

    let (records, reason) = stuck(&db).await;
    assert!(records == 1 && reason.contains("too many keys"), "{reason}");
    Ok(db.shutdown().await?)
}

#[tokio::test]
async fn a_record_that_grows_beyond_the_limit_stays_readable() -> Result {
    let dir = directory_with(&["abc"]).await?;
    let db = start::<Grown>(dir.path()).await?;
    assert_eq!(db.get_record::<Grown>(0).await?.map(|note| note.text.len()), Some(1_500_000));
    Ok(db.shutdown().await?)
}

#[tokio::test]
async fn a_failing_conversion_is_reported_until_it_is_corrected() -> Result {
    let dir = directory_with(&["plain", "odd", "odd", "odd"]).await?;
    let db = start::<Faulty>(dir.path()).await?;
    let (records, reason) = stuck(&db).await;
    assert!(records == 3 && reason.contains("the record 1 "), "{reason}");

    // A client sends concurrent reads in one request. Only those of the stuck record may fail.
    let client = Netabase::<Faulty>::connect(db.invite(Role::Client).await?).await?;
    for handle in [&db, &client] {
        let reads = futures::future::join_all((0..200).map(|read| handle.get_record::<Faulty>(read % 2))).await;
        for pair in reads.chunks(2) {
            assert!(matches!(pair, [Ok(Some(_)), Err(Error::Codec { .. })]), "{pair:?}");
        }
    }
    client.shutdown().await?;

    let new = Faulty { id: 1, text: "new".into() };
    assert!(matches!(db.insert_record(new.clone()).await, Err(Error::AlreadyExists { .. })));
    db.put_record(new).await?;
    assert!(db.remove_record::<Faulty>(2).await?.existed());
    assert_eq!(db.get_record::<Faulty>(2).await?, None);
    assert_eq!(stuck(&db).await.0, 1);
    db.shutdown().await?;

    let db = start::<Corrected>(dir.path()).await?;
    assert_eq!(db.get_record::<Corrected>(3).await?, Some(Corrected { id: 3, text: "odd".into() }));
    assert_eq!(stuck(&db).await.0, 0);
    Ok(db.shutdown().await?)
}

#[tokio::test]
async fn a_record_of_an_old_peer_is_reported() -> Result {
    let root = tempfile::tempdir()?;
    let key = NetworkKey::generate()?;
    let old = start::<Note>(&root.path().join("old")).private_network(key.clone()).await?;
    let address = old.network()?.listen_addresses()[0].to_string();
    let new = start::<Faulty>(&root.path().join("new")).private_network(key.clone()).peers([address]).await?;

    for (text, records) in [("odd", 1), ("plain", 0), ("odd", 1)] {
        old.put_record(Note { id: 1, text: text.into() }).await?;
        wait_until(|| async { stuck(&new).await.0 == records }).await;
    }
    old.shutdown().await?;
    new.shutdown().await?;

    let returned = start::<Note>(&root.path().join("new")).private_network(key).await?;
    assert_eq!(stuck(&returned).await.0, 0);
    assert_eq!(returned.count(Note::all()).await?, 1);
    Ok(returned.shutdown().await?)
}

/// The console shows the findings of the overview.
#[tokio::test]
async fn the_overview_and_the_metrics_name_stuck_records() -> Result {
    let dir = directory_with(&["odd"]).await?;
    let db = start::<Faulty>(dir.path()).await?;
    let mut registry = prometheus_client::registry::Registry::default();
    db.metrics(&mut registry)?;
    let mut scrape = String::new();
    prometheus_client::encoding::text::encode(&mut scrape, &registry)?;
    assert!(scrape.contains(r#"netabase_stuck_records{record="note"} 1"#), "no such metric");

    // This node has no stuck record itself, so it must ask the first one.
    let other_dir = tempfile::tempdir()?;
    let other = start::<Corrected>(other_dir.path()).join(db.invite(Role::Learner).await?).await?;
    let mut overviews = vec![db.inspector()?.overview().await?, other.inspector()?.overview().await?];
    let (_, reason) = stuck(&db).await;
    other.shutdown().await?;
    db.shutdown().await?;

    overviews.push(Inspector::open(dir.path()).await?.overview().await?);
    for overview in overviews {
        assert!(overview.findings.iter().any(|finding| finding.problem.contains(&reason)), "{overview:?}");
    }
    Ok(())
}

#[tokio::test]
async fn to_a_user_over_http_a_stuck_record_does_not_exist() -> Result {
    use tower::ServiceExt as _;

    let dir = directory_with(&["odd"]).await?;
    let rules = netabase::ClientRules::new(|_| Some(())).allow_writes::<Faulty>(|(), _, _| false);
    let db = start::<Faulty>(dir.path()).client_rules(rules).await?;
    let router = netabase::http::Api::new(db.json()?).with_client_rules()?.router()?;
    for method in ["GET", "PATCH"] {
        let request =
            axum::http::Request::builder().method(method).uri("/records/note/0").header("authorization", "Bearer eve");
        let request = request.header("content-type", "application/json").body("{}".to_owned())?;
        assert_eq!(router.clone().oneshot(request).await?.status(), 404, "{method}");
    }
    Ok(db.shutdown().await?)
}
