//! Uses the board in Chromium. `tests/browser/run` builds the page and runs this test, and `tests/browser/board` has its steps.

use std::process::Command;

#[test]
fn users_share_boards_and_work_offline() {
    let Some(page) = std::env::var_os("NETABASE_BOARD_PAGE") else {
        return println!("SKIPPED: there is no web page; run `tests/browser/run`, as CI does");
    };
    let steps = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/browser/board/steps.mjs");
    let status = Command::new("node").args([steps, env!("CARGO_BIN_EXE_netabase-board")]).arg(page).status();
    assert!(status.expect("Node.js is installed").success(), "a step has failed: see the output above");
}
