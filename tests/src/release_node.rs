//! A member, a client, a device or a node of a private network, for the test `releases`.
//!
//! `.ci/released-node` also builds this file in a checkout of 0.1.6. So it may only use what that release has, of Netabase and of
//! the test harness. It supports a part of the lines in `words`, and these:
//!
//! | to the process | from the process |
//! | --- | --- |
//! | `write <first id>` | `ack <id>` after it has stored a mark and a line of the board, and with a connection also a note |
//! | `check notes <file of ids>`, `check marks <file of ids>` | `missing <number of ids>` |
//! | `content` | `content <number of notes> <hash of the eventually consistent records>` |
//! | `unsent` | `unsent <number of unsent records of a device>` |
//! | `synced` | `synced ok` or `synced <error>` |
//! | `status` | `status <the status of a node>` |

use std::collections::BTreeSet;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use netabase::{Counter, Netabase, NetabaseSchema, NetworkKey, Record, RecordOf, Result, Role, Schema, Set, Text};
use netabase_tests::{Note, apply_environment, words};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// The pause after each write, which bounds the load.
const PAUSE: Duration = Duration::from_millis(250);
/// How many ids in a row go to one board. A board that grew with each write would slow the writes down.
const IDS_PER_BOARD: u32 = 2;
/// The only scope.
const TEAM: u64 = 7;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Mark {
    #[netabase(key, scope)]
    team: u64,
    #[netabase(key)]
    id: u64,
}

/// Each process adds its first ids to board 0, its next ones to board 1, and so on.
#[derive(Clone, Debug, Default, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Board {
    #[netabase(key, scope)]
    team: u64,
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
enum Private {
    Mark(Mark),
    Board(Board),
}

#[derive(NetabaseSchema)]
enum App {
    Note(Note),
    Mark(Mark),
    Board(Board),
}

/// The handle of this process.
#[derive(Clone)]
enum Handle {
    /// A member or a client without a copy. It writes notes and marks.
    Connected(Netabase<App>),
    /// A device or a client with a copy. It writes only marks, which need no connection.
    WithCopy(Netabase<App>),
    Private(Netabase<Private>),
}

impl Handle {
    /// `told` is a network key and peers, a kind of client and an invite, or the founders.
    async fn start(dir: &Path, listen: &str, told: &[String]) -> Result<Handle> {
        let first = told.first().map_or("", String::as_str);
        if let Ok(key) = first.parse::<NetworkKey>() {
            let start = Netabase::<Private>::start().data_dir(dir).listen(listen).private_network(key);
            return Ok(Handle::Private(start.peers(&told[1..]).await?));
        }

        let connect = || told[1].parse().map(Netabase::<App>::connect);
        match first {
            "client" => Ok(Handle::Connected(connect()?.identity_file(dir.join("identity.key")).await?)),
            "copy" => Ok(Handle::WithCopy(connect()?.data_dir(dir).await?)),
            "device" => {
                let device = connect()?.data_dir(dir).scoped().await?;
                device.subscribe(TEAM).await?;
                Ok(Handle::WithCopy(device))
            }
            _ => {
                let start = apply_environment(Netabase::<App>::start()).data_dir(dir).listen(listen);
                Ok(Handle::Connected(start.founders(told).without_waiting().await?))
            }
        }
    }

    fn in_cluster(&self) -> &Netabase<App> {
        match self {
            Handle::Connected(db) | Handle::WithCopy(db) => db,
            Handle::Private(_) => panic!("the test has sent a line that needs a cluster"),
        }
    }

    async fn put(&self, id: u64) -> Result<()> {
        match self {
            Handle::Connected(db) => {
                db.put_record(Note::of(id)).await?;
                put_mark(db, id).await
            }
            Handle::WithCopy(db) => put_mark(db, id).await,
            Handle::Private(db) => put_mark(db, id).await,
        }
    }

    /// Returns the ids of the `notes` or the `marks` that are stored whole.
    async fn stored_ids(&self, records: &str) -> Result<BTreeSet<u64>> {
        if records == "notes" {
            let notes = self.in_cluster().query(Note::all()).await?;
            return Ok(notes.into_iter().filter(|note| *note == Note::of(note.id)).map(|note| note.id).collect());
        }
        match self {
            Handle::Connected(db) | Handle::WithCopy(db) => marked_ids(db).await,
            Handle::Private(db) => marked_ids(db).await,
        }
    }

    async fn status(&self) -> Result<String> {
        match self {
            Handle::Connected(db) | Handle::WithCopy(db) => Ok(format!("{:?}", db.status().await?)),
            Handle::Private(db) => Ok(format!("{:?}", db.status().await?)),
        }
    }

    async fn shutdown(self) -> Result<()> {
        match self {
            Handle::Connected(db) | Handle::WithCopy(db) => db.shutdown().await,
            Handle::Private(db) => db.shutdown().await,
        }
    }
}

async fn put_mark<S: Schema>(db: &Netabase<S>, id: u64) -> Result<()>
where
    Mark: RecordOf<S>,
    Board: RecordOf<S>,
{
    db.put_record(Mark { team: TEAM, id }).await?;
    // The upper half of an id names its writer.
    let board_id = u64::from(id as u32 / IDS_PER_BOARD);
    match db.insert_record(Board { team: TEAM, id: board_id, ..Board::default() }).await {
        Ok(_) | Err(netabase::Error::AlreadyExists { .. }) => {}
        Err(error) => return Err(error),
    }

    let add = move |board: &mut Board| {
        board.count.add(1);
        board.ids.insert(id);
        // An own line, with a typing error that is corrected by the next write of any process.
        if let Some(at) = board.lines.find('?') {
            board.lines.remove(at..at + 1);
        }
        board.lines.push_str(&format!("[this is the line of the write with the id {id}]?"));
    };
    db.update_record::<Board>((TEAM, board_id), add).await.map(drop)
}

/// Returns the ids that have a mark, and are once in each field of a board.
async fn marked_ids<S: Schema>(db: &Netabase<S>) -> Result<BTreeSet<u64>>
where
    Mark: RecordOf<S>,
    Board: RecordOf<S>,
{
    let mut on_boards = BTreeSet::new();
    for Board { count, ids, lines, .. } in db.query(Board::all()).await? {
        if count.value() == ids.len() as i64 {
            on_boards.extend(ids.iter().copied().filter(|id| lines.matches(&format!(" id {id}]")).count() == 1));
        }
    }

    let marks = db.query(Mark::all()).await?;
    Ok(marks.into_iter().map(|mark| mark.id).filter(|id| on_boards.contains(id)).collect())
}

#[tokio::main]
async fn main() -> ExitCode {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [dir, listen, told @ ..] = &arguments[..] else { return ExitCode::FAILURE };

    match serve(Path::new(dir), listen, told).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            println!("failed {error}");
            ExitCode::FAILURE
        }
    }
}

async fn serve(dir: &Path, listen: &str, told: &[String]) -> Result<()> {
    let handle = Handle::start(dir, listen, told).await?;
    println!("started");

    let mut writer = None;
    // This blocks only the main thread. The writer runs on the threads of the runtime.
    for line in std::io::stdin().lines().map_while(std::result::Result::ok) {
        match words::split(&line) {
            ("write", first) => writer = Some(write(handle.clone(), first.parse().unwrap_or(0))),
            ("pause", _) => {
                if let Some((stop, task)) = writer.take() {
                    drop(stop);
                    let _ = task.await;
                }
                println!("paused");
            }
            ("check", arguments) => println!("missing {}", count_missing(&handle, arguments).await?),
            ("status", _) => println!("status {}", handle.status().await?),
            ("stop", _) => break,
            (question, _) => println!("{question} {}", answer(handle.in_cluster(), question).await?),
        }
    }

    handle.shutdown().await?;
    println!("stopped ok");
    Ok(())
}

async fn answer(db: &Netabase<App>, question: &str) -> Result<String> {
    Ok(match question {
        "hash" => db.state_hash().await?.to_string(),
        "content" => format!("{} {}", db.count(Note::all()).await?, db.content_hash().await?),
        "unsent" => db.scopes::<u64>().await?[0].unsent.to_string(),
        "synced" => db.synced().await.map_or_else(|error| error.to_string(), |()| "ok".to_owned()),
        "invite-client" => db.invite(Role::Client).await.map_or_else(|error| format!("- {error}"), |it| it.to_string()),
        _ => panic!("the test has sent the unknown line `{question}`"),
    })
}

async fn count_missing(handle: &Handle, arguments: &str) -> Result<usize> {
    let (records, file) = words::split(arguments);
    let ids = std::fs::read_to_string(file).expect("the test has written the file");
    let ids = ids.lines().map(|id| id.parse().expect("each line is an id"));

    let stored = handle.stored_ids(records).await?;
    Ok(ids.filter(|id| !stored.contains(id)).count())
}

/// Writes the ids from `first` on, until the sender is dropped.
fn write(handle: Handle, first: u64) -> (oneshot::Sender<()>, JoinHandle<()>) {
    let (stop, mut stopped) = oneshot::channel();
    let task = tokio::spawn(async move {
        for id in first.. {
            if handle.put(id).await.is_ok() {
                println!("ack {id}");
            }
            if tokio::time::timeout(PAUSE, &mut stopped).await.is_ok() {
                return;
            }
        }
    });
    (stop, task)
}
