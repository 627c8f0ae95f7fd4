//! The report of a node about its scheduled backups. It is also a message, so its fields keep their order.

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The state of the [scheduled backups](crate::Start::backups) of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackupStatus {
    /// The file of the last verified backup, which may be from before a restart. `None` if there is none yet.
    pub last: Option<PathBuf>,
    /// The time since that backup began.
    pub age: Option<Duration>,
    /// Why the last attempt has failed, or that a backup is overdue, and what to do. The next success clears it.
    pub failure: Option<String>,
    /// Whether the folder is on the file system of the data directory, so that one dead disk loses both. `false` on Windows.
    pub is_on_data_disk: bool,
}
