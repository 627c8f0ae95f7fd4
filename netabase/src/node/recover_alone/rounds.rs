//! The rounds that a recovery or a tool takes from the logs of a stopped node.

use std::collections::BTreeSet;

use crate::cluster::{Epoch, Round};
use crate::consensus::{SalvagedEntry, SalvagedLog};
use crate::directory::{JOURNAL, LOG};
use crate::error::Result;
use crate::machine::Machine;
use crate::node::metadata::NodeMetadata;
use crate::node::volume::{JOURNAL_DAMAGED, LOG_DAMAGED, Volume};
use crate::storage::StoreError;

#[derive(Debug)]
pub(in crate::node) struct OldLogs {
    pub(in crate::node) current: SalvagedLog,
    /// The log that a start has found damaged. If the node could not catch up afterwards, it has the last copy of some rounds.
    pub(in crate::node) set_aside: SalvagedLog,
}

impl OldLogs {
    pub(super) fn read(volume: &dyn Volume, metadata: &NodeMetadata) -> Result<Self> {
        let file = |name| volume.read_file(name).map_err(StoreError::into_error);
        let read = |database, journal| {
            SalvagedLog::read(&file(database)?, &file(journal)?, metadata.log_owner(), volume.encryption())
        };
        Ok(OldLogs { current: read(LOG, JOURNAL)?, set_aside: read(LOG_DAMAGED, JOURNAL_DAMAGED)? })
    }

    /// Applies the next rounds for as long as their entries are wanted. Flushes whenever more than `overlay_bytes_max` wait in
    /// memory. Stops at a gap, since the missing rounds are unknown.
    pub(in crate::node) fn apply(
        &self,
        machine: &mut Machine,
        overlay_bytes_max: usize,
        is_wanted: fn(&SalvagedEntry) -> bool,
    ) -> Result<()> {
        loop {
            let round = machine.applied() + 1;
            // After a seal, the later entries of its epoch are void.
            let epoch = Epoch(machine.roster().epoch);
            let found = SalvagedEntry::best(self.both().filter_map(|log| log.entry(epoch, round)));
            let Some(found) = found.filter(is_wanted) else { return Ok(()) };

            machine.apply(round, &found.entry)?;
            if machine.store().overlay_bytes() > overlay_bytes_max {
                machine.flush()?;
            }
        }
    }

    /// Returns the later rounds that have a valid entry.
    pub(super) fn rounds_after(&self, round: Round) -> BTreeSet<Round> {
        self.both().flat_map(|log| log.rounds_after(round)).collect()
    }

    pub(in crate::node) fn both(&self) -> impl Iterator<Item = &SalvagedLog> {
        [&self.set_aside, &self.current].into_iter()
    }
}
