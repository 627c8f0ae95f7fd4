//! Lets programs with different versions share a record, so that a switch does not end an old app.
//!
//! Invariant: the merged fields are the same in all versions, so their bytes pass through with their changes.

use bytes::Bytes;

use super::adjust::{Deviation, adjust};
use super::format::attempt;
use super::{AnyRecord as _, computed};
use crate::schema::merge::JoinedFields;
use crate::schema::outline::Outline;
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
        let outline = |value| self.sorted_outline_in(self.plain(value), self.version);
        self.versions().any(|vtable| vtable.has_own_from) && outline(whole) != outline(earlier)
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

    /// Returns whether two stored values have the same record. Their versions may differ, and so may the order in a `HashSet`.
    pub fn is_same_record(&self, one: &[u8], other: &[u8]) -> bool {
        let version = one.first().max(other.first()).copied().unwrap_or(self.version);
        let parts = |value: &[u8]| {
            let plain = self.plain(value);
            Some((self.sorted_outline_in(plain, version)?, value[plain.len()..].to_vec()))
        };
        one == other || parts(one).is_some_and(|one| Some(one) == parts(other))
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
