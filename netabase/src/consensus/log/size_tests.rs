//! The size of the log file, compared to the limit for its rows.

use std::os::unix::fs::MetadataExt;

use tempfile::TempDir;

use super::*;
use crate::consensus::fixture::{OWNER, entry_of};
use crate::sealing::Encryption;
use crate::storage::{file_backend, open_database};
use crate::testing::ForgetfulDisk;

const BOUND: u64 = 4 << 20;

/// Rounds are written and pruned in order, so pages are full, and whole pages become free. An entry that is longer than
/// a page takes a power of two of pages, so at most twice its length.
#[tokio::test]
async fn the_file_of_a_pruned_log_stays_small() {
    for entry_bytes in [200, 20_000] {
        let directory = TempDir::new().expect("a directory");
        let path = directory.path().join("log.redb");
        let file = std::fs::OpenOptions::new().read(true).write(true).create_new(true).open(&path).expect("a new file");
        let database = open_database(file_backend(file).unwrap(), &Encryption::OFF).unwrap();
        let journal =
            crate::storage::journal::JournalFile::open(Arc::new(ForgetfulDisk::new()), &Encryption::OFF).unwrap();
        let log = Log::open_or_create(LogFiles { database, journal }, OWNER).unwrap();
        let rounds = 3 * BOUND / entry_bytes;
        let (mut pruned, mut most) = (0, 0);
        for round in 1..=rounds {
            let entry = entry_of(round, vec![0; usize::try_from(entry_bytes).unwrap()].into());
            let accepted = log.accept(round, 1, entry.clone());
            log.chosen(round, entry).unwrap();
            if round % 64 == 0 {
                accepted.await.unwrap();
                let through = log.prune_step(log.round_to_prune(BOUND));
                if through > pruned {
                    log.prune(through).unwrap();
                    pruned = through;
                }
                most = most.max(std::fs::metadata(&path).unwrap().blocks() * 512);
            }
        }
        println!("entries of {entry_bytes} bytes: {}% of the bound at most", most * 100 / BOUND);
        assert!(most < 3 * BOUND, "{most} of {BOUND}");
    }
}
