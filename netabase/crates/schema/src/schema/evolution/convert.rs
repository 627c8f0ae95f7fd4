//! Converts and compares values across versions. The other files of this module decide when to convert.
//!
//! Invariant: the merged fields are the same in all versions, so their bytes pass through with their changes.

use bytes::Bytes;

use super::ValueVersion;
use super::clock::differs_beyond_clock;
use crate::schema::merge::JoinedFields;
use crate::schema::outline::Outline;
use crate::schema::record::RecordVtable;
use crate::schema::value::{attempt, computed};

impl RecordVtable {
    /// Returns the vtable of the version that a value has.
    pub fn of_value(&self, value: &[u8]) -> Option<&RecordVtable> {
        self.at(ValueVersion::of(value).number()?)
    }

    /// Returns whether attributes declare all changes from `version` up to this one. Only then does a client with that version of
    /// an agreed type outlive the switch: a hand-written `into` may lose values on which a transaction depends.
    pub fn follows_by_attributes(&self, version: u8) -> bool {
        self.versions().take_while(|later| later.version > version).all(|later| !later.has_own_from)
    }

    /// Returns whether a node converts the records of this agreed type for a client, while the cluster writes the version `active`.
    pub fn converts_for(&self, client: u8, active: u8) -> bool {
        let is_earlier = client < active && self.at(client).is_some();
        is_earlier
            && self.at(active).is_some_and(|active| {
                active.follows_by_attributes(client) && active.moved_after(client).next().is_none()
            })
    }

    /// Returns a stored value with other plain fields.
    pub fn with_plain(&self, value: &[u8], plain: &[u8]) -> Bytes {
        [plain, &value[self.plain(value).len()..]].concat().into()
    }

    /// Converts a value to an earlier or a later version, and drops what that one lacks.
    pub fn in_version(&self, value: &[u8], version: u8) -> Option<Bytes> {
        Some(self.with_plain(value, &self.plain_in(self.plain(value), version)?))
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
        if ValueVersion::of(&value).number()? < version {
            value = (self.at(version)?.convert)(&value).ok()?;
        }
        while ValueVersion::of(&value) > version {
            let step_back = self.of_value(&value)?.step_back;
            value = attempt(|| step_back(&value))?;
        }
        value.truncate(self.plain(&value).len());
        Some(value)
    }

    /// Returns whether two stored values have the same record. Their versions may differ, and so may the order in a `HashSet`.
    pub fn is_same_record(&self, one: &[u8], other: &[u8]) -> bool {
        let version = ValueVersion::of(one).max(ValueVersion::of(other)).number().unwrap_or(self.version);
        let parts = |value: &[u8]| {
            let plain = self.plain(value);
            Some((self.sorted_outline_in(plain, version)?, value[plain.len()..].to_vec()))
        };
        one == other || parts(one).is_some_and(|one| Some(one) == parts(other))
    }

    /// Returns whether all records of an earlier version get the same new values. A nested default is only in some of them.
    pub fn adds_same_values_to(&self, version: u8) -> bool {
        let format = self.at(version).and_then(|earlier| (earlier.format)().ok());
        let keeps_types = self.versions().all(|later| later.version <= version || later.retyped_fields.is_empty());
        keeps_types && self.follows_by_attributes(version) && format.is_some_and(|format| format.gaps.is_empty())
    }

    /// Returns whether this program converts a value to another record than `shown`. Values from a clock or by chance do not count.
    pub fn converts_differently(&self, written: &[u8], shown: &[u8]) -> bool {
        if self.plain_in(self.plain(written), self.version).as_deref() == Some(self.plain(shown)) {
            return false;
        }

        let outline = |value| self.sorted_outline_in(self.plain(value), self.version);
        let [Some(converted), Some(again), Some(shown)] = [written, written, shown].map(outline) else { return false };

        let mut fields = converted.parts().into_iter().zip(again.parts()).zip(shown.parts());
        fields.any(|(((_, converted), (_, again)), (_, shown))| {
            converted == again && differs_beyond_clock(converted, shown)
        })
    }

    /// Returns whether two values of this version differ in more than the order of their maps.
    pub fn are_different(&self, one: &[u8], other: &[u8]) -> bool {
        one != other && self.sorted_outline_in(one, self.version) != self.sorted_outline_in(other, self.version)
    }

    /// Returns an outline that can be compared.
    pub(super) fn sorted_outline_in(&self, plain: &[u8], version: u8) -> Option<Outline> {
        self.outline_in(plain, version).map(Outline::with_sorted_maps)
    }

    pub(super) fn outline_in(&self, plain: &[u8], version: u8) -> Option<Outline> {
        let format = (self.at(version)?.format)().ok()?;
        let plain = self.plain_in(plain, version)?;
        let (_, payload) = format.split(&plain).ok()?;
        format.outline_of(payload).ok().map(|(outline, _)| outline)
    }

    /// Encodes the plain fields of a version.
    pub(super) fn plain_of(&self, outline: &Outline, version: u8) -> Option<Vec<u8>> {
        let vtable = self.at(version)?;
        let format = (vtable.format)().ok()?;
        let mut plain = format.value_of(outline)?;
        if !format.has_computed_keys {
            return Some(plain);
        }

        computed::append(&mut plain, None);
        let with_keys = (vtable.convert)(&self.decodable(&plain)?).ok()?;
        Some(self.plain(&with_keys).to_vec())
    }
}
