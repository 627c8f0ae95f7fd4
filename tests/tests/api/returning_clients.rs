//! The access of a client outlasts the expiry of its invite, and the members that the invite names. A client once could restart
//! only in the first hour, and only while one of these members was running.

use std::path::Path;

use netabase::testing::{in_own_process, skew_clock};
use netabase::tools::MemberOverview;
use netabase::{Error, MemberStatus, Netabase, Role, Schema, Start};
use netabase_tests::{Draft, Note, wait_until};
use tempfile::TempDir;

fn start<S: Schema>(directory: &Path, name: &str) -> Start<S> {
    Netabase::start().data_dir(directory.join(name)).listen("/ip4/127.0.0.1/tcp/0")
}

/// Adds a learner, which serves clients without changing the majority. Returns when `first` reports its address.
async fn add_learner<S: Schema>(first: &Netabase<S>, directory: &Path) -> netabase::Result<Netabase<S>> {
    let learner = start::<S>(directory, "learner").join(first.invite(Role::Learner).await?).await?;
    let inspector = first.inspector()?;
    let is_listed = |member: &MemberOverview| member.peer_id == learner.peer_id() && !member.addresses.is_empty();
    wait_until(async || inspector.overview().await.is_ok_and(|overview| overview.members.iter().any(is_listed))).await;
    learner.caught_up().await?;
    Ok(learner)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_invite_works_only_for_the_client_that_has_used_it() -> netabase::Result<()> {
    if !in_own_process() {
        return Ok(());
    }
    let directory = TempDir::new().expect("a temporary directory can be created");
    let node = Netabase::<Note>::start().data_dir(directory.path().join("node")).listen("/ip4/127.0.0.1/tcp/0").await?;
    let (used, unused) = (node.invite(Role::Client).await?, node.invite(Role::Admin).await?);
    let connect = |invite, key| Netabase::<Note>::connect(invite).identity_file(directory.path().join(key));
    connect(used.clone(), "client.key").await?.shutdown().await?;

    skew_clock(2 * 3_600);
    let client = connect(used.clone(), "client.key").await?;
    client.put_record(Note::of(1)).await?;
    node.remove_member(client.peer_id()).await?;
    // The second attempt with the other key finds the file that the first one has created.
    for (invite, key) in [(&used, "other.key"), (&used, "other.key"), (&unused, "other.key"), (&used, "client.key")] {
        let refused = connect(invite.clone(), key).await;
        assert!(matches!(refused, Err(Error::InvalidInvite { .. })), "{key}: {refused:?}");
    }
    node.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_with_a_key_file_returns_without_the_members_of_its_invite() -> netabase::Result<()> {
    let directory = TempDir::new().expect("a temporary directory can be created");
    let first = start::<Note>(directory.path(), "first").await?;
    let invite = first.invite(Role::Admin).await?;
    let connect = || Netabase::<Note>::connect(invite.clone()).identity_file(directory.path().join("client.key"));
    connect().await?.shutdown().await?;
    first.put_record(Note::of(1)).await?;
    let learner = add_learner(&first, directory.path()).await?;
    // A damaged file is ignored, and replaced.
    std::fs::write(directory.path().join("client.key.members"), b"\xff\0/ip4/").expect("the file can be written");
    connect().await?.shutdown().await?;
    first.shutdown().await?;

    let client = connect().await?;
    assert_eq!(client.get_record::<Note>(1).await?, Some(Note::of(1)));
    client.shutdown().await?;
    learner.shutdown().await
}

/// The members were not stored if the client stopped soon after their list had arrived, or if the copy was not open yet.
#[tokio::test(flavor = "multi_thread")]
async fn a_client_with_a_copy_remembers_a_member_that_joined_while_it_was_stopped() -> netabase::Result<()> {
    let directory = TempDir::new().expect("a temporary directory can be created");
    let first = start::<Draft>(directory.path(), "first").await?;
    let invite = first.invite(Role::Client).await?;
    let connect = || Netabase::<Draft>::connect(invite.clone()).data_dir(directory.path().join("app"));
    connect().await?.shutdown().await?;
    let learner = add_learner(&first, directory.path()).await?;
    let app = connect().await?;
    let is_learner = |member: &MemberStatus| member.peer_id == learner.peer_id() && member.connected;
    wait_until(async || app.status().await.is_ok_and(|status| status.members.iter().any(is_learner))).await;
    app.shutdown().await?;
    first.shutdown().await?;

    learner.put_record(Draft { id: 1 }).await?;
    let app = connect().await?;
    wait_until(async || app.get_record::<Draft>(1).await.is_ok_and(|draft| draft.is_some())).await;
    app.shutdown().await?;
    learner.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_client_connects_through_an_added_address() -> netabase::Result<()> {
    let directory = TempDir::new().expect("a temporary directory can be created");
    let first = start::<Note>(directory.path(), "first").await?;
    let invite = first.invite(Role::Admin).await?;
    let second = start::<Note>(directory.path(), "second").join(first.invite(Role::Voter).await?).await?;
    let third = start::<Note>(directory.path(), "third").join(first.invite(Role::Voter).await?).await?;
    first.shutdown().await?;

    let addresses = second.network()?.listen_addresses();
    let client = Netabase::<Note>::connect(invite.with_peers(addresses.iter().map(ToString::to_string))?).await?;
    client.put_record(Note::of(1)).await?;
    assert_eq!(third.linearizable().get_record::<Note>(1).await?, Some(Note::of(1)));
    client.shutdown().await?;
    second.shutdown().await?;
    third.shutdown().await
}
