//! Finds the indexes of an old program whose fields a later version no longer stores. Filters count as indexes here.
//!
//! The old program reads a default in such a field, so a clean-up like `remove_records(by_last_seen(..2020))` would remove everything.

use serde::{Deserialize, Serialize};

use crate::schema::lineage::lost_field;
use crate::schema::record::RecordVtable;
use crate::schema::{IndexId, Plan};

/// What lies between the version of an old program and a later one. An old copy gets this from a peer, and stores it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionGap {
    later: u8,
    /// Whether the cluster has switched, so that the old program cannot return.
    pub is_final: bool,
    pub has_own_from: bool,
    lost: Vec<LostIndex>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct LostIndex {
    index: IndexId,
    field: String,
    /// Whether a record has lost its key for certain. Otherwise only removals are refused.
    is_certain: bool,
}

impl VersionGap {
    pub fn check_query(&self, plan: &Plan) -> Result<(), String> {
        self.check(plan, |lost| lost.is_certain)
    }

    pub fn check_removal(&self, plan: &Plan) -> Result<(), String> {
        self.check(plan, |_| true)?;
        if self.has_own_from && plan.indexes().next().is_some() {
            return Err(format!(
                "version {} has a hand-written `From`, so the fields of this query may have values that `into` has made up: \
                 remove the records by their keys, or update this program",
                self.later
            ));
        }
        Ok(())
    }

    fn check(&self, plan: &Plan, counts: impl Fn(&LostIndex) -> bool) -> Result<(), String> {
        let used = self.lost.iter().find(|lost| counts(lost) && plan.indexes().any(|index| index == lost.index));
        used.map_or(Ok(()), |lost| Err(lost_field(&lost.field, self.later)))
    }

    /// Combines this gap with one that has arrived after it.
    #[must_use]
    pub fn updated(self, received: VersionGap) -> VersionGap {
        let (mut wider, other) = if self.later > received.later { (self, received) } else { (received, self) };
        wider.is_final |= other.is_final && other.later == wider.later;
        for lost in &mut wider.lost {
            lost.is_certain |= other.lost.iter().any(|known| known.index == lost.index && known.is_certain);
        }
        wider
    }
}

impl RecordVtable {
    /// Returns the gap of the version `reader`, if it gets records up to the version `written` while the cluster writes `active`.
    pub fn gap(&self, reader: u8, written: u8, active: u8) -> Option<VersionGap> {
        let ours = self.at(reader)?;
        let later = self.at(written.max(active)).filter(|later| later.version > reader)?;

        let lost = ours.indexes.iter().chain(ours.filters).filter_map(|vtable| {
            let index = IndexId::named(vtable.name);
            let field = ours.retired_source(index, later)?.to_owned();
            let is_gone = written > reader && ours.retired_source(index, self.at(written)?).is_some();
            Some(LostIndex { index, field, is_certain: is_gone && !vtable.is_computed })
        });
        Some(VersionGap {
            later: later.version,
            is_final: active >= later.version,
            has_own_from: !later.follows_by_attributes(reader),
            lost: lost.collect(),
        })
    }
}
