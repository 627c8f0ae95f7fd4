//! The printed program once handled only Ctrl-C. After `systemctl stop`, a backup of its directory was refused.

use tokio::io::{AsyncBufReadExt, BufReader};

use super::*;

/// Set in the process that runs the printed program.
const IS_PROGRAM: &str = "NETABASE_TEST_PRINTED_PROGRAM";
const TEST_NAME: &str = "sqlite_schema::sigterm::the_printed_program_stops_cleanly";

#[test]
fn the_printed_program_stops_cleanly() -> Result {
    if std::env::var_os(IS_PROGRAM).is_some() {
        return rules::main();
    }
    tokio::runtime::Runtime::new()?.block_on(async { tokio::time::timeout(DEADLINE, stop_and_back_up()).await? })
}

async fn stop_and_back_up() -> Result {
    let root = tempfile::tempdir()?;
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["--exact", TEST_NAME, "--nocapture"]).env(IS_PROGRAM, "1").current_dir(root.path());
    let mut program = command.stdout(Stdio::piped()).kill_on_drop(true).spawn()?;

    let mut lines = BufReader::new(program.stdout.take().ok_or("no output")?).lines();
    while !lines.next_line().await?.ok_or("the program has ended")?.contains("The node is running") {}

    let data = root.path().join("netabase-data");
    let cli = Cli { invite: Some(std::fs::read_to_string(data.join("admin.invite"))?), dir: None };
    cli.text(&format!("import {}", create(&root, include_str!("rules.sql"))?)).await?;

    let id = program.id().ok_or("the program has ended")?;
    assert!(Command::new("sh").args(["-c", &format!("kill -TERM {id}")]).status().await?.success());
    assert!(program.wait().await?.success());

    Cli::in_dir(data).text(&format!("backup {}", root.path().join("app.backup").display())).await?;
    Ok(())
}
