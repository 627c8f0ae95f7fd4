//! Record types: the typed side for users, and the vtable through which the byte-level core works with them.

mod build;
mod check;

use std::fmt::Debug;
use std::hash::Hash;

pub(super) use self::build::{all_rows, reason};
pub use self::build::{eventual, filters, generated, merged, named, published, retired, visit_texts, vtable};
use self::check::ValueCheck;
pub use self::check::{CheckFunction, checked};
use super::descriptor::RecordDescriptor;
use super::ids::IndexId;
use super::index::{IndexKeys, IndexVtable};
use super::key::Key;
use super::merge::{MergedField, NewMergedFields, SeparateFields};
use super::query::Query;
use super::scope::ScopeVtable;
use super::selection::{IntoPrefix, IntoRange};
use super::value::{Reader, RecordRows, ValueFormat, Writer};
use crate::error::Error;
use crate::schema::QueryInternal as _;
use crate::schema::ValueVersion;

/// A type whose values are stored: a struct with a key. Implemented by `#[derive(NetabaseSchema)]`.
///
/// # Refused fields and values
/// These fields do not compile:
///
/// - a field with only one of `skip_serializing` and `skip_deserializing`, unless it has `store`;
/// - a borrowed field;
/// - `flatten` in a record with merged fields.
///
/// The following values fail at the start or in a write, so test your types with real values. The error names the field and
/// the remedy.
///
/// | Where | Refused |
/// | --- | --- |
/// | both encodings | a nested field or a variant whose value serde would lose by skipping it; a `SystemTime` before 1970 |
/// | bincode | a nested struct with `tag`; a nested `skip_serializing_if` for another value than `None`, empty or zero; a `RawValue`; a type that is written as one type and read as another; a type that needs JSON, if an earlier field with a validating type hides it |
/// | JSON | infinity, NaN and `Some(None)`; a map with tuples or structs as keys; a variant of an untagged enum that is read as an earlier one |
/// | a `Set` | an element with a skipped field, or after a skipped variant |
///
/// A default or a `From` must give the same value each time. A node checks this with one record when it starts.
///
/// # Which changes are detected
/// Netabase traces the types of a record through their `Deserialize`, and stores that shape. A program with another shape
/// does not start until you declare the change.
///
/// A `String`, a `Url` and most dates have the same shape. After a change to such a type, the first start reads all records
/// of that record type, and is refused if one does not decode. Declare the change with `retyped`.
///
/// serde does not show the inside of a tagged enum, an untagged enum or a struct with `flatten`. So each new build of your
/// program reads all records of such a type at its first start, and is refused if it would lose or change a value.
///
/// You can add a variant or an optional field there without an attribute. But an old node then cannot read the new variant,
/// and drops the new field if it stores the record again. `since` prevents that: the new program then writes no record of
/// that type until the upgrade is complete. A node refuses a record from a newer client that it cannot read completely. If
/// the record arrives from another copy of eventually consistent records, the node keeps it unread.
///
/// In bincode, a type that accepts none of the tracer's samples hides changes to the later elements of its *tuple*. The
/// first start of each build logs a warning. Use a struct with field names, or `json`. The console and exports may also
/// show a variant of such a record under an alias.
///
/// A stricter check in your own `try_from` shows only when a stored record is read. The page `failures` of the manual lists
/// the changes that lose values unnoticed.
///
/// # Changing a type without records
/// On a `Store` or a single node, an agreed type without records can change with no attribute.
///
/// - After you remove the last record, stop the node with `shutdown()`. A type counts as used while only the log has a
///   write to it.
/// - If the type has had records, its history is dropped. Watches and `undo` cannot reach those records, but other types
///   keep theirs.
/// - Clients need the new program, too. Restore an earlier backup with `netabase restore`, or with the earlier program.
/// - A node with a learner is a cluster, and must declare each change. So must one with `StoreKind::Memory`.
///
/// # Checks
/// `#[netabase(check = function)]` on the struct names a `fn(&Record) -> Result<(), E>`, with any `E` that has `Display`. Each put, insert
/// and update runs it, also in a transaction, a migration step, JSON, HTTP and an import. They then fail with `Error::CheckFailed`.
///
/// - A member checks the writes of its clients again. A device gets such a write back as a refused one.
/// - The function sees the merged fields as they are after the write, also after each save of an editor. If concurrent changes have
///   made the record invalid, an editor can still save.
/// - It is no part of the schema, so you can change it in any release. Stored records stay readable, and an update must make them
///   valid. `netabase check-records` lists those that fail.
/// - It does not run for a conversion, a restored backup or a cleared reference, nor for an eventually consistent write of another node
///   or of a full copy. With `merge_fields`, two valid writes at different nodes can give an invalid record.
/// - A migration step may leave a record invalid that was so before. `take_record` refuses such a record, since its undo would fail.
/// - It may run several times for a write, so it must have no side effects.
///
/// # Indexes and references
/// Only the writer runs the function of a computed index, which sees merged fields as empty. The keys are stored with the
/// record, and count towards its size. Under `ClientRules`, a node refuses keys that differ from its own.
///
/// In a word search, punctuation and signs such as `™` separate words. In Thai, Japanese, Chinese and other scripts without
/// spaces, it finds the letters in a row: `上海` is in `我在上海工作`, but not in `海上`. A text without words finds nothing.
///
/// A field with `clear` cannot be part of the key, and such an `Option` cannot be part of a unique index over several
/// fields. If clearing would give a record a new key in a computed unique index, the removal fails with `Error::Codec`. A
/// record type with `ttl` cannot be the target of a reference.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a record",
    label = "expected a struct with `#[derive(NetabaseSchema)]`",
    note = "add `#[derive(NetabaseSchema)]` to the struct and `#[netabase(key)]` to its key field; a variant of a \
            schema holds the struct itself, not a `Box`, an `Option` or another schema"
)]
pub trait Record: Send + Sync + Unpin + Sized + 'static {
    /// The primary key.
    type Key: Key + Clone + Ord + Hash + Debug;

    /// The stored name of the record type.
    const NAME: &'static str;

    /// Returns the key of this record.
    fn key(&self) -> Self::Key;

    /// Selects all records of this type, in key order.
    fn all() -> Query<Self> {
        Query::all()
    }

    /// Selects the records whose key is in a range: `10..20`, `10..=20`, `10..`, `..20`, `..`, or `starts_with("lib")`.
    fn range(range: impl IntoRange<Self::Key>) -> Query<Self> {
        Query::range(range)
    }

    /// Selects the records whose composite key begins with these fields: `7`, or `(7, 3)`.
    fn prefix(prefix: impl IntoPrefix<Self::Key>) -> Query<Self> {
        Query::prefix(prefix)
    }

    /// Selects the records to which one of `referrers` refers: `Member::referred_by(Booking::by_member, Booking::all())`. Pass it to
    /// [`and_not`](Query::and_not) for the members without a booking.
    ///
    /// The records come in the order of their keys. `referrers` is [only a condition](Query#inner-queries). Those that the rules
    /// hide from a client do not count.
    fn referred_by<R: Record>(
        reference: impl FnOnce(std::ops::RangeFull) -> Query<R>,
        referrers: Query<R>,
    ) -> Query<Self> {
        Query::referred_by(&reference(..), referrers)
    }

    #[doc(hidden)]
    fn __clone(&self) -> Self;

    #[doc(hidden)]
    fn __writer() -> Writer<Self>;

    #[doc(hidden)]
    fn __reader() -> Reader<Self>;

    /// Returns how this version is encoded, or why it cannot be stored.
    #[doc(hidden)]
    fn __format() -> Result<&'static ValueFormat, String>;

    /// Returns the stored value: the version byte, then the fields.
    #[doc(hidden)]
    fn __encode(&self) -> Result<Vec<u8>, Error>;

    /// Whether a hand-written `From` leads to this version.
    #[doc(hidden)]
    const __HAS_OWN_FROM: bool = false;

    /// Whether `__encode_as` can write the previous version.
    #[doc(hidden)]
    const __WRITES_BEFORE: bool = false;

    /// Returns the stored value in an earlier version, for cluster members that cannot read this one. `None` if the
    /// record cannot be written in that version.
    #[doc(hidden)]
    fn __encode_as(&self, version: u8) -> Result<Option<Vec<u8>>, Error> {
        if version < Self::__VTABLE.version { Ok(None) } else { self.__encode().map(Some) }
    }

    /// Returns the stored value in the previous version, without what that one lacks. Only for eventually consistent records.
    #[doc(hidden)]
    fn __step_back(self) -> Option<Vec<u8>> {
        None
    }

    /// Whether this version of an eventually consistent record has a field that it no longer stores.
    #[doc(hidden)]
    const __HAS_RETIRED_FIELDS: bool = false;

    /// Saves or restores the retired fields of an agreed record.
    #[doc(hidden)]
    fn __visit_retired(self, _fields: &mut super::RetiredFields<'_>) -> Self {
        self
    }

    /// Decodes a stored value of this version, or of an earlier version that this one can read.
    #[doc(hidden)]
    fn __decode(bytes: &[u8]) -> Result<Self, Error>;

    /// Runs the function of `check`.
    #[doc(hidden)]
    fn __check(&self) -> Result<(), String> {
        Ok(())
    }

    /// Returns the keys in each index, in declaration order. Those of computed indexes are left empty.
    #[doc(hidden)]
    fn __index_keys(&self) -> Vec<IndexKeys>;

    /// Returns the keys in each computed index.
    #[doc(hidden)]
    fn __computed_keys(&self) -> Vec<IndexKeys> {
        Vec::new()
    }

    /// Returns the keys in each filter.
    #[doc(hidden)]
    fn __filter_keys(&self) -> Vec<IndexKeys> {
        Vec::new()
    }

    /// Returns the fields with `merge`, in declaration order.
    #[doc(hidden)]
    fn __merged_fields(&mut self) -> Vec<&mut dyn MergedField> {
        Vec::new()
    }

    /// Exchanges a field of two records, by its position in [`SeparateFields`].
    #[doc(hidden)]
    fn __swap_field(&mut self, _other: &mut Self, _field: usize) {}

    /// Compile-time check of generic records: no type parameter makes an indexed field an `Option`, since the index
    /// would then also hold the `None`s.
    #[doc(hidden)]
    const ONLY_SOME_IS_INDEXED: () = ();

    #[doc(hidden)]
    const __VTABLE: RecordVtable;
}

/// [`Record`] with an unused lifetime. Generated impls use it as a higher-ranked bound: if a type is not a record, the
/// compiler skips the impl instead of reporting the missing trait a second time.
#[doc(hidden)]
pub trait RecordFor<'a>: Record {}

impl<R: Record> RecordFor<'_> for R {}

/// The functions and constants through which the byte-level core uses a record type. The functions never panic.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct RecordVtable {
    /// The stored name of the record type.
    pub name: &'static str,
    /// The version of this struct: the first byte of its stored values.
    pub version: u8,
    /// The indexes, in declaration order.
    pub indexes: &'static [IndexVtable],
    /// Decodes a stored value of this version or an earlier one, and returns its key and index keys as of this version.
    pub rows: fn(value: &[u8]) -> Result<RecordRows, String>,
    /// Returns the index keys of a value after its conversion to this version. Unlike `rows`, applies no limits.
    pub converted_keys: fn(value: &[u8]) -> Result<Vec<IndexKeys>, String>,
    /// The filters, in declaration order.
    pub filters: &'static [IndexVtable],
    /// Decodes a stored value of this version or an earlier one, and returns its keys in each filter.
    pub filter_keys: fn(value: &[u8]) -> Result<Vec<IndexKeys>, String>,
    pub check: Option<ValueCheck>,
    /// Whether the key is declared `generated`.
    pub generated: bool,
    /// Decodes a stored value of this version or an earlier one, and encodes it in this version.
    pub convert: fn(value: &[u8]) -> Result<Vec<u8>, String>,
    /// Encodes a stored value in an earlier version. `None` if it cannot be written in that one.
    pub convert_back: fn(value: &[u8], version: u8) -> Option<Vec<u8>>,
    /// Encodes a stored value of this version in the previous one, without what that one lacks. May panic.
    pub step_back: fn(value: &[u8]) -> Option<Vec<u8>>,
    /// Whether the type is eventually consistent, and its conversions drop retired fields.
    pub has_retired_fields: bool,
    pub format: fn() -> Result<&'static ValueFormat, String>,
    /// Called once, when a schema is opened.
    pub describe: fn() -> Result<RecordDescriptor, String>,
    /// The vtable of the previous version. `None` if that version cannot be read. Its `name` can differ from the stored
    /// name.
    pub before: Option<&'static RecordVtable>,
    /// Whether a hand-written `From` leads from that version to this one. It may change any value.
    pub has_own_from: bool,
    /// Whether records can also be written in the previous version.
    pub writes_before: bool,
    /// Whether the record type is declared `consistency = "eventual"`: its writes do not go through consensus.
    pub eventual: bool,
    /// Whether the record type is declared `publish`: nodes with a DHT send copies of its records there.
    pub published: bool,
    /// Whether its variant is declared `retired`: the program keeps the type only to remove its records.
    pub retired: bool,
    /// The migration step in `moved_by` on that variant.
    pub records_moved_by: Option<&'static str>,
    /// The fields that this version has retired with `moved_by` or `discarded`.
    pub marked_fields: &'static [super::MarkedField],
    /// Creates the fields with `merge`. `None` if there are none.
    pub merged: Option<NewMergedFields>,
    /// The plain fields, if they merge separately.
    pub separate: Option<SeparateFields>,
    /// The first key field, if it is declared `scope`.
    pub scope: Option<ScopeVtable>,
    /// If attributes declare the versions: the name in this one of each field of the struct, or `None` if it is not stored.
    pub field_names: &'static [Option<&'static str>],
    /// The fields to which `retyped` has given another type in this version.
    pub retyped_fields: &'static [&'static str],
}

impl RecordVtable {
    /// A record type without indexes and without a Rust type. It cannot decode a value.
    pub const fn untyped(name: &'static str, version: u8) -> RecordVtable {
        const NO_TYPES: &str = "this needs the Rust type of the record, which only the program itself has: select by one index, or ask a running node";
        RecordVtable {
            name,
            version,
            indexes: &[],
            rows: |_| Err(NO_TYPES.into()),
            converted_keys: |_| Err(NO_TYPES.into()),
            filters: &[],
            filter_keys: |_| Err(NO_TYPES.into()),
            check: None,
            generated: false,
            convert: |_| Err(NO_TYPES.into()),
            convert_back: |_, _| None,
            step_back: |_| None,
            has_retired_fields: false,
            format: || Err(NO_TYPES.into()),
            describe: || Err(NO_TYPES.into()),
            before: None,
            has_own_from: false,
            writes_before: false,
            eventual: false,
            published: false,
            retired: false,
            records_moved_by: None,
            marked_fields: &[],
            merged: None,
            separate: None,
            scope: None,
            field_names: &[],
            retyped_fields: &[],
        }
    }

    /// Iterates over this version and the earlier ones, newest first.
    pub fn versions(&self) -> impl Iterator<Item = &RecordVtable> {
        std::iter::successors(Some(self), |vtable| vtable.before)
    }

    /// Returns the vtable of a version.
    pub fn at(&self, version: u8) -> Option<&RecordVtable> {
        self.versions().find(|vtable| vtable.version == version)
    }

    /// Returns the vtable of the version in which a value is stored, and the value's rows as of that version.
    pub fn stored_rows(&self, value: &[u8]) -> Result<(&RecordVtable, RecordRows), String> {
        let version = ValueVersion::of(value).number().ok_or("the stored value is empty")?;
        let vtable = self.at(version).ok_or_else(|| unknown_version(version))?;
        let rows = (vtable.rows)(value)?;
        if rows.index_keys.len() != vtable.indexes.len() {
            return Err("the record type returned a different number of index keys than it has indexes".to_owned());
        }
        Ok((vtable, rows))
    }

    pub fn index(&self, id: IndexId) -> Option<&'static IndexVtable> {
        self.indexes.iter().find(|index| IndexId::named(index.name) == id)
    }

    pub fn index_or_filter(&self, id: IndexId) -> Option<&'static IndexVtable> {
        self.index(id).or_else(|| self.filters.iter().find(|filter| IndexId::named(filter.name) == id))
    }

    /// Returns the newest version that has this index.
    pub fn newest_with_index(&self, id: IndexId) -> Option<&RecordVtable> {
        self.versions().find(|vtable| vtable.index(id).is_some())
    }

    /// Whether this index has the same definition in every version from `floor` to `active`. Only then does it hold
    /// every record, since a record has the index rows of the version in which it is stored.
    pub fn is_index_complete(&self, id: IndexId, floor: u8, active: u8) -> bool {
        let Some(ours) = self.index(id) else { return false };
        (floor..=active).all(|version| {
            let theirs = self.at(version).and_then(|vtable| vtable.index(id));
            theirs.is_some_and(|theirs| theirs.is_same(ours))
        })
    }

    /// Returns this version if it has the index, and otherwise the newest one that has it.
    pub fn version_with_index(&self, id: IndexId, version: u8) -> Option<&RecordVtable> {
        self.at(version).filter(|vtable| vtable.index(id).is_some()).or_else(|| self.newest_with_index(id))
    }
}

pub(super) fn unknown_version(version: u8) -> String {
    format!("the value was written in version {version}, which this program cannot read")
}

/// Whether no earlier variant has the stored name at this position. Evaluated when the user's crate is compiled.
#[doc(hidden)]
#[must_use]
pub const fn is_unused_name(names: &[&str], position: usize) -> bool {
    let mut index = 0;
    while index < position {
        if bytes_equal(names[index].as_bytes(), names[position].as_bytes()) {
            return false;
        }
        index += 1;
    }
    true
}

const fn bytes_equal(a: &[u8], b: &[u8]) -> bool {
    if a.len() != b.len() {
        return false;
    }
    let mut index = 0;
    while index < a.len() {
        if a[index] != b[index] {
            return false;
        }
        index += 1;
    }
    true
}

/// Whether a stored value has this version, for the generated `__decode`.
#[doc(hidden)]
#[must_use]
pub fn is_version(bytes: &[u8], version: u8) -> bool {
    ValueVersion::of(bytes) == version
}

/// Applies the closure of `update_record`, which must not change the key.
pub fn apply_change<R: Record>(mut record: R, change: impl FnOnce(&mut R)) -> Result<R, Error> {
    let key = record.key();
    change(&mut record);
    if record.key() != key {
        return Err(Error::InvalidCall {
            call: "update_record",
            reason: format!(
                "the closure changed the key of the `{}`: remove the record and insert another one, or call `move_record` for an eventually consistent one",
                R::NAME
            ),
        });
    }
    Ok(record)
}
