//! Finds the indexes of an old program whose fields a later version no longer stores. Filters count as indexes here.
//!
//! The old program reads a default in such a field, so a clean-up like `remove_records(by_last_seen(..2020))` would remove everything.

use serde::{Deserialize, Serialize};

use crate::schema::lineage::lost_field;
use crate::schema::outline::varied_in;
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

/// An index of an earlier version, whose field a hand-written `into` fills with a constant.
#[derive(Debug)]
pub(super) struct DroppedSource {
    version: u8,
    index: IndexId,
    field: &'static str,
}

impl VersionGap {
    pub fn check_query(&self, plan: &Plan) -> Result<(), String> {
        self.check(plan, |lost| lost.is_certain)
    }

    pub fn check_removal(&self, plan: &Plan) -> Result<(), String> {
        self.check(plan, |_| true)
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
        let dropped = (later.format)().ok()?.dropped_sources.get_or_init(|| later.dropped_sources());

        let lost = ours.indexes.iter().chain(ours.filters).filter_map(|vtable| {
            let index = IndexId::named(vtable.name);
            let by_from = dropped.iter().find(|it| it.version == reader && it.index == index).map(|it| it.field);
            let field = ours.retired_source(index, later).or(by_from)?.to_owned();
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

    fn dropped_sources(&self) -> Vec<DroppedSource> {
        // The user's code may panic for made-up records.
        if cfg!(panic = "abort") {
            return Vec::new();
        }

        let before_from = self.versions().filter(|earlier| !self.follows_by_attributes(earlier.version));
        let indexed = before_from.filter(|earlier| !earlier.indexes.is_empty() || !earlier.filters.is_empty());
        indexed.filter_map(|earlier| self.dropped_sources_of(earlier)).flatten().collect()
    }

    /// Returns whether `into` gives a field of an earlier version the same value for all made-up records, and for these ones.
    fn fills(&self, version: u8, field: &str, earlier: &[Vec<u8>]) -> Option<bool> {
        let shape = &(self.format)().ok()?.shape;
        let sample = self.outline_in(&self.sample()?, self.version)?;
        let varied = (0..sample.parts().len()).flat_map(|position| varied_in(shape, &sample, position));
        let converted = earlier.iter().filter_map(|plain| self.outline_in(plain, self.version));
        let mut values = [sample.clone()].into_iter().chain(varied).chain(converted).filter_map(|outline| {
            let earlier = self.sorted_outline_in(&self.plain_of(&outline, self.version)?, version)?;
            Some(earlier.parts().into_iter().find(|(name, _)| *name == Some(field)).map(|(_, value)| value.clone()))
        });
        let first = values.next()?;
        Some(values.all(|value| value == first))
    }

    /// Looks at the fields whose name is gone. An index reads one if its keys change with it.
    fn dropped_sources_of(&self, earlier: &RecordVtable) -> Option<Vec<DroppedSource>> {
        let ours = self.outline_in(&self.sample()?, self.version)?;
        let shape = &(earlier.format)().ok()?.shape;
        let sample = earlier.sample()?;
        let outline = earlier.outline_in(&sample, earlier.version)?;
        let keys = |plain: &[u8]| {
            let in_filters = if earlier.filters.is_empty() { Vec::new() } else { (earlier.filter_keys)(plain).ok()? };
            Some([(earlier.converted_keys)(plain).ok()?, in_filters].concat())
        };
        let sample_keys = keys(&sample)?;

        let mut dropped = Vec::new();
        for (position, (name, _)) in outline.parts().into_iter().enumerate() {
            let Some(field) = name.filter(|_| ours.parts().iter().all(|(kept, _)| *kept != name)) else { continue };
            let varied =
                varied_in(shape, &outline, position).filter_map(|varied| earlier.plain_of(&varied, earlier.version));
            let varied = Vec::from_iter(varied.chain([sample.to_vec()]));
            let varied_keys = Vec::from_iter(varied.iter().filter_map(|plain| keys(plain)));

            for (slot, index) in earlier.indexes.iter().chain(earlier.filters).enumerate() {
                let reads_field = varied_keys.iter().any(|keys| keys.get(slot) != sample_keys.get(slot));
                if reads_field && self.fills(earlier.version, field, &varied) == Some(true) {
                    dropped.push(DroppedSource { version: earlier.version, index: IndexId::named(index.name), field });
                }
            }
        }
        Some(dropped)
    }
}
