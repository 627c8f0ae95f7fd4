//! The calls of the npm package. `tests/browser/calls.js` has those that need no help from a member.

use netabase_tests::{TestError, wait_until};
use serde_json::json;

use super::failed;
use super::site::Site;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn each_call_has_its_result_with_a_copy_and_without_one() -> Result<(), TestError> {
    for offline in [false, true] {
        let mut site = Site::start("app").await?;
        let tab = site.open_tab()?;
        site.run(&tab, &format!("start({{ offline: {offline} }})"))?;
        let checks: Vec<String> = serde_json::from_value(site.run(&tab, "Object.keys(calls)")?).map_err(failed)?;
        assert!(!checks.is_empty());
        for check in checks {
            site.run(&tab, &format!("calls.{check}(db, {{ offline: {offline} }})"))?;
        }
        site.stop().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn a_large_integer_in_untyped_json_keeps_its_digits() -> Result<(), TestError> {
    let mut site = Site::start("app").await?;
    let records = site.member.json().map_err(failed)?;
    let large = 1_254_071_346_418_286_654_u64;
    let message = json!({ "extra": { "large": large } });
    let message = records.with_new_key("message", message).await.map_err(failed)?;
    records.put_record("message", &message).await.map_err(failed)?;

    let tab = site.open_tab()?;
    site.run(&tab, "start()")?;
    let key = records.key_of("message", &message).await.map_err(failed)?;
    for (write, extra) in [
        ("put('message', { ...it, extra: { ...it.extra, seen: 1 } })", json!({ "large": large, "seen": 1 })),
        ("putAll('message', [it])", json!({ "large": large, "seen": 1 })),
        ("update('message', it.id, { extra: { ...it.extra, seen: 2 } })", json!({ "large": large, "seen": 2 })),
        ("saveChanges('message', it, { ...it, extra: [0, it.extra.large] })", json!([0, large])),
    ] {
        site.run(&tab, &format!("db.query('message').then(([it]) => db.{write})"))?;
        let stored = records.get_record("message", &key).await.map_err(failed)?.unwrap_or_default();
        assert_eq!(stored["extra"], extra, "{write}");
    }
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn a_page_of_the_next_release_stores_what_it_has_read() -> Result<(), TestError> {
    let mut site = Site::start("app").await?;
    let records = site.member.json().map_err(failed)?;
    let tab = site.open_tab()?;
    for (id, offline) in [(1, false), (2, true)] {
        site.run(&tab, &format!("start({{ offline: {offline}, name: 'app {id}', worker: nextRelease }})"))?;
        site.run(&tab, &format!("db.put('task', task({id}))"))?;
        let read = site.run(&tab, &format!("db.get('task', {id})"))?;
        site.run(&tab, &format!("db.put('task', {{ ...{read}, colour: null, title: 'edited' }})"))?;

        let key = json!(id);
        let is_edited = |task: serde_json::Value| task["title"] == "edited";
        wait_until(|| async { records.get_record("task", &key).await.is_ok_and(|task| task.is_some_and(is_edited)) })
            .await;
    }
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn a_key_in_a_long_list_sends_one_record_to_the_page() -> Result<(), TestError> {
    let mut site = Site::start("app").await?;
    let tab = site.open_tab()?;
    site.run(&tab, "start({ offline: true, worker: costs.metered })")?;
    site.run(&tab, "costs.aKeyInALongListSendsOneRecord(db)")?;
    site.stop().await
}
