//! A real device and a client of an earlier release work with a member of this release, and the reverse.
//!
//! `.ci/long upgrade` builds `released_scopes/program.rs` with that release, and passes its path in `NETABASE_RELEASED_SCOPES`.

mod program;

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use netabase::Result;

use self::program::{start_device, start_member, type_in_turn};

fn start_released(directory: &Path, invite: Option<String>) -> Child {
    let program =
        std::env::var("NETABASE_RELEASED_SCOPES").expect("NETABASE_RELEASED_SCOPES has the path of the program");
    let mut command = Command::new(program);
    command.arg(directory).args(invite).stdin(Stdio::piped()).stdout(Stdio::piped());
    command.spawn().expect("the program starts")
}

/// `wait` closes its input. The program has a deadline of its own.
fn assert_success(mut released: Child) {
    assert!(released.wait().expect("the program was started").success());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a binary of a release: `.ci/long upgrade` runs it"]
async fn a_released_device_syncs_with_this_member() -> Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (member, invite) = start_member(&directory.path().join("member")).await?;
    let device = start_released(&directory.path().join("device"), Some(invite.to_string()));
    let typed = type_in_turn(&member).await;
    assert_success(device);
    typed.and(member.shutdown().await)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a binary of a release: `.ci/long upgrade` runs it"]
async fn this_device_syncs_with_a_released_member() -> Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut member = start_released(&directory.path().join("member"), None);
    let invite = BufReader::new(member.stdout.take().expect("a pipe")).lines().next();
    let invite = invite.and_then(|line| line.ok()).expect("the member prints an invite");

    let typed = async {
        let device = start_device(&directory.path().join("device"), invite.parse()?).await?;
        type_in_turn(&device).await.and(device.shutdown().await)
    };
    let typed = typed.await;
    assert_success(member);
    typed
}
