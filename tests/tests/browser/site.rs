//! A member, a web server and a browser.

use netabase::{Netabase, Start};
use netabase_tests::TestError;
use serde_json::Value;
use tempfile::TempDir;

use super::browser::{Browser, Mode, Tab};
use super::page_server::PageServer;
use super::records::Records;
use super::tabs::{invite, member};
use super::{failed, page};

/// How many invites the web server has.
const INVITES: usize = 6;

pub(crate) struct Site {
    pub(crate) browser: Browser,
    pub(crate) page: PageServer,
    pub(crate) member: Netabase<Records>,
    /// The address of each tab.
    url: String,
    dir: TempDir,
}

impl Site {
    /// Each tab runs the script with this name in `tests/browser`.
    pub(crate) async fn start(script: &str) -> Result<Self, TestError> {
        Self::start_with(script, |member| member).await
    }

    pub(crate) async fn start_with(
        script: &str,
        configure: impl FnOnce(Start<Records>) -> Start<Records>,
    ) -> Result<Self, TestError> {
        let dir = tempfile::tempdir().map_err(failed)?;
        let member = configure(member(dir.path())?).await.map_err(failed)?;
        let mut invites = Vec::new();
        for _ in 0..INVITES {
            invites.push(invite(&member).await?);
        }
        let page = PageServer::start(page(), invites)?;
        let url = format!("{}#{script}", page.url());
        Ok(Site { browser: Browser::start(dir.path(), Mode::Normal)?, page, member, url, dir })
    }

    /// Kills the browser, and starts it again with the same profile.
    pub(crate) fn restart_browser(self, mode: Mode) -> Result<Self, TestError> {
        drop(self.browser);
        Ok(Site { browser: Browser::start(self.dir.path(), mode)?, ..self })
    }

    pub(crate) fn open_tab(&mut self) -> Result<Tab, TestError> {
        let tab = self.browser.open_tab(&self.url)?;
        self.page.wait_for("loaded").map(|_| tab)
    }

    /// Opens a tab that shares nothing with the others, like that of another user.
    pub(crate) fn open_separate_tab(&mut self) -> Result<Tab, TestError> {
        let tab = self.browser.open_separate_tab(&self.url)?;
        self.page.wait_for("loaded").map(|_| tab)
    }

    /// Closes a tab, and opens a new one.
    pub(crate) fn reload(&mut self, tab: Tab) -> Result<Tab, TestError> {
        self.browser.close(tab)?;
        self.open_tab()
    }

    /// Goes to another page with the same script.
    pub(crate) fn follow_link(&mut self, tab: &Tab) -> Result<(), TestError> {
        self.navigate(tab, "location.search += 'next'")
    }

    /// Runs a script like `history.back()`, and waits until a page has loaded or has returned from the cache.
    pub(crate) fn navigate(&mut self, tab: &Tab, script: &str) -> Result<(), TestError> {
        self.browser.leave(tab, script)?;
        self.page.wait_for("loaded").map(drop)
    }

    pub(crate) fn run(&mut self, tab: &Tab, script: &str) -> Result<Value, TestError> {
        self.browser.evaluate(tab, script)
    }

    /// Returns the code and the message of the error with which a call of `app.js` fails.
    pub(crate) fn error_of(&mut self, tab: &Tab, call: &str) -> Result<String, TestError> {
        let error = self.run(tab, &format!("errorOf(() => {call})"))?;
        error.as_str().map(str::to_owned).ok_or_else(|| failed(format!("`{call}` succeeds")))
    }

    pub(crate) async fn stop(self) -> Result<(), TestError> {
        self.member.shutdown().await.map_err(failed)
    }
}
