//! The difference between two versions of a record, as `save_changes` stores it.

use bytes::Bytes;

use super::Difference;
use crate::error::{Error, Result};
use crate::schema::Key as _;
use crate::schema::record::Record;
use crate::schema::value::codec_error;

pub struct Changes<R> {
    /// Its merged fields are empty.
    after: R,
    plain: PlainChanges,
    merged: Vec<Versions>,
    has_merged: bool,
}

enum PlainChanges {
    None,
    /// The positions of the changed fields.
    Separate(Vec<usize>),
    /// With `merge_fields = false`.
    All,
}

/// The encoded values of one merged field.
struct Versions {
    before: Bytes,
    after: Bytes,
}

impl<R: Record> Changes<R> {
    pub fn between(mut before: R, mut after: R) -> Result<Self> {
        if before.key().to_bytes() != after.key().to_bytes() {
            return Err(refusal::<R>("have different keys: call `move_record` to give a record another key"));
        }

        let codec_error = |reason| codec_error(R::NAME, reason);
        let mut merged = Vec::new();
        let mut has_merged = false;
        for (old, new) in before.__merged_fields().into_iter().zip(after.__merged_fields()) {
            let versions =
                Versions { before: old.take().map_err(codec_error)?, after: new.take().map_err(codec_error)? };
            match old.add_difference(&versions.before, &versions.after).map_err(codec_error)? {
                Difference::None => {}
                Difference::Known => has_merged = true,
                Difference::Unknown => {
                    return Err(refusal::<R>(
                        "differ in a `Text`, but do not show where it was edited: edit it with `open_text`, or by position in \
                         `update_record`",
                    ));
                }
            }
            old.take().map_err(codec_error)?;
            merged.push(versions);
        }

        let plain = plain_changes(&before, &after)?;
        Ok(Changes { after, plain, merged, has_merged })
    }

    pub fn is_empty(&self) -> bool {
        !self.has_merged && matches!(self.plain, PlainChanges::None)
    }

    /// Makes these changes in the stored record.
    pub fn apply(&self, mut record: R) -> Result<R> {
        let codec_error = |reason| codec_error(R::NAME, reason);
        match &self.plain {
            PlainChanges::None => {}
            PlainChanges::Separate(positions) => {
                let mut after = self.after.__clone();
                positions.iter().for_each(|position| record.__swap_field(&mut after, *position));
            }
            PlainChanges::All => {
                let mut stored = std::mem::replace(&mut record, self.after.__clone());
                for (field, stored) in record.__merged_fields().into_iter().zip(stored.__merged_fields()) {
                    stored.take().and_then(|value| field.decode(&value)).map_err(codec_error)?;
                }
            }
        }

        for (field, Versions { before, after }) in record.__merged_fields().into_iter().zip(&self.merged) {
            field.add_difference(before, after).map_err(codec_error)?;
        }
        Ok(record)
    }
}

fn plain_changes<R: Record>(before: &R, after: &R) -> Result<PlainChanges> {
    let before = before.__encode()?;
    let after = after.__encode()?;
    if R::__VTABLE.is_same_record(&before, &after) {
        return Ok(PlainChanges::None);
    }

    let Some(fields) = R::__VTABLE.separate else { return Ok(PlainChanges::All) };
    (fields.changed)(&before, &after).map(PlainChanges::Separate).map_err(|reason| codec_error(R::NAME, reason))
}

fn refusal<R: Record>(reason: &str) -> Error {
    Error::InvalidCall { call: "save_changes", reason: format!("the two versions of this `{}` {reason}", R::NAME) }
}
