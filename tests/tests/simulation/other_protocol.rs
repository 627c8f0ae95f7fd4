//! A node or a device with another protocol number changes nothing, and catches up after its update.

use std::time::Duration;

use netabase::testing::{Cluster, Device, set_protocol_number};
use netabase::{DialFailure, Record as _, Result};
use netabase_tests::boards::{Boards, Card};
use netabase_tests::{record, test_in_simulation};
use tokio::time::sleep;

const TEAM: &str = "team";
const OTHER: Option<u8> = Some(8);
/// Far longer than an exchange of records or an election takes.
const SYNC: Duration = Duration::from_secs(30);

record!(Note(name = "note") { text: String });

test_in_simulation!(a_node_takes_no_part, a_client_learns_the_reason, a_device_keeps_its_unsent_writes);

fn note(id: u64) -> Note {
    Note { id, text: "text".into() }
}

/// Returns the other nodes that the status of this one shows with another protocol.
async fn refused_nodes(cluster: &Cluster<Note>, node: usize) -> Result<Vec<usize>> {
    let mut connections = cluster.node(node).status().await?.connections;
    connections.retain(|connection| connection.errors.iter().any(|error| error.cause == DialFailure::OtherProtocol));
    Ok((0..3).filter(|other| connections.iter().any(|refused| refused.peer_id == cluster.peer_id(*other))).collect())
}

async fn a_node_takes_no_part() -> Result<()> {
    let mut cluster = Cluster::<Note>::start(3).await?;
    cluster.converged().await?;
    cluster.stop(2).await?;
    set_protocol_number(OTHER);
    cluster.restart(2).await?;
    set_protocol_number(None);

    cluster.node(0).put_record(note(1)).await?;
    assert!(cluster.node(2).put_record(note(2)).await.is_err());
    sleep(SYNC).await;
    assert_eq!(cluster.node(0).query(Note::all()).await?, [note(1)]);
    assert_eq!(cluster.node(2).stale().query(Note::all()).await?, []);
    assert_eq!(refused_nodes(&cluster, 0).await?, [2]);
    assert_eq!(refused_nodes(&cluster, 2).await?, [0, 1]);

    cluster.stop(2).await?;
    cluster.restart(2).await?;
    cluster.converged().await?;
    assert_eq!(cluster.node(2).query(Note::all()).await?, [note(1)]);
    assert!(refused_nodes(&cluster, 0).await?.is_empty());
    cluster.shutdown().await
}

async fn a_client_learns_the_reason() -> Result<()> {
    let cluster = Cluster::<Note>::start(1).await?;
    set_protocol_number(OTHER);

    let error = cluster.client().await.expect_err("the node has another protocol number");
    assert!(error.to_string().contains("build both programs with the same release"), "{error}");
    cluster.shutdown().await
}

async fn a_device_keeps_its_unsent_writes() -> Result<()> {
    let cluster = Cluster::<Boards>::start(1).await?;
    let device = Device::default();
    let db = cluster.start_device(&device, "user ada").await?;
    db.subscribe(TEAM).await?;
    sleep(SYNC).await;
    db.shutdown().await?;

    set_protocol_number(OTHER);
    let db = cluster.start_device(&device, "user ada").await?;
    db.put_record(Card::of(TEAM, 1)).await?;
    sleep(SYNC).await;
    assert_eq!(cluster.node(0).count(Card::all()).await?, 0);
    let error = db.synced().await.expect_err("the node has another protocol number");
    assert!(error.to_string().contains("build both programs with the same release"), "{error}");
    db.shutdown().await?;

    set_protocol_number(None);
    let _updated = cluster.start_device(&device, "user ada").await?;
    sleep(SYNC).await;
    assert_eq!(cluster.node(0).count(Card::all()).await?, 1);
    cluster.shutdown().await
}
