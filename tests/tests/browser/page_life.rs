//! A page is left and shown again, closes its database, shows a dialog, or meets another release. `life.js` has the steps.

use netabase_tests::TestError;
use serde_json::json;

use super::browser::Tab;
use super::site::Site;

/// Goes back or forward. If the browser has not kept the page, it starts again with this script.
fn revisit(site: &mut Site, tab: &Tab, direction: &str, start: &str) -> Result<(), TestError> {
    site.navigate(tab, &format!("history.{direction}()"))?;
    let is_cached = site.run(tab, "'db' in self")? == true;
    println!("{direction}, from the cache: {is_cached}");
    if !is_cached {
        site.run(tab, start)?;
    }
    Ok(())
}

/// WebKit releases the locks of a page in its cache. After Back, no call of that page returned.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn a_page_continues_after_back_and_forward() -> Result<(), TestError> {
    for (offline, is_owner) in [(false, true), (true, true), (false, false), (true, false)] {
        let mut site = Site::start("app").await?;
        let start = format!("start({{ offline: {offline} }})");
        // A copy in memory belongs to one page, so the next page gets its writes from the member.
        let sync = if offline { "db.synced()" } else { "0" };
        let follow = format!("{start}.then(() => {sync}).then(() => life.follow(db))");
        if !is_owner {
            let owner = site.open_tab()?;
            site.run(&owner, &start)?;
        }
        let tab = site.open_tab()?;
        site.run(&tab, &follow)?;
        site.run(&tab, "life.change(db, 0).then(() => life.catchUp(db, 0))")?;

        site.run(&tab, sync)?;
        site.follow_link(&tab)?;
        site.run(&tab, &format!("{follow}.then(() => life.change(db, 1))"))?;
        site.run(&tab, sync)?;
        revisit(&mut site, &tab, "back", &follow)?;
        site.run(&tab, "life.catchUp(db, 1).then(() => life.change(db, 2))")?;
        site.run(&tab, sync)?;
        revisit(&mut site, &tab, "forward", &follow)?;
        site.run(&tab, "life.catchUp(db, 2)")?;
        site.stop().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn back_does_not_create_an_erased_copy_again() -> Result<(), TestError> {
    let mut site = Site::start("app").await?;
    let tab = site.open_tab()?;
    let other = site.open_tab()?;
    site.run(&tab, "start({ offline: true }).then(() => life.follow(db))")?;

    // Of the tested engines, those with files keep no such page in their cache. So the test sends the events.
    let hide = "dispatchEvent(new PageTransitionEvent('pagehide', { persisted: true }))";
    let show = "dispatchEvent(new PageTransitionEvent('pageshow', { persisted: true }))";
    site.run(&tab, hide)?;
    site.run(&other, "start({ offline: true }).then(() => life.change(db, 0)).then(() => db.close())")?;
    site.run(&tab, &format!("{show}; life.catchUp(db, 0)"))?;

    // A page in the cache gets no notice of `eraseCopy`.
    site.run(&tab, hide)?;
    site.run(&tab, "until(async () => !await errorOf(async () => (await navigator.storage.getDirectory()).removeEntry('netabase')))")?;
    site.run(&tab, show)?;
    site.run(&tab, "fails(() => db.count('task'), /^Closed/)")?;
    assert_eq!(site.run(&tab, "fileBytes().catch(({ name }) => name)")?, "NotFoundError");
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn close_finishes_the_writes_and_typed_keys() -> Result<(), TestError> {
    for offline in [false, true] {
        let mut site = Site::start("app").await?;
        let tab = site.open_tab()?;
        site.run(&tab, &format!("life.closeAndConnect(newInvite(), withFallback({{ offline: {offline} }}))"))?;
        site.stop().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn close_interrupts_no_write_of_another_tab_and_has_a_deadline() -> Result<(), TestError> {
    let mut site = Site::start("app").await?;
    let tab = site.open_tab()?;
    site.run(&tab, "life.closeOwners(newInvite()).then(life.closeWithoutAnswer)")?;
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn a_tab_connects_while_the_page_of_the_owner_is_blocked_in_chromium() -> Result<(), TestError> {
    let mut site = Site::start("app").await?;
    let [owner, other] = [site.open_tab()?, site.open_tab()?];
    site.run(&owner, "start({ offline: true }).then(() => db.put('task', task(1)))")?;
    site.run(&owner, "setTimeout(life.block, 100)")?;
    site.page.wait_for("blocked")?;

    site.run(&other, "start({ offline: true }).then(() => db.put('task', task(2)))")?;
    assert_eq!(site.run(&other, "db.count('task')")?, 2);
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn tabs_work_without_locks() -> Result<(), TestError> {
    let mut site = Site::start("app").await?;
    let tabs = [site.open_tab()?, site.open_tab()?];
    for tab in &tabs {
        site.run(
            tab,
            "LockManager.prototype.request = () => Promise.reject(new DOMException('', 'SecurityError')); 0",
        )?;
        site.run(tab, "start({}).then(() => life.follow(db))")?;
    }
    site.run(&tabs[0], "life.change(db, 0).then(db.close)")?;
    site.run(&tabs[1], "life.catchUp(db, 0)")?;
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn a_newer_release_takes_over_a_copy_with_all_writes() -> Result<(), TestError> {
    let mut site = Site::start("app").await?;
    let [owner, follower, new] = [site.open_tab()?, site.open_tab()?, site.open_tab()?];
    site.run(&owner, "start({ offline: true }).then(() => db.pauseSync())")?;
    site.run(&owner, "db.put('tally', { tab: 0, count: 0 })")?;
    site.run(&follower, "start({ offline: true }).then(() => life.bind(db))")?;
    for old in [&owner, &follower] {
        site.run(old, "counted = life.workUntilOutdated(db); 0")?;
    }

    site.run(&new, "start({ offline: true, worker: nextRelease })")?;
    let counted = json!([site.run(&owner, "counted")?, site.run(&follower, "counted")?]);
    site.run(
        &new,
        &format!("db.get('tally', 0).then(({{ count }}) => equal(count, {counted}.reduce((a, b) => a + b)))"),
    )?;
    assert_eq!(site.run(&new, "db.get('post', 1)")?["body"], site.run(&follower, "life.typed")?);

    // A service worker may still have the old release.
    site.run(&owner, "fails(() => start({ offline: true }), /^Outdated/)")?;
    site.run(&owner, "start({ offline: true, worker: nextRelease }).then(() => db.put('task', task(1)))")?;
    assert_eq!(site.run(&new, "db.count('task')")?, 1);
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn two_releases_without_a_copy_both_work() -> Result<(), TestError> {
    let mut site = Site::start("app").await?;
    let [old, new] = [site.open_tab()?, site.open_tab()?];
    site.run(&old, "start({ user: 'ada' }).then(() => life.follow(db))")?;
    site.run(&new, "start({ user: 'ada', worker: nextRelease }).then(() => life.change(db, 0))")?;
    site.run(&old, "life.catchUp(db, 0)")?;
    site.run(&old, "life.change(db, 1)")?;
    assert_eq!(site.run(&new, "db.count('task')")?, 2);
    site.stop().await
}
