//! All tabs used the token of the newest one. So Ada's tab read Bob's records, and a tab with an expired token stopped the others.

use netabase_tests::TestError;

use super::browser::Tab;
use super::connection::{open_account, site_with_rules};
use super::site::Site;

/// Returns the owners of the accounts that a tab can read.
const OWNERS: &str = "db.query('account').then((accounts) => accounts.map(({ owner }) => owner).join())";

async fn site_with_tabs() -> Result<(Site, [Tab; 3]), TestError> {
    let mut site = site_with_rules().await?;
    open_account(&site, 1, "ada").await?;
    open_account(&site, 2, "bob").await?;
    let tabs = [site.open_tab()?, site.open_tab()?, site.open_tab()?];
    Ok((site, tabs))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn each_tab_keeps_its_user_through_renewals_and_new_owners() -> Result<(), TestError> {
    let (mut site, [owner, ada, bob]) = site_with_tabs().await?;
    site.run(&owner, "start({ token: 'ada' })")?;
    site.run(&ada, "start({ token: 'ada' }).then(() => (live = db.live('account')).next())")?;
    site.run(&bob, "start({ token: 'bob' }).then(() => db.setToken('bob+'))")?;
    assert_eq!(site.run(&ada, OWNERS)?, "ada");

    site.run(&owner, "db.setToken('ada+')")?;
    site.browser.close(owner)?;
    open_account(&site, 1, "nobody").await?;
    open_account(&site, 3, "ada").await?;
    site.run(&ada, "until(async () => (await live.next()).value.at(-1)?.id === 3)")?;
    assert_eq!(site.run(&bob, OWNERS)?, "bob");

    // Only a tab that shares the connection needs no invite. So the new owner has the renewed token.
    site.run(&bob, "db.close(); start({ token: 'ada+' }, 'an unused invite')")?;
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium and a built web page: `tests/browser/run` runs it"]
async fn a_frozen_tab_does_not_resume_as_another_user_in_chromium() -> Result<(), TestError> {
    let (mut site, [ada, bob, renewed]) = site_with_tabs().await?;
    site.run(&ada, "start({ token: 'ada' })")?;
    site.browser.chromium()?.freeze(&ada)?;
    site.run(&bob, "start({ token: 'bob' })")?;
    site.browser.chromium()?.resume(&ada)?;
    assert_eq!(site.run(&ada, OWNERS)?, "ada");

    site.run(&renewed, "start({ token: 'ada+' })")?;
    assert_eq!(site.run(&renewed, OWNERS)?, "ada");
    assert_eq!(site.run(&bob, OWNERS)?, "bob");
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn a_login_does_not_reach_the_tabs_without_a_token() -> Result<(), TestError> {
    let (mut site, tabs) = site_with_tabs().await?;
    for tab in &tabs {
        site.run(tab, "start({})")?;
    }
    site.run(&tabs[1], "db.setToken('bob')")?;
    site.run(&tabs[0], "db.setToken('ada')")?;
    for (tab, owners) in tabs.iter().zip(["ada", "bob", ""]) {
        assert_eq!(site.run(tab, OWNERS)?, owners);
    }
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn an_expired_token_stops_no_other_tab() -> Result<(), TestError> {
    let (mut site, [ada, stale, _]) = site_with_tabs().await?;
    site.run(&ada, "start({ token: 'ada', user: 'ada' })")?;
    site.run(&stale, "start({ token: 'expired', user: 'ada' })")?;
    assert_eq!(site.run(&ada, OWNERS)?, "ada");

    site.run(&ada, "start({ token: 'ada', name: 'other' })")?;
    assert!(site.error_of(&stale, "start({ token: 'expired', name: 'other' })")?.starts_with("LoginRefused"));
    assert_eq!(site.run(&ada, OWNERS)?, "ada");
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn a_copy_syncs_after_tabs_have_brought_other_tokens_offline() -> Result<(), TestError> {
    let (mut site, [ada, renewed, stale]) = site_with_tabs().await?;
    site.run(&ada, "start({ token: 'ada', user: 'ada', scoped: true, worker: switched }).then(() => db.subscribe(1))")?;
    site.run(&ada, "setOnline(false)")?;
    site.run(
        &renewed,
        "start({ token: 'ada+', user: 'ada', scoped: true }).then(() => db.put('card', { team: 1, id: 1 }))",
    )?;
    site.run(&stale, "start({ token: 'expired', user: 'ada', scoped: true })")?;
    assert_eq!(site.run(&ada, "db.count('card')")?, 1);

    site.run(&ada, "setOnline(true)")?;
    site.run(&ada, "until(async () => (await db.scopes())[0].unsent === 0)")?;
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn a_copy_takes_a_token_only_with_its_user() -> Result<(), TestError> {
    let (mut site, [guest, ..]) = site_with_tabs().await?;
    let names_user = |error: String| error.starts_with("InvalidCall") && error.contains("`user`");
    for options in ["scoped: true", "offline: true", "scoped: true, memoryFallback: true"] {
        assert!(names_user(site.error_of(&guest, &format!("start({{ token: 'ada', {options} }})"))?), "{options}");
    }

    site.run(&guest, "start({ scoped: true })")?;
    assert!(names_user(site.error_of(&guest, "db.setToken('ada')")?));
    assert_eq!(site.run(&guest, OWNERS)?, "");
    site.stop().await
}

/// Back restored the login of a page although another one had logged out, or had renewed the token.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn a_page_from_the_cache_follows_a_renewal_and_a_logout() -> Result<(), TestError> {
    let (mut site, [cached, other, _]) = site_with_tabs().await?;
    site.run(&cached, "setCached = life.imitateCache(); 0")?;
    for options in ["name: 'unnamed'", "name: 'named', user: '1'"] {
        site.run(&other, &format!("start({{ {options}, token: 'ada' }})"))?;
        site.run(&cached, &format!("start({{ {options}, token: 'ada' }})"))?;

        // The last token has other rights, which shows that the page uses it.
        site.run(&cached, "setCached(true)")?;
        site.run(&other, "db.setToken('ada+').then(() => db.setToken('bob'))")?;
        site.run(&cached, "until(() => life.dropped.at(-1) === 'bob').then(() => setCached(false))")?;
        site.run(&cached, &format!("until(async () => await {OWNERS} === 'bob')"))?;

        site.run(&cached, "setCached(true)")?;
        site.run(&cached, "storage = JSON.stringify(localStorage)")?;
        site.run(&other, "db.setToken('').then(db.close)")?;
        // The local storage of another process can change later than a message arrives.
        site.run(&cached, "until(() => JSON.stringify(localStorage) !== storage)")?;
        site.run(&cached, "until(() => life.dropped.at(-1) === '').then(() => setCached(false))")?;
        assert_eq!(site.run(&cached, OWNERS)?, "");
        site.run(&cached, "db.close()")?;
    }
    site.stop().await
}
