//! The editor for a `Text`, and what a removal, a move and a retry do to the edits of others.

mod calls;
mod deleted_text;
mod failovers;
mod removals;
mod retries;

use std::time::Duration;

use netabase::testing::{Cluster, Device, Random, Simulation};
use netabase::{Counter, Netabase, NetabaseSchema, Result, Text, TextEditor};
use serde::{Deserialize, Serialize};

const KEY: (u64, u64) = (1, 1);

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual", merge_fields)]
struct Note {
    #[netabase(key, scope)]
    team: u64,
    #[netabase(key)]
    id: u64,
    title: String,
    folder: String,
    #[netabase(merge)]
    likes: Counter,
    #[netabase(merge)]
    body: Text,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Node,
    Client,
    Copy,
    Device,
}

const KINDS: [Kind; 4] = [Kind::Node, Kind::Client, Kind::Copy, Kind::Device];

fn simulate(test: impl AsyncFn(Random) -> Result<()>) {
    Simulation::seeds(1).time_limit(Duration::from_secs(7_200)).run(test);
}

fn note(body: &str) -> Note {
    Note { team: 1, id: 1, title: "Trip".into(), body: body.into(), ..Note::default() }
}

async fn cluster_with(body: &str) -> Result<Cluster<Note>> {
    let cluster = Cluster::<Note>::start(1).await?;
    cluster.node(0).put_record(note(body)).await?;
    Ok(cluster)
}

/// Returns once the handle has the records of the node.
async fn start(cluster: &Cluster<Note>, kind: Kind, device: &Device) -> Result<Netabase<Note>> {
    let db = match kind {
        Kind::Node => return Ok(cluster.node(0)),
        Kind::Client => return cluster.client().await,
        Kind::Copy => cluster.start_copy(device).await?,
        Kind::Device => cluster.start_device(device, "").await?,
    };
    if kind == Kind::Device {
        db.subscribe(1_u64).await?;
    }
    db.synced().await.map(|()| db)
}

async fn open(db: &Netabase<Note>) -> Result<TextEditor> {
    Ok(db.open_text::<Note>(KEY, |note| &note.body).await?.expect("the note exists"))
}

async fn body(db: &Netabase<Note>) -> Result<Option<String>> {
    Ok(db.get_record::<Note>(KEY).await?.map(|note| note.body.into()))
}

/// Lets the writes so far reach all connected copies.
async fn pause() {
    tokio::time::sleep(Duration::from_secs(15)).await;
}
