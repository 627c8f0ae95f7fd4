//! A browser of the engine that `NETABASE_BROWSER` names.

use std::path::Path;

use netabase_tests::TestError;
use serde_json::Value;

use super::chromium::Chromium;
pub(crate) use super::chromium::{Key, Mode, Tab};

/// A running browser. Dropping it kills the browser.
pub(crate) struct Browser(Chromium);

impl Browser {
    pub(crate) fn open(url: &str, dir: &Path) -> Result<Self, TestError> {
        Chromium::open(url, dir).map(Browser)
    }

    pub(crate) fn start(dir: &Path, mode: Mode) -> Result<Self, TestError> {
        Chromium::start_in(dir, mode).map(Browser)
    }

    pub(crate) fn chromium(&mut self) -> Result<&mut Chromium, TestError> {
        Ok(&mut self.0)
    }

    pub(crate) fn open_tab(&mut self, url: &str) -> Result<Tab, TestError> {
        self.0.open_tab(url)
    }

    pub(crate) fn open_separate_tab(&mut self, url: &str) -> Result<Tab, TestError> {
        self.0.open_private_tab(url)
    }

    pub(crate) fn evaluate(&mut self, tab: &Tab, script: &str) -> Result<Value, TestError> {
        self.0.evaluate(tab, script)
    }

    pub(crate) fn leave(&mut self, tab: &Tab, script: &str) -> Result<(), TestError> {
        self.0.leave(tab, script)
    }

    pub(crate) fn press(&mut self, tab: &Tab, keys: &[Key]) -> Result<(), TestError> {
        self.0.press(tab, keys)
    }

    pub(crate) fn close(&mut self, tab: Tab) -> Result<(), TestError> {
        self.0.close(tab)
    }
}
