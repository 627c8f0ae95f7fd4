//! The connection of a page outlives tokens, invites, tabs and passing failures.

use std::time::Duration;

use netabase::{AgreedRecords, ClientRules, Role, ScopeAccess};
use netabase_tests::TestError;
use serde_json::json;

use super::failed;
use super::records::{Account, Records};
use super::site::Site;
use super::tabs::{invite, member};

/// Starts a site at which the token is the name of the user. Each one reads the own account, and writes to all scopes.
/// A renewed token ends with `+`.
pub(crate) async fn site_with_rules() -> Result<Site, TestError> {
    let rules = ClientRules::new(|token: &str| (token != "expired").then(|| token.trim_end_matches('+').to_owned()))
        .allow_scopes(|_: &String, _: &u64, _: &AgreedRecords<Records>| Ok(ScopeAccess::Write))
        .allow_reads(|user: &String, account: &Account| account.owner == *user);
    Site::start_with("app", |member| member.client_rules(rules)).await
}

pub(crate) async fn open_account(site: &Site, id: u64, owner: &str) -> Result<(), TestError> {
    let account = json!({ "id": id, "owner": owner, "balance": 0 });
    site.member.json().map_err(failed)?.put_record("account", &account).await.map(drop).map_err(failed)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn a_live_query_continues_with_the_token_of_the_newest_tab() -> Result<(), TestError> {
    let mut site = site_with_rules().await?;
    let old = site.open_tab()?;
    site.run(&old, "start({ user: '1', token: 'first' })")?;
    site.run(&old, "live = db.live('account', {}, { onError: ({ code }) => (self.code = code) }); live.next()")?;
    site.run(&old, "db.setToken('expired')")?;
    site.run(&old, "owners = until(async () => (await live.next()).value[0]?.owner); until(() => self.code)")?;
    assert_eq!(site.run(&old, "code")?, "LoginRefused");
    assert!(site.error_of(&old, "db.count('account')")?.contains("call `setToken`"));

    let new = site.open_tab()?;
    site.run(&new, "start({ user: '1', token: 'first' })")?;
    open_account(&site, 1, "first").await?;
    assert_eq!(site.run(&new, "db.count('account')")?, 1);
    assert_eq!(site.run(&old, "owners")?, "first");
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn a_tab_gets_neither_the_rights_nor_the_options_of_another_one() -> Result<(), TestError> {
    let mut site = site_with_rules().await?;
    open_account(&site, 1, "first").await?;
    let [first, second] = [site.open_tab()?, site.open_tab()?];
    site.run(&first, "start({ token: 'first' })")?;
    assert_eq!(site.run(&first, "db.count('account')")?, 1);

    for (options, cause) in [("user: 'second'", "user"), ("scoped: true", "`scoped`")] {
        let error = site.error_of(&second, &format!("start({{ {options} }}, 'an unused invite')"))?;
        assert!(error.starts_with("OtherTab") && error.contains(cause), "{error}");
    }
    site.run(&second, "start({ token: 'second' })")?;
    assert_eq!(site.run(&second, "db.count('account')")?, 0);
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn a_page_connects_twice_with_one_invite() -> Result<(), TestError> {
    let mut site = Site::start("app").await?;
    let tab = site.open_tab()?;
    let invite = invite(&site.member).await?;
    // As an effect in the strict mode of React.
    site.run(&tab, &format!("connect('{invite}').then((db) => db.close()); start({{}}, '{invite}')"))?;
    assert_eq!(site.run(&tab, "db.count('task')")?, 0);
    site.run(&tab, &format!("db.close(); start({{}}, Promise.resolve('{invite}'))"))?;
    assert_eq!(site.run(&tab, "db.count('task')")?, 0);
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn a_failed_load_of_the_module_ends_no_tab_and_keeps_the_invite() -> Result<(), TestError> {
    let mut site = Site::start("app").await?;
    let [first, second] = [site.open_tab()?, site.open_tab()?];
    site.run(&first, "start({ offline: true }).then(() => db.put('task', task(1)))")?;
    site.run(&second, "start({ offline: true })")?;
    site.page.withhold_module(true);
    site.browser.close(first)?;
    assert_eq!(site.run(&second, "db.count('task')")?, 1);

    let tab = site.reload(second)?;
    let without_server = "start({ offline: true }, () => Promise.reject(new Error('no server')))";
    assert!(site.error_of(&tab, without_server)?.contains("did not load"));
    site.page.withhold_module(false);
    assert_eq!(site.run(&tab, &format!("{without_server}.then(() => db.count('task'))"))?, 1);
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn a_shared_invite_that_expires_is_replaced() -> Result<(), TestError> {
    let mut site = site_with_rules().await?;
    let mut invites = Vec::new();
    for seconds in [50, 3_600] {
        let invite = site.member.shared_invite(Role::Client, Duration::from_secs(seconds)).await.map_err(failed)?;
        invites.push(invite.to_string());
    }
    let tab = site.open_tab()?;
    site.run(
        &tab,
        &format!(
            "invites = {}; start({{ scoped: true, user: 'a', token: 'a' }}, () => invites.shift())",
            json!(invites)
        ),
    )?;
    site.run(&tab, &format!("until(() => localStorage.getItem('netabase/netabase') === '{}')", invites[1]))?;
    site.run(&tab, "db.subscribe(1).then(() => until(async () => (await db.scopes())[0].state === 'Synced'))")?;
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn a_copy_refuses_the_invite_of_another_cluster() -> Result<(), TestError> {
    let mut site = Site::start("app").await?;
    let tab = site.open_tab()?;
    site.run(&tab, "start({ offline: true })")?;
    let dir = tempfile::tempdir().map_err(failed)?;
    let other = member(dir.path())?.await.map_err(failed)?;

    let tab = site.reload(tab)?;
    let error = site.error_of(&tab, &format!("start({{ offline: true }}, '{}')", invite(&other).await?))?;
    assert!(error.contains("cluster"), "{error}");
    other.shutdown().await.map_err(failed)?;
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn connect_names_what_is_wrong() -> Result<(), TestError> {
    let mut site = Site::start("app").await?;
    let tab = site.open_tab()?;
    for (call, cause) in [
        ("start({ name: 7 })", "`name` must be a string"),
        ("start({}, async () => null)", "the invite must be a string"),
        ("start({ worker: () => new Worker('http://localhost/netabase_worker.js') })", "`worker`"),
    ] {
        let error = site.error_of(&tab, call)?;
        assert!(error.contains(cause), "{error}");
    }
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium and a built web page: `tests/browser/run` runs it"]
async fn a_page_with_trusted_types_starts_its_worker_itself_in_chromium() -> Result<(), TestError> {
    let mut site = Site::start("app").await?;
    site.page.set_policy("require-trusted-types-for 'script'");
    let tab = site.open_tab()?;
    assert!(site.error_of(&tab, "start({})")?.contains("the option `worker`"));

    site.run(&tab, "address = trustedTypes.createPolicy('app', { createScriptURL: String }).createScriptURL('/netabase_worker.js'); 0")?;
    site.run(&tab, "start({ worker: () => new Worker(address, { type: 'module' }) })")?;
    assert_eq!(site.run(&tab, "db.count('task')")?, 0);
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium and a built web page: `tests/browser/run` runs it"]
async fn a_policy_without_the_member_is_named_as_a_cause_in_chromium() -> Result<(), TestError> {
    let mut site = Site::start("app").await?;
    site.page.set_policy("connect-src 'self'");
    let tab = site.open_tab()?;
    let error = site.error_of(&tab, "start({})")?;
    assert!(error.contains("`connect-src`"), "{error}");
    site.stop().await
}
