//! Waits for the check of a schema upgrade, or for its switch.

use std::sync::Arc;
use std::time::Duration;

use super::thread::Node;
use crate::command::{Action, PrepareCommand, PrepareStep};
use crate::consensus::member_id;
use crate::error::{Error, Result};
use crate::machine::upgrade_plan;
use crate::schema::IndexId;
use crate::tasks::time;

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// A node announces its program shortly after its start has returned.
const ANNOUNCEMENT_TIMEOUT: Duration = Duration::from_secs(3);

impl Node {
    /// Checks the records against this program. With `finishes`, also ends the trial. Fails if a node runs an older program.
    pub(crate) async fn upgrade(&self, finishes: bool) -> Result<()> {
        self.confirm_reads().await?;
        let deadline = time::now() + ANNOUNCEMENT_TIMEOUT;
        while let Err(error) = self.check_all_programs_are_new() {
            if time::now() >= deadline {
                return Err(error);
            }
            time::sleep(POLL_INTERVAL).await;
        }

        self.wait_for_upgrade(finishes).await?;
        // That wait also ends if a node returns to the old program.
        self.check_all_programs_are_new()?;

        while finishes && self.has_records_with_old_ttl()? {
            time::sleep(POLL_INTERVAL).await;
            self.confirm_reads().await?;
        }
        Ok(())
    }

    /// A record expires by the version in which it is stored. So a changed `ttl` is in use only after the conversion.
    fn has_records_with_old_ttl(&self) -> Result<bool> {
        let versions = self.replica()?.versions();
        Ok(self.catalog.records().filter(|(_, newest)| newest.expires()).any(|(record, newest)| {
            let converting = versions.get(record).filter(|stored| stored.is_converting() && stored.stuck().is_none());
            let oldest = converting.and_then(|stored| newest.at(stored.floor));
            oldest.is_some_and(|oldest| newest.same_index_in(IndexId::expiry(), oldest).is_none())
        }))
    }

    fn check_all_programs_are_new(&self) -> Result<()> {
        let replica = self.replica()?;
        let roster = replica.roster();
        let versions = replica.versions();
        for (record, vtable) in self.catalog.records() {
            let active = versions.active(record);
            let readable = roster.readable(record).max(active);
            let is_ready = if vtable.retired {
                active.is_none() || roster.has_retired(record)
            } else {
                readable >= Some(vtable.version)
            };
            if !is_ready {
                return Err(Error::UpgradePending { record: vtable.name.to_owned(), active });
            }
        }

        // The node that was asked may be the old one.
        let own = roster.member(&member_id(&self.peer_id)).map(|member| &member.reads);
        if roster.members().any(|(_, member)| member.role.is_node() && Some(&member.reads) != own) {
            let reason = "the nodes run different programs: start the new one on every node, then retry".to_owned();
            return Err(Error::InvalidCall { call: "upgrade", reason });
        }
        Ok(())
    }

    /// Waits for a report that covers all earlier writes. With `finishes`, approves the upgrade, and waits for its switch.
    pub(super) async fn wait_for_upgrade(&self, finishes: bool) -> Result<()> {
        // A report from before the call may be that of another program.
        let since = self.replica()?.applied() + 1;
        loop {
            let versions = self.replica()?.versions();
            if upgrade_plan(&self.catalog, &*self.replica()?.roster(), &versions).is_empty() {
                return Ok(());
            }

            if let Some(preparation) = versions.preparation().filter(|preparation| preparation.is_checking()) {
                match preparation.violations.first() {
                    _ if preparation.checked_round < Some(since) => {}
                    Some(violations) => return Err(violations.to_error()),
                    None if !finishes => return Ok(()),
                    None => {}
                }
                if preparation.requested_round < since || (finishes && !preparation.is_approved) {
                    let request =
                        PrepareCommand { run: preparation.run, step: PrepareStep::Request { approves: finishes } };
                    Arc::clone(&self.submitter).submit(Action::Prepare(Arc::new(request))).await?;
                }
            }

            time::sleep(POLL_INTERVAL).await;
            // This ends the wait if the majority is lost.
            self.confirm_reads().await?;
        }
    }
}
