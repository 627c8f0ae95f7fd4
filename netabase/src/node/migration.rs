//! Waits for the migration steps of this program. The leader runs them (`upgrader`).

use std::sync::Arc;
use std::time::Duration;

use super::thread::Node;
use crate::command::{Action, MigrationChange, MigrationCommand};
use crate::error::{Error, Result};
use crate::machine::Stage;
use crate::tasks::time;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl Node {
    /// Waits for the rollout, the switch and the steps.
    pub(crate) async fn wait_for_migrations(&self) -> Result<()> {
        while self.wait_for_begun_steps().await? != Stage::Finished {
            self.pause_while_running().await?;
        }
        Ok(())
    }

    /// Returns [`Stage::Finished`], or [`Stage::BeforeSwitch`] if the steps wait for other nodes or for the end of a trial.
    pub(super) async fn wait_for_begun_steps(&self) -> Result<Stage> {
        let mut has_retried = false;
        loop {
            let versions = self.replica()?.versions();
            match Stage::of(&self.catalog, &versions) {
                Stage::Finished => return Ok(Stage::Finished),
                Stage::BeforeSwitch => return self.check_steps_can_begin().await.map(|()| Stage::BeforeSwitch),
                Stage::LacksStep(failure) => return Err(failure.to_error()),
                Stage::Running => {}
            }

            if let Some(migration) = versions.migration()
                && let Some(failure) = &migration.failure
            {
                if has_retried {
                    return Err(failure.to_error());
                }
                // The failure may be that of a program that was corrected since.
                let retry = MigrationCommand { changed_round: migration.changed_round, change: MigrationChange::Retry };
                Arc::clone(&self.submitter).submit(Action::Migrate(Arc::new(retry))).await?;
                has_retried = true;
            }
            if let Some(reason) = self.submitter.space_error() {
                return Err(Error::Storage { reason, source: None });
            }
            self.pause_while_running().await?;
        }
    }

    async fn check_steps_can_begin(&self) -> Result<()> {
        let check = || Stage::check_not_blocked(&self.catalog, &self.replica()?.versions());
        // A trial exists to find and correct such records.
        if self.is_trial || check().is_ok() {
            return Ok(());
        }
        // The last report may be older than a correction.
        match self.wait_for_upgrade(false).await {
            Err(Error::ConversionStuck { .. }) => check(),
            checked => checked,
        }
    }

    async fn pause_while_running(&self) -> Result<()> {
        match time::timeout(POLL_INTERVAL, self.reason_of_end()).await {
            Ok(reason) => Err(reason),
            Err(_) => Ok(()),
        }
    }
}
