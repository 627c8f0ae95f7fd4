//! The founders and the clients of a cluster after a restore or a lost disk.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, StatusCode};
use futures::future::try_join_all;
use netabase::prelude::*;
use netabase::tools::{self, Fault};
use netabase::{Identity, StallCause};
use netabase_tests::{DEADLINE, Note, free_port, next_change, wait_until};
use tokio::time::Instant;
use tower::ServiceExt as _;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const HOUR: Duration = Duration::from_secs(3_600);

struct Founders {
    root: tempfile::TempDir,
    identities: Vec<Identity>,
    addresses: Vec<String>,
}

impl Founders {
    fn new(count: usize) -> Result<Self> {
        Ok(Founders {
            root: tempfile::tempdir()?,
            identities: (0..count).map(|_| Identity::generate()).collect(),
            addresses: (0..count).map(|_| format!("/ip4/127.0.0.1/tcp/{}", free_port())).collect(),
        })
    }

    fn path(&self, name: impl ToString) -> PathBuf {
        self.root.path().join(name.to_string())
    }

    async fn start(&self, node: usize) -> netabase::Result<Netabase<Note>> {
        let list = self
            .addresses
            .iter()
            .zip(&self.identities)
            .map(|(address, key)| format!("{address}/p2p/{}", key.peer_id()));
        let start = Netabase::start().data_dir(self.path(node)).identity(self.identities[node].clone());
        start.listen(&self.addresses[node]).founders(list).await
    }

    async fn restore(&self, node: usize) -> netabase::Result<()> {
        tools::restore_as(self.path("backup"), self.path(node), self.identities[node].clone()).await
    }
}

async fn is_ready(db: &Netabase<Note>) -> bool {
    let probes: axum::Router = netabase::console::probes(db.inspector().expect("the node runs"));
    let request = Request::get("/readyz").body(Body::empty()).expect("the request is valid");
    probes.oneshot(request).await.is_ok_and(|response| response.status() == StatusCode::OK)
}

/// All three once were ready, and acknowledged writes that the others never got.
#[tokio::test(flavor = "multi_thread")]
async fn a_restore_on_each_founder_takes_no_writes_until_the_advice_is_followed() -> Result {
    let founders = Founders::new(3)?;
    let old = Netabase::<Note>::start().data_dir(founders.path("old")).await?;
    old.put_record(Note::of(0)).await?;
    old.backup(founders.path("backup")).await?;
    try_join_all((0..3).map(|node| founders.restore(node))).await?;

    let mut nodes = try_join_all((0..3).map(|node| founders.start(node))).await?;
    for node in &nodes {
        let is_split =
            |status: netabase::Status| status.stalls.iter().any(|stall| stall.cause == StallCause::OtherCluster);
        wait_until(async || node.status().await.is_ok_and(is_split)).await;
        let refused = node.put_record(Note::of(1)).await;
        assert!(matches!(refused, Err(Error::Configuration { option: "founders", .. })), "{refused:?}");
        assert!(!is_ready(node).await);
    }
    let invite = nodes[0].shared_invite(Role::Admin, HOUR).await?;
    let findings = tools::examine(Some(&invite), None, DEADLINE).await?.findings;
    assert!(findings.iter().any(|finding| finding.fault == Fault::OtherCluster), "{findings:?}");

    for node in [2, 1] {
        nodes.remove(node).shutdown().await?;
        fs::remove_dir_all(founders.path(node))?;
    }
    nodes.extend(try_join_all([1, 2].map(|node| founders.start(node))).await?);
    for node in &nodes {
        wait_until(|| is_ready(node)).await;
    }
    nodes[0].put_record(Note::of(1)).await?;
    assert_eq!(nodes[2].linearizable().count(Note::all()).await?, 2);
    Ok(())
}

/// It once was ready a second earlier, so replacing the next disk stopped the cluster for good.
#[tokio::test(flavor = "multi_thread")]
async fn a_founder_with_a_new_disk_is_ready_only_when_it_votes() -> Result {
    let founders = Founders::new(3)?;
    let mut nodes = try_join_all((0..3).map(|node| founders.start(node))).await?;
    nodes[0].put_record(Note::of(0)).await?;
    for (index, node) in nodes.iter_mut().enumerate() {
        node.clone().shutdown().await?;
        fs::remove_dir_all(founders.path(index))?;
        *node = founders.start(index).await?;

        let began = Instant::now();
        while !is_ready(node).await {
            assert!(began.elapsed() < DEADLINE);
            tokio::task::yield_now().await;
        }
        assert_eq!(node.status().await?.role, Role::Voter);
    }

    let learner = Netabase::<Note>::start().data_dir(founders.path("learner"));
    let learner = learner.join(nodes[0].invite(Role::Learner).await?).await?;
    wait_until(|| is_ready(&learner)).await;
    Ok(())
}

/// Its calls once kept advising a retry, and its watches waited for ever.
#[tokio::test(flavor = "multi_thread")]
async fn a_running_client_learns_that_its_cluster_was_restored() -> Result {
    try_join_all([true, false].map(async |keeps_key| -> Result {
        let mut founders = Founders::new(1)?;
        let node = founders.start(0).await?;
        let client = Netabase::<Note>::connect(node.shared_invite(Role::Client, HOUR).await?).await?;
        let mut changes = client.watch(Note::all()).await?;
        node.backup(founders.path("backup")).await?;
        node.shutdown().await?;

        fs::remove_dir_all(founders.path(0))?;
        if !keeps_key {
            founders.identities[0] = Identity::generate();
        }
        founders.restore(0).await?;
        let node = founders.start(0).await?;

        // On a busy machine, the restore can take long enough to count as an outage.
        let watched = loop {
            match next_change(&mut changes).await {
                Err(netabase::Error::NoQuorum) => {}
                watched => break watched.map(drop),
            }
        };
        for result in
            [watched, client.put_record(Note::of(0)).await.map(drop), client.count(Note::all()).await.map(drop)]
        {
            let message = result.err().ok_or("a call has succeeded")?.to_string();
            assert!(message.contains("restored") && message.contains("new invite"), "{message}");
        }
        Netabase::<Note>::connect(node.invite(Role::Client).await?).await?.put_record(Note::of(0)).await?;
        Ok(())
    }))
    .await
    .map(drop)
}
