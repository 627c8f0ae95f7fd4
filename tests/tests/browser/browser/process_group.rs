//! A program whose processes all end with the test, even if the test is killed.

use std::io;
use std::process::{Child, ChildStdout, Command, Stdio};

use netabase_tests::{TestError, failed};

/// The shell signals the group when its input ends.
const SUPERVISE: &str = r#"setsid "$@" & trap '' INT TERM; exec >&-; read _; kill -s "$0" -- "-$!"; wait"#;

pub(super) struct ProcessGroup(Child);

impl ProcessGroup {
    /// Returns a command for `spawn`. Its first argument is the program.
    pub(super) fn ending_with(signal: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", SUPERVISE, signal]).stdin(Stdio::piped());
        command
    }

    pub(super) fn spawn(command: &mut Command) -> Result<Self, TestError> {
        command.spawn().map(ProcessGroup).map_err(failed)
    }

    pub(super) fn output(&mut self) -> Result<io::BufReader<&mut ChildStdout>, TestError> {
        self.0.stdout.as_mut().map(io::BufReader::new).ok_or_else(|| failed("the program has no pipe"))
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        // `wait` closes the input first.
        let _ = self.0.wait();
    }
}
