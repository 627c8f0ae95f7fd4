//! Reads the files of the records from the disk again, so that the check of the rows sees what the next start would see.
//!
//! Dropping a whole file from the page cache would slow reads down until it is cached again. So each step replaces a small part.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{Advice, fadvise};

use super::{FIRST_PASS_DELAY, PAUSE_FACTOR, PAUSE_MAX};
use crate::directory::{EVENTUAL, REDB};
use crate::tasks::{self, time, time::Instant};

/// Linux drops only whole folios, which have up to 2 MiB.
const STEP_BYTES: u64 = 2 << 20;
const PAUSE_MIN: Duration = Duration::from_millis(500);

/// Reloads the files of the records in a data directory again and again.
pub(super) async fn reload_files(directory: PathBuf, interval: Duration) {
    time::sleep(FIRST_PASS_DELAY.min(interval)).await;
    loop {
        let directory = directory.clone();
        let Ok(files) = tasks::spawn_blocking(move || record_files(&directory)).await else { return };
        for file in files {
            reload_file(&file).await;
        }
        time::sleep(interval.max(PAUSE_MIN)).await;
    }
}

async fn reload_file(path: &Path) {
    for step in 0.. {
        let began = Instant::now();
        let path = path.to_owned();
        let is_last = tasks::spawn_blocking(move || reload_part(&path, step * STEP_BYTES)).await;
        time::sleep((began.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        // An engine may have removed the file.
        if !matches!(is_last, Ok(Ok(false))) {
            return;
        }
    }
}

/// Returns whether the file ends in this part.
fn reload_part(path: &Path, offset: u64) -> io::Result<bool> {
    let mut file = File::open(path)?;
    fadvise(&file, offset, NonZeroU64::new(STEP_BYTES), Advice::DontNeed)?;
    file.seek(SeekFrom::Start(offset))?;
    // A bad sector stays out of the cache. If it has rows, their check reports it.
    let _ = io::copy(&mut (&file).take(STEP_BYTES), &mut io::sink());
    Ok(offset + STEP_BYTES >= file.metadata()?.len())
}

fn record_files(directory: &Path) -> Vec<PathBuf> {
    let entries = |directory: &Path| fs::read_dir(directory).into_iter().flatten().flatten();
    let has_records = |name: &str| {
        [REDB, EVENTUAL].contains(&name) || name.starts_with("store.sled") || name.starts_with("store.fjall")
    };
    let mut pending: Vec<_> =
        entries(directory).filter(|entry| entry.file_name().to_str().is_some_and(has_records)).collect();

    let mut files = Vec::new();
    while let Some(entry) = pending.pop() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            pending.extend(entries(&entry.path()));
        } else {
            files.push(entry.path());
        }
    }
    files
}
