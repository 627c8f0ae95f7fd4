//! The directory of a device, with real invites: its user, an invite that expires, and a restored cluster.

use std::path::Path;
use std::time::Duration;

use netabase::{Connect, Error, Invite, Netabase, Record as _, Result, Role, ScopeState};
use netabase_tests::boards::{Boards, Note};
use netabase_tests::wait_until;

const DAY: Duration = Duration::from_secs(86_400);

async fn start_node(directory: &Path) -> Result<Netabase<Boards>> {
    Netabase::start().data_dir(directory).listen("/ip4/127.0.0.1/tcp/0").await
}

fn device(directory: &Path, invite: &Invite) -> Connect<Boards> {
    Netabase::connect(invite.clone()).data_dir(directory.join("device")).scoped()
}

async fn wait_for_state(db: &Netabase<Boards>, is_expected: impl Fn(&ScopeState) -> bool) {
    wait_until(async || db.scopes::<String>().await.is_ok_and(|scopes| is_expected(&scopes[0].state))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_device_continues_with_a_restored_cluster_and_keeps_its_user() -> Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    let node = start_node(&path.join("first")).await?;
    let invite = node.shared_invite(Role::Client, DAY).await?;
    let db = device(path, &invite).user("ada").await?;
    db.subscribe("team").await?;
    node.backup(path.join("backup")).await?;
    db.put_record(Note::of("team", 1, "after the backup")).await?;
    wait_for_state(&db, |state| *state == ScopeState::Synced).await;
    node.shutdown().await?;
    db.put_record(Note::of("team", 2, "during the outage")).await?;
    db.shutdown().await?;

    for other in [device(path, &invite).user("bob"), device(path, &invite)] {
        let refused = other.await.map(drop);
        assert!(matches!(&refused, Err(Error::DataDirectory { reason }) if reason.contains("user")), "{refused:?}");
    }

    Netabase::<Boards>::restore(path.join("backup"), path.join("second")).await?;
    let node = start_node(&path.join("second")).await?;
    let invite = node.shared_invite(Role::Client, DAY).await?;
    let refused = device(path, &invite).user("ada").await.map(drop);
    assert!(matches!(&refused, Err(error) if error.to_string().contains("accept_restored_cluster")), "{refused:?}");

    device(path, &invite).user("ada").accept_restored_cluster().await?.shutdown().await?;
    let db = device(path, &invite).user("ada").await?;
    wait_until(async || node.count(Note::all()).await.is_ok_and(|count| count == 2)).await;
    wait_for_state(&db, |state| *state == ScopeState::Synced).await;
    db.shutdown().await?;
    node.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_device_names_its_expired_invite_and_continues_with_a_new_one() -> Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    let node = start_node(&path.join("node")).await?;
    let db = device(path, &node.shared_invite(Role::Client, DAY).await?).await?;
    db.subscribe("team").await?;
    db.shutdown().await?;

    let short = node.shared_invite(Role::Client, Duration::from_secs(1)).await?;
    wait_until(async || short.expires_at() < std::time::SystemTime::now()).await;
    let db = device(path, &short).await?;
    wait_for_state(&db, |state| matches!(state, ScopeState::Blocked { reason } if reason.contains("expired"))).await;
    db.put_record(Note::of("team", 1, "hello")).await?;
    db.shutdown().await?;

    let db = device(path, &node.shared_invite(Role::Client, DAY).await?).await?;
    wait_for_state(&db, |state| *state == ScopeState::Synced).await;
    assert_eq!(node.count(Note::all()).await?, 1);
    db.shutdown().await?;
    node.shutdown().await
}
