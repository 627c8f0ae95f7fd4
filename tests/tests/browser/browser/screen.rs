//! A virtual X server and its keyboard.

use std::io::BufRead;
use std::process::{Command, Stdio};

use netabase_tests::{TestError, failed};

use super::Key;
use super::process_group::ProcessGroup;

/// The codes of the upper row of letters. `press` gives these keys the characters that it needs.
const KEY_CODES: [u8; 10] = [24, 25, 26, 27, 28, 29, 30, 31, 32, 33];
pub(super) const KEYS_MAX: usize = KEY_CODES.len();

pub(super) struct Screen {
    display: String,
    _server: ProcessGroup,
}

impl Screen {
    pub(super) fn start() -> Result<Self, TestError> {
        let mut command = ProcessGroup::ending_with("TERM");
        // Without `-r`, a key repeats if a busy machine releases it late.
        command.args(["Xvfb", "-displayfd", "1", "-nolisten", "tcp", "-noreset", "-r", "-screen", "0", "640x480x24"]);
        let mut server = ProcessGroup::spawn(command.stdout(Stdio::piped()).stderr(Stdio::null()))?;

        let number = server.output()?.lines().next().and_then(Result::ok);
        let number = number.ok_or_else(|| failed("Xvfb did not start: `.ci/long engines` installs it"))?;
        Ok(Screen { display: format!(":{number}"), _server: server })
    }

    pub(super) fn display(&self) -> &str {
        &self.display
    }

    pub(super) fn focus(&self, title: &str) -> Result<(), TestError> {
        self.run("xdotool", ["search", "--sync", "--onlyvisible", "--name", title, "windowraise", "windowfocus"])
    }

    /// Presses at most `KEYS_MAX` keys. This changes the layout, so the browser must have handled all earlier keys.
    pub(super) fn press(&self, keys: &[Key]) -> Result<(), TestError> {
        let mut layout = Vec::new();
        let mut names = Vec::new();
        for (key, code) in keys.iter().zip(KEY_CODES) {
            names.push(match *key {
                Key::Character(character) => {
                    layout.push(format!("keycode {code} = U{0:04X} U{0:04X}", u32::from(character)));
                    code.to_string()
                }
                Key::Backspace => "BackSpace".into(),
                Key::Undo => "ctrl+z".into(),
                Key::Redo => "ctrl+shift+z".into(),
            });
        }

        self.run("xmodmap", layout.iter().flat_map(|line| ["-e", line]))?;
        self.run("xdotool", ["key"].into_iter().chain(names.iter().map(String::as_str)))
    }

    fn run<'a>(&self, program: &str, arguments: impl IntoIterator<Item = &'a str>) -> Result<(), TestError> {
        let mut command = Command::new("timeout");
        command.args(["60", program]).args(arguments).env("DISPLAY", &self.display);
        let output = command.output().map_err(failed)?;
        if output.status.success() { Ok(()) } else { Err(failed(format!("{command:?} failed: {output:?}"))) }
    }
}
