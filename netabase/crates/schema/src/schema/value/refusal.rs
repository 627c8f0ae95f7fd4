//! Writes a value only if it is read back unchanged. Otherwise names the field, the cause and a remedy.
//!
//! Every value in JSON comes this way, and those in bincode that do not fit their shape exactly.

use super::adjust::{Deviation, Found, adjust};
use super::format::attempt;
use super::{AnyRecord, ValueFormat, json};
use crate::schema::codec;
use crate::schema::codec::Encoding;
use crate::schema::outline::{Outline, Path, place};

/// How a round trip has failed.
pub(super) enum Failure<'f> {
    /// No round trip would show this loss.
    Deviates(Found<'f>),
    Unwritable(String),
    Unreadable(String),
    Differs(Path),
}

impl ValueFormat {
    pub(super) fn write_checked(&self, value: &dyn AnyRecord) -> Result<Vec<u8>, String> {
        if self.has_untraced_change {
            return Err(format!("it may have a variant or a field that version {} lacks", self.version));
        }
        let outline = value.outline(self.encoding)?;
        self.round_trip(&outline).map_err(|failure| self.explain(outline, failure))
    }

    /// Returns the stored value.
    pub(super) fn round_trip(&self, outline: &Outline) -> Result<Vec<u8>, Failure<'_>> {
        let mut adjusted = outline.clone();
        if let Some(found @ (Deviation::AddedLater | Deviation::NotWritten, _)) = adjust(&mut adjusted, self)
            // In bincode, a field that takes no bytes may be left out. The round trip finds all others.
            && (found.0, self.encoding) != (Deviation::NotWritten, Encoding::Bincode)
        {
            return Err(Failure::Deviates(found));
        }
        let payload = self.payload(&adjusted).map_err(Failure::Unwritable)?;
        // A `Serialize` may round, so the keys are those of the record that is read.
        let (read, keys) = self.outline_of(&payload).map_err(Failure::Unreadable)?;
        match (outline.difference(read), self.encoding) {
            (Some(path), _) => Err(Failure::Differs(path)),
            (None, Encoding::Bincode) => Ok([&[self.version], &payload[..]].concat()),
            (None, Encoding::Json) => Ok(json::join(self.version, Some(keys), &payload)),
        }
    }

    /// Encodes an adjusted outline.
    pub(super) fn payload(&self, adjusted: &Outline) -> Result<Vec<u8>, String> {
        match self.encoding {
            Encoding::Bincode => codec::encode(adjusted).map_err(|error| error.to_string()),
            Encoding::Json => serde_json::to_vec(adjusted).map_err(|error| error.to_string()),
        }
    }

    /// Refuses a type in JSON with a field that is never written. In bincode such a type may have records without that field.
    pub(super) fn check_all_fields_are_written(&self, samples: &[Outline]) -> Result<(), String> {
        let samples = samples.iter().filter(|_| self.encoding == Encoding::Json);
        let mut found = samples.filter_map(|sample| adjust(&mut sample.clone(), self));
        found.find(|(deviation, _)| *deviation == Deviation::NotWritten).map_or(Ok(()), |found| Err(self.cause(&found)))
    }

    /// `samples` have survived a round trip with all fields.
    pub(super) fn check_added_fields_have_defaults(&self, samples: &[Outline]) -> Result<(), String> {
        let unreadable = samples.iter().find_map(|sample| match attempt(|| self.round_trip(sample).err()) {
            Some(Failure::Unreadable(reason)) => Some(reason),
            _ => None,
        });
        let Some(reason) = unreadable else { return Ok(()) };
        let fields = self.gaps.iter().filter(|gap| gap.is_field).map(|gap| format!("`{}::{}`", gap.owner, gap.name));
        Err(format!(
            "records of version {} cannot be read without {} ({reason}): make the new field an `Option`, or give it \
             `#[serde(default)]`",
            self.version,
            fields.collect::<Vec<_>>().join(", ")
        ))
    }

    fn explain(&self, mut outline: Outline, failure: Failure<'_>) -> String {
        let is_json = self.encoding == Encoding::Json;
        if let Some(reason) = beyond_json(&outline).filter(|_| is_json) {
            return reason;
        }
        let is_telling = |(deviation, _): &Found<'_>| !is_json || *deviation == Deviation::NotRead;
        let (place, what) = match (failure, adjust(&mut outline, self).filter(is_telling)) {
            (Failure::Deviates(found), _) => return self.cause(&found),
            (_, Some(found)) if found.0 != Deviation::OtherType => return self.cause(&found),
            (Failure::Differs(path), _) => (place(&path), "it has another value then".to_owned()),
            (Failure::Unwritable(reason) | Failure::Unreadable(reason), found) => {
                (place(&found.map(|(_, path)| path).unwrap_or_default()), reason)
            }
        };
        if is_json {
            format!(
                "{place} does not survive a round trip through serde_json ({what}): store another value, or correct its \
                 serde attributes; JSON has no `Some(None)`, and an untagged enum reads the first variant that fits"
            )
        } else {
            format!("{place} is not read from bincode as it is written ({what}): {}", self.use_json())
        }
    }

    fn cause(&self, (deviation, path): &Found<'_>) -> String {
        let place = place(path);
        match deviation {
            Deviation::AddedLater => format!("{place} is a variant that version {} lacks", self.version),
            Deviation::NotWritten => format!(
                "{place} is read but not written, so its value would be lost: give it one name in both directions, or remove \
                 its `skip_serializing`, or move it into the record and add `#[netabase(store)]`"
            ),
            Deviation::NotRead if self.encoding == Encoding::Bincode => format!(
                "{place} is written but not read under that name, so its value would be lost: remove its \
                 `skip_deserializing`; if it is a constant such as a `tag`, {}",
                self.use_json()
            ),
            Deviation::NotRead => format!(
                "{place} is written but not read under that name, so its value would be lost: remove its \
                 `skip_deserializing`, or give it the same name in both directions"
            ),
            Deviation::Skipped => {
                format!("`skip_serializing_if` leaves out {place}, but bincode needs every field: {}", self.use_json())
            }
            Deviation::NeedsTypes | Deviation::OtherType => {
                format!("{place} needs a self-describing encoding: {}", self.use_json())
            }
        }
    }

    fn use_json(&self) -> String {
        format!("add `#[netabase(json(since = {}))]` to the struct", self.version.saturating_add(1))
    }
}

/// Names a value that JSON cannot express.
fn beyond_json(outline: &Outline) -> Option<String> {
    let is_infinite = |part: &Outline| match part {
        Outline::F32(bits) => !f32::from_bits(*bits).is_finite(),
        Outline::F64(bits) => !f64::from_bits(*bits).is_finite(),
        _ => false,
    };
    let has_other_keys = |part: &Outline| {
        let is_refused = |key| serde_json::to_vec(&Outline::Map(vec![(key, Outline::Unit)])).is_err();
        matches!(part, Outline::Map(entries) if entries.iter().map(|(key, _)| key.clone()).any(is_refused))
    };
    let infinite = outline.find(&is_infinite).map(|path| (path, "is infinite or NaN", "store an `Option` with `None`"));
    let keys = || Some((outline.find(&has_other_keys)?, "is a map with other keys than text", "store a list of pairs"));
    let (path, what, remedy) = infinite.or_else(keys)?;
    Some(format!("{} {what}, which JSON cannot express, and this record is stored as JSON: {remedy}", place(&path)))
}
