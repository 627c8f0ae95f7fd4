//! Makes a put store what its record shows, or fail.
//!
//! | The value of a merged field | The put |
//! | --- | --- |
//! | has a clone that was stored under this key | stores the changes since then |
//! | was read under this key, or built by the program | stores its changes |
//! | was read under another key, or from JSON | stores it whole if there is no record. Otherwise it must have begun as the stored value |

use bytes::Bytes;

use super::parts::merged_parts;
use super::provenance::{Origin, Place, Provenance, Turn};
use super::stamp::{Stamp, record_hash};
use crate::error::{Error, Result};
use crate::schema::Key as _;
use crate::schema::record::Record;
use crate::schema::value::codec_error;

const LOG_TARGET: &str = "netabase::schema::merge::save";

/// Returns the places of the merged fields of a record, in their order.
fn places<R: Record>(record: &R) -> impl Iterator<Item = Place> + use<R> {
    let record = record_hash(R::__VTABLE.name, &record.key().to_bytes());
    (0..).map(move |field| Place { record, field })
}

pub(super) fn mark_read<R: Record>(record: &mut R, stamp: &Stamp) {
    for (place, field) in places(record).zip(record.__merged_fields()) {
        *field.provenance() = Provenance::of_read(place, stamp.clone());
    }
}

/// Lets a record that a call returns count as read, since the caller may store it again.
pub fn mark_stored<R: Record>(record: &mut R) {
    record.__merged_fields().into_iter().for_each(|field| field.forget_changes());
    mark_read(record, &Stamp::default());
}

/// Stamps the record that an update of the value `before` returns. `change` is the number in its outcome.
pub fn mark_updated<R: Record>(record: &mut R, before: &[u8], change: Option<u64>) {
    if const { R::__VTABLE.merged.is_some() } {
        mark_read(record, &Stamp::of(before).after_write(change));
    }
}

/// Returns the stamp for the first write of a record under its key.
pub fn stamp_of_copy<R: Record>(record: &mut R) -> Stamp {
    let mut fields = places(record).zip(record.__merged_fields());
    let other =
        fields.find_map(|(place, field)| field.provenance().last_place().filter(|it| it.record != place.record));
    Stamp::of_copy(other.map(|place| place.record))
}

/// Marks a decoded record that differs from the stored one, such as that of a refused write.
pub fn mark_unstored<R: Record>(record: &mut R) {
    record.__merged_fields().into_iter().for_each(|field| *field.provenance() = Provenance::of(Origin::Program));
}

/// A put in progress. If it is dropped after `on_send`, without `on_stored` or `on_refused`, its outcome counts as unknown.
pub struct Save {
    turns: Vec<Turn>,
    stamp: Stamp,
    was_read_here: bool,
    has_foreign_value: bool,
}

impl Save {
    /// Removes the changes from a record that its clones have stored.
    pub async fn begin<R: Record>(record: &mut R) -> Result<Save> {
        let codec_error = |reason| codec_error(R::NAME, reason);
        let mut save =
            Save { turns: Vec::new(), stamp: stamp_of_copy(record), was_read_here: true, has_foreign_value: false };
        let mut continues_save = false;
        for (place, field) in places(record).zip(record.__merged_fields()) {
            let provenance = field.provenance().clone();
            save.was_read_here &= provenance.origin() == Origin::Read(place);
            if let Some(stamp) = provenance.read_stamp(place) {
                save.stamp = stamp;
            }
            let Some(turn) = provenance.take_turn(place).await else { continue };
            if turn.builds_on_doubt() {
                return Err(refusal::<R>(
                    "was changed after a put that was dropped or timed out, and may have stored a part of its changes: read it again, \
                     and repeat the missing ones with `update_record`",
                ));
            }

            let shown = field.shown().map_err(codec_error)?;
            match turn.saved_value(shown.clone()) {
                Some(saved) => {
                    continues_save |= *saved != shown;
                    field.rebase(saved, turn.may_repeat()).map_err(codec_error)?;
                }
                None => {
                    save.has_foreign_value |= ![Origin::Program, Origin::Read(place)].contains(&provenance.origin())
                }
            }
            save.turns.push(turn);
        }
        save.was_read_here |= continues_save;
        if let Some(stamp) = save.turns.iter().find_map(Turn::saved_stamp) {
            save.stamp = stamp;
        }
        Ok(save)
    }

    /// Makes this an edit of an earlier version. That one has the stamp if all merged fields were assigned since.
    pub(super) fn build_on<R: Record>(&mut self, before: &mut R) {
        self.was_read_here = true;
        if self.stamp.last().is_none() {
            let mut fields = places(before).zip(before.__merged_fields());
            self.stamp = fields.find_map(|(place, field)| field.provenance().last_stamp(place)).unwrap_or_default();
        }
    }

    pub fn stamp(&self) -> &Stamp {
        &self.stamp
    }

    /// Returns whether the record was read under its key, or was stored there and changed since. If it was removed since, the put is an undo.
    pub fn was_read_here(&self) -> bool {
        self.was_read_here
    }

    /// Returns whether the record needs [`check_assigned`] if its key has one.
    pub fn has_foreign_value(&self) -> bool {
        self.has_foreign_value
    }

    pub fn on_send(&self) {
        self.turns.iter().for_each(Turn::on_send);
    }

    /// Takes the number in the outcome of the put.
    pub fn on_stored(&self, change: Option<u64>) {
        self.turns.iter().for_each(|turn| turn.on_stored(self.stamp.after_write(change)));
    }

    pub fn on_refused(&self) {
        self.turns.iter().for_each(Turn::on_refused);
    }
}

/// Fails if a write would ignore a value that was assigned to a merged field.
pub fn check_assigned<R: Record>(record: &mut R, stored: &Bytes) -> Result<()> {
    let codec_error = |reason| codec_error(R::NAME, reason);
    for (place, field) in places(record).zip(record.__merged_fields()) {
        let provenance = field.provenance().clone();
        let is_assigned = match provenance.origin() {
            Origin::Read(origin) => origin != place,
            Origin::TextFormat => true,
            Origin::Program => false,
        };
        if !is_assigned {
            continue;
        }

        let stored = R::__decode(stored)?.__merged_fields()[place.field].shown().map_err(codec_error)?;
        if field.read_part().map_err(codec_error)? == stored {
            continue;
        }
        // A value from JSON may be merely stale. But a text with words that the stored one lacks may have been typed.
        if provenance.origin() != Origin::TextFormat
            || (!provenance.is_edited() && field.missing_in(&stored).map_err(codec_error)? > 0)
        {
            return Err(refusal::<R>(
                "has a merged field whose value was not read from the stored record, and cannot replace it: call `set`, `add` or \
                 `insert` on that field in `update_record`. For JSON, pass both versions to `put_changed_record`",
            ));
        }
        tracing::warn!(
            target: LOG_TARGET,
            record = R::NAME,
            "a deserialized merged field differs from the stored one, and the write ignores that difference: use `update_record`"
        );
    }
    Ok(())
}

/// Fails if an update has assigned a value that cannot replace the stored one. Returns whether it stores exactly the values of the record.
///
/// It does not if a value was read earlier: its changes then join those that others have made since.
pub(super) fn check_update<R: Record>(record: &mut R, stored: &Bytes) -> Result<bool> {
    check_assigned(record, stored)?;

    let codec_error = |reason| codec_error(R::NAME, reason);
    let fields = record.__merged_fields();
    let parts = merged_parts(stored, fields.len()).map_err(codec_error)?;
    let mut is_exact = true;
    for (field, stored) in fields.into_iter().zip(parts) {
        if field.follows_from(&stored).map_err(codec_error)? {
            continue;
        }
        // A set or a counter that did not begin empty was read, and has passed through a binary format.
        if field.provenance().origin() == Origin::Program
            && (field.is_text() || field.follows_from(&[]).map_err(codec_error)?)
        {
            return Err(refusal::<R>(
                "has a merged field that was assigned a new value, which would be added to the stored one: change the field with `set`, \
                 `retain`, `clear` or `add` instead",
            ));
        }
        is_exact = false;
    }
    Ok(is_exact)
}

fn refusal<R: Record>(reason: &str) -> Error {
    Error::InvalidCall { call: "write", reason: format!("this `{}` {reason}", R::NAME) }
}
