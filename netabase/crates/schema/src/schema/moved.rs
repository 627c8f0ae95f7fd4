//! Enforces `moved_by` and `discarded`, so that no value is lost on its way to a new place.
//!
//! Invariants:
//! - A program with steps marks each retired field. So its schema alone shows which steps a start must have.
//! - After the switch, no write sets a moved field, since no step would see that value.

use super::ValueVersion;
use super::migration::{StepDeclaration, retired_outline};
use super::outline::Outline;
use super::record::{Record, RecordVtable};
use super::value::codec_error;
use crate::error::Result;

/// A retired field with `moved_by` or `discarded`.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct MarkedField {
    /// Its name in Rust, in the last version that stores it.
    pub name: &'static str,
    pub moved_by: Option<&'static str>,
}

/// Adds the marks of retired fields, for the generated `__VTABLE`.
#[doc(hidden)]
#[must_use]
pub const fn with_marked_fields(vtable: RecordVtable, fields: &'static [MarkedField]) -> RecordVtable {
    RecordVtable { marked_fields: fields, ..vtable }
}

/// Adds the step that moves the records of a retired type.
#[doc(hidden)]
#[must_use]
pub const fn with_moved_records(vtable: RecordVtable, step: &'static str) -> RecordVtable {
    RecordVtable { records_moved_by: Some(step), ..vtable }
}

impl RecordVtable {
    /// Returns the name and the step of each field that is moved after `version`, up to this one.
    pub(super) fn moved_after(&self, version: u8) -> impl Iterator<Item = (&'static str, &'static str)> {
        let later = self.versions().take_while(move |later| later.version > version);
        later.flat_map(|later| later.marked_fields).filter_map(|field| Some((field.name, field.moved_by?)))
    }

    /// Fails if `moved_by` names a step that the program lacks. That holds for a new database, too: it would not count the
    /// step as done, and so would later run it on defaults.
    pub(super) fn check_moves(&self, steps: &[StepDeclaration]) -> Result<(), String> {
        let record = self.name;
        for name in self.moved_after(0).map(|(_, step)| step).chain(self.records_moved_by) {
            if self.eventual {
                return Err(format!(
                    "`{record}` has `moved_by`, but steps take only agreed types: remove it, and copy the values in your \
                     program before you retire them"
                ));
            }
            if steps.iter().all(|step| step.name != name) {
                return Err(format!(
                    "`{record}` has `moved_by = {name:?}`, but this program lacks that step: pass it to `Start::migrations` \
                     or `Store::open_with_migrations`. No record was changed"
                ));
            }
        }

        // A closure does not show which fields it reads, nor which types besides the one that it visits.
        let is_readable = !steps.is_empty() && !self.eventual && (!self.retired || self.records_moved_by.is_some());
        match self.versions().find_map(RecordVtable::unmarked_field) {
            Some(field) if is_readable => Err(format!(
                "a step may read the retired field `{field}` of `{record}`, and a start without that step would erase it: add \
                 `moved_by = \"name of the step\"` after its `retired`, or `discarded` if its values may be lost. No record was \
                 changed"
            )),
            _ => Ok(()),
        }
    }

    /// Returns a field that this version has retired without a mark.
    fn unmarked_field(&self) -> Option<&'static str> {
        if self.has_own_from {
            return None;
        }
        let names = self.before?.field_names.iter().zip(self.field_names);
        let mut retired = names.filter(|(_, new)| new.is_none()).filter_map(|(old, _)| *old);
        retired.find(|name| self.marked_fields.iter().all(|marked| marked.name != *name))
    }

    /// Fails if a write from before the switch to `active` has a moved field. Even its default counts, as when a star is removed.
    pub fn check_overtaken(&self, value: &[u8], active: u8) -> Result<(), String> {
        let versions = self.at(active).zip(ValueVersion::of(value).number());
        match versions.and_then(|(active, written)| active.moved_after(written).next()) {
            Some((field, step)) => Err(format!(
                "an upgrade has overtaken this write: repeat it, with the value of `{field}` where the step `{step}` has moved it"
            )),
            None => Ok(()),
        }
    }
}

/// Fails if a record sets a moved field that the active version lacks. An update may keep what it has read from `stored`.
pub fn check_moved_fields<R: Record>(record: &R, active: Option<u8>, stored: Option<&[u8]>) -> Result<()> {
    let newest = R::__VTABLE;
    let Some(active) = active.and_then(|active| newest.at(active)) else { return Ok(()) };

    for (field, step) in active.moved_after(0) {
        let value_in = |record: R| -> Result<Option<Outline>> {
            let mut outline = retired_outline(record, field)?;
            // Each decoding gives a `HashSet` another order.
            outline.iter_mut().for_each(|outline| outline.sort(true));
            Ok(outline)
        };
        let new_default = || value_in(R::__decode(&record.__encode()?)?);

        let value = value_in(record.__clone())?;
        let default = new_default()?;
        // A default from a clock or by chance cannot be told from a value.
        if value == default || default != new_default()? {
            continue;
        }
        if let Some(stored) = stored
            && value == value_in(R::__decode(stored)?)?
        {
            continue;
        }

        let reason = format!(
            "the step `{step}` has moved its field `{field}`, so this value would be lost: write it to its new place, and give \
             `{field}` its default"
        );
        return Err(codec_error(R::NAME, reason));
    }
    Ok(())
}
