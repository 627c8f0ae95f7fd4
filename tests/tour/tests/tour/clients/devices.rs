//! The directory of a device, with real invites: its user, an invite that expires, a restored cluster, and a logout.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use netabase::{Change, Connect, Error, Event, Invite, Netabase, Record as _, Result, Role, ScopeState};
use netabase_tests::boards::{Boards, Grant, Note};
use netabase_tests::{DEADLINE, next_change, wait_until};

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

/// Regression test: the start bound the copy before it checked the invite, so the app could not open it without that user.
#[tokio::test(flavor = "multi_thread")]
async fn a_failed_start_leaves_a_copy_without_a_user() -> Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    let (node, stranger) = (start_node(&path.join("first")).await?, start_node(&path.join("second")).await?);
    let invite = node.shared_invite(Role::Client, DAY).await?;
    device(path, &invite).await?.shutdown().await?;

    let foreign = stranger.shared_invite(Role::Client, DAY).await?;
    assert!(matches!(device(path, &foreign).user("bob").await, Err(Error::InvalidInvite { .. })));
    device(path, &invite).user("ada").await?.shutdown().await?;
    assert!(matches!(device(path, &invite).user("bob").await, Err(Error::DataDirectory { .. })));
    stranger.shutdown().await?;
    node.shutdown().await
}

/// Regression test: without `user`, the next login on a laptop read the copy of the previous one.
#[tokio::test(flavor = "multi_thread")]
async fn a_copy_takes_a_token_only_with_its_user() -> Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    let node = start_node(&path.join("node")).await?;
    let invite = node.shared_invite(Role::Client, DAY).await?;

    let refused = device(path, &invite).token("user ada").await.map(drop);
    assert!(matches!(refused, Err(Error::Configuration { option: "user", .. })), "{refused:?}");
    assert!(!path.join("device").exists());

    let guest = device(path, &invite).await?;
    for refused in [guest.set_token("user ada"), guest.json()?.set_token("user ada")] {
        assert!(matches!(&refused, Err(Error::InvalidCall { reason, .. }) if reason.contains("`user`")), "{refused:?}");
    }
    guest.shutdown().await?;

    let ada = device(path, &invite).token("user ada").user("ada").await?;
    ada.set_token("user ada, renewed")?;
    ada.shutdown().await?;
    let bob = device(path, &invite).token("user bob").user("bob").await.map(drop);
    assert!(matches!(bob, Err(Error::DataDirectory { .. })), "{bob:?}");
    node.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_device_continues_with_a_restored_cluster_and_keeps_its_user() -> Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    let node = start_node(&path.join("first")).await?;
    let expired = node.shared_invite(Role::Client, Duration::from_secs(1)).await?;
    wait_until(async || expired.expires_at() < std::time::SystemTime::now()).await;
    assert!(device(path, &expired).user("bob").await.is_err(), "a failed start binds no user");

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

    db.set_invite(node.shared_invite(Role::Client, DAY).await?).await?;
    wait_for_state(&db, |state| *state == ScopeState::Synced).await;
    assert_eq!(node.count(Note::all()).await?, 1);
    db.shutdown().await?;
    node.shutdown().await
}

/// Regression: a new scope was `Offline` at first, and so was one whose server had been restored.
#[tokio::test(flavor = "multi_thread")]
async fn a_scope_is_offline_only_while_no_node_answers() -> Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    let node = start_node(&path.join("first")).await?;
    let address = node.status().await?.listen_addresses[0].to_string();
    let db = device(path, &node.shared_invite(Role::Client, DAY).await?).await?;
    for team in 0..20 {
        db.subscribe(format!("team {team}")).await?;
        let scopes = db.scopes::<String>().await?;
        assert!(scopes.iter().all(|scope| scope.state != ScopeState::Offline), "{scopes:?}");
    }

    node.backup(path.join("backup")).await?;
    node.shutdown().await?;
    wait_for_state(&db, |state| *state == ScopeState::Offline).await;

    Netabase::<Boards>::restore(path.join("backup"), path.join("second")).await?;
    let restored = Netabase::<Boards>::start().data_dir(path.join("second")).listen(address).await?;
    wait_for_state(&db, |state| matches!(state, ScopeState::Blocked { reason } if reason.contains("restored"))).await;
    db.shutdown().await?;
    restored.shutdown().await
}

/// Regression: the device was `Offline`, since a node closes the connections of such an invite without an answer.
#[tokio::test(flavor = "multi_thread")]
async fn a_device_that_starts_with_a_revoked_invite_is_blocked() -> Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    let node = start_node(&path.join("node")).await?;
    let invite = node.shared_invite(Role::Client, DAY).await?;
    let db = device(path, &invite).await?;
    db.subscribe("team").await?;
    db.shutdown().await?;

    node.revoke(&invite).await?;
    let db = device(path, &invite).await?;
    wait_for_state(&db, |state| matches!(state, ScopeState::Blocked { reason } if reason.contains("revoked"))).await;

    db.set_invite(node.shared_invite(Role::Client, DAY).await?).await?;
    wait_for_state(&db, |state| *state == ScopeState::Synced).await;
    db.shutdown().await?;
    node.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_keeps_its_watch_across_invites_and_refuses_unusable_ones() -> Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let node = start_node(&directory.path().join("node")).await?;
    let other = start_node(&directory.path().join("other")).await?;
    let first = node.shared_invite(Role::Client, DAY).await?;
    let db = Netabase::<Boards>::connect(first.clone()).await?;
    let mut changes = db.watch(Grant::all()).await?;
    let mut write_and_watch = async |user: &str| -> Result<()> {
        db.put_record(Grant::of(user, "team", true)).await?;
        let change = next_change(&mut changes).await?;
        assert!(matches!(&change, Change::Put { record, .. } if record.user == user), "{change:?}");
        Ok(())
    };

    for unusable in [node.invite(Role::Client).await?, other.shared_invite(Role::Client, DAY).await?] {
        let refused = db.set_invite(unusable).await;
        assert!(matches!(refused, Err(Error::InvalidInvite { .. })), "{refused:?}");
    }
    let refused = node.set_invite(first.clone()).await;
    assert!(matches!(refused, Err(Error::InvalidCall { .. })), "{refused:?}");
    write_and_watch("ada").await?;

    db.set_invite(node.shared_invite(Role::Client, DAY).await?).await?;
    node.revoke(&first).await?;
    write_and_watch("bob").await?;

    db.shutdown().await?;
    other.shutdown().await?;
    node.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn erasing_deletes_a_copy_and_nothing_else() -> Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    let node = start_node(&path.join("node")).await?;
    let invite = node.shared_invite(Role::Client, DAY).await?;
    let db = device(path, &invite).user("ada").await?;
    db.subscribe("team").await?;
    db.put_record(Note::of("team", 1, "secret")).await?;
    wait_for_state(&db, |state| *state == ScopeState::Synced).await;
    db.shutdown().await?;

    std::fs::write(path.join("device/settings"), "of the app").expect("the directory is writable");
    for name in ["device", "device", "missing"] {
        Netabase::<Boards>::erase_copy(path.join(name)).await?;
    }
    let files = std::fs::read_dir(path.join("device")).expect("the directory remains");
    let files: BTreeSet<_> = files.map(|file| file.expect("an entry").file_name()).collect();
    assert_eq!(files, BTreeSet::from(["lock".into(), "settings".into()]));
    assert!(!path.join("missing").exists());

    let db = device(path, &invite).user("bob").await?;
    assert_eq!(db.count(Note::all()).await?, 0);
    db.shutdown().await?;

    node.shutdown().await?;
    let refused = Netabase::<Boards>::erase_copy(path.join("node")).await;
    assert!(matches!(&refused, Err(Error::DataDirectory { reason }) if reason.contains("no copy")), "{refused:?}");
    let node = start_node(&path.join("node")).await?;
    assert_eq!(node.count(Note::all()).await?, 1);
    node.shutdown().await
}

/// Regression: it kept the connection, which is dead after a change of the network.
#[tokio::test(flavor = "multi_thread")]
async fn resume_sync_replaces_the_connection() -> Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let node = start_node(&directory.path().join("node")).await?;
    let db = device(directory.path(), &node.shared_invite(Role::Client, DAY).await?).await?;
    db.subscribe("team").await?;
    db.synced().await?;

    let mut events = db.events();
    db.resume_sync()?;
    let left = async { while !matches!(events.next().await, Some(Event::Disconnected { .. }) | None) {} };
    tokio::time::timeout(DEADLINE, left).await.expect("the device closes its connection");

    node.put_record(Note::of("team", 1, "news")).await?;
    db.synced().await?;
    assert_eq!((db.count(Note::all()).await?, db.sync_status().await?.refused), (1, 0));
    db.shutdown().await?;
    node.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_copy_brings_its_records_to_a_restored_cluster() -> Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    let copy = |invite: Invite| Netabase::<Boards>::connect(invite).data_dir(path.join("copy"));
    let node = start_node(&path.join("first")).await?;
    node.backup(path.join("backup")).await?;
    let db = copy(node.invite(Role::Client).await?).await?;
    db.put_record(Note::of("team", 1, "after the backup")).await?;
    db.synced().await?;
    db.shutdown().await?;
    node.shutdown().await?;

    Netabase::<Boards>::restore(path.join("backup"), path.join("second")).await?;
    let node = start_node(&path.join("second")).await?;
    let db = copy(node.invite(Role::Client).await?).accept_restored_cluster().await?;
    wait_until(async || node.count(Note::all()).await.is_ok_and(|count| count == 1)).await;
    db.shutdown().await?;
    node.shutdown().await
}
