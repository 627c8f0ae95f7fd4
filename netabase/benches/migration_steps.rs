//! Compares migration steps with loading the same records, in a `Store` and on a single node: their time, and their peak memory.
//!
//! Records have about 100 bytes and one index. They are loaded in the order of their keys, 10,000 in each call. Then one release
//! fills a new field of each record, and the next one moves that field to another type. Each phase has its own process, and lasts
//! from the start to the shutdown. In a `Store`, that includes the erasure of the moved field. Memory is measured only on Linux.
//!
//! Run it with `cargo bench -p netabase --bench migration_steps -- [RECORDS]`.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use netabase::prelude::*;
use netabase::store::Store;
use netabase::{Migrations, Query, RecordOf, Schema};
use serde::{Deserialize, Serialize};

const BATCH_RECORDS: u64 = 10_000;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "note")]
struct NoteV1 {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    folder: u64,
    text: String,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "note")]
struct NoteV2 {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    folder: u64,
    text: String,
    #[netabase(since = 2)]
    title: String,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Note {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    folder: u64,
    text: String,
    #[netabase(since = 2, retired = 3, moved_by = "move")]
    #[serde(skip)]
    title: String,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Heading {
    #[netabase(key)]
    note: u64,
    title: String,
}

#[derive(NetabaseSchema)]
enum App {
    Note(Note),
    Heading(Heading),
}

fn backfill() -> Migrations<NoteV2> {
    Migrations::new()
        .for_each("backfill", |tx, note: NoteV2| tx.put_record(NoteV2 { title: note.text[..8].to_owned(), ..note }))
}

fn move_field() -> Migrations<App> {
    Migrations::new().for_each("move", |tx, note: Note| {
        assert_eq!(note.title, note.text[..8]);
        tx.put_record(Heading { note: note.id, title: note.title })
    })
}

/// The work of one child process.
struct Phase<'p> {
    is_store: bool,
    path: &'p Path,
    records: u64,
}

impl Phase<'_> {
    async fn run(&self, name: &str) -> Outcome {
        match name {
            "load" => self.load().await,
            "backfill" => self.migrate(backfill(), NoteV2::all()).await,
            _ => self.migrate(move_field(), Heading::all()).await,
        }
    }

    async fn load(&self) -> Outcome {
        let note = |id: u64| NoteV1 { id, folder: id / 100, text: format!("{id:09} ").repeat(9) };
        let firsts = (0..self.records).step_by(BATCH_RECORDS as usize);
        let batches = firsts.map(|first| (first..self.records.min(first + BATCH_RECORDS)).map(note));

        if self.is_store {
            let store = Store::<NoteV1>::open(self.path, StoreKind::Redb)?;
            for batch in batches {
                store.put_records(batch)?;
            }
        } else {
            let db = Netabase::<NoteV1>::start().data_dir(self.path).await?;
            for batch in batches {
                db.put_records(batch).await?;
            }
            db.shutdown().await?;
        }
        Ok(())
    }

    async fn migrate<S: Schema, R: RecordOf<S>>(&self, steps: Migrations<S>, written: Query<R>) -> Outcome {
        if self.is_store {
            let store = Store::open_with_migrations(self.path, StoreKind::Redb, steps)?;
            assert_eq!(store.count(written)?, self.records);
        } else {
            let db = Netabase::<S>::start().data_dir(self.path).migrations(steps).await?;
            assert_eq!(db.count(written).await?, self.records);
            db.shutdown().await?;
        }
        Ok(())
    }
}

#[derive(Clone, Copy)]
struct Usage {
    seconds: f64,
    peak_mib: f64,
}

fn peak_mib() -> Option<f64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let kib = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB"))?;
    Some(kib.trim().parse::<f64>().ok()? / 1024.0)
}

fn measure(place: &str, phase: &str, records: u64, path: &Path) -> Outcome<Usage> {
    let mut child = Command::new(std::env::current_exe()?);
    child.args(["--child", place, phase, &records.to_string()]).arg(path).stderr(Stdio::inherit());

    let start = Instant::now();
    let output = child.output()?;
    let seconds = start.elapsed().as_secs_f64();
    assert!(output.status.success(), "the phase `{phase}` has failed");
    Ok(Usage { seconds, peak_mib: String::from_utf8(output.stdout)?.trim().parse()? })
}

#[tokio::main]
async fn main() -> Outcome {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if let [flag, place, phase, records, path] = &arguments[..]
        && flag == "--child"
    {
        Phase { is_store: place == "store", path: Path::new(path), records: records.parse()? }.run(phase).await?;
        println!("{}", peak_mib().unwrap_or(f64::NAN));
        return Ok(());
    }

    let records = arguments.iter().find_map(|argument| argument.parse().ok()).unwrap_or(1_000_000);
    println!("{records} records\nplace  phase     seconds  of load  peak MiB  of load");
    for place in ["store", "node"] {
        let directory = tempfile::tempdir()?;
        let mut load = None;
        for phase in ["load", "backfill", "move"] {
            let usage = measure(place, phase, records, &directory.path().join("data"))?;
            let load = load.get_or_insert(usage);

            let Usage { seconds, peak_mib } = usage;
            let time_ratio = seconds / load.seconds;
            let memory_ratio = peak_mib / load.peak_mib;
            println!("{place:<6} {phase:<8} {seconds:>8.2} {time_ratio:>8.2} {peak_mib:>9.0} {memory_ratio:>8.2}");
        }
    }
    Ok(())
}
