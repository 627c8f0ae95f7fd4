//! Accepts the JSON of a script that was written for an earlier version of its record type.
//!
//! ```text
//! {"town": "Oslo", "fax": "1"}  ─▶  {"city": "Oslo"}  ─▶  {"city": "Oslo", "pinned": false}
//!                        renamed, retired            since
//! ```

use std::borrow::Cow;

use serde_json::{Map, Value, json};

use crate::error::Result;
use crate::handle::json::{JsonRecords, RecordType};
use crate::schema::{Question, VersionDescriptor};

/// Renames the renamed fields, and leaves out the retired ones. A record with both names of a field stays as it is, and is refused.
pub(super) fn with_current_names<'r>(
    record_type: RecordType<'_>,
    version: &VersionDescriptor,
    records: &'r [Value],
) -> Cow<'r, [Value]> {
    let mut records = Cow::Borrowed(records);
    for (old, new) in record_type.descriptor.former_fields(version) {
        for position in 0..records.len() {
            let has = |name: &str| records[position].get(name).is_some();
            if has(old)
                && !new.is_some_and(has)
                && let Value::Object(fields) = &mut records.to_mut()[position]
            {
                let value = fields.remove(old);
                fields.extend(new.map(str::to_owned).zip(value));
            }
        }
    }
    records
}

/// Returns a stored record in the newest version, as the base for a patch. It keeps its retired fields, which are already patched.
pub(super) fn in_newest_version(
    record_type: RecordType<'_>,
    written: &VersionDescriptor,
    stored: &[u8],
    patch: &Value,
) -> Result<Value> {
    let newest = record_type.newest()?;
    let mut before = record_type.to_json(stored);
    let stuck = || record_type.codec_error("your `From` fails for it: patch it with its old field names".to_owned());
    let converted = record_type.vtable.in_version(stored, newest.version).ok_or_else(stuck)?;

    let mut record = record_type.descriptor.to_json(&converted);
    for (name, _) in record_type.descriptor.former_fields(newest).into_iter().filter(|(_, new)| new.is_none()) {
        if let Some(change) = patch.get(name).filter(|_| before.get(name).is_some()) {
            before =
                written.patched(before, &json!({name: change})).map_err(|reason| record_type.codec_error(reason))?;
        }
        if let Some(value) = before.get(name) {
            record[name] = value.clone();
        }
    }
    Ok(record)
}

fn check_moved_fields(record_type: RecordType<'_>, version: &VersionDescriptor, record: &Value) -> Result<()> {
    for (field, _) in record_type.descriptor.former_fields(version) {
        if record.get(field).is_some()
            && let Some(step) = record_type.descriptor.moving_step(version, field)
        {
            return Err(record_type.codec_error(format!(
                "the step `{step}` has moved its field `{field}`, so this value would be lost: write it to its new place, and \
                 leave `{field}` out"
            )));
        }
    }
    Ok(())
}

impl JsonRecords {
    /// An app may be ahead of its members, and name a field that the written version lacks.
    pub(super) fn names_later_field(
        &self,
        record_type: RecordType<'_>,
        written: &VersionDescriptor,
        record: &Value,
    ) -> Result<bool> {
        let newest = record_type.newest()?;
        if newest.version <= written.version || !self.catalog.has_types() {
            return Ok(false);
        }
        let written = written.field_names();
        Ok(newest.field_names().iter().any(|name| record.get(name).is_some() && !written.contains(name)))
    }

    /// Such an app may also write a value that only the new type of a retyped field accepts.
    pub(super) fn has_later_type(&self, record_type: RecordType<'_>, written: &VersionDescriptor) -> bool {
        record_type.vtable.versions().any(|later| later.version > written.version && !later.retyped_fields.is_empty())
    }

    /// Refuses a retired field whose value still matters, and would be dropped.
    pub(super) fn check_retired_fields(&self, record_type: RecordType<'_>, record: &Value) -> Result<()> {
        if record_type.descriptor.versions.len() == 1 {
            return Ok(());
        }
        if !record_type.vtable.eventual {
            return check_moved_fields(record_type, self.written_version(record_type)?, record);
        }

        // The JSON of an eventually consistent type has the new version before the switch, while the field is still stored.
        let active = self.backend.active(record_type.id)?;
        let stored = record_type.descriptor.versions.iter().find(|known| Some(known.version) == active);
        let is_stored = |name: &str| stored.is_some_and(|stored| stored.field_names().iter().any(|it| it == name));

        let former = record_type.descriptor.former_fields(self.written_version(record_type)?);
        match former.into_iter().find(|(old, new)| new.is_none() && record.get(old).is_some() && is_stored(old)) {
            Some((name, _)) => Err(record_type.codec_error(format!(
                "JSON cannot set the retired field `{name}` during the upgrade: leave it out, which keeps its value, or write it in Rust"
            ))),
            None => Ok(()),
        }
    }

    /// Returns the position of each record that lacks a field with `since`, and that record with the default of the field.
    pub(super) async fn with_added_fields(
        &self,
        record_type: RecordType<'_>,
        version: &VersionDescriptor,
        mut records: Vec<(usize, &Value)>,
    ) -> Result<Vec<(usize, Value)>> {
        let mut added = record_type.descriptor.added_fields(version);
        added.retain(|name| version.merged_names().all(|merged| merged != *name));
        records.retain(|(_, record)| added.iter().any(|name| record.get(name).is_none()));
        if records.is_empty() {
            return Ok(Vec::new());
        }

        // A default may differ each time.
        let answers =
            self.ask(record_type, Question::Complete, &vec![version.draft_of_defaults().into(); records.len()]).await?;
        let completed = records.into_iter().zip(answers).filter_map(|((position, record), plain)| {
            let defaults = version.plain_to_json(&plain.ok()?).ok()?;
            let mut fields =
                Map::from_iter(added.iter().filter_map(|&name| Some((name.to_owned(), defaults.get(name)?.clone()))));
            fields.extend(record.as_object()?.clone());
            Some((position, Value::Object(fields)))
        });
        Ok(completed.collect())
    }
}
