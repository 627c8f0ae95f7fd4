//! The report of a node about its scheduled backups.

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The state of the [scheduled backups](crate::Start::backups) of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackupStatus {
    /// The file or the URL of the last full backup, which may be from before a restart. `None` if there is none yet.
    pub last: Option<PathBuf>,
    /// The time since that backup began.
    pub age: Option<Duration>,
    /// Why the last attempt has failed, or that a backup is overdue, and what to do. The next success clears it. It also reports
    /// a second node that was restored from these backups.
    pub failure: Option<String>,
    /// Whether the folder is on the file system of the data directory, so that one dead disk loses both. `false` on Windows.
    pub is_on_data_disk: bool,
    /// `None` without [`continuous_backup`](crate::Start::continuous_backup).
    pub continuous: Option<ContinuousBackup>,
}

/// What a restore of a [continuous backup](crate::Start::continuous_backup) would have at this moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ContinuousBackup {
    /// The age of the oldest write on this node that it would lack, agreed or eventual. Zero if it would lack none.
    pub lag: Duration,
    /// It would have each agreed write up to this round. It is `None` after a start, until the backup has all writes from before
    /// that. Meanwhile, the lag counts from the start.
    pub round: Option<u64>,
}
