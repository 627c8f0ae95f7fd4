//! A Chromium without a window. The test controls its tabs with the DevTools protocol.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use netabase_tests::TestError;
use serde_json::{Value, json};

/// Chromium reads commands from descriptor 3 and writes answers to descriptor 4. Here these are the pipes of the test.
const START: &str = r#"exec chromium "$@" 3<&0 4>&1 </dev/null >/dev/null"#;
/// Chromium would start processes that draw its own toolbar, and one that waits for the next tab.
const UNUSED_PROCESSES: &str = "--disable-features=InitialWebUI,PreloadTopChromeWebUI,SpareRendererForSitePerProcess,\
    WebUIOmniboxAimPopup,WebUIOmniboxFullPopup,WebUIOmniboxPopup,WebUIReloadButton";
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum number of messages that wait for the test. Then Chromium waits, too.
const MESSAGES_MAX: usize = 1024;

/// A running browser. Dropping it kills the browser.
pub(crate) struct Chromium {
    process: Child,
    commands: ChildStdin,
    messages: Receiver<Value>,
    last_command: u64,
    /// The window of all tabs in `Mode::Private`.
    private_window: Option<Value>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Mode {
    Normal,
    /// All tabs are private. Chromium then has files in memory, and the other engines refuse to open files.
    Private,
    /// The browser lacks the origin private file system.
    WithoutFiles,
}

#[derive(PartialEq, Eq, Hash)]
pub(crate) struct Tab {
    id: Value,
    session: Value,
}

impl Tab {
    /// Returns a tab of another engine, which has no DevTools session.
    pub(crate) fn named(name: &str) -> Self {
        Tab { id: name.into(), session: Value::Null }
    }
}

#[derive(Clone, Copy)]
pub(crate) enum Key {
    Character(char),
    Backspace,
    Undo,
    Redo,
}

impl Key {
    fn event(self) -> Value {
        const COMMAND: u8 = if cfg!(target_os = "macos") { 4 } else { 2 };
        const SHIFT: u8 = 8;

        let mut event = match self {
            Key::Character(character) => json!({ "key": character, "text": character }),
            Key::Backspace => json!({ "key": "Backspace", "windowsVirtualKeyCode": 8 }),
            Key::Undo => json!({ "key": "z", "windowsVirtualKeyCode": b'Z', "modifiers": COMMAND }),
            Key::Redo => json!({ "key": "Z", "windowsVirtualKeyCode": b'Z', "modifiers": COMMAND | SHIFT }),
        };
        event["type"] = "keyDown".into();
        event
    }
}

impl Chromium {
    /// Starts a browser without a page. It stores its files in `dir`.
    pub(crate) fn start(dir: &Path) -> Result<Self, TestError> {
        Self::start_in(dir, Mode::Normal)
    }

    pub(crate) fn start_in(dir: &Path, mode: Mode) -> Result<Self, TestError> {
        let mut command = Command::new("sh");
        command.args([
            "-c",
            START,
            "chromium",
            "--remote-debugging-pipe",
            "--headless",
            "--disable-gpu",
            "--disable-quic",
            "--no-first-run",
            "--disable-background-networking",
            "--disable-component-update",
            "--disable-sync",
            "--no-startup-window",
            UNUSED_PROCESSES,
            "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*, EXCLUDE localhost",
        ]);
        // The module of a debug build is so large that optimising each function that gets warm costs more time than it saves.
        if cfg!(debug_assertions) {
            command.arg("--js-flags=--wasm-tiering-budget=200000000");
        }
        if mode == Mode::WithoutFiles {
            command
                .arg("--disable-blink-features=FileSystemAccess,FileSystemAccessLocal,FileSystemAccessOriginPrivate");
        }
        // Chromium cannot use its sandbox as root, and refuses to start.
        #[cfg(target_os = "linux")]
        if rustix::process::geteuid().is_root() {
            command.arg("--no-sandbox");
        }
        command.arg(format!("--user-data-dir={}", dir.join("chromium").display()));
        let mut process =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().map_err(failed)?;
        let (Some(commands), Some(output)) = (process.stdin.take(), process.stdout.take()) else {
            return Err(failed("it has no pipes"));
        };
        let (sender, messages) = sync_channel(MESSAGES_MAX);
        thread::spawn(move || {
            // Each message ends with a zero byte.
            for message in BufReader::new(output).split(0).map_while(Result::ok) {
                let Ok(message) = serde_json::from_slice(&message) else { return };
                if sender.send(message).is_err() {
                    return;
                }
            }
        });

        let mut chromium = Chromium { process, commands, messages, last_command: 0, private_window: None };
        if mode == Mode::Private {
            chromium.private_window = Some(chromium.open_private_window()?);
        }
        Ok(chromium)
    }

    pub(crate) fn open_tab(&mut self, url: &str) -> Result<Tab, TestError> {
        let mut target = json!({ "url": url });
        if let Some(window) = &self.private_window {
            target["browserContextId"] = window.clone();
        }
        self.open_target(&target)
    }

    /// Opens a page in a private window, whose files are in memory.
    pub(crate) fn open_private_tab(&mut self, url: &str) -> Result<Tab, TestError> {
        let window = self.open_private_window()?;
        self.open_target(&json!({ "url": url, "browserContextId": window }))
    }

    fn open_private_window(&mut self) -> Result<Value, TestError> {
        Ok(self.ask("Target.createBrowserContext", &json!({}))?["browserContextId"].take())
    }

    fn open_target(&mut self, target: &Value) -> Result<Tab, TestError> {
        let id = self.ask("Target.createTarget", target)?["targetId"].take();
        let session =
            self.ask("Target.attachToTarget", &json!({ "targetId": id, "flatten": true }))?["sessionId"].take();
        Ok(Tab { id, session })
    }

    /// Runs JavaScript in a tab, and returns its value, or that of its promise.
    pub(crate) fn evaluate(&mut self, tab: &Tab, script: &str) -> Result<Value, TestError> {
        let parameters = json!({ "expression": script, "returnByValue": true, "awaitPromise": true });
        let mut answer =
            self.call(json!({ "method": "Runtime.evaluate", "params": parameters, "sessionId": tab.session }))?;
        match answer.get("exceptionDetails") {
            Some(exception) => Err(failed(format!("{script}: {exception}"))),
            None => Ok(answer["result"]["value"].take()),
        }
    }

    /// Starts a script that leaves the page, as a click does.
    pub(crate) fn leave(&mut self, tab: &Tab, script: &str) -> Result<(), TestError> {
        let parameters = json!({ "expression": script, "userGesture": true });
        self.send(json!({ "method": "Runtime.evaluate", "params": parameters, "sessionId": tab.session })).map(drop)
    }

    /// Sends keys to the element with the focus, and waits for the last one.
    pub(crate) fn press(&mut self, tab: &Tab, keys: &[Key]) -> Result<(), TestError> {
        let command =
            |key: &Key| json!({ "method": "Input.dispatchKeyEvent", "params": key.event(), "sessionId": tab.session });
        let Some((last, earlier)) = keys.split_last() else { return Ok(()) };
        for key in earlier {
            self.send(command(key))?;
        }
        self.call(command(last)).map(drop)
    }

    /// Starts or changes a composition, as an input method does.
    pub(crate) fn compose(&mut self, tab: &Tab, text: &str) -> Result<(), TestError> {
        let end = text.encode_utf16().count();
        self.tell(tab, "Input.imeSetComposition", &json!({ "text": text, "selectionStart": end, "selectionEnd": end }))
    }

    pub(crate) fn end_composition(&mut self, tab: &Tab, text: &str) -> Result<(), TestError> {
        self.tell(tab, "Input.insertText", &json!({ "text": text }))
    }

    /// Closes a tab, as a user does.
    pub(crate) fn close(&mut self, tab: Tab) -> Result<(), TestError> {
        self.ask("Target.closeTarget", &json!({ "targetId": tab.id })).map(drop)
    }

    /// Kills the process of a tab.
    pub(crate) fn kill(&mut self, tab: Tab) -> Result<(), TestError> {
        // The process ends before it can answer.
        self.send(json!({ "method": "Page.crash", "sessionId": tab.session })).map(drop)
    }

    /// Freezes a tab and its workers, as a phone does in the background.
    pub(crate) fn freeze(&mut self, tab: &Tab) -> Result<(), TestError> {
        self.set_lifecycle(tab, "frozen")
    }

    pub(crate) fn resume(&mut self, tab: &Tab) -> Result<(), TestError> {
        self.set_lifecycle(tab, "active")
    }

    fn set_lifecycle(&mut self, tab: &Tab, state: &str) -> Result<(), TestError> {
        self.tell(tab, "Page.setWebLifecycleState", &json!({ "state": state }))
    }

    pub(crate) fn set_quota(&mut self, tab: &Tab, bytes: u64) -> Result<(), TestError> {
        self.change_storage(tab, "Storage.overrideQuotaForOrigin", json!({ "quotaSize": bytes }))
    }

    /// Deletes the files of the site, as a user does in the settings.
    pub(crate) fn clear_data(&mut self, tab: &Tab) -> Result<(), TestError> {
        self.change_storage(tab, "Storage.clearDataForOrigin", json!({ "storageTypes": "all" }))
    }

    fn change_storage(&mut self, tab: &Tab, method: &str, mut parameters: Value) -> Result<(), TestError> {
        parameters["origin"] = self.evaluate(tab, "location.origin")?;
        self.tell(tab, method, &parameters)
    }

    /// Makes a call of the DevTools protocol in a tab.
    fn tell(&mut self, tab: &Tab, method: &str, parameters: &Value) -> Result<(), TestError> {
        self.call(json!({ "method": method, "params": parameters, "sessionId": tab.session })).map(drop)
    }

    /// Lets all pages store their files persistently. Without this, Chromium refuses it for a new site.
    pub(crate) fn grant_persistence(&mut self) -> Result<(), TestError> {
        self.ask("Browser.grantPermissions", &json!({ "permissions": ["durableStorage"] })).map(drop)
    }

    /// Makes a call of the DevTools protocol, and returns its result.
    fn ask(&mut self, method: &str, parameters: &Value) -> Result<Value, TestError> {
        self.call(json!({ "method": method, "params": parameters }))
    }

    fn call(&mut self, command: Value) -> Result<Value, TestError> {
        let (method, id) = (command["method"].clone(), self.send(command)?);
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        loop {
            let message = self.messages.recv_timeout(deadline.saturating_duration_since(Instant::now()));
            let mut message = message.map_err(|_| failed(format!("no answer to {method}")))?;
            if message["id"] == id {
                return match message["error"].take() {
                    Value::Null => Ok(message["result"].take()),
                    error => Err(failed(format!("{method}: {error}"))),
                };
            }
        }
    }

    fn send(&mut self, mut command: Value) -> Result<u64, TestError> {
        self.last_command += 1;
        command["id"] = self.last_command.into();
        self.commands.write_all(format!("{command}\0").as_bytes()).map_err(failed)?;
        Ok(self.last_command)
    }
}

fn failed(reason: impl std::fmt::Display) -> TestError {
    TestError(format!("chromium failed: {reason}"))
}

impl Drop for Chromium {
    fn drop(&mut self) {
        // Fails only if the browser has ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
