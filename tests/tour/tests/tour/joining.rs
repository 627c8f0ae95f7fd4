//! Invites over TCP: which nodes may join, the reasons for refusals, and how members find each other after a restart.

use std::path::Path;

use netabase::{Error, Invite, Netabase, NetabaseSchema, Role};
use netabase_tests::{Note, wait_until};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

fn note(id: u64) -> Note {
    Note { id, writer: "one".into(), text: format!("text {id}") }
}

/// Returns a free loopback address, which a node can use again after a restart.
fn address() -> String {
    format!("/ip4/127.0.0.1/tcp/{}", netabase_tests::free_port())
}

async fn found_cluster(directory: &Path, address: &str) -> netabase::Result<Netabase<Note>> {
    Netabase::<Note>::start().data_dir(directory).listen(address).await
}

async fn join_cluster(directory: &Path, address: &str, invite: &Invite) -> netabase::Result<Netabase<Note>> {
    Netabase::<Note>::start().data_dir(directory).listen(address).join(invite.clone()).await
}

fn refusal_reason<T: std::fmt::Debug>(result: netabase::Result<T>) -> String {
    match result {
        Err(Error::InvalidInvite { reason }) => reason,
        other => panic!("expected an invalid invite: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_join_by_invite_and_reconnect_after_a_restart() -> netabase::Result<()> {
    let directories = [(); 3].map(|()| TempDir::new().expect("a temporary directory can be created"));
    let addresses = [(); 3].map(|()| address());
    let a = found_cluster(directories[0].path(), &addresses[0]).await?;
    a.put_record(note(1)).await?;
    let invite: Invite = a.invite(Role::Voter).await?.to_string().parse()?;
    let b = join_cluster(directories[1].path(), &addresses[1], &invite).await?;
    assert_eq!(b.get_record::<Note>(1).await?, Some(note(1)));
    assert_eq!(b.status().await?.role, Role::Voter);
    // Any member accepts an invite, not only the one that created it.
    let invite = a.invite(Role::Voter).await?;
    b.put_record(note(2)).await?;
    let c = join_cluster(directories[2].path(), &addresses[2], &invite).await?;
    c.put_record(note(3)).await?;
    assert_eq!(a.status().await?.voters().count(), 3);

    a.shutdown().await?;
    c.put_record(note(4)).await?;
    b.shutdown().await?;
    c.shutdown().await?;

    // The directories contain the addresses of the members, so a restart needs no founders and no invite. A used invite
    // is ignored.
    let b = Netabase::<Note>::start().data_dir(directories[1].path()).listen(&addresses[1]).await?;
    let c = join_cluster(directories[2].path(), &addresses[2], &invite).await?;
    wait_until(|| async { b.put_record(note(5)).await.is_ok() }).await;
    let a = found_cluster(directories[0].path(), &addresses[0]).await?;
    wait_until(|| async { a.get_record::<Note>(5).await.is_ok_and(|found| found == Some(note(5))) }).await;
    for id in 1..=5 {
        assert_eq!(c.linearizable().get_record::<Note>(id).await?, Some(note(id)));
    }
    for node in [a, b, c] {
        node.shutdown().await?;
    }
    Ok(())
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "note")]
struct OtherNote {
    #[netabase(key)]
    id: u64,
    text: u32,
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invite_admits_one_node_and_refusals_name_the_reason() -> netabase::Result<()> {
    let directories = [(); 5].map(|()| TempDir::new().expect("a temporary directory can be created"));
    let (here, there) = (address(), address());
    let a = found_cluster(directories[0].path(), &here).await?;

    // A refusal because of the schema does not use up the invite.
    let invite = a.invite(Role::Learner).await?;
    let other = Netabase::<OtherNote>::start().data_dir(directories[1].path()).join(invite.clone()).await;
    assert!(matches!(other, Err(Error::SchemaMismatch { .. })), "{other:?}");
    let b = join_cluster(directories[2].path(), &there, &invite).await?;
    assert_eq!(b.status().await?.role, Role::Learner);
    let reason = refusal_reason(join_cluster(directories[3].path(), &address(), &invite).await);
    assert!(reason.contains("used already"), "{reason}");

    // A node with the directory of another cluster is refused.
    let invite = a.invite(Role::Voter).await?;
    let alone = found_cluster(directories[4].path(), &address()).await?;
    alone.shutdown().await?;
    let reason = refusal_reason(join_cluster(directories[4].path(), &address(), &invite).await);
    assert!(reason.contains("another directory"), "{reason}");

    // A node cannot join with a client's invite.
    let reason = refusal_reason(join_cluster(directories[3].path(), &address(), &a.invite(Role::Client).await?).await);
    assert!(reason.contains("`join` needs"), "{reason}");

    b.shutdown().await?;
    a.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_node_is_informed_and_can_join_again() -> netabase::Result<()> {
    let directories = [(); 2].map(|()| TempDir::new().expect("a temporary directory can be created"));
    let (here, there) = (address(), address());
    let a = Netabase::<Note>::start().data_dir(directories[0].path()).await?;
    assert!(matches!(a.invite(Role::Voter).await, Err(Error::Configuration { option: "listen", .. })));
    a.shutdown().await?;
    let a = found_cluster(directories[0].path(), &here).await?;
    let invite = a.invite(Role::Learner).await?;
    let b = join_cluster(directories[1].path(), &there, &invite).await?;
    b.put_record(note(1)).await?;
    let removed = b.peer_id();
    // The node is down while it is removed, and learns of it when it starts again.
    b.shutdown().await?;
    a.remove_member(removed).await?;
    let b = Netabase::<Note>::start().data_dir(directories[1].path()).listen(&there).without_waiting().await?;
    wait_until(|| async { matches!(b.failure(), Some(Error::Removed)) }).await;
    assert!(matches!(b.put_record(note(2)).await, Err(Error::Removed)));
    let _ = b.shutdown().await;
    assert!(matches!(Netabase::<Note>::start().data_dir(directories[1].path()).await, Err(Error::Removed)));
    assert!(matches!(join_cluster(directories[1].path(), &there, &invite).await, Err(Error::Removed)));
    // It can join again with a new invite.
    let invite = a.invite(Role::Voter).await?;
    let b = join_cluster(directories[1].path(), &there, &invite).await?;
    b.put_record(note(3)).await?;
    assert_eq!(b.get_record::<Note>(1).await?, Some(note(1)));
    b.shutdown().await?;
    a.put_record(note(4)).await.expect_err("one of two is no majority");
    Ok(())
}
