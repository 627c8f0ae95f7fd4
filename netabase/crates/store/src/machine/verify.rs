//! Checks a store: whether records and indexes agree, and whether the rows match their checksum. It only reads.

use std::collections::BTreeMap;

use super::versions::Versions;
use crate::Error;
use crate::schema::{Catalog, IndexId, IndexVtable, RecordId, RecordVtable, expiry_of_key};
use crate::storage::{Rows, RowsExt, StoreError, Sum, View, layout};

/// The result of `Store::verify`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Verified {
    /// The records. Each can be decoded, has the key of its row, and is in each of its indexes.
    pub records: u64,
    /// The index rows. Each belongs to a record that has this value.
    pub index_rows: u64,
}

/// Checks all records and index rows, and compares all rows with the checksum that every write updates. Returns the
/// first inconsistency as an error.
pub fn verify(view: &View, catalog: &Catalog) -> Result<Verified, Error> {
    verify_while(view, catalog, &|| true)
}

/// Like [`verify`], but stops reading when `is_wanted` returns false. The result then means nothing.
pub fn verify_while(view: &View, catalog: &Catalog, is_wanted: &dyn Fn() -> bool) -> Result<Verified, Error> {
    let verified = consistent(view, catalog, is_wanted)?;
    if Sum::of_view(view, is_wanted)? != view.sum() {
        return Err(damaged("the checksum of its rows is wrong: rows were changed or lost".to_owned()));
    }
    Ok(verified)
}

/// Checks that records and indexes agree.
fn consistent(rows: &dyn Rows, catalog: &Catalog, is_wanted: &dyn Fn() -> bool) -> Result<Verified, Error> {
    let mut verified = Verified { records: 0, index_rows: 0 };
    let versions = Versions::load(rows)?;
    for (record, vtable) in catalog.records() {
        let Some(stored) = versions.get(record) else { continue };
        // Migration steps may leave records unchecked until the last one has ended.
        let is_checked = !versions.migration().is_some_and(|migration| migration.has_unchecked(record));
        let expected =
            records(rows, catalog, (record, vtable, is_checked.then_some(stored.active)), &mut verified, is_wanted)?;
        // A row has the indexes of its own version, so check those of all versions in use.
        let in_use = || vtable.versions().filter(|vtable| (stored.floor..=stored.active).contains(&vtable.version));
        let indexes: BTreeMap<IndexId, &IndexVtable> =
            in_use().flat_map(|vtable| vtable.indexes).map(|index| (IndexId::named(index.name), index)).collect();
        for (&id, index) in &indexes {
            let unique = is_checked
                && !stored.is_claimed(id)
                && in_use().all(|vtable| vtable.index(id).is_some_and(|index| index.unique));
            let found = index_rows(rows, record, id, unique, is_wanted)
                .map_err(|what| damaged(format!("the index `{}` of `{}` {what}", index.name, vtable.name)))?;
            // Every record is in its indexes, so a different number means surplus index rows.
            let expected = expected.get(&id).copied().unwrap_or(0);
            if found != expected {
                return Err(damaged(format!(
                    "the index `{}` of `{}` has {found} rows for {expected} records",
                    index.name, vtable.name
                )));
            }
            verified.index_rows += found;
        }
    }
    Ok(verified)
}

/// Checks all records of a type. Returns how many rows each index must have.
fn records(
    rows: &dyn Rows,
    catalog: &Catalog,
    (record, vtable, checked_version): (RecordId, &RecordVtable, Option<u8>),
    verified: &mut Verified,
    is_wanted: &dyn Fn() -> bool,
) -> Result<BTreeMap<IndexId, u64>, Error> {
    let mut expected = BTreeMap::new();
    let (clock_ms, is_retired) = (rows.clock_ms()?, vtable.retired);
    let wrong = |what: String| damaged(format!("one `{}` {what}", vtable.name));
    for row in rows.scan_prefix(&layout::record_prefix(record))?.take_while(|_| is_wanted()) {
        let (row_key, row_value) = row?;
        let key = layout::split_record_key(&row_key).ok_or_else(|| wrong("has a truncated key".into()))?;
        let (_, value) = layout::split_record_value(&row_value).ok_or_else(|| wrong("has a truncated row".into()))?;
        let (vtable, stored) =
            vtable.stored_rows(&value).map_err(|reason| wrong(format!("cannot be decoded: {reason}")))?;
        let is_active = Some(vtable.version) == checked_version && !is_retired;
        if stored.key != key {
            return Err(wrong("has another key than its row".into()));
        }
        let in_indexes = vtable.indexes.iter().zip(&stored.index_keys);
        for (index, index_key) in in_indexes.flat_map(|(index, keys)| keys.iter().map(move |key| (index, key))) {
            let id = IndexId::named(index.name);
            if rows.get(&layout::index_key(record, id, index_key, &key))? != Some(layout::index_value(index_key)) {
                return Err(wrong(format!("is not in its index `{}`", index.name)));
            }
            if let Some((target, _)) = index.reference.and_then(|reference| catalog.target(&reference))
                && is_active
                && rows.undoomed(target, index_key)?.is_none()
                && rows.undoomed(record, &key)?.is_some()
            {
                return Err(wrong(format!("refers to a missing record in `{}`", index.name)));
            }
            // The clock passes the old expiry time of a record while a claim has its new one.
            if index.is_expiry()
                && is_active
                && expiry_of_key(index_key).is_none_or(|expires_at_ms| expires_at_ms <= clock_ms)
            {
                return Err(wrong("has expired, but was not removed".into()));
            }
            *expected.entry(id).or_insert(0) += 1;
        }
        verified.records += 1;
    }
    Ok(expected)
}

/// Returns the number of rows of an index. In a unique index, no value may occur twice.
fn index_rows(
    rows: &dyn Rows,
    record: RecordId,
    index: IndexId,
    unique: bool,
    is_wanted: &dyn Fn() -> bool,
) -> Result<u64, String> {
    let mut found = 0;
    let mut before = None;
    let scan = rows.scan_prefix(&layout::index_prefix(record, index)).map_err(|error| error.to_string())?;
    for row in scan.take_while(|_| is_wanted()) {
        let (row_key, row_value) = row.map_err(|error| error.to_string())?;
        let (index_key, _) = layout::split_index_row(&row_key, &row_value).ok_or("has a truncated row")?;
        if unique && before.as_ref() == Some(&index_key) {
            return Err("is unique, but contains a value twice".to_owned());
        }
        before = Some(index_key);
        found += 1;
    }
    Ok(found)
}

fn damaged(what: String) -> Error {
    StoreError::Damaged(what).into_error()
}

#[cfg(test)]
mod tests;
