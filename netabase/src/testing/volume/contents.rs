//! The files of a node by their names, so that a test can damage them, and the space that they take.

use super::{Disks, Files, Names};
use crate::directory::{JOURNAL, LOG};
use crate::node::{JOURNAL_DAMAGED, LOG_DAMAGED};
use crate::testing::ForgetfulDiskInternal as _;

impl Files {
    /// Returns all files except the small ones.
    pub(super) fn disks(&self) -> Names {
        let mut disks = self.folder.names.clone();
        for (log, database, journal) in [(&self.log, LOG, JOURNAL), (&self.unusable_log, LOG_DAMAGED, JOURNAL_DAMAGED)]
        {
            disks.extend(log.iter().flat_map(|log| [(database, log.clone()), (journal, log.journal())]));
        }
        disks
    }
}

impl Disks {
    pub(crate) fn set_size(&self, bytes: u64) {
        self.files().size = Some(bytes);
    }

    pub(crate) fn bytes_used(&self) -> u64 {
        let files = self.files();
        files.folder.names.values().chain(&files.log).map(|disk| disk.bytes_used()).sum()
    }

    pub(super) fn free_bytes(&self) -> Option<u64> {
        let size = self.files().size?;
        Some(size.saturating_sub(self.bytes_used()))
    }

    pub(crate) fn names(&self) -> Vec<&'static str> {
        let files = self.files();
        files.small.keys().copied().chain(files.disks().into_keys()).collect()
    }

    /// Returns `None` if there is no such file.
    pub(crate) fn contents(&self, name: &str) -> Option<Vec<u8>> {
        let files = self.files();
        files.small.get(name).cloned().or_else(|| Some(files.disks().get(name)?.bytes()))
    }

    /// Replaces an existing file, or removes it with `None`. A disk keeps its faults, so it becomes an empty file instead.
    pub(crate) fn set_contents(&self, name: &str, contents: Option<Vec<u8>>) {
        let mut files = self.files();
        if let Some((name, _)) = files.small.remove_entry(name) {
            files.small.extend(contents.map(|contents| (name, contents)));
        } else if let Some(disk) = files.disks().get(name) {
            disk.set_bytes(&contents.unwrap_or_default());
        }
    }
}
