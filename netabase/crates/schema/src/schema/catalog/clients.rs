//! Decides whether a node can serve a client with another program. Its admission and each greeting ask the same question.

use std::collections::BTreeMap;

use super::Catalog;
use crate::schema::{RecordId, RecordVtable, Summary};

impl RecordVtable {
    /// Returns the newest version of this type in another program, if that is an earlier one which this program still has.
    pub fn older_version_in(&self, theirs: &Summary) -> Option<u8> {
        theirs.newest(self.name).filter(|version| *version < self.version && self.at(*version).is_some())
    }
}

impl Catalog {
    /// Returns what a client cannot read: ours and theirs, for the error message. It may lack whole record types.
    ///
    /// `stored` has the oldest and the active version of each type.
    pub fn unreadable_for(&self, client: &Summary, stored: &BTreeMap<RecordId, (u8, u8)>) -> Option<(String, String)> {
        let returned = |record, newest: &RecordVtable| {
            let older = newest.older_version_in(client);
            if newest.eventual {
                let version = older.unwrap_or(newest.version);
                return Some((version, version));
            }
            let (oldest, active) = *stored.get(&record)?;
            let last = older.filter(|older| newest.converts_for(*older, active)).unwrap_or(active);
            Some((oldest.min(last), last))
        };
        let returned =
            self.records().filter_map(|(record, newest)| Some((record, returned(record, newest)?))).collect();

        let ours = self.summary();
        ours.difference(client).or_else(|| ours.intersection(client).first_unsupported(client, &returned))
    }
}
