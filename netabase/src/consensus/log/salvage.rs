//! Reads every valid entry of a log that may be damaged, for `recover_alone` and the doctor.
//!
//! Invariants:
//! - No file is changed.
//! - An entry is returned only if a checksum covers it: its own, or those of all pages of `log.redb`.

use std::collections::BTreeMap;
use std::sync::Arc;

use redb::{Database, ReadableDatabase, ReadableTable};

use super::format_2;
use super::layout::{CHOSEN, ENTRIES, FORMAT, JournalGroup, JournalRecord, META_FORMAT};
use super::mirror::Mirror;
use super::open::{self, LogOwner, damaged};
use crate::command::Entry;
use crate::consensus::id::{Ballot, Epoch, Round};
use crate::error::Reason;
use crate::error::{Error, Result};
use crate::machine::RandomAccessFile;
use crate::sealing::Encryption;
use crate::storage::journal::{JournalFile, Ring};
use crate::storage::{ReadOnlyFile, StoreError, UncheckedDatabase, catch_panic, open_database};

/// The valid parts of the two files of a log.
#[derive(Debug, Default)]
pub(crate) struct SalvagedLog {
    damage: Option<Reason>,
    database: Option<UncheckedDatabase>,
    has_intact_pages: bool,
    /// The entries of the journal, by epoch and round.
    journaled: BTreeMap<(u64, Round), SalvagedEntry>,
    /// Empty unless the log is intact.
    mirror: Mirror,
}

/// The entry that a log has for a round.
#[derive(Clone, Debug)]
pub(crate) struct SalvagedEntry {
    pub(crate) entry: Entry,
    pub(crate) is_chosen: bool,
    ballot: Ballot,
}

impl SalvagedEntry {
    /// Returns the entry that counts if several files have one for a round.
    pub(crate) fn best(entries: impl IntoIterator<Item = SalvagedEntry>) -> Option<SalvagedEntry> {
        entries.into_iter().max_by_key(|entry| (entry.is_chosen, entry.ballot))
    }
}

impl SalvagedLog {
    /// Reads the files. Pass an empty one for a file that is missing.
    ///
    /// # Errors
    /// [`Error::Storage`] if the disk fails. Damage is no error.
    pub(crate) fn read(
        database: &RandomAccessFile,
        journal: &RandomAccessFile,
        owner: LogOwner,
        encryption: &Encryption,
    ) -> Result<Self> {
        let read_only = |file| ReadOnlyFile::new(Arc::clone(file)).map_err(StoreError::into_error);
        let open_journal = |file| JournalFile::open(file, encryption).map_err(StoreError::into_error);
        let mut log = SalvagedLog::default();
        let checked = match open_database(read_only(database)?, encryption) {
            Ok(opened) => {
                log.has_intact_pages = true;
                open::open_existing(&opened, open_journal(Arc::new(read_only(journal)?))?, owner)
            }
            Err(StoreError::Damaged(what) | StoreError::Foreign(what)) => {
                Err(damaged(format!("`log.redb` cannot be opened ({what})")))
            }
            Err(error) => Err(error.into_error()),
        };
        match checked {
            Ok((mirror, _)) => log.mirror = mirror,
            Err(Error::DataDirectory { reason }) => log.damage = Some(reason),
            Err(error) => return Err(error),
        }

        log.database = UncheckedDatabase::open(Arc::clone(database), encryption).ok();
        // On a damaged page, a wrong owner is more likely damage than the file of another directory.
        if log.has_intact_pages && log.query(|database| open::check_owner(database, owner).ok()).is_none() {
            log.database = None;
        }

        let journal = open_journal(Arc::clone(journal))?;
        let ring = open::read_journal(&journal)?;
        let of_format_2 = log.query(|database| group_of_format_2(database, &ring));
        for group in of_format_2.into_iter().chain(Ring::new(&journal, &ring, owner.of_journal()).salvage()) {
            log.add(group);
        }
        Ok(log)
    }

    /// Returns why a node must not vote with this log. `None` if it is intact.
    pub(crate) fn damage(&self) -> Option<&Reason> {
        self.damage.as_ref()
    }

    /// Returns the state of an intact log.
    pub(crate) fn mirror(&self) -> Option<&Mirror> {
        self.damage.is_none().then_some(&self.mirror)
    }

    /// Returns the later rounds that have a valid entry. Some may be repeated.
    pub(crate) fn rounds_after(&self, after: Round) -> impl Iterator<Item = Round> {
        self.entries_after(after).map(|(_, round, _)| round)
    }

    /// Returns the valid entries of the later rounds, in any order. Some may be repeated.
    pub(crate) fn entries_after(&self, after: Round) -> impl Iterator<Item = (Epoch, Round, SalvagedEntry)> {
        let mut keys: Vec<(u64, Round)> = self.journaled.keys().copied().collect();
        // A damaged page ends a scan, so the rows after it need one from the other end.
        for is_reversed in [false, true] {
            self.query(|database| {
                let entries = database.begin_read().ok()?.open_table(ENTRIES).ok()?;
                let mut rows = entries.iter().ok()?;
                while let Some(row) = if is_reversed { rows.next_back() } else { rows.next() } {
                    keys.extend(Some(row.ok()?.0.value()).filter(|(_, round)| *round > after));
                }
                Some(())
            });
        }
        keys.retain(|(_, round)| *round > after);
        keys.into_iter().filter_map(|(epoch, round)| Some((Epoch(epoch), round, self.entry(Epoch(epoch), round)?)))
    }

    pub(crate) fn entry(&self, epoch: Epoch, round: Round) -> Option<SalvagedEntry> {
        let stored = self.query(|database| {
            let transaction = database.begin_read().ok()?;
            let format = open::row_format(database).unwrap_or_default();
            let row = transaction.open_table(ENTRIES).ok()?.get((epoch.0, round)).ok()??;
            let row =
                format.decode(round, row.value()).filter(|_| self.has_intact_pages || format.has_checksum(round))?;
            let chosen = || Some(transaction.open_table(CHOSEN).ok()?.get(epoch.0).ok()??.value());
            Some(SalvagedEntry { entry: row.entry, is_chosen: chosen() >= Some(round), ballot: row.ballot })
        });
        SalvagedEntry::best(self.journaled.get(&(epoch.0, round)).cloned().into_iter().chain(stored))
    }

    fn add(&mut self, JournalGroup { epoch, records }: JournalGroup) {
        for record in records {
            let round = record.round();
            let known = self.entry(Epoch(epoch), round);
            let added = match record {
                JournalRecord::Accepted { ballot, entry, .. } => {
                    Some(SalvagedEntry { entry, is_chosen: false, ballot })
                }
                JournalRecord::Chosen { entry, .. } => Some(SalvagedEntry { entry, is_chosen: true, ballot: 0 }),
                JournalRecord::ChosenAsAccepted { .. } => {
                    known.clone().map(|known| SalvagedEntry { is_chosen: true, ..known })
                }
            };
            if let Some(best) = SalvagedEntry::best(added.into_iter().chain(known)) {
                self.journaled.insert((epoch, round), best);
            }
        }
    }

    /// Reads from `log.redb`. Returns `None` if that part of it is damaged.
    fn query<T>(&self, query: impl FnOnce(&Database) -> Option<T>) -> Option<T> {
        let database = self.database.as_ref()?;
        catch_panic("reading the consensus log", || Ok(query(database))).ok()?
    }
}

fn group_of_format_2(database: &Database, ring: &[u8]) -> Option<JournalGroup> {
    open::meta::<u32>(database, META_FORMAT).ok()?.filter(|format| *format < FORMAT)?;
    let mut records = Vec::new();
    // The damage is already known, and the records before it are valid.
    let _ = format_2::read_records(database, ring, &mut records);
    Some(JournalGroup { epoch: open::last_epoch(database).ok()?, records })
}
