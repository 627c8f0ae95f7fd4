//! A copy that has lost its invite or its cluster. The errors once advised calls and directories that only Rust programs have.

use std::time::Duration;

use netabase::{Netabase, Record as _, Role};
use netabase_tests::TestError;

use super::browser::Tab;
use super::failed;
use super::records::{Card, Records, Task};
use super::site::Site;
use super::tabs::{invite, member};

/// Waits until the copy has asked for this invite, has opened again, and has synced.
fn sync_with_invite(site: &mut Site, tab: &Tab, invite: &str) -> Result<(), TestError> {
    site.run(tab, &format!("until(() => localStorage.getItem('netabase/netabase') === '{invite}')"))?;
    site.run(tab, "db.synced()").map(drop)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn a_copy_moves_to_a_restored_cluster_as_advised() -> Result<(), TestError> {
    let mut site = Site::start("app").await?;
    let dir = tempfile::tempdir().map_err(failed)?;
    let backup = dir.path().join("backup");
    let tab = site.open_tab()?;
    site.run(&tab, "start({ offline: true }).then(() => db.put('task', task(1)).then(db.synced))")?;
    site.member.backup(&backup).await.map_err(failed)?;
    site.run(&tab, "db.put('task', task(2)).then(db.synced)")?;
    site.member.clone().shutdown().await.map_err(failed)?;
    site.run(&tab, "db.put('task', task(3)).then(db.close)")?;

    Netabase::<Records>::restore(&backup, dir.path().join("member")).await.map_err(failed)?;
    site.member = member(dir.path())?.await.map_err(failed)?;
    let invite = invite(&site.member).await?;
    let error = site.error_of(&tab, &format!("start({{ offline: true }}, '{invite}')"))?;
    assert!(error.contains("`acceptRestoredCluster: true`") && !error.contains("directory"), "{error}");

    site.run(&tab, &format!("start({{ offline: true, acceptRestoredCluster: true }}, () => '{invite}')"))?;
    sync_with_invite(&mut site, &tab, &invite)?;
    assert_eq!(site.member.count(Task::all()).await.map_err(failed)?, 3);
    site.run(&tab, "db.close().then(() => start({ offline: true }, () => Promise.reject())).then(() => db.synced())")?;
    site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn a_copy_opens_without_its_invite_and_syncs_with_the_next_one() -> Result<(), TestError> {
    let mut site = Site::start("app").await?;
    let shared = site.member.shared_invite(Role::Client, Duration::from_secs(3_600)).await.map_err(failed)?;
    let start = "start({ scoped: true, user: 'ada', token: 'ada' }, () => answer)";
    let tab = site.open_tab()?;
    site.run(&tab, &format!("answer = '{shared}'; {start}.then(() => db.subscribe(1)).then(() => db.pauseSync())"))?;
    site.run(&tab, "db.put('card', { team: 1, id: 1 }).then(db.close).then(() => localStorage.clear())")?;

    site.run(&tab, "answer = 'Bad Gateway'")?;
    for (wrong, advice) in [
        (start.replace("ada", "bob"), "use another `name`"),
        (start.replace("scoped", "offline"), "pass the option `scoped`"),
    ] {
        let error = site.error_of(&tab, &wrong)?;
        assert!(error.contains(advice) && !error.contains("directory"), "{error}");
    }
    site.run(&tab, &format!("{start}.then(() => db.put('card', {{ team: 1, id: 2 }}))"))?;
    assert_eq!(site.run(&tab, "db.count('card')")?, 2);

    site.run(&tab, &format!("answer = '{shared}'"))?;
    sync_with_invite(&mut site, &tab, &shared.to_string())?;
    assert_eq!(site.member.count(Card::all()).await.map_err(failed)?, 2);
    site.stop().await
}
