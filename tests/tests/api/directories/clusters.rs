//! Clusters of three: stopped, killed, and interrupted in the middle of a change of their files.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use netabase::{Identity, Invite, Netabase, Result, Role};
use netabase_tests::wait_until;

use super::records::Bank;
use super::{ANY_PORT, agree, compare, for_each_release, read_text, start_nodes, stop, use_node, write};

/// Starts all nodes, compares their records, writes through each, and compares them again after a restart.
async fn use_cluster(cluster: PathBuf) -> Result<()> {
    let nodes = start_nodes(&cluster, &["a", "b", "c"]).await?;
    for db in &nodes {
        compare(db, &[]).await?;
        assert_eq!(db.status().await?.damage, [""; 0]);
    }
    for (id, db) in (100..).zip(&nodes) {
        write(db, id).await?;
    }
    agree(&nodes).await;
    let publisher = nodes[0].publisher_id()?;
    stop(nodes).await?;

    let mut nodes = start_nodes(&cluster, &["c", "b", "a"]).await?;
    compare(&nodes[0], &[100, 101, 102]).await?;
    if cluster.join("invite").exists() {
        use_old_client(&cluster, &nodes[0]).await?;
    }
    // A new node applies the log from its first round, and must arrive at the same roster. The last node has
    // the current addresses of all nodes for the invite.
    let invite = invite_from(&nodes[2]).await;
    nodes.push(Netabase::start().data_dir(cluster.join("new")).listen(ANY_PORT).join(invite).await?);
    for db in &nodes {
        compare(db, &[100, 101, 102]).await?;
    }
    agree(&nodes).await;
    assert_eq!(nodes[0].publisher_id()?, publisher);
    stop(nodes).await
}

/// Retries, since a new epoch begins without a leader.
async fn invite_from(db: &Netabase<Bank>) -> Invite {
    let invite = OnceLock::new();
    wait_until(|| async { db.invite(Role::Voter).await.is_ok_and(|issued| invite.set(issued).is_ok()) }).await;
    invite.into_inner().expect("the wait has ended")
}

/// The client is still a member, and its invite can still be read.
async fn use_old_client(cluster: &Path, db: &Netabase<Bank>) -> Result<()> {
    let invite: Invite = read_text(&cluster.join("invite")).parse()?;
    assert_eq!(invite.role(), Role::Client);
    fs::rename(cluster.join("client.key"), cluster.join("identity.key")).expect("the fixture has the client's key");
    let client = Identity::load_or_create(cluster)?.peer_id();
    // This fails for a peer that the roster does not have.
    wait_until(|| async { db.remove_member(client).await.is_ok() }).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_cluster_of_founders_opens() {
    for_each_release("founded", use_cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_cluster_of_founders_opens() {
    for_each_release("founded-killed", use_cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_node_detects_that_its_journal_is_lost() {
    for_each_release("founded-killed", |cluster| async move {
        let had_journal = fs::remove_file(cluster.join("a/log.journal")).is_ok();
        let nodes = start_nodes(&cluster, &["a", "b", "c"]).await?;
        assert_eq!(nodes[0].status().await?.damage.len(), usize::from(had_journal));
        compare(&nodes[0], &[]).await?;
        stop(nodes).await
    })
    .await;
}

/// The recovery reads the log in the format of its release.
#[tokio::test(flavor = "multi_thread")]
async fn a_killed_node_recovers_alone() {
    for_each_release("founded-killed", |cluster| async move {
        let start = Netabase::<Bank>::start().data_dir(cluster.join("a"));
        let refusal = start.clone().recover_alone("unknown").await.expect_err("the id is wrong").to_string();
        let db = start.recover_alone(refusal.split('"').nth(1).expect("the error names the cluster")).await?;
        assert!(db.status().await?.recovery.is_some_and(|recovery| !recovery.without_log));
        compare(&db, &[]).await?;
        db.shutdown().await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_cluster_that_grew_by_invites_opens() {
    for_each_release("grown", use_cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_cluster_that_grew_by_invites_opens() {
    for_each_release("grown-killed", use_cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_installation_of_a_snapshot_is_completed() {
    for_each_release("installing", |cluster| async move {
        assert!(cluster.join("c/install").exists());
        use_cluster(cluster).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_recovery_is_completed() {
    for_each_release("recovering", |cluster| async move {
        assert!(cluster.join("a/install").exists());
        let start = Netabase::<Bank>::start().data_dir(cluster.join("a"));
        let db = start.clone().await?;
        let recovery = db.status().await?.recovery.expect("the node has left its cluster");
        db.shutdown().await?;
        // The option may stay in the start line.
        use_node(start.recover_alone(recovery.left)).await
    })
    .await;
}
