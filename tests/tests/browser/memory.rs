//! A copy in memory, where the browser stores no files.

use netabase::{AgreedRecords, ClientRules, ScopeAccess};
use netabase_tests::TestError;
use serde_json::json;

use super::browser::{Mode, Tab};
use super::failed;
use super::records::{Card, Records};
use super::site::Site;

const FULL: &str = "start({ offline: true, memoryFallback: true })";
const SCOPED: &str = "start({ scoped: true, memoryFallback: true, user: 'ada', token: 'ada' })";
const ASKS_BEFORE_LEAVING: &str = "!dispatchEvent(new Event('beforeunload', { cancelable: true }))";

/// Opens a tab without files, but with locks and channels, like a private window of Firefox.
fn tab_without_files(site: &mut Site) -> Result<Tab, TestError> {
    let tab = site.open_tab()?;
    let refuse = "() => Promise.reject(new DOMException('refused', 'SecurityError'))";
    site.run(&tab, &format!("void (self.StorageManager && (StorageManager.prototype.getDirectory = {refuse}))"))?;
    Ok(tab)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn each_call_works_in_a_browser_without_files() -> Result<(), TestError> {
    let mut site = Site::start("app").await?.restart_browser(Mode::WithoutFiles)?;
    let tab = site.open_tab()?;
    let error = site.error_of(&tab, "start({ offline: true })")?;
    assert!(error.starts_with("Storage") && error.contains("`memoryFallback: true`"), "{error}");

    site.run(&tab, FULL)?;
    assert_eq!(site.run(&tab, "db.syncStatus()")?["isInMemory"], true);
    let checks: Vec<String> = serde_json::from_value(site.run(&tab, "Object.keys(calls)")?).map_err(failed)?;
    // That check plays another owner, which a copy in memory never has.
    for check in checks.iter().filter(|check| !check.starts_with("anInterruptedWrite")) {
        site.run(&tab, &format!("calls.{check}(db, {{ offline: true }})"))?;
    }

    site.run(&tab, "eraseCopy()")?;
    assert!(site.error_of(&tab, "db.count('task')")?.contains("erased"));
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn unsent_writes_outlast_a_close_and_other_tabs() -> Result<(), TestError> {
    let rules = ClientRules::new(|token: &str| Some(token.to_owned()))
        .allow_scopes(|_: &String, _: &u64, _: &AgreedRecords<Records>| Ok(ScopeAccess::Write))
        .allow_writes(|_: &String, _: Option<&Card>, after: Option<&Card>| json!(after)["id"] != 13);
    let mut site = Site::start_with("app", |member| member.client_rules(rules)).await?;
    let first = tab_without_files(&mut site)?;
    let second = tab_without_files(&mut site)?;
    for tab in [&first, &second] {
        site.run(tab, &format!("{SCOPED}.then(() => db.subscribe(1))"))?;
    }

    site.run(&second, "db.pauseSync().then(() => db.put('card', { team: 1, id: 1 }))")?;
    assert_eq!(site.run(&second, ASKS_BEFORE_LEAVING)?, true);
    assert!(site.error_of(&first, "eraseCopy()")?.starts_with("OtherTab"));
    site.browser.close(first)?;

    site.run(&second, "db.put('card', { team: 1, id: 2 }); db.close()")?;
    assert!(site.error_of(&second, &SCOPED.replace("ada", "bob"))?.contains("another user"));
    site.run(&second, &format!("{SCOPED}.then(() => db.put('card', {{ team: 1, id: 3 }})).then(() => db.synced())"))?;
    assert_eq!(site.run(&second, ASKS_BEFORE_LEAVING)?, false);

    let third = tab_without_files(&mut site)?;
    site.run(&third, &format!("{SCOPED}.then(() => db.subscribe(1)).then(() => db.synced())"))?;
    assert_eq!(site.run(&third, "db.count('card')")?, 3);

    // Only the copy has a refused write, although nothing is unsent.
    let status = site.run(&third, "db.put('card', { team: 1, id: 13 }).then(db.synced).then(db.syncStatus)")?;
    assert_eq!([&status["unsent"], &status["refused"]], [0, 1]);
    assert_eq!(site.run(&third, ASKS_BEFORE_LEAVING)?, true);

    site.run(&third, "eraseCopy()")?;
    assert_eq!(site.run(&third, ASKS_BEFORE_LEAVING)?, false);
    assert_eq!(site.run(&second, "db.closed.then(({ code }) => code)")?, "Closed");
    assert_eq!(site.run(&second, &format!("{SCOPED}.then(() => db.scopes())"))?, json!([]));
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn memory_never_replaces_a_file() -> Result<(), TestError> {
    let mut site = Site::start("app").await?;
    let tab = site.open_tab()?;
    site.run(&tab, FULL)?;
    assert_eq!(site.run(&tab, "db.syncStatus()")?["isInMemory"], false);
    site.run(&tab, "db.put('task', task(1)).then(db.synced).then(db.close)")?;

    let refused = tab_without_files(&mut site)?;
    for call in [FULL, "eraseCopy()"] {
        let error = site.error_of(&refused, call)?;
        assert!(error.starts_with("Storage") && error.contains("restart the browser"), "{error}");
    }

    site.run(&tab, "damageFile()")?;
    let error = site.error_of(&tab, FULL)?;
    assert!(error.starts_with("Storage") && error.contains("`eraseCopy`") && !error.contains("directory"), "{error}");
    site.run(&tab, &format!("eraseCopy().then(() => {FULL}).then(() => db.synced())"))?;
    assert_eq!(site.run(&tab, "db.count('task')")?, 1);
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn a_copy_syncs_in_a_private_window() -> Result<(), TestError> {
    let mut site = Site::start("app").await?.restart_browser(Mode::Private)?;
    let tab = site.open_tab()?;
    site.run(&tab, FULL)?;
    let has_files = site.browser.chromium().is_ok();
    assert_eq!(site.run(&tab, "db.syncStatus()")?["isInMemory"], !has_files);

    site.run(&tab, "db.put('task', task(1)).then(db.synced).then(() => eraseCopy())")?;
    site.run(&tab, &format!("{FULL}.then(() => db.synced())"))?;
    assert_eq!(site.run(&tab, "db.count('task')")?, 1);
    site.stop().await
}
