//! Lets programs with different versions share a record, so that a switch does not end an old app.
//!
//! ```text
//! stored in version 2   { title: "Buy",  due: 7 }
//! an old program reads  { title: "Buy" }             `seen_in`
//! and writes            { title: "Sell" }
//! the result is         { title: "Sell", due: 7 }    `with_unseen_parts`
//! ```
//! Invariant: the merged fields are the same in all versions, so their bytes pass through with their changes.

use bytes::Bytes;

use super::adjust::{Deviation, adjust};
use super::format::attempt;
use super::present::has_nearby_time;
use super::{AnyRecord as _, computed};
use crate::schema::IndexId;
use crate::schema::merge::JoinedFields;
use crate::schema::outline::{Edit, Outline};
use crate::schema::record::{Record, RecordVtable};

/// Encodes a record without the nested fields that later versions have added. `None` if it has a variant of a later version.
#[doc(hidden)]
pub fn encode_with_loss<R: Record>(record: &R) -> Option<Vec<u8>> {
    if let Ok(value) = record.__encode() {
        return Some(value);
    }

    let format = R::__format().ok()?;
    let mut outline = record.outline(format.encoding).ok()?;
    if let Some((Deviation::AddedLater, _)) = adjust(&mut outline, format) {
        return None;
    }
    let payload = format.payload(&outline).ok()?;
    (R::__reader().read)(format.encoding, &format.gaps, &payload).ok()?.__encode().ok()
}

impl RecordVtable {
    /// Returns whether attributes declare all changes from `version` up to this one. Only then does a client with that version of
    /// an agreed type outlive the switch: a hand-written `into` may lose values on which a transaction depends.
    pub fn follows_by_attributes(&self, version: u8) -> bool {
        self.versions().take_while(|later| later.version > version).all(|later| !later.has_own_from)
    }

    /// Returns whether a node converts the records of this agreed type for a client, while the cluster writes the version `active`.
    pub fn converts_for(&self, client: u8, active: u8) -> bool {
        let is_earlier = client < active && self.at(client).is_some();
        is_earlier && self.at(active).is_some_and(|active| active.follows_by_attributes(client))
    }

    /// Returns a stored value with other plain fields.
    pub fn with_plain(&self, value: &[u8], plain: &[u8]) -> Bytes {
        [plain, &value[self.plain(value).len()..]].concat().into()
    }

    /// Returns a value that the program with this version can decode. `None` if it has no form there: it has a later variant,
    /// or a `From` has no `into`.
    pub fn seen_in(&self, value: &Bytes, version: u8) -> Option<Bytes> {
        if *value.first()? <= version { Some(value.clone()) } else { self.in_version(value, version) }
    }

    /// Converts a value to an earlier or a later version, and drops what that one lacks.
    pub fn in_version(&self, value: &[u8], version: u8) -> Option<Bytes> {
        Some(self.with_plain(value, &self.plain_in(self.plain(value), version)?))
    }

    /// Converts a value to an earlier version, unless it has a value in a field or a variant that was added later.
    pub fn in_earlier_version(&self, value: &[u8], version: u8) -> Option<Bytes> {
        let earlier = (self.convert_back)(&self.decodable(self.plain(value))?, version)?;
        Some(self.with_plain(value, self.plain(&earlier)))
    }

    /// Returns whether a hand-written `into` has lost a part of the record in `whole`, on its way to `earlier`.
    pub fn has_lost_values(&self, whole: &[u8], earlier: &[u8]) -> bool {
        let outline = |value| self.outline_in(self.plain(value), self.version).map(Outline::with_sorted_maps);
        self.versions().any(|vtable| vtable.has_own_from) && outline(whole) != outline(earlier)
    }

    /// Returns whether this program converts a value to another record than `shown`. Fields from a clock or by chance do not count.
    pub fn converts_differently(&self, written: &[u8], shown: &[u8]) -> bool {
        if self.plain_in(self.plain(written), self.version).as_deref() == Some(self.plain(shown)) {
            return false;
        }

        let outline = |value| self.outline_in(self.plain(value), self.version).map(Outline::with_sorted_maps);
        let [Some(converted), Some(again), Some(shown)] = [written, written, shown].map(outline) else { return false };

        let mut fields = converted.parts().into_iter().zip(again.parts()).zip(shown.parts());
        fields.any(|(((_, converted), (_, again)), (_, shown))| {
            converted != shown && converted == again && !has_nearby_time(converted)
        })
    }

    /// Returns the written value with the parts of the stored one that a program with the version `writer` cannot see.
    /// `None` if it cannot see the stored record at all.
    pub fn with_unseen_parts(&self, written: &Bytes, stored: &[u8], writer: u8) -> Option<Bytes> {
        let version = *written.first()?.max(stored.first()?);
        let stored = self.plain(stored);
        let theirs = self.outline_in(stored, version)?;
        let original = self.outline_in(self.plain(written), version)?;

        let seen = |plain: &[u8]| self.outline_in(plain, writer).map(Outline::with_sorted_maps);
        if seen(stored)? == seen(self.plain(written))? {
            return Some(self.with_plain(written, stored));
        }

        // A part of the stored record can stay if the writer would see no difference. That holds for a field that it lacks,
        // and also for 1,050 cents if it has left 10 euros as they were.
        let wanted = seen(&self.plain_in(self.plain(written), version)?)?;
        let mut ours = original.clone();
        ours.keep_fields(&theirs, &(self.at(writer)?.format)().ok()?.added);
        let mut merged = Vec::new();
        if !self.at(version)?.follows_by_attributes(writer)
            && let Some(read) = self.outline_in(&self.plain_in(stored, writer)?, version)
        {
            merged.extend([false, true].map(|enters_elements| {
                let mut merged = ours.clone();
                Edit { written: &wanted, enters_elements }.keep_unedited(&mut merged, &read, &theirs);
                merged
            }));
        }
        // Each source keeps more than the one before it, so the last one that the writer cannot notice wins.
        for source in merged.iter().chain([&theirs]) {
            for position in 0..source.top_level_parts() {
                if let Some(candidate) = ours.with_part_of(source, position)
                    && self.plain_of(&candidate, version).and_then(|plain| seen(&plain)).as_ref() == Some(&wanted)
                {
                    ours = candidate;
                }
            }
        }

        // The record returns to an earlier version only for a value that the later one would drop, as in a retired field. But the
        // default that the writer has read in another such field must not become a value by which old programs select.
        let needs_its_version = written[0] == version || seen(self.plain(written))? != wanted;
        if ours == original && needs_its_version && !self.repeats_lost_default(written, writer, version)? {
            return Some(written.clone());
        }
        Some(self.with_plain(written, &self.plain_of(&ours, version)?))
    }

    /// Returns whether a value of the version `writer` has the default in an index or a filter whose field `later` has retired.
    fn repeats_lost_default(&self, written: &[u8], writer: u8, later: u8) -> Option<bool> {
        let (vtable, later) = (self.at(writer)?, self.at(later)?);
        if !vtable.has_lost_source(later) {
            return Some(false);
        }

        let keys = |plain: &[u8]| {
            let value = self.decodable(&self.plain_in(plain, writer)?)?;
            let mut keys = (vtable.converted_keys)(&value).ok()?;
            if !vtable.filters.is_empty() {
                keys.extend((vtable.filter_keys)(&value).ok()?);
            }
            Some(keys)
        };
        let written = self.plain(written);
        let (ours, defaults) = (keys(written)?, keys(&self.plain_in(written, later.version)?)?);
        let mut indexes = vtable.indexes.iter().chain(vtable.filters).enumerate();
        Some(indexes.any(|(position, index)| {
            vtable.lost_source(IndexId::named(index.name), later).is_some()
                && ours.get(position) == defaults.get(position)
        }))
    }

    /// Like [`with_unseen_parts`](Self::with_unseen_parts), within a size limit. The error tells the writer what to do.
    pub fn completed(&self, written: &Bytes, stored: &[u8], writer: u8, bytes_max: usize) -> Result<Bytes, String> {
        let complete = self.with_unseen_parts(written, stored, writer).ok_or_else(|| invisible_in(writer))?;
        if self.plain(&complete).len() > bytes_max {
            return Err(format!(
                "with the fields that version {writer} lacks, it exceeds {bytes_max} bytes: shorten it"
            ));
        }
        Ok(complete)
    }

    /// Returns a value with these plain fields, and empty merged ones.
    pub(in crate::schema) fn decodable(&self, plain: &[u8]) -> Option<Vec<u8>> {
        match self.merged {
            Some(fields) => JoinedFields::new(fields).value(plain).ok().map(Vec::from),
            None => Some(plain.to_vec()),
        }
    }

    /// Like [`in_version`](Self::in_version), for a value without its merged fields.
    pub fn plain_in(&self, plain: &[u8], version: u8) -> Option<Vec<u8>> {
        let mut value = self.decodable(plain)?;
        if *value.first()? < version {
            value = (self.at(version)?.convert)(&value).ok()?;
        }
        while *value.first()? > version {
            let step_back = self.at(value[0])?.step_back;
            value = attempt(|| step_back(&value))?;
        }
        value.truncate(self.plain(&value).len());
        Some(value)
    }

    fn outline_in(&self, plain: &[u8], version: u8) -> Option<Outline> {
        let format = (self.at(version)?.format)().ok()?;
        let plain = self.plain_in(plain, version)?;
        let (_, payload) = format.split(&plain).ok()?;
        format.outline_of(payload).ok().map(|(outline, _)| outline)
    }

    /// Encodes the plain fields of a version.
    fn plain_of(&self, outline: &Outline, version: u8) -> Option<Vec<u8>> {
        let vtable = self.at(version)?;
        let format = (vtable.format)().ok()?;
        let mut plain = attempt(|| format.round_trip(outline).ok())?;
        if !format.has_computed_keys {
            return Some(plain);
        }

        computed::append(&mut plain, None);
        let with_keys = (vtable.convert)(&self.decodable(&plain)?).ok()?;
        Some(self.plain(&with_keys).to_vec())
    }
}

/// Explains why a record has no form in this version.
pub fn invisible_in(version: u8) -> String {
    format!("a newer program stored this record with a value that version {version} lacks: update this program first")
}
