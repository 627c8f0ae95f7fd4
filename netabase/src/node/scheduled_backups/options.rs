//! The values of the option `backups`.

use std::path::{self, Component, Path, PathBuf};
use std::time::Duration;

use crate::backup_encryption::{BackupEncryption, MUST_CHOOSE};
use crate::error::{Error, Result};

/// The names of the files have whole seconds.
const INTERVAL_MIN: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub(crate) struct BackupOptions {
    pub(crate) folder: PathBuf,
    pub(crate) interval: Duration,
    pub(crate) keep: usize,
}

/// Valid options. The paths are absolute, since the program may change its working directory.
#[derive(Debug)]
pub(crate) struct BackupPlan {
    pub(super) folder: PathBuf,
    pub(super) data_dir: PathBuf,
    pub(super) interval: Duration,
    pub(super) keep: usize,
    pub(super) encryption: BackupEncryption,
}

impl BackupOptions {
    /// Checks the values. Does not access the folder: a network share that is down must not prevent a start.
    pub(crate) fn plan(&self, data_dir: &Path, encryption: Option<BackupEncryption>) -> Result<BackupPlan> {
        let encryption = encryption.ok_or_else(|| invalid(MUST_CHOOSE.to_owned()))?;
        let BackupOptions { interval, keep, .. } = *self;
        if interval < INTERVAL_MIN {
            return Err(invalid(format!("the interval is {interval:?}: set it to a second or more")));
        }
        if keep == 0 {
            return Err(invalid("it would keep no backup: keep at least 1".into()));
        }

        let folder = absolute(&self.folder)?;
        if folder.to_str().is_none() {
            return Err(invalid(format!("`{}` is not valid UTF-8: choose another folder", folder.display())));
        }

        let data_dir = absolute(data_dir)?;
        let stays_inside = |rest: &Path| rest.components().all(|part| part != Component::ParentDir);
        if folder.strip_prefix(&data_dir).is_ok_and(stays_inside) {
            return Err(invalid(format!(
                "`{}` is in the data directory, which a repair replaces: choose a folder outside of it",
                folder.display()
            )));
        }
        Ok(BackupPlan { folder, data_dir, interval, keep, encryption })
    }
}

fn absolute(path: &Path) -> Result<PathBuf> {
    path::absolute(path)
        .map_err(|error| invalid(format!("the path `{}` is invalid ({error}): name a folder", path.display())))
}

fn invalid(reason: String) -> Error {
    Error::Configuration { option: "backups", reason }
}
