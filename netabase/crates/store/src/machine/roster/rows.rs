//! Stores the roster.
//!
//! It begins as one row, which would grow to 300 KB with 4,096 clients. So from protocol level 5 on, a roster with clients is
//! *split*, and stays so: each entry of its four long lists has its own row, and these lists are empty in the main row.

use bytes::Bytes;
use imbl::OrdMap;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::ord_map::differing_keys;
use super::{FourthLevel, Roster};
use crate::Error;
use crate::level::Level;
use crate::schema::codec;
use crate::storage::{Rows, StoreError, WriteSet, layout};

/// The second byte in the key of an entry's row.
#[derive(Clone, Copy)]
enum RosterList {
    Members = 1,
    Invites = 2,
    Departed = 3,
    Lasting = 4,
}

impl RosterList {
    fn row_key(self, key: &[u8]) -> Bytes {
        [&[layout::SPACE_ROSTER, self as u8][..], key].concat().into()
    }
}

impl Roster {
    /// Loads the roster from the store. `None` if the log has not changed it yet.
    pub fn load(rows: &dyn Rows) -> Result<Option<Roster>, Error> {
        let Some(row) = rows.get(&layout::roster_key())? else { return Ok(None) };
        let whole = decode(&row).map(|(roster, fourth_level)| Roster { fourth_level, ..roster });
        let mut roster: Roster = whole.or_else(|_| decode(&row))?;

        // The last voter cannot be removed, so the list of members is never empty otherwise.
        if roster.members.is_empty() {
            load_list(rows, RosterList::Members, &mut roster.members)?;
            load_list(rows, RosterList::Invites, &mut roster.invites)?;
            load_list(rows, RosterList::Departed, &mut roster.departed)?;
            load_list(rows, RosterList::Lasting, &mut roster.fourth_level.lasting)?;
            roster.is_split = !roster.members.is_empty();
        }
        Ok(Some(roster.with_list_of_nodes()))
    }

    /// Returns the changes that store this roster in `rows`, which contain `before`. They have the same bytes on every node.
    pub(in crate::machine) fn store(
        &mut self,
        before: &Roster,
        rows: &dyn Rows,
        level: Level,
    ) -> Result<WriteSet, Error> {
        self.is_split |= level >= Level::FIFTH && self.members.len() > self.nodes.len();
        if !self.is_split {
            return self.main_row(rows);
        }

        let empty = Roster::default();
        let stored = if before.is_split { before } else { &empty };
        let mut changes = self.without_long_lists().main_row(rows)?;
        store_list(rows, RosterList::Members, &stored.members, &self.members, &mut changes)?;
        store_list(rows, RosterList::Invites, &stored.invites, &self.invites, &mut changes)?;
        store_list(rows, RosterList::Departed, &stored.departed, &self.departed, &mut changes)?;
        store_list(rows, RosterList::Lasting, &stored.fourth_level.lasting, &self.fourth_level.lasting, &mut changes)?;
        Ok(changes)
    }

    fn without_long_lists(&self) -> Roster {
        let mut rest = self.clone();
        rest.members = OrdMap::default();
        rest.invites = OrdMap::default();
        rest.departed = OrdMap::default();
        rest.fourth_level.lasting = OrdMap::default();
        rest
    }

    fn main_row(&self, rows: &dyn Rows) -> Result<WriteSet, Error> {
        let row = if self.fourth_level == FourthLevel::default() {
            encode(self)?
        } else {
            encode(&(self, &self.fourth_level))?
        };
        WriteSet::of_row(rows, layout::roster_key(), Some(row))
    }
}

fn load_list<K, V>(rows: &dyn Rows, list: RosterList, entries: &mut OrdMap<K, V>) -> Result<(), Error>
where
    K: Clone + Ord + DeserializeOwned,
    V: Clone + DeserializeOwned,
{
    let prefix = list.row_key(&[]);
    for row in rows.scan_prefix(&prefix)? {
        let (key, value) = row?;
        entries.insert(decode(key.get(prefix.len()..).unwrap_or_default())?, decode(&value)?);
    }
    Ok(())
}

fn store_list<K: Clone + Ord + Serialize, V: Clone + PartialEq + Serialize>(
    rows: &dyn Rows,
    list: RosterList,
    stored: &OrdMap<K, V>,
    entries: &OrdMap<K, V>,
    changes: &mut WriteSet,
) -> Result<(), Error> {
    for key in differing_keys(entries, stored) {
        let row_key = list.row_key(&encode(key)?);
        let before = rows.get(&row_key)?;
        changes.replace(row_key, before.as_deref(), entries.get(key).map(encode).transpose()?);
    }
    Ok(())
}

fn encode<T: Serialize>(value: &T) -> Result<Bytes, Error> {
    codec::encode(value).map(Bytes::from).map_err(|error| {
        StoreError::Failed(format!("the roster of the cluster cannot be encoded: {error}")).into_error()
    })
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    codec::decode(bytes).map_err(|error| {
        StoreError::Damaged(format!("the roster in the store cannot be decoded: {error}")).into_error()
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use super::*;
    use crate::command::{KeptClient, MemberId, MemberRole, MembershipChange};
    use crate::machine::sessions::LogPosition;
    use crate::storage::{MemoryEngine, Store};

    fn id(byte: u8) -> MemberId {
        MemberId::new(vec![byte])
    }

    /// The expected rows are the fixture of this format.
    #[test]
    fn the_fifth_level_splits_a_roster_and_then_writes_only_what_changes() {
        let invite = |byte| MembershipChange::Invite { hash: [byte; 32], role: MemberRole::Client, expires_at_ms: 99 };
        let admit = |byte| MembershipChange::Admit { hash: [byte; 32], member: id(byte) };
        let steps = [
            (invite(7), Level::FOURTH, 1),
            (admit(7), Level::FOURTH, 1),
            (invite(8), Level::FIFTH, 5),
            (MembershipChange::Remove { member: id(7) }, Level::FIFTH, 3),
            (MembershipChange::Revoke { hash: [7; 32] }, Level::FIFTH, 2),
            (admit(8), Level::FIFTH, 3),
            (MembershipChange::Keep(vec![KeptClient { member: id(8), user: None, is_lasting: true }]), Level::FIFTH, 4),
        ];

        let mut store = Store::open(Arc::new(MemoryEngine::default())).unwrap();
        let mut roster = Roster::founded([id(1)], BTreeMap::new());
        for (round, (change, level, written_rows)) in (1..).zip(steps) {
            let before = roster.clone();
            roster.change_membership(&change, LogPosition { round, position: 0 }, level).unwrap();
            let mut draft = store.draft();
            let changes = roster.store(&before, &draft, level).unwrap();
            assert_eq!(changes.rows.len(), written_rows, "round {round}");
            draft.write(changes);
            draft.install(round).unwrap();
            assert_eq!(Roster::load(&store.view()).unwrap().as_ref(), Some(&roster));
        }

        let view = store.view();
        let rows = view.scan_prefix(&[layout::SPACE_ROSTER]).unwrap().map(Result::unwrap);
        let rows: Vec<_> = rows.map(|(key, value)| (key.to_vec(), value.to_vec())).collect();
        let expected = [
            (vec![6], vec![0, 0, 1, 1, 1, 0, 0, 0, 0, 0, 0]),
            (vec![6, 1, 1, 1], vec![0, 0, 0, 0, 0, 0]),
            (vec![6, 1, 1, 8], vec![2, 0, 0, 0, 7, 0]),
            ([&[6, 2][..], &[8; 32]].concat(), vec![2, 99, 1, 1, 8, 7, 0]),
            (vec![6, 3, 1, 7], vec![4, 0]),
            (vec![6, 4, 1, 8], vec![0]),
        ];
        assert_eq!(rows, expected);
    }
}
