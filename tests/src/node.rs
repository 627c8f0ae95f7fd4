//! A node process for tests. It executes the commands on its standard input (see `words`), and exits when the input
//! ends.

#[cfg(feature = "second-tier")]
mod private;

use std::io::{BufRead, Write};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use netabase::{Event, Invite, Netabase, Role, Status};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tracing_subscriber::EnvFilter;

use crate::{Note, NoteV2, StoredNote, VERSION, apply_environment, wait_until, words};

/// The maximum number of queued commands.
const LINES_MAX: usize = 64;
/// The number of parallel writers that fill a store.
const FILLERS: usize = 32;

/// Runs the node that the arguments of this process describe.
#[tokio::main]
pub async fn run_node() -> ExitCode {
    // The log goes to the file `complaints` in the node's directory. `RUST_LOG` sets its level.
    let _ = tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::from_default_env())
        .with_writer(std::io::stderr)
        .try_init();
    #[cfg(feature = "second-tier")]
    if let Some(key) = std::env::args().nth(3).and_then(|argument| argument.parse().ok()) {
        return private::run(key).await;
    }
    match std::env::var(VERSION).as_deref() {
        Ok("2") => node::<NoteV2>().await,
        _ => node::<Note>().await,
    }
}

/// Runs a node of a cluster whose program has the record type `N`.
async fn node<N: StoredNote>() -> ExitCode {
    let mut arguments = std::env::args().skip(1);
    let (Some(dir), Some(listen)) = (arguments.next(), arguments.next()) else { return ExitCode::FAILURE };
    let start = apply_environment(Netabase::<N>::start()).data_dir(dir).listen(listen).without_waiting();
    let mut arguments = arguments.peekable();
    let start = match arguments.peek().map(|first| first.parse::<Invite>()) {
        None => start,
        Some(Ok(invite)) => start.join(invite),
        Some(Err(_)) => start.founders(arguments),
    };
    let db = match start.await {
        Ok(db) => db,
        Err(error) => {
            print_line(&format!("failed {error}"));
            return ExitCode::FAILURE;
        }
    };
    print_line("started");
    let changes = count_changes(&db);
    let mut lines = lines();
    let mut writing = Writing::default();
    while let Some(line) = lines.recv().await {
        let (word, rest) = words::split(&line);
        match word {
            "write" => writing.start(&db, rest),
            "pause" => {
                writing.stop().await;
                print_line("paused");
            }
            "hash" => match db.state_hash().await {
                Ok(hash) => print_line(&format!("hash {hash}")),
                Err(error) => print_line(&format!("hash {error}")),
            },
            "flushed" => {
                let applied = db.status().await.map_or(u64::MAX, |status| status.applied_round);
                wait_until(async || db.status().await.is_ok_and(|status| status.durable_round >= applied)).await;
                print_line("flushed ok");
            }
            "leader" => {
                let leader = db.status().await.ok().and_then(|status| status.leader);
                print_line(&format!("leader {}", leader.map_or_else(|| "-".to_owned(), |peer| peer.to_string())));
            }
            "changes" => print_line(&format!("changes {}", changes.swap(0, Ordering::Relaxed))),
            #[cfg(feature = "second-tier")]
            "dht" => {
                let addresses = db.status().await.map(|status| status.dht_addresses).unwrap_or_default();
                print_line(&format!("dht {}", addresses.first().map_or_else(|| "-".to_owned(), ToString::to_string)));
            }
            "members" => {
                let status = db.status().await.ok().filter(|status| status.failure.is_none());
                let members: Vec<String> =
                    status.iter().flat_map(Status::voters).map(|member| member.peer_id.to_string()).collect();
                print_line(&format!("members {}", members.join(" ")));
            }
            "invite" => match db.invite(Role::Voter).await {
                Ok(invite) => print_line(&format!("invite {invite}")),
                Err(error) => print_line(&format!("invite - {error}")),
            },
            "invite-client" => match db.invite(Role::Client).await {
                Ok(invite) => print_line(&format!("invite-client {invite}")),
                Err(error) => print_line(&format!("invite-client - {error}")),
            },
            "refused" => match db.status().await {
                Ok(status) => print_line(&format!("refused {:?}", status.refused)),
                Err(error) => print_line(&format!("refused - {error}")),
            },
            "remove" => match rest.parse() {
                Ok(peer) => match db.remove_member(peer).await {
                    Ok(()) => print_line("remove ok"),
                    Err(error) => print_line(&format!("remove {error}")),
                },
                Err(error) => print_line(&format!("remove {error}")),
            },
            "fill" => match fill_store(&db, rest).await {
                Ok(()) => print_line("fill ok"),
                Err(error) => print_line(&format!("fill {error}")),
            },
            "applied" => {
                let applied = db.status().await.map(|status| status.applied_round).unwrap_or_default();
                print_line(&format!("applied {applied}"));
            }
            "current" => match db.caught_up().await {
                Ok(()) => print_line("current ok"),
                Err(error) => print_line(&format!("current {error}")),
            },
            "check" => match missing(&db, rest).await {
                Ok(missing) => print_line(&format!("missing {missing}")),
                Err(error) => print_line(&format!("missing - {error}")),
            },
            "stop" => {
                match db.shutdown().await {
                    Ok(()) => print_line("stopped ok"),
                    Err(error) => print_line(&format!("stopped {error}")),
                }
                return ExitCode::SUCCESS;
            }
            "records" => match db.status().await {
                Ok(status) => print_line(&format!("records {:?}", status.records)),
                Err(error) => print_line(&format!("records - {error}")),
            },
            "counted" => match N::counted(&db, rest.parse().unwrap_or(0)).await {
                Ok(count) => print_line(&format!("counted {count}")),
                Err(error) => print_line(&format!("counted - {error}")),
            },
            "put" => {
                let id = rest.parse().unwrap_or(0);
                match db.put_record(N::from(Note::of(id))).await {
                    Ok(_) => print_line("put ok"),
                    Err(error) => print_line(&format!("put {error}")),
                }
            }
            _ => {}
        }
    }
    ExitCode::SUCCESS
}

/// Counts the changes of the leader, including times without one.
fn count_changes<N: StoredNote>(db: &Netabase<N>) -> Arc<AtomicU64> {
    let changes = Arc::new(AtomicU64::new(0));
    let (mut events, counted) = (db.events(), Arc::clone(&changes));
    tokio::spawn(async move {
        while let Some(event) = events.next().await {
            if let Event::LeaderChanged { .. } | Event::Missed { .. } = event {
                counted.fetch_add(1, Ordering::Relaxed);
            }
        }
    });
    changes
}

#[derive(Default)]
struct Writing {
    callers: JoinSet<()>,
    stop: Arc<AtomicBool>,
}

impl Writing {
    fn start<N: StoredNote>(&mut self, db: &Netabase<N>, words: &str) {
        let (first, callers) = words::split(words);
        let first: u64 = first.parse().unwrap_or(0);
        let callers: u64 = callers.parse().unwrap_or(1);
        self.stop = Arc::default();
        for caller in 0..callers {
            let (db, stop) = (db.clone(), Arc::clone(&self.stop));
            self.callers.spawn(async move {
                let mut id = first + caller;
                while !stop.load(Ordering::Relaxed) {
                    if db.put_record(N::from(Note::of(id))).await.is_ok() {
                        print_line(&format!("ack {id}"));
                    }
                    id += callers;
                }
            });
        }
    }

    async fn stop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        while self.callers.join_next().await.is_some() {}
    }
}

/// Writes many notes of this size, with [`FILLERS`] parallel writers.
async fn fill_store<N: StoredNote>(db: &Netabase<N>, words: &str) -> netabase::Result<()> {
    let mut words = words.split_whitespace().map(|word| word.parse::<u64>().unwrap_or(0));
    let mut word = || words.next().unwrap_or(0);
    let (first, count, bytes) = (word(), word(), word() as usize);
    let mut callers = JoinSet::new();
    for caller in 0..FILLERS {
        let db = db.clone();
        callers.spawn(async move {
            for id in (first..first + count).skip(caller).step_by(FILLERS) {
                db.put_record(N::from(Note::sized(id, bytes))).await?;
            }
            Ok(())
        });
    }
    callers.join_all().await.into_iter().collect()
}

/// Reads the records with the ids in `file`, and returns how many of them are missing or wrong, or why it cannot read.
async fn missing<N: StoredNote>(db: &Netabase<N>, file: &str) -> netabase::Result<usize> {
    let ids = std::fs::read_to_string(file).unwrap_or_default();
    let mut missing = 0;
    for id in ids.lines().filter_map(|id| id.parse::<u64>().ok()) {
        if db.get_record::<N>(id).await? != Some(N::from(Note::of(id))) {
            missing += 1;
        }
    }
    Ok(missing)
}

fn print_line(line: &str) {
    let mut out = std::io::stdout().lock();
    // Writing fails when the test has ended. The process ends soon, too.
    let _ = writeln!(out, "{line}").and_then(|()| out.flush());
}

fn lines() -> mpsc::Receiver<String> {
    let (sender, receiver) = mpsc::channel(LINES_MAX);
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines().map_while(Result::ok) {
            if sender.blocking_send(line).is_err() {
                return;
            }
        }
    });
    receiver
}
