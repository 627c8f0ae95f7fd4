//! Pages that are written in JavaScript, and share one database between their tabs.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;

use netabase::{Netabase, Role};
use netabase_tests::{Note, TestError, wait_until};

use super::browser::{Browser, Mode};
use super::page_server::PageServer;
use super::records::{Records, Tally};
use super::{NOTES, count, failed, page};

/// How often the tab that owns the database is closed, or killed in Chromium. The variable `NETABASE_TAB_KILLS` changes it.
const TAB_KILLS: u64 = 6;
/// The ids of the notes of each tab begin with its number times this.
const NOTES_OF_TAB_MAX: u64 = 1_000_000;

/// Returns how to start the only member, always with the same address.
pub(crate) fn member(dir: &Path) -> Result<netabase::Start<Records>, TestError> {
    let port = netabase_tests::free_port();
    Ok(Netabase::start().data_dir(dir.join("member")).listen(format!("/ip4/127.0.0.1/tcp/{port}/ws")))
}

pub(crate) async fn invite(member: &Netabase<Records>) -> Result<String, TestError> {
    member.invite(Role::Client).await.map(|invite| invite.to_string()).map_err(failed)
}

/// Returns how far a tab has counted, as far as this member has received it.
pub(crate) async fn counted(member: &Netabase<Records>, tab: u64) -> u64 {
    let tally = member.get_record::<Tally>(tab).await.ok().flatten();
    tally.map_or(0, |tally| tally.count.value().unsigned_abs())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn a_page_without_rust_uses_the_npm_package() -> Result<(), TestError> {
    let page = page();
    let dir = tempfile::tempdir().map_err(failed)?;
    let member = member(dir.path())?.await.map_err(failed)?;
    let page = PageServer::start(page, vec![invite(&member).await?, invite(&member).await?])?;
    let _browser = Browser::open(&format!("{}#javascript", page.url()), dir.path())?;
    page.wait_for("done").map(drop)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn other_tabs_continue_when_the_owner_of_the_database_ends() -> Result<(), TestError> {
    let page = page();
    let dir = tempfile::tempdir().map_err(failed)?;
    let member = member(dir.path())?.await.map_err(failed)?;
    let page = PageServer::start(page, vec![invite(&member).await?])?;
    let mut browser = Browser::start(dir.path(), Mode::Normal)?;
    let kills = std::env::var("NETABASE_TAB_KILLS").ok().and_then(|kills| kills.parse().ok()).unwrap_or(TAB_KILLS);

    // The tabs by number. The one that was opened first owns the database.
    let mut tabs = VecDeque::new();
    let mut stored = BTreeMap::new();
    for opened in 0..kills + 2 {
        tabs.push_back((opened, browser.open_tab(&format!("{}#tabs/{opened}", page.url()))?));
        let mut reports = BTreeMap::new();
        page.wait_until("stored", |report| {
            let mut numbers = report.split(' ').map(|number| number.parse().unwrap_or(0));
            let [tab, notes, seen] = std::array::from_fn(|_| numbers.next().unwrap_or(0));
            stored.insert(tab, notes);
            // The live list of each tab must show all tabs that were ever opened.
            *reports.entry(tab).or_insert(0) += usize::from(seen == opened + 1);
            tabs.iter().all(|(tab, _)| reports.get(tab).is_some_and(|reports| *reports >= NOTES))
        })?;
        if tabs.len() > 2
            && let Some((_, owner)) = tabs.pop_front()
        {
            match browser.chromium() {
                Ok(chromium) if opened % 2 == 1 => chromium.kill(owner)?,
                _ => browser.close(owner)?,
            }
        }
    }
    page.stop();
    for _ in tabs {
        page.wait_for("done")?;
    }

    for (tab, notes) in &stored {
        wait_until(|| async { counted(&member, *tab).await >= *notes }).await;
        for id in (tab * NOTES_OF_TAB_MAX..).take(usize::try_from(*notes).map_err(failed)?) {
            let note = member.get_record::<Note>(id).await.map_err(failed)?;
            assert_eq!(note, Some(Note::of(id)), "it was acknowledged");
        }
    }
    println!("{} tabs wrote {} notes, each one once", stored.len(), stored.values().sum::<u64>());
    member.shutdown().await.map_err(failed)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn a_page_counts_without_a_connection_and_after_a_reload() -> Result<(), TestError> {
    let page = page();
    let dir = tempfile::tempdir().map_err(failed)?;
    let start = member(dir.path())?;
    let member = start.clone().await.map_err(failed)?;
    let page = PageServer::start(page, vec![invite(&member).await?])?;
    let mut browser = Browser::start(dir.path(), Mode::Normal)?;
    let url = format!("{}#offline", page.url());

    let mut tab = browser.open_tab(&url)?;
    page.wait_for("stored")?;
    member.shutdown().await.map_err(failed)?;
    page.forget_reports()?;
    for _ in 0..NOTES {
        let stored = count(&page.wait_for("stored")?)?;
        browser.close(tab)?;
        tab = browser.open_tab(&url)?;
        let found = count(&page.wait_for("opened")?)?;
        assert!(found >= stored, "the page had counted to {stored}, and begins at {found}");
    }
    page.wait_for("stored")?;

    let member = start.await.map_err(failed)?;
    page.stop();
    let stored = count(&page.wait_for("done")?)?;
    wait_until(|| async { counted(&member, 0).await == stored }).await;
    println!("the page counted to {stored}, and the member has the same number");
    member.shutdown().await.map_err(failed)
}
