//! The difference between two versions of a record, as `save_changes` stores it.

use bytes::Bytes;

use super::edited_fields::EditedFields;
use super::save::Save;
use crate::error::{Error, Result};
use crate::schema::Key as _;
use crate::schema::record::Record;
use crate::schema::value::codec_error;

/// Which fields differ between two versions.
pub struct Changes {
    plain: PlainChanges,
    has_merged: bool,
}

enum PlainChanges {
    None,
    /// The positions of the changed fields, with `merge_fields`.
    Separate(Vec<usize>),
    All,
}

impl Changes {
    /// Leaves only those changes in the merged fields of `after` that lead there from `before`, and that no clone has stored.
    pub async fn begin<R: Record>(before: &mut R, after: &mut R) -> Result<(Changes, Save)> {
        if before.key().to_bytes() != after.key().to_bytes() {
            return Err(refusal::<R>("have different keys: to move a record, put the new one and remove the old one"));
        }
        let plain = plain_changes(before, after)?;
        let provenances: Vec<_> = after.__merged_fields().into_iter().map(|field| field.provenance().clone()).collect();
        let mut save = Save::begin(after).await?;
        save.build_on(before);

        let codec_error = |reason| codec_error(R::NAME, reason);
        let mut has_merged = false;
        for ((old, new), provenance) in
            before.__merged_fields().into_iter().zip(after.__merged_fields()).zip(provenances)
        {
            let old_value = old.shown().map_err(codec_error)?;
            let new_value = new.shown().map_err(codec_error)?;
            // The clones have recorded the older value as stored, so the next edit of either one would have a wrong base.
            if old_value != new_value && old.provenance().is_later_than(&provenance) {
                return Err(refusal::<R>(
                    "are in the wrong order: pass the earlier one first. To return to an earlier text, `set` it in the newest version",
                ));
            }

            // The value was assigned or deserialized, or `before` has some of its changes.
            if !provenance.was_stored() && new.read_part().map_err(codec_error)? != old_value {
                new.rebase(&old_value, false).map_err(codec_error)?;
            }
            has_merged |= new.read_part().map_err(codec_error)? != new_value;
        }
        Ok((Changes { plain, has_merged }, save))
    }

    /// Returns whether one of these versions has the plain fields of the stored record.
    pub fn knows_plain_fields<R: Record>(versions: [&R; 2], stored: &Bytes) -> Result<bool> {
        let stored = without_merged_fields(&R::__decode(stored)?)?;
        for version in versions {
            if R::__VTABLE.is_same_record(&without_merged_fields(version)?, &stored) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub fn edited_fields(&self, version: u8) -> EditedFields {
        match &self.plain {
            PlainChanges::None => EditedFields::none(version),
            PlainChanges::Separate(positions) => EditedFields::at(version, positions),
            PlainChanges::All => EditedFields::all(version),
        }
    }

    pub fn is_empty(&self) -> bool {
        !self.has_merged && matches!(self.plain, PlainChanges::None)
    }

    /// Returns `value`, which is `after` encoded, with the stored values of the unchanged plain fields.
    pub fn apply<R: Record>(
        &self,
        after: &R,
        value: &Bytes,
        stored: &Bytes,
        encode: impl FnOnce(&R) -> Result<Bytes>,
    ) -> Result<Bytes> {
        let vtable = &R::__VTABLE;
        let source = match &self.plain {
            PlainChanges::All => return Ok(value.clone()),
            PlainChanges::None => stored.clone(),
            PlainChanges::Separate(changed) => {
                let mut combined = after.__clone();
                let mut stored = R::__decode(stored)?;
                let fields = 0..vtable.separate.map_or(0, |fields| fields.names.len());
                for field in fields.filter(|field| !changed.contains(field)) {
                    combined.__swap_field(&mut stored, field);
                }
                encode(&combined)?
            }
        };
        Ok(vtable.with_plain(value, vtable.plain(&source)))
    }
}

fn plain_changes<R: Record>(before: &R, after: &R) -> Result<PlainChanges> {
    let before = without_merged_fields(before)?;
    let after = without_merged_fields(after)?;
    if R::__VTABLE.is_same_record(&before, &after) {
        return Ok(PlainChanges::None);
    }

    let Some(fields) = R::__VTABLE.separate else { return Ok(PlainChanges::All) };
    (fields.changed)(&before, &after).map(PlainChanges::Separate).map_err(|reason| codec_error(R::NAME, reason))
}

fn without_merged_fields<R: Record>(record: &R) -> Result<Vec<u8>> {
    let mut plain = record.__clone();
    for field in plain.__merged_fields() {
        field.take().map_err(|reason| codec_error(R::NAME, reason))?;
    }
    plain.__encode()
}

fn refusal<R: Record>(reason: &str) -> Error {
    Error::InvalidCall { call: "save_changes", reason: format!("the two versions of this `{}` {reason}", R::NAME) }
}
