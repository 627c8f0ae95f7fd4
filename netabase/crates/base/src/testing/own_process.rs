//! Runs a test in a process of its own: one that measures memory, counts panics, or changes the clock or the logging of the
//! whole process.

use std::process::Command;

const MARK: &str = "NETABASE_OWN_PROCESS";

/// Returns `true` in a process that runs only the calling test. In any other process, it runs that test in a new one and
/// returns `false`, so that the caller can return.
///
/// # Panics
/// If the test fails there, or if the caller is not on the thread of its test.
#[must_use]
pub fn in_own_process() -> bool {
    if std::env::var_os(MARK).is_some() {
        return true;
    }
    let thread = std::thread::current();
    let test = thread.name().expect("the thread of a test has its name");
    let output = Command::new(std::env::current_exe().expect("a test has an executable"))
        .args(["--exact", test, "--include-ignored", "--nocapture"])
        .env(MARK, "1")
        .output()
        .expect("a test can start itself");
    let printed = format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    println!("{printed}");
    assert!(output.status.success() && printed.contains("1 passed"), "{test} failed, see above");
    false
}
