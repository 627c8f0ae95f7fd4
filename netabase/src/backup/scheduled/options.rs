//! The values of the option `backups`, and of those that depend on it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::continuous::Collectors;
use crate::backup::Restored;
use crate::backup::encryption::{BackupEncryption, BackupIdentity, MUST_CHOOSE};
use crate::backup::place::{BackupPlace, HeldClaim, Origin, Place, invalid};
use crate::error::{Error, Result};
use crate::storage::RowObserver;

/// The names of the files have whole seconds.
const INTERVAL_MIN: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default)]
pub(crate) struct BackupOptions {
    pub(crate) timetable: Option<Timetable>,
    pub(crate) is_continuous: bool,
    pub(crate) restores_itself: bool,
    pub(crate) identity: Option<BackupIdentity>,
}

#[derive(Clone, Debug)]
pub(crate) struct Timetable {
    pub(crate) place: BackupPlace,
    pub(crate) interval: Duration,
    pub(crate) keep: usize,
}

/// Valid options.
#[derive(Debug)]
pub(crate) struct BackupPlan {
    pub(crate) place: Place,
    data_dir: Option<PathBuf>,
    pub(super) interval: Duration,
    pub(super) keep: usize,
    pub(crate) encryption: BackupEncryption,
    pub(crate) restores_itself: bool,
    /// What this start has restored.
    pub(crate) restored: Option<Restored>,
    /// That of a node that restores itself.
    pub(crate) claim: Option<HeldClaim>,
    /// `None` unless the backup is continuous.
    pub(super) collectors: Option<Arc<Collectors>>,
    pub(crate) delay: Duration,
}

/// What the stores of a node report their rounds to.
#[derive(Clone, Debug, Default)]
pub(crate) struct RowObservers {
    pub(crate) replicated: Option<Arc<dyn RowObserver>>,
    pub(crate) eventual: Option<Arc<dyn RowObserver>>,
}

impl BackupOptions {
    /// Checks the values. Does not access the place: one that is down must not prevent a start. A simulated node has no `data_dir`.
    pub(crate) fn plan(
        &self,
        data_dir: Option<&Path>,
        encryption: Option<BackupEncryption>,
        delay: Duration,
    ) -> Result<Option<BackupPlan>> {
        if self.identity.is_some() && !self.restores_itself {
            let reason = "only `restore_if_empty` uses it: add that, or keep the identity away from this node".into();
            return Err(Error::Configuration { option: "backup_identity", reason });
        }
        let Some(Timetable { place, interval, keep }) = &self.timetable else {
            let dependent = [("continuous_backup", self.is_continuous), ("restore_if_empty", self.restores_itself)];
            let Some((option, _)) = dependent.into_iter().find(|(_, is_set)| *is_set) else { return Ok(None) };
            return Err(Error::Configuration { option, reason: "it needs a folder or a bucket: add `backups`".into() });
        };

        if self.restores_itself && !self.is_continuous {
            let reason = "each start would lose the writes since the last full backup: add `continuous_backup`".into();
            return Err(Error::Configuration { option: "restore_if_empty", reason });
        }
        let encryption = encryption.ok_or_else(|| invalid(MUST_CHOOSE.to_owned()))?;
        if *interval < INTERVAL_MIN {
            return Err(invalid(format!("the interval is {interval:?}: set it to a second or more")));
        }
        if *keep == 0 {
            return Err(invalid("it would keep no backup: keep at least 1".into()));
        }
        Ok(Some(BackupPlan {
            place: place.open(data_dir)?,
            data_dir: data_dir.map(Path::to_owned),
            interval: *interval,
            keep: *keep,
            encryption,
            restores_itself: self.restores_itself,
            restored: None,
            claim: None,
            // Each start of such a node is a restore, which must not end the time for an undo.
            collectors: self.is_continuous.then(|| Arc::new(Collectors::new(self.restores_itself))),
            delay,
        }))
    }
}

impl BackupPlan {
    pub(super) fn origin(&self) -> Option<Origin> {
        Origin::read(self.data_dir.as_ref()?)
    }
}

impl RowObservers {
    pub(crate) fn of(plan: Option<&BackupPlan>) -> Self {
        let Some(collectors) = plan.and_then(|plan| plan.collectors.as_ref()) else { return RowObservers::default() };
        RowObservers { replicated: Some(collectors.replicated.clone()), eventual: Some(collectors.eventual.clone()) }
    }
}
