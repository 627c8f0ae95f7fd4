//! Runs the rehearsals of a node (`machine::rehearsal`): that of a single node before its start, and those of a leader.
//!
//! ```text
//! single node  store ─▶ branch ─▶ the tail of the log ─▶ rehearsal ─▶ the start, which is the first to change a file
//! leader       the view of its last check ─▶ branch ─▶ rehearsal ─▶ the report, or the switch
//! ```

use std::sync::Arc;

use super::assemble::{NodeParts, founding_roster};
use super::metadata::NodeMetadata;
use super::volume::Volume;
use crate::directory::{FULL_BYTES, LOW_WATER_BYTES};
use crate::error::Result;
use crate::machine::{
    Branch, Migrator, Preparer, Rehearsal, Rehearsals, Room, Verdict, Versions, WriteRules, conversion_growth,
    is_upgrade_pending, pending_steps,
};
use crate::schema::Catalog;
use crate::storage::Store;
use crate::tasks;

impl NodeParts {
    /// Fails if the upgrade of a single node would. Returns whether the leader must still rehearse.
    pub(super) async fn rehearse_alone(&self, metadata: &NodeMetadata, store: &Store) -> Result<Rehearsals> {
        let mut versions = Versions::load(&store.view())?;
        if versions.is_empty() {
            // A store in memory begins with the first round.
            versions = Versions::founded(founding_roster(metadata).founding_versions()).with_steps_done(&self.catalog);
        }
        if self.tuning.upgrade_trial || !is_upgrade_pending(&self.catalog, &versions) {
            return Ok(Rehearsals::Needed);
        }
        let Some(mut branch) = self.branch_of_single_node(metadata, store)? else { return Ok(Rehearsals::Needed) };
        branch.raise_level()?;

        let record_bytes_max = self.limits.record_bytes();
        let migrator = Migrator::new(&self.catalog, WriteRules::new(&self.catalog), &self.steps, record_bytes_max);
        let preparer = Preparer::new(&self.catalog, record_bytes_max, false, Rehearsals::Unneeded);
        let room = room_of(&self.volume, &self.catalog, &branch)?;
        let room = Room { other_growth_bytes: self.eventual_growth(&versions)?, ..room };
        let mut rehearsal = Box::new(Rehearsal::new(branch, Arc::new(migrator), preparer, room)?);
        loop {
            let verdict;
            (rehearsal, verdict) = advance(rehearsal).await?;
            if let Some(verdict) = verdict? {
                return verdict.into_result().map(|()| Rehearsals::Unneeded);
            }
        }
    }

    /// The start converts the eventually consistent records, too.
    fn eventual_growth(&self, versions: &Versions) -> Result<u64> {
        let mut rising =
            Vec::from_iter(self.catalog.records().filter(|(_, vtable)| vtable.eventual && !vtable.retired));
        rising.retain(|(record, vtable)| versions.active(*record).is_some_and(|active| active < vtable.version));
        if rising.is_empty() || !self.volume.has_eventual_store() {
            return Ok(0);
        }

        let store = Store::open(self.volume.open_eventual_store()?)?;
        let rules = WriteRules::new(&self.catalog);
        rising.into_iter().map(|(_, vtable)| conversion_growth(&store.view(), &rules, vtable)).sum()
    }
}

/// Below the low-water mark, a node refuses the writes of steps.
pub(super) fn room_of(volume: &Arc<dyn Volume>, catalog: &Catalog, branch: &Branch) -> Result<Room> {
    let has_steps = !pending_steps(catalog, &Versions::load(&branch.store.view())?).is_empty();
    let volume = Arc::clone(volume);
    Ok(Room {
        free_bytes: Box::new(move || volume.free_bytes()),
        reserved_bytes: if has_steps { LOW_WATER_BYTES } else { FULL_BYTES },
        other_growth_bytes: 0,
    })
}

/// Makes one round, on a thread on which the user's code may block.
pub(super) async fn advance(mut rehearsal: Box<Rehearsal>) -> Result<(Box<Rehearsal>, Result<Option<Verdict>>)> {
    tasks::spawn_blocking(move || {
        let verdict = rehearsal.advance();
        (rehearsal, verdict)
    })
    .await
}
