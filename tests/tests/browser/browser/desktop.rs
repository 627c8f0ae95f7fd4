//! Firefox or WebKitGTK, as Debian installs them.

use std::collections::HashMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use netabase_tests::{TestError, failed};
use serde_json::{Value, json};

use super::process_group::ProcessGroup;
use super::remote_tab::RemoteTab;
use super::screen::{KEYS_MAX, Screen};
use super::{Key, Mode, Tab};

const WAIT_FOR_FOCUS: &str = "document.hasFocus() || new Promise((done) => addEventListener('focus', () => done()))";

#[derive(Clone, Copy, Debug)]
pub(super) enum Engine {
    Firefox,
    WebKit,
}

pub(crate) struct Desktop {
    engine: Engine,
    mode: Mode,
    dir: PathBuf,
    /// One for the ordinary tabs, and one for each separate tab. They end before the screen.
    browsers: Vec<ProcessGroup>,
    screen: Screen,
    /// An empty page of another origin, which opens the ordinary tabs. It starts with the first one.
    opener: Option<RemoteTab>,
    tabs: HashMap<Tab, RemoteTab>,
}

impl Desktop {
    pub(super) fn start(engine: Engine, dir: &Path, mode: Mode) -> Result<Self, TestError> {
        let screen = Screen::start()?;
        Ok(Desktop { engine, mode, dir: dir.into(), browsers: Vec::new(), screen, opener: None, tabs: HashMap::new() })
    }

    pub(super) fn open_tab(&mut self, url: &str) -> Result<Tab, TestError> {
        let opener = match self.opener.take() {
            Some(opener) => opener,
            None => {
                let opener = RemoteTab::listen()?;
                self.launch("main", &opener, &opener.address_of_empty_page()?)?;
                opener
            }
        };

        let remote = RemoteTab::listen()?;
        let script = format!("open({}, '_blank', 'noopener')", json!(remote.address_of(&self.page(url))?));
        self.opener.insert(opener).call("evaluate", script)?;
        Ok(self.add(remote))
    }

    pub(super) fn open_separate_tab(&mut self, url: &str) -> Result<Tab, TestError> {
        let remote = RemoteTab::listen()?;
        self.launch(&remote.title(), &remote, &remote.address_of(&self.page(url))?)?;
        Ok(self.add(remote))
    }

    pub(super) fn evaluate(&self, tab: &Tab, script: &str) -> Result<Value, TestError> {
        self.tabs[tab].call("evaluate", script)
    }

    pub(super) fn leave(&self, tab: &Tab, script: &str) -> Result<(), TestError> {
        self.tabs[tab].send("leave", script)
    }

    /// Only the tab in front of its window gets keys: a separate one, or the newest one.
    pub(super) fn press(&self, tab: &Tab, keys: &[Key]) -> Result<(), TestError> {
        let remote = &self.tabs[tab];
        self.screen.focus(&remote.title())?;
        remote.call("evaluate", WAIT_FOR_FOCUS)?;

        for keys in keys.chunks(KEYS_MAX) {
            self.screen.press(keys)?;
            remote.call("keys", keys.len())?;
        }
        Ok(())
    }

    pub(super) fn close(&self, tab: Tab) -> Result<(), TestError> {
        self.tabs[&tab].call("close", ()).map(drop)
    }

    /// WebKitGTK stores no files. Even with its features `FileSystem` and `AccessHandle`, `createSyncAccessHandle` fails.
    /// So the address tells `helpers.js` to allow a copy in memory, unless the test is about missing files.
    fn page(&self, url: &str) -> String {
        match (self.engine, self.mode) {
            (Engine::WebKit, Mode::Normal) => url.replace('#', "?memoryFallback#"),
            _ => url.to_owned(),
        }
    }

    fn add(&mut self, remote: RemoteTab) -> Tab {
        let title = remote.title();
        self.tabs.insert(Tab::named(&title), remote);
        Tab::named(&title)
    }

    /// Starts a browser, and waits for its first page.
    fn launch(&mut self, profile: &str, first_tab: &RemoteTab, url: &str) -> Result<(), TestError> {
        let home = self.dir.join("profiles").join(profile);
        fs::create_dir_all(&home).map_err(failed)?;
        let log = home.join("log");

        // The browser inherits no proxy, and uses no service of the user's desktop.
        let mut command = ProcessGroup::ending_with("KILL");
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
        command.env("HOME", &home).env("TMPDIR", &home).env("DISPLAY", self.screen.display()).env("LANG", "C.UTF-8");
        command.env("DBUS_SESSION_BUS_ADDRESS", "disabled:").env("NO_AT_BRIDGE", "1");
        match self.engine {
            Engine::Firefox => set_up_firefox(&mut command, &home, self.mode)?,
            Engine::WebKit => set_up_webkit(&mut command, self.mode)?,
        }
        command.arg(url).stdout(Stdio::null()).stderr(File::create(&log).map_err(failed)?);
        self.browsers.push(ProcessGroup::spawn(&mut command)?);

        first_tab.call("evaluate", "null").map(drop).map_err(|_| {
            failed(format!("{:?} did not start: {}", self.engine, fs::read_to_string(log).unwrap_or_default()))
        })
    }
}

fn set_up_firefox(command: &mut Command, home: &Path, mode: Mode) -> Result<(), TestError> {
    let has_files = mode != Mode::WithoutFiles;
    let preferences = format!("{}user_pref(\"dom.fs.enabled\", {has_files});\n", include_str!("firefox.prefs"));
    fs::write(home.join("user.js"), preferences).map_err(failed)?;

    // Without the first variable, Firefox ignores `services.settings.server`.
    command.env("MOZ_REMOTE_SETTINGS_DEVTOOLS", "1").env("MOZ_CRASHREPORTER_DISABLE", "1");
    command.args(["firefox-esr", "--no-remote", "--profile"]).arg(home);
    if mode == Mode::Private {
        command.arg("--private-window");
    }
    Ok(())
}

fn set_up_webkit(command: &mut Command, mode: Mode) -> Result<(), TestError> {
    let folders = fs::read_dir("/usr/lib").map_err(failed)?.map_while(Result::ok);
    let program = folders.map(|folder| folder.path().join("webkit2gtk-4.1/MiniBrowser")).find(|path| path.exists());
    let program = program.ok_or_else(|| failed("WebKitGTK is missing: `.ci/long engines` installs it"))?;

    command.env("WEBKIT_DISABLE_COMPOSITING_MODE", "1");
    command.arg(program).arg("--javascript-can-open-windows-automatically=true");
    if mode == Mode::Private {
        command.arg("--private");
    }
    Ok(())
}
