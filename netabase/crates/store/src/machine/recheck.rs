//! Checks the program against the stored records themselves, where equal schemas prove too little.
//!
//! - serde does not show the inside of a tagged enum or of a `flatten`. Such a part never counts as unchanged: each new build of
//!   the program reads all records of its type once, and must lose nothing.
//! - A `String`, a `Url` and a date have the same shape. A program with another such type than the last one reads all records of
//!   that version once.
//! - Until a record is converted, each read converts it again. So a conversion must always give the same result.
//! - No shape shows that the function of an index has changed. Each start computes the keys of the first records again.

use std::collections::BTreeSet;
use std::time::UNIX_EPOCH;

use bytes::Bytes;

use super::versions::RoundSource;
use crate::Error;
use crate::schema::{Catalog, Descriptor, RecordId, RecordVtable, ValueVersion, shown};
use crate::storage::{Rows, Store, View, layout};

const LOG_TARGET: &str = "netabase::machine::recheck";

/// How many rows are searched for one in an earlier version, or with other computed keys.
const SEARCHED_ROWS: usize = 256;
/// Computing the keys of long texts would delay each start.
const RECOMPUTED_BYTES_MAX: usize = 256 << 10;

/// One line for each type with a parser in each version of each record type.
#[derive(Default, PartialEq)]
struct Parsers(BTreeSet<String>);

impl Parsers {
    /// Returns `None` for the data of 0.1.4 and earlier.
    fn load(store: &Store) -> Result<Option<Parsers>, Error> {
        let row = store.meta(layout::META_CHECKED_PARSERS)?;
        Ok(row.map(|row| Parsers(String::from_utf8_lossy(&row).lines().map(str::to_owned).collect())))
    }

    fn save(self, store: &mut Store) -> Result<(), Error> {
        store.set_meta(layout::META_CHECKED_PARSERS, Vec::from_iter(self.0).join("\n").into())
    }

    /// Adds those of a version, and returns the fields with one that `checked` lacks.
    fn add(&mut self, name: &str, version: &RecordVtable, checked: &Parsers) -> BTreeSet<&'static str> {
        let mut new_fields = BTreeSet::new();
        for field in version.parsed_fields() {
            let line = format!("{name} {} {}", version.version, field.parser);
            if !checked.0.contains(&line) {
                new_fields.insert(&*field.name);
            }
            self.0.insert(line);
        }
        new_fields
    }

    fn of_version(&self, name: &str, version: u8) -> Vec<&String> {
        let prefix = format!("{name} {version} ");
        self.0.iter().filter(|line| line.starts_with(&prefix)).collect()
    }
}

/// A version whose records this program must read.
struct Unchecked<'v> {
    vtable: &'v RecordVtable,
    has_other_parsers: bool,
    /// The fields whose parsers have not read them yet.
    fields: BTreeSet<&'static str>,
}

impl Unchecked<'_> {
    fn remedy(&self, next: u8) -> String {
        let mut steps = Vec::new();
        if self.has_other_parsers {
            let fields = Vec::from_iter(self.fields.iter().copied()).join("` or `");
            let fields = if fields.is_empty() { "a field".to_owned() } else { format!("`{fields}`") };
            steps.push(format!(
                "if the type of {fields} has changed, write `#[netabase(retyped({next}, from = OldType, with = convert))]` \
                 on the field of the record, with a function from the old type to the new one"
            ));
        }
        if !self.has_other_parsers || self.vtable.untraced_type().is_some() {
            steps.push(format!(
                "if serde reads the old form correctly, for example with an `alias`, name what is new in \
                 `#[netabase(since({next}, \"Type::member\"))]`"
            ));
        }
        steps.join("; ")
    }
}

pub(super) fn check_records(
    store: &mut Store,
    catalog: &Catalog,
    stored: Option<&Descriptor>,
    round_source: RoundSource,
) -> Result<(), Error> {
    let view = store.view();
    let build = build_id(catalog);
    let is_new_build = build.is_none() || build != store.meta(layout::META_CHECKED_BUILD)?;
    let checked_parsers = Parsers::load(store)?;
    // Earlier releases have accepted such a change, so their data must open even if a record does not decode.
    let lists_parsers = checked_parsers.is_some();
    let checked_parsers = checked_parsers.unwrap_or_default();

    let mut parsers = Parsers::default();
    let mut has_untraced = false;
    for (record, vtable) in catalog.records().filter(|(_, vtable)| !vtable.retired) {
        // A `Store` converts all records before the first read.
        if round_source != RoundSource::Standalone {
            check_conversion(&view, record, vtable)?;
        }
        warn_about_changed_function(&view, record, vtable)?;
        let mut unchecked = Vec::new();
        for known in vtable.versions() {
            has_untraced |= known.untraced_type().is_some();
            // An earlier release may have stored less of the shape than this one traces.
            let is_stored_less = |stored| catalog.descriptor().shows_more(stored, vtable.name, known.version);
            let may_differ = (is_new_build && known.untraced_type().is_some()) || stored.is_some_and(is_stored_less);
            let fields = parsers.add(vtable.name, known, &checked_parsers);
            // A parser that is gone counts, too: chrono's `TimeDelta` reads a plain tuple, and checks it afterwards.
            let has_other_parsers = parsers.of_version(vtable.name, known.version)
                != checked_parsers.of_version(vtable.name, known.version);
            let may_have_records = stored.is_some_and(|stored| stored.version(vtable.name, known.version).is_some());
            if may_differ || (lists_parsers && may_have_records && has_other_parsers) {
                unchecked.push(Unchecked { vtable: known, has_other_parsers, fields });
            }
        }
        if !unchecked.is_empty() {
            read_all(&view, catalog, (record, vtable), &unchecked)?;
        }
    }
    if let Some(build) = build.filter(|_| is_new_build && has_untraced) {
        store.set_meta(layout::META_CHECKED_BUILD, build)?;
    }
    if catalog.has_types() && (!lists_parsers || parsers != checked_parsers) {
        parsers.save(store)?;
    }
    Ok(())
}

/// Identifies this build of the program and its types. `None` if there is no file to tell builds apart, as in a browser.
fn build_id(catalog: &Catalog) -> Option<Bytes> {
    let file = std::env::current_exe().and_then(std::fs::metadata).ok()?;
    let modified = file.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
    let versions = catalog.records().flat_map(|(_, vtable)| vtable.versions());
    let types: Vec<_> = versions.filter_map(RecordVtable::untraced_type).collect();
    Some(Bytes::copy_from_slice(blake3::hash(format!("{} {modified:?} {types:?}", file.len()).as_bytes()).as_bytes()))
}

/// Iterates over the keys and values of a record type. Leaves damaged rows to `verify`.
fn records(view: &View, record: RecordId) -> Result<impl Iterator<Item = Result<(Bytes, Bytes), Error>>, Error> {
    let split = |(key, row)| layout::split_record_key(&key).zip(layout::split_record_value(&row).map(|row| row.1));
    Ok(view.scan_prefix(&layout::record_prefix(record))?.filter_map(move |row| row.map(split).transpose()))
}

fn read_all(
    view: &View,
    catalog: &Catalog,
    (record, newest): (RecordId, &RecordVtable),
    versions: &[Unchecked<'_>],
) -> Result<(), Error> {
    versions.iter().for_each(|known| known.vtable.warn_if_unchecked());
    for row in records(view, record)? {
        let (key, value) = row?;
        let Some(unchecked @ Unchecked { vtable, .. }) =
            versions.iter().find(|known| ValueVersion::of(&value) == known.vtable.version)
        else {
            continue;
        };
        if let Err(reason) = vtable.check_is_read_whole(&value) {
            let described = catalog.descriptor().version(newest.name, vtable.version);
            let key = described.map(|described| shown(&described.key, &key)).unwrap_or_default();
            let (name, version, next) = (newest.name, vtable.version, newest.version.saturating_add(1));
            return Err(Error::SchemaMismatch {
                ours: format!("`{name}` version {version}, with other types: {reason}; {}", unchecked.remedy(next)),
                theirs: format!("`{name}` version {version}, as the record {key} has it"),
            });
        }
    }
    Ok(())
}

/// This is no refusal, since the releases accept such a program, and its other calls give right results.
fn warn_about_changed_function(view: &View, record: RecordId, vtable: &RecordVtable) -> Result<(), Error> {
    if !vtable.has_computed_index() {
        return Ok(());
    }

    let mut bytes = 0;
    for row in records(view, record)?.take(SEARCHED_ROWS) {
        let (_, value) = row?;
        // A record of an earlier version gets new keys with its conversion.
        if ValueVersion::of(&value) == vtable.version && vtable.has_other_computed_keys(&value) == Ok(true) {
            let next = vtable.version.saturating_add(1);
            tracing::warn!(
                target: LOG_TARGET,
                record = vtable.name,
                "the function of a computed index has changed, so queries miss earlier records: add `retired = {next}` to that \
                 index, and declare it again with `since = {next}`"
            );
            break;
        }

        bytes += value.len();
        if bytes >= RECOMPUTED_BYTES_MAX {
            break;
        }
    }
    Ok(())
}

fn check_conversion(view: &View, record: RecordId, vtable: &RecordVtable) -> Result<(), Error> {
    if vtable.before.is_none() {
        return Ok(());
    }
    let is_earlier = |value: &Bytes| ValueVersion::of(value).number().is_some_and(|version| version < vtable.version);
    let mut values = records(view, record)?.take(SEARCHED_ROWS).map(|row| row.map(|(_, value)| value));
    let stored = values.find(|value| value.as_ref().map_or(true, is_earlier)).transpose()?;
    // Another device may send a record of an earlier version at any time.
    let received = vtable.versions().skip(1).filter(|_| vtable.eventual).filter_map(RecordVtable::sample);
    let Some(field) = stored.into_iter().chain(received).find_map(|value| vtable.unrepeatable_field(&value)) else {
        return Ok(());
    };
    Err(Error::Codec {
        record: vtable.name.to_owned(),
        reason: format!(
            "{field} gets another value each time that a record of an earlier version is read, so readers would disagree: \
             compute it from the record or a constant in its default or in `From`, or make it an `Option` and set it later"
        ),
    })
}
