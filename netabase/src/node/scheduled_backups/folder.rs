//! The files of one series of backups in a folder.
//!
//! ```text
//! netabase-5c1f0e7a9b3d2c48-000017-2026-03-01T02-00-00Z.backup
//!          series           number time in UTC
//! ```
//!
//! Invariants:
//! - Only a regular file with exactly such a name of this series is deleted, or one with `.unfinished` after it.
//! - The number orders the backups. The time does not, since a clock can jump.

use std::fs;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::options::BackupPlan;
use crate::backup_encryption::AGE_MAGIC;
use crate::error::{Error, ErrorInternal as _, Result};
use crate::system::access::create_private_directories;
use crate::system::file_id;

pub(super) const UNFINISHED: &str = ".unfinished";
/// The end of the year 9999, after which a time has no name.
const TIME_MAX: Duration = Duration::from_secs(253_402_300_799);

#[derive(Debug)]
pub(super) struct Folder {
    pub(super) plan: BackupPlan,
    prefix: String,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    number: u64,
    pub(super) time: SystemTime,
    pub(super) path: PathBuf,
}

impl Folder {
    pub(super) fn new(plan: BackupPlan, series: &str) -> Self {
        Folder { plan, prefix: format!("netabase-{series}-") }
    }

    /// Creates the folder if it is missing, and returns the newest backup.
    pub(super) fn open(&self) -> Result<Option<Entry>> {
        create_private_directories(&self.plan.folder).map_err(|error| self.unusable(error))?;
        Ok(self.list("")?.pop())
    }

    /// Returns the backups from before the series got recipients.
    pub(super) fn plain_leftovers(&self) -> Result<Vec<Entry>> {
        if self.plan.encryption.0.is_none() {
            return Ok(Vec::new());
        }
        let mut entries = self.list("")?;
        entries.retain(|entry| {
            let mut start = [0; AGE_MAGIC.len()];
            fs::File::open(&entry.path).and_then(|mut file| file.read_exact(&mut start)).is_ok() && start != AGE_MAGIC
        });
        Ok(entries)
    }

    pub(super) fn is_on_data_disk(&self) -> bool {
        let device = |path| Some(file_id(path).ok()??.0);
        device(&self.plan.folder).is_some_and(|folder| device(&self.plan.data_dir) == Some(folder))
    }

    pub(super) fn entry_after(&self, last: Option<&Entry>, time: SystemTime) -> Entry {
        self.entry(last.map_or(1, |last| last.number.saturating_add(1)), time)
    }

    /// Deletes the partial files that a killed process has left.
    pub(super) fn delete_unfinished(&self) -> Result<()> {
        self.list(UNFINISHED)?.iter().try_for_each(|entry| delete(&entry.path))
    }

    pub(super) fn delete_oldest(&self) -> Result<()> {
        let mut result = Ok(());
        // One file that cannot be deleted must not keep the others.
        for entry in self.list("")?.iter().rev().skip(self.plan.keep) {
            result = result.and(delete(&entry.path));
        }
        result
    }

    /// Returns the files of this series that have this suffix after their name, the oldest one first.
    fn list(&self, suffix: &str) -> Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for file in fs::read_dir(&self.plan.folder).map_err(|error| self.unusable(error))? {
            let file = file.map_err(|error| self.unusable(error))?;
            let name = file.file_name();
            if let Some(entry) = name.to_str().and_then(|name| self.parse(name.strip_suffix(suffix)?))
                && file.file_type().is_ok_and(|kind| kind.is_file())
            {
                entries.push(Entry { path: file.path(), ..entry });
            }
        }
        entries.sort_unstable();
        Ok(entries)
    }

    fn entry(&self, number: u64, time: SystemTime) -> Entry {
        let named_time = humantime::format_rfc3339_seconds(time.clamp(UNIX_EPOCH, UNIX_EPOCH + TIME_MAX));
        // Windows allows no colon in a name.
        let name = format!("{}{number:06}-{named_time}.backup", self.prefix).replace(':', "-");
        Entry { number, time, path: self.plan.folder.join(name) }
    }

    fn parse(&self, name: &str) -> Option<Entry> {
        let (number, time) = name.strip_prefix(&self.prefix)?.strip_suffix(".backup")?.split_once('-')?;
        let (day, time_of_day) = time.split_once('T')?;
        let time = humantime::parse_rfc3339(&format!("{day}T{}", time_of_day.replace('-', ":"))).ok()?;

        // The parsers also accept other spellings.
        let entry = self.entry(number.parse().ok()?, time);
        entry.path.ends_with(name).then_some(entry)
    }

    fn unusable(&self, error: io::Error) -> Error {
        let folder = self.plan.folder.display();
        let remedy = "check that its disk is mounted, and that this user may read and write it";
        Error::storage(format!("the folder `{folder}` cannot be used: {remedy}"), error)
    }
}

fn delete(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            let reason = format!("the old backup `{}` cannot be deleted: check the permissions", path.display());
            Err(Error::storage(reason, error))
        }
        _ => Ok(()),
    }
}
