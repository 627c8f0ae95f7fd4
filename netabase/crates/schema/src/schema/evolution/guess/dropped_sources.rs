//! Finds the indexed fields that a hand-written `From` drops, by converting made-up records.

use super::varied::varied_in;
use crate::schema::{IndexId, RecordVtable};

/// An index of an earlier version, whose field a hand-written `into` fills with a constant.
#[derive(Debug)]
pub(in crate::schema) struct DroppedSource {
    pub(in crate::schema::evolution) version: u8,
    pub(in crate::schema::evolution) index: IndexId,
    pub(in crate::schema::evolution) field: &'static str,
}

impl RecordVtable {
    pub(in crate::schema::evolution) fn dropped_sources(&self) -> Vec<DroppedSource> {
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
