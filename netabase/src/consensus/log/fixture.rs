//! For tests: compares a log with its disk.

use super::{Accepted, Log, LogFiles, Mirror, open};
use crate::consensus::id::{Ballot, Round};
use crate::sealing::Encryption;
use crate::testing::{ForgetfulDisk, ForgetfulDiskInternal as _, Unsynced};

impl Log {
    /// Checks that everything in the mirror would survive a power cut now (D4). Returns the chosen rows, which have no gap.
    pub(crate) fn check_against(&self, disk: &ForgetfulDisk) -> Vec<Accepted> {
        let disk = disk.copy().power_cut(Unsynced::Lost);
        let LogFiles { database, journal } =
            crate::testing::open_log(&disk, &Encryption::OFF).expect("the log opens after a power cut");
        let mirror = self.durable(Mirror::clone);
        let (stored, _) = open::recover(&database, journal, mirror.epoch).unwrap();
        assert!(stored.ballot >= mirror.ballot, "D4: the promise of {} is not on the disk", mirror.ballot);
        assert!(stored.chosen >= mirror.chosen, "D4: round {} is not chosen on the disk", mirror.chosen);
        for Accepted { round, ballot, .. } in mirror.accepted_from(0) {
            assert!(stored.has_accepted(round, ballot), "D4, D8: the acceptance in round {round} is not on the disk");
        }
        let journaled = stored.journaled.first().map(|row| row.round);
        let first = open::first_round(&database).unwrap().into_iter().chain(journaled).min().unwrap_or(Round::MAX);
        let rows = open::read_rows(&database, stored.chosen_from(first, usize::MAX), usize::MAX).unwrap();
        assert!(rows.last().is_none_or(|row| row.round == stored.chosen), "D10: the chosen rows have a gap");
        rows
    }
}

impl Mirror {
    pub(crate) fn has_accepted(&self, round: Round, ballot: Ballot) -> bool {
        round <= self.chosen || self.accepted.get(&round).is_some_and(|(stored, _)| *stored >= ballot)
    }
}
