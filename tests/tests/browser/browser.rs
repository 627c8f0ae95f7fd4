//! A browser of the engine that `NETABASE_BROWSER` names: `chromium`, which is the default, `firefox` or `webkit`.
//!
//! Automation changes the cache for Back and the storage of Firefox and WebKitGTK. So these two start as they do for a user, on a
//! virtual screen. Each page fetches its commands from the test, and the keys come from the X server.

mod desktop;
mod process_group;
mod remote_tab;
mod screen;

use std::path::Path;

use netabase_tests::{TestError, failed};
use serde_json::Value;

use self::desktop::{Desktop, Engine};
use super::chromium::Chromium;
pub(crate) use super::chromium::{Key, Mode, Tab};

/// A running browser. Dropping it kills the browser.
pub(crate) enum Browser {
    Chromium(Chromium),
    Desktop(Desktop),
}

impl Browser {
    /// Starts a browser with one page. It stores its files in `dir`.
    pub(crate) fn open(url: &str, dir: &Path) -> Result<Self, TestError> {
        let mut browser = Self::start(dir, Mode::Normal)?;
        browser.open_tab(url)?;
        Ok(browser)
    }

    pub(crate) fn start(dir: &Path, mode: Mode) -> Result<Self, TestError> {
        match std::env::var("NETABASE_BROWSER").as_deref().unwrap_or("chromium") {
            "chromium" => Chromium::start_in(dir, mode).map(Browser::Chromium),
            "firefox" => Desktop::start(Engine::Firefox, dir, mode).map(Browser::Desktop),
            "webkit" => Desktop::start(Engine::WebKit, dir, mode).map(Browser::Desktop),
            other => Err(failed(format!("NETABASE_BROWSER is `{other}`: set it to `chromium`, `firefox` or `webkit`"))),
        }
    }

    /// Gives access to the DevTools protocol.
    pub(crate) fn chromium(&mut self) -> Result<&mut Chromium, TestError> {
        match self {
            Browser::Chromium(chromium) => Ok(chromium),
            Browser::Desktop(_) => Err(failed("the test needs Chromium: end its name with `_in_chromium`")),
        }
    }

    pub(crate) fn open_tab(&mut self, url: &str) -> Result<Tab, TestError> {
        match self {
            Browser::Chromium(chromium) => chromium.open_tab(url),
            Browser::Desktop(desktop) => desktop.open_tab(url),
        }
    }

    /// Opens a tab that shares nothing with the others.
    pub(crate) fn open_separate_tab(&mut self, url: &str) -> Result<Tab, TestError> {
        match self {
            Browser::Chromium(chromium) => chromium.open_private_tab(url),
            Browser::Desktop(desktop) => desktop.open_separate_tab(url),
        }
    }

    /// Runs JavaScript in a tab, and returns its value, or that of its promise.
    pub(crate) fn evaluate(&mut self, tab: &Tab, script: &str) -> Result<Value, TestError> {
        match self {
            Browser::Chromium(chromium) => chromium.evaluate(tab, script),
            Browser::Desktop(desktop) => desktop.evaluate(tab, script),
        }
    }

    /// Starts a script that leaves the page.
    pub(crate) fn leave(&mut self, tab: &Tab, script: &str) -> Result<(), TestError> {
        match self {
            Browser::Chromium(chromium) => chromium.leave(tab, script),
            Browser::Desktop(desktop) => desktop.leave(tab, script),
        }
    }

    /// Sends keys to the element with the focus, and waits for the last one.
    pub(crate) fn press(&mut self, tab: &Tab, keys: &[Key]) -> Result<(), TestError> {
        match self {
            Browser::Chromium(chromium) => chromium.press(tab, keys),
            Browser::Desktop(desktop) => desktop.press(tab, keys),
        }
    }

    pub(crate) fn close(&mut self, tab: Tab) -> Result<(), TestError> {
        match self {
            Browser::Chromium(chromium) => chromium.close(tab),
            Browser::Desktop(desktop) => desktop.close(tab),
        }
    }
}
