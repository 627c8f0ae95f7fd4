//! A member, a client with a copy, or a device of a private network, for the test `releases`.
//!
//! `.ci/released-node` also builds this file in checkouts of the releases. So it may only use what ad177f5b has, of
//! Netabase and of the test harness. It supports a part of the lines in `words`, and `level`.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use netabase::{Counter, Invite, Netabase, NetabaseSchema, NetworkKey, Result, Role, Schema, Set, Text};
use netabase_tests::{Note, apply_environment, words};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// The pause after each write, which bounds the load.
const PAUSE: Duration = Duration::from_millis(10);
/// How often a long `check` prints `progress`, which makes the test wait longer.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Mark {
    #[netabase(key)]
    id: u64,
}

/// All devices add their ids to the same one.
#[derive(Clone, Debug, Default, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Board {
    #[netabase(key)]
    id: u64,
    #[netabase(merge)]
    count: Counter,
    #[netabase(merge)]
    ids: Set<u64>,
    #[netabase(merge)]
    lines: Text,
}

#[derive(NetabaseSchema)]
enum Device {
    Mark(Mark),
    Board(Board),
}

#[derive(NetabaseSchema)]
enum BothKinds {
    Note(Note),
    Mark(Mark),
}

/// A schema that stores one record of each of its types per id.
trait Records: Schema {
    fn put(db: &Netabase<Self>, id: u64) -> impl Future<Output = Result<()>> + Send;
    async fn has(db: &Netabase<Self>, id: u64) -> Result<bool>;
}

impl Records for Device {
    async fn put(db: &Netabase<Self>, id: u64) -> Result<()> {
        db.put_record(Mark { id }).await?;
        db.put_record(Board::default()).await?;
        let add = move |board: &mut Board| {
            board.count.add(1);
            board.ids.insert(id);
            // An own line, with a typing error that is corrected by the next write of any device.
            if let Some(at) = board.lines.find('?') {
                board.lines.remove(at..at + 1);
            }
            board.lines.push_str(&format!("[this is the line of the write with the id {id}]?"));
        };
        db.update_record::<Board>(0, add).await.map(drop)
    }

    async fn has(db: &Netabase<Self>, id: u64) -> Result<bool> {
        let Board { count, ids, lines, .. } = db.get_record::<Board>(0).await?.unwrap_or_default();
        let is_merged = ids.contains(&id) && count.value() == ids.len() as i64;
        Ok(is_merged && lines.matches(&format!(" id {id}]")).count() == 1 && db.get_record::<Mark>(id).await?.is_some())
    }
}

impl Records for BothKinds {
    async fn put(db: &Netabase<Self>, id: u64) -> Result<()> {
        db.put_record(Note::of(id)).await?;
        db.put_record(Mark { id }).await.map(drop)
    }

    async fn has(db: &Netabase<Self>, id: u64) -> Result<bool> {
        Ok(db.get_record::<Note>(id).await? == Some(Note::of(id)) && db.get_record::<Mark>(id).await?.is_some())
    }
}

#[tokio::main]
async fn main() -> ExitCode {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [dir, listen, told @ ..] = &arguments[..] else { return ExitCode::FAILURE };
    match run(dir, listen, told).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            println!("failed {error}");
            ExitCode::FAILURE
        }
    }
}

/// `told` is a network key and peers, `client` and an invite, an invite, or the founders.
async fn run(dir: &str, listen: &str, told: &[String]) -> Result<()> {
    let first = told.first().map_or("", String::as_str);
    let member = apply_environment(Netabase::<BothKinds>::start()).data_dir(dir).listen(listen).without_waiting();
    if let Ok(key) = first.parse::<NetworkKey>() {
        let device = Netabase::<Device>::start().data_dir(dir).listen(listen).private_network(key);
        serve(device.peers(&told[1..]).await?).await
    } else if let ("client", Some(invite)) = (first, told.get(1)) {
        serve(Netabase::<BothKinds>::connect(invite.parse()?).data_dir(dir).await?).await
    } else if let Ok(invite) = first.parse::<Invite>() {
        serve(member.join(invite).await?).await
    } else {
        serve(member.founders(told).await?).await
    }
}

async fn serve<S: Records>(db: Netabase<S>) -> Result<()> {
    println!("started");
    let mut writer = None;
    // This blocks only the main thread. The writer runs on the threads of the runtime.
    for line in std::io::stdin().lines().map_while(std::result::Result::ok) {
        match words::split(&line) {
            ("write", first) => writer = Some(write(db.clone(), first.parse().unwrap_or(0))),
            ("pause", _) => {
                if let Some((stop, task)) = writer.take() {
                    drop(stop);
                    let _ = task.await;
                }
                println!("paused");
            }
            ("check", file) => {
                let mut missing = 0;
                let mut reported_at = Instant::now();
                for id in std::fs::read_to_string(file).unwrap_or_default().lines().filter_map(|id| id.parse().ok()) {
                    missing += usize::from(!S::has(&db, id).await?);
                    if reported_at.elapsed() >= PROGRESS_INTERVAL {
                        println!("progress {id}");
                        reported_at = Instant::now();
                    }
                }
                println!("missing {missing}");
            }
            ("hash", _) => println!("hash {}", db.state_hash().await?),
            ("level", _) => println!("level {}", levels(&format!("{:?}", db.status().await?))),
            ("invite", _) => println!("invite {}", db.invite(Role::Voter).await?),
            ("invite-client", _) => println!("invite-client {}", db.invite(Role::Client).await?),
            ("stop", _) => {
                db.shutdown().await?;
                println!("stopped ok");
                break;
            }
            _ => {}
        }
    }
    Ok(())
}

/// Writes the ids from `first` on, until the sender is dropped.
fn write<S: Records>(db: Netabase<S>, first: u64) -> (oneshot::Sender<()>, JoinHandle<()>) {
    let (stop, mut stopped) = oneshot::channel();
    let task = tokio::spawn(async move {
        for id in first.. {
            if S::put(&db, id).await.is_ok() {
                println!("ack {id}");
            }
            if tokio::time::timeout(PAUSE, &mut stopped).await.is_ok() {
                return;
            }
        }
    });
    (stop, task)
}

/// Returns all protocol levels in a printed status, such as `Some(2) Some(1) 1`. ad177f5b has no such fields.
fn levels(status: &str) -> String {
    let values = status.split("protocol_level: ").skip(1).filter_map(|rest| rest.split([',', ' ']).next());
    values.collect::<Vec<_>>().join(" ")
}
