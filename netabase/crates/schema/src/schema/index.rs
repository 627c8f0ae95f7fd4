//! Indexes: each one gives a record any number of keys, and each key becomes a row.
//!
//! | Declaration | Keys of a record |
//! | --- | --- |
//! | a field, or several | one |
//! | an `Option` | none or one |
//! | a list or a set | one per element |
//! | `lowercase`, `words`, `with` | *computed*: the writer computes them, and they travel in the value (`value::computed`) |
//!
//! A *filter* is declared like an index, but has no rows. A query computes its keys for each record that it reads.

use super::key::{Key, KeyForm};
use super::record::RecordVtable;
use super::reference::{Clear, OnRemoval, Reference, Target};

/// The most rows that one record may have in all indexes with several keys per record.
pub(crate) const INDEX_ROWS_MAX: usize = 4_096;
/// The same for an eventually consistent record with earlier versions. No node can refuse a long text that an earlier version has
/// stored without the index.
const UPGRADED_ROWS_MAX: usize = 65_536;
/// The most bytes in the keys of those rows.
const INDEX_BYTES_MAX: usize = 4 << 20;

/// The keys of one record in one index: encoded, sorted and distinct.
#[doc(hidden)]
pub type IndexKeys = Vec<Vec<u8>>;

/// One index or filter of a record type.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct IndexVtable {
    pub name: &'static str,
    pub unique: bool,
    pub form: fn() -> KeyForm,
    /// The position of the last field in which the keys of one record can differ. `None` if it has at most one key.
    pub many: Option<usize>,
    pub is_computed: bool,
    pub reference: Option<Reference>,
    /// Says where the keys come from, if the struct has several versions. Equal definitions give equal keys.
    pub(super) definition: Option<&'static str>,
    /// Whether each record has a key.
    pub is_dense: bool,
    /// Set if its key is a field of a standard type without attributes of serde.
    pub(super) field: Option<FieldPosition>,
    /// Set if it ends in words.
    pub(super) texts: Option<VisitTexts>,
}

/// The place of a field among the stored ones of its struct.
#[derive(Clone, Copy, Debug)]
pub(super) struct FieldPosition {
    pub(super) position: usize,
    pub(super) fields: usize,
}

/// Decodes a stored value, and passes each indexed text to the function.
pub(super) type VisitTexts = fn(value: &[u8], &mut dyn FnMut(&str)) -> Result<(), String>;

impl IndexVtable {
    #[must_use]
    pub const fn new(name: &'static str, unique: bool, form: fn() -> KeyForm) -> Self {
        IndexVtable {
            name,
            unique,
            form,
            many: None,
            is_computed: false,
            reference: None,
            definition: None,
            is_dense: false,
            field: None,
            texts: None,
        }
    }

    #[must_use]
    pub const fn dense(self) -> Self {
        IndexVtable { is_dense: true, ..self }
    }

    /// Takes `dense` back unless a field with `lowercase` is exactly one text.
    #[must_use]
    pub const fn if_one_text(self, is_one: bool) -> Self {
        IndexVtable { is_dense: self.is_dense && is_one, ..self }
    }

    #[must_use]
    pub const fn in_field(self, position: usize, fields: usize) -> Self {
        IndexVtable { field: Some(FieldPosition { position, fields }), ..self }
    }

    #[must_use]
    pub const fn with_texts(self, texts: VisitTexts) -> Self {
        IndexVtable { texts: Some(texts), ..self }
    }

    #[must_use]
    pub const fn defined_as(self, definition: &'static str) -> Self {
        IndexVtable { definition: Some(definition), ..self }
    }

    #[must_use]
    pub const fn with_many(self, field: usize, has_many: bool) -> Self {
        IndexVtable { many: if has_many { Some(field) } else { self.many }, ..self }
    }

    #[must_use]
    pub const fn computed(self) -> Self {
        IndexVtable { is_computed: true, ..self }
    }

    #[must_use]
    pub const fn references(self, (target, name, vtable): Target, rule: OnRemoval, clear: Option<Clear>) -> Self {
        IndexVtable { reference: Some(Reference { target, name, vtable, rule, clear }), ..self }
    }

    /// Removes the keys of a stored value that the releases up to 0.1.2 do not compute.
    #[cfg_attr(not(feature = "search"), expect(unused_variables, reason = "no index has words then"))]
    pub(super) fn keep_released_words(&self, value: &[u8], keys: &mut IndexKeys) -> Result<(), String> {
        #[cfg(feature = "search")]
        if let Some(texts) = self.texts {
            use super::key::{length_of, words};

            let mut released = Vec::new();
            texts(value, &mut |text| released.extend(words::split_as_released(text).iter().map(Key::to_bytes)))?;
            let released = distinct(released);

            let form = (self.form)();
            let mut leading = form.fields();
            leading.pop();
            keys.retain(|key| {
                length_of(&leading, key).is_some_and(|start| released.binary_search(&key[start..].to_vec()).is_ok())
            });
        }
        Ok(())
    }

    /// Whether both indexes have the same rows and rules.
    pub(super) fn is_same(&self, other: &IndexVtable) -> bool {
        let has_same_target = self.reference.zip(other.reference).is_none_or(|(ours, theirs)| ours.name == theirs.name);
        has_same_target && (self.unique, self.many) == (other.unique, other.many) && self.has_form_of(other)
    }

    /// Whether both indexes have the same key layout.
    pub fn has_form_of(&self, other: &IndexVtable) -> bool {
        (self.form)().bare() == (other.form)().bare()
    }
}

/// Requires that the function of an index returns an `Option`, a list or another iterator of keys.
#[diagnostic::on_unimplemented(
    message = "the function of this index returns `{Self}`, which has no keys of the type `{K}`",
    label = "expected a function that returns `Option<{K}>` or `Vec<{K}>`",
    note = "return `Some(key)` for one key and `None` for no key, or correct `key_type`"
)]
pub trait ComputedKeys<K> {
    #[doc(hidden)]
    fn into_index_keys(self) -> IndexKeys;
}

#[diagnostic::do_not_recommend]
impl<K: Key, I: IntoIterator<Item = K>> ComputedKeys<K> for I {
    fn into_index_keys(self) -> IndexKeys {
        distinct(self.into_iter().map(|key| key.to_bytes()).collect())
    }
}

pub(super) fn distinct(mut keys: IndexKeys) -> IndexKeys {
    keys.sort_unstable();
    keys.dedup();
    keys
}

/// Returns each combination of the keys of several fields. Stops just above the limits, which then refuse the record.
#[doc(hidden)]
#[must_use]
pub fn combinations(fields: &[IndexKeys]) -> IndexKeys {
    fields.iter().fold(vec![Vec::new()], |firsts, field| {
        let (mut keys, mut bytes) = (Vec::new(), 0);
        for key in firsts.iter().flat_map(|first| field.iter().map(move |next| [&first[..], next].concat())) {
            bytes += key.len();
            keys.push(key);
            if keys.len() > UPGRADED_ROWS_MAX || bytes > INDEX_BYTES_MAX {
                break;
            }
        }
        keys
    })
}

/// Fails if a record with a key of this size would take too many index rows.
pub(super) fn check_rows(indexes: &[IndexVtable], index_keys: &[IndexKeys], key_bytes: usize) -> Result<(), String> {
    check_rows_within(indexes, index_keys, key_bytes, INDEX_ROWS_MAX)
}

/// Like [`check_rows`], for all indexes of a record type, and with its limit.
pub(super) fn check_rows_of(vtable: &RecordVtable, index_keys: &[IndexKeys], key_bytes: usize) -> Result<(), String> {
    let rows_max = if vtable.eventual && vtable.before.is_some() { UPGRADED_ROWS_MAX } else { INDEX_ROWS_MAX };
    check_rows_within(vtable.indexes, index_keys, key_bytes, rows_max)
}

fn check_rows_within(
    indexes: &[IndexVtable],
    index_keys: &[IndexKeys],
    key_bytes: usize,
    rows_max: usize,
) -> Result<(), String> {
    let (mut rows, mut bytes) = (0, 0);
    for (index, keys) in indexes.iter().zip(index_keys) {
        if index.many.is_none() {
            if keys.len() > 1 {
                return Err(format!("it has several keys in the index `{}`", index.name));
            }
            continue;
        }
        rows += keys.len();
        bytes += keys.iter().map(|key| key.len() + key_bytes).sum::<usize>();
        if rows > rows_max || bytes > INDEX_BYTES_MAX {
            return Err(format!(
                "it has too many keys in the index `{}`: the elements, words and computed keys of a record may take \
                 {rows_max} rows and {} MiB together; index less of it, or split it into several records",
                index.name,
                INDEX_BYTES_MAX >> 20
            ));
        }
    }
    Ok(())
}

/// The type of the keys of an index on a `Vec<T>`. The macro cannot see that `T` is an alias of `u8`, which makes the whole
/// list one key.
#[doc(hidden)]
pub type VecKey<T, const IS_BYTE: bool> = <Byte<IS_BYTE> as ChooseVecKey<T>>::Key;

#[doc(hidden)]
#[derive(Debug)]
pub struct Byte<const IS_BYTE: bool>;

#[doc(hidden)]
pub trait ChooseVecKey<T> {
    type Key;
}

impl<T> ChooseVecKey<T> for Byte<true> {
    type Key = Vec<u8>;
}

impl<T> ChooseVecKey<T> for Byte<false> {
    type Key = T;
}
