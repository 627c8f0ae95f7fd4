//! A browser freezes tabs in the background, and may delete their files.

use netabase_tests::{TestError, wait_until};

use super::failed;
use super::site::Site;
use super::tabs::counted;

/// How often each of two tabs is frozen while it owns the database.
const FREEZES: usize = 2;

impl Site {
    /// Freezes the owner again and again, while two tabs increment one counter and watch the notes. Returns how many
    /// increments were acknowledged, and how many have an unknown outcome.
    fn count_with_freezes(&mut self, offline: bool) -> Result<(u64, u64), TestError> {
        let tabs = [self.open_tab()?, self.open_tab()?];
        let chromium = self.browser.chromium()?;
        for tab in &tabs {
            chromium.evaluate(tab, &format!("connectTo({offline}).then(start)"))?;
        }
        chromium.evaluate(&tabs[0], "advance(0)")?;
        chromium.evaluate(&tabs[1], "advance(1)")?;
        for turn in 0..2 * FREEZES {
            let (owner, other) = (&tabs[turn % 2], &tabs[1 - turn % 2]);
            chromium.freeze(owner)?;
            chromium.evaluate(other, &format!("advance({})", 2 * turn + 2))?;
            chromium.resume(owner)?;
            chromium.evaluate(owner, &format!("advance({})", 2 * turn + 3))?;
        }
        let (mut acknowledged, mut uncertain) = (0, 0);
        for tab in &tabs {
            let increments = chromium.evaluate(tab, "finish()")?;
            let number = |name: &str| increments[name].as_u64().ok_or_else(|| failed(&increments));
            acknowledged += number("acknowledged")?;
            uncertain += number("uncertain")?;
        }
        Ok((acknowledged, uncertain))
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium and a built web page: `tests/browser/run` runs it"]
async fn a_frozen_tab_hands_over_its_copy_and_each_write_counts_once_in_chromium() -> Result<(), TestError> {
    let mut site = Site::start("lifecycle").await?;
    let (acknowledged, uncertain) = site.count_with_freezes(true)?;
    assert_eq!(uncertain, 0);
    wait_until(|| async { counted(&site.member, 0).await >= acknowledged }).await;
    let tab = site.open_tab()?;
    assert_eq!(site.browser.evaluate(&tab, "connectTo(true).then(read)")?["count"], acknowledged);
    site.member.shutdown().await.map_err(failed)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium and a built web page: `tests/browser/run` runs it"]
async fn a_frozen_tab_without_a_copy_hands_over_and_no_write_is_repeated_in_chromium() -> Result<(), TestError> {
    let mut site = Site::start("lifecycle").await?;
    let (acknowledged, uncertain) = site.count_with_freezes(false)?;
    let counted = counted(&site.member, 0).await;
    assert!(
        (acknowledged..=acknowledged + uncertain).contains(&counted),
        "{counted} increments count, with {acknowledged} acknowledged and {uncertain} uncertain ones"
    );
    site.member.shutdown().await.map_err(failed)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium and a built web page: `tests/browser/run` runs it"]
async fn calls_fail_while_the_owner_is_frozen_without_an_event_in_chromium() -> Result<(), TestError> {
    let mut site = Site::start("lifecycle").await?;
    let [owner, other, late] = [site.open_tab()?, site.open_tab()?, site.open_tab()?];
    let chromium = site.browser.chromium()?;
    chromium.evaluate(&owner, "document.addEventListener('freeze', (event) => event.stopImmediatePropagation())")?;
    chromium.evaluate(&owner, "connectTo(true)")?;
    chromium.evaluate(&other, "connectTo(true)")?;

    chromium.freeze(&owner)?;
    assert_eq!(chromium.evaluate(&other, "errorOf(async () => { for (;;) await read(); })")?, "TimeoutError");
    assert_eq!(chromium.evaluate(&late, "errorOf(() => connectTo(true))")?, "TimeoutError");
    assert_eq!(chromium.evaluate(&late, "localStorage.length")?, 1, "the invite of the copy remains");
    chromium.resume(&owner)?;
    assert_eq!(chromium.evaluate(&other, "read()")?["count"], 0);
    site.member.shutdown().await.map_err(failed)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium and a built web page: `tests/browser/run` runs it"]
async fn a_page_learns_whether_the_browser_keeps_its_copy_in_chromium() -> Result<(), TestError> {
    let mut site = Site::start("lifecycle").await?;
    let tab = site.open_tab()?;
    let chromium = site.browser.chromium()?;
    assert_eq!(chromium.evaluate(&tab, "connectTo(true)")?, false);
    chromium.grant_persistence()?;
    assert_eq!(chromium.evaluate(&tab, "connectTo(true)")?, true);
    assert_eq!(chromium.evaluate(&tab, "connectTo(false)")?, false);
    site.member.shutdown().await.map_err(failed)
}
