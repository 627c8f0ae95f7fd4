//! The schema as plain data. It is stored in the node's directory, compared with the schemas of peers, and readable
//! without the Rust types.

mod declaration;
mod describe;
mod difference;
mod effects;
mod field_life;
mod field_names;
mod field_remedy;
mod index_remedy;
mod remedy;
mod stored;
mod type_remedy;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::describe::describe;
pub use self::effects::Effects;
use self::remedy::Mismatch;
pub use self::remedy::missing_version_remedy;
use self::stored::StoredVersion;
use super::codec;
use super::codec::Encoding;
use super::fingerprint::Fingerprint;
#[cfg(feature = "json")]
use super::json::JsonShapeCell;
use super::key::KeyForm;
use super::shape::Shape;
use super::value::FieldNotes;
use crate::error::Error;

/// In the layout of an index, this separates the name of a field from the record type to which it refers.
const REFERS_TO: &str = " -> ";

/// Domain separation for the hashes below. Change it with every change to what is hashed, or how.
const VERSION_PURPOSE: &str = "netabase 2026 record version fingerprint 2";
const JSON_VERSION_PURPOSE: &str = "netabase 2026 JSON record version fingerprint 1";
const SCHEMA_PURPOSE: &str = "netabase 2026 schema fingerprint 2";

/// All record types of a schema, sorted by name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Descriptor {
    records: Vec<RecordDescriptor>,
}

/// One record type with every version that the program can read, oldest first.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordDescriptor {
    pub name: String,
    pub versions: Vec<VersionDescriptor>,
}

/// One version of a record type: its value and its indexes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredVersion", into = "StoredVersion")]
pub struct VersionDescriptor {
    pub version: u8,
    /// The hash by which all releases know this version. For a few types it covers less than
    /// `exact_fingerprint`: see `shape::Mode::Released`.
    pub fingerprint: Fingerprint,
    /// `false` if one of those releases has written this descriptor, so that its shape may be incomplete.
    pub(super) is_exact: bool,
    pub encoding: Encoding,
    pub key_fields: Vec<String>,
    pub key: KeyForm,
    pub shape: Shape,
    /// The part of the shape that the exact fingerprint covers, if that is not all of it: see `shape::Mode::Bincode`.
    pub(super) hashed_shape: Option<Shape>,
    pub indexes: Vec<IndexDescriptor>,
    pub for_tools: ForTools,
    #[cfg(feature = "json")]
    pub(super) json: JsonShapeCell,
}

/// What a program without the Rust type must know in addition. The fingerprint does not cover it: it follows from the rest, or
/// does not affect the stored bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ForTools {
    /// The indexes in which a record can have several keys.
    pub many: Vec<String>,
    pub(crate) has_computed_keys: bool,
    pub filters: Vec<IndexDescriptor>,
    /// The name of the key field in JSON, if the key is generated.
    pub generated: Option<String>,
    #[serde(skip_serializing_if = "FieldNotes::is_empty")]
    pub(crate) fields: FieldNotes,
    /// The forms of the key, the indexes and the filters with UUIDs and addresses as text. Empty if those have no other form.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) readable_keys: Vec<KeyForm>,
    /// The name in Rust of each field for which serde has another one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) rust_names: BTreeMap<String, String>,
    /// The fields of the previous version that this one has renamed or retired. `None` unless attributes declare this version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) former_fields: Option<BTreeMap<String, Option<String>>>,
    /// serde's names of the fields to which `retyped` has given another type in this version.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) retyped_fields: Vec<String>,
    /// serde's names of the fields that this version has retired with `moved_by`, each with its step.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) moved_fields: BTreeMap<String, String>,
}

impl ForTools {
    fn is_empty(&self) -> bool {
        *self == ForTools::default()
    }
}

/// One index of a record type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexDescriptor {
    pub name: String,
    pub unique: bool,
    pub form: KeyForm,
}

impl IndexDescriptor {
    /// Returns the fields that the index covers. Its form names them, unless it has the name of its only field.
    pub fn fields(&self) -> Vec<String> {
        let field = |name: &str| name.split_once(REFERS_TO).map_or(name, |(field, _)| field).to_owned();
        match &self.form {
            KeyForm::Fields(fields) => fields.iter().map(|(name, _)| field(name)).collect(),
            _ => vec![self.name.clone()],
        }
    }

    /// Returns the stored name of the record type to which the index refers.
    pub fn target(&self) -> Option<&str> {
        let KeyForm::Fields(fields) = &self.form else { return None };
        fields.first()?.0.split_once(REFERS_TO)?.1.split(' ').next()
    }

    /// Returns what the removal of that record does to those that refer to it.
    pub fn on_removal(&self) -> super::OnRemoval {
        use super::OnRemoval::{Cascade, Clear, Restrict};

        let KeyForm::Fields(fields) = &self.form else { return Restrict };
        let word = fields.first().and_then(|(name, _)| name.rsplit_once(' ')).map(|(_, word)| word);
        [Cascade, Clear].into_iter().find(|rule| word == Some(rule.word())).unwrap_or(Restrict)
    }
}

impl VersionDescriptor {
    pub fn new(
        version: u8,
        key_fields: Vec<String>,
        key: KeyForm,
        shape: Shape,
        indexes: Vec<IndexDescriptor>,
    ) -> Self {
        let (fingerprint, encoding, for_tools) = (Fingerprint([0; 32]), Encoding::Bincode, ForTools::default());
        let version = VersionDescriptor {
            version,
            fingerprint,
            is_exact: true,
            encoding,
            key_fields,
            key,
            shape,
            hashed_shape: None,
            indexes,
            for_tools,
            #[cfg(feature = "json")]
            json: JsonShapeCell::default(),
        };
        VersionDescriptor { fingerprint: version.exact_fingerprint(), ..version }
    }

    /// Returns the hash of everything that affects the stored bytes.
    pub fn exact_fingerprint(&self) -> Fingerprint {
        self.fingerprint_with(self.hashed_shape.as_ref().unwrap_or(&self.shape))
    }

    fn fingerprint_with(&self, shape: &Shape) -> Fingerprint {
        let hashed = (self.version, &self.key_fields, self.key.bare(), shape.canonical(), self.bare_indexes());
        let purpose = if self.encoding == Encoding::Json { JSON_VERSION_PURPOSE } else { VERSION_PURPOSE };
        Fingerprint::of(purpose, &codec::encode(&hashed).expect("plain data always encodes"))
    }

    /// Returns the form in which people know the key, such as a UUID with its hyphens.
    pub fn readable_key(&self) -> &KeyForm {
        self.for_tools.readable_keys.first().unwrap_or(&self.key)
    }

    /// Returns the forms of the key, of the indexes and of the filters.
    pub(super) fn key_forms(&mut self) -> impl Iterator<Item = &mut KeyForm> {
        let indexes = self.indexes.iter_mut().chain(&mut self.for_tools.filters);
        std::iter::once(&mut self.key).chain(indexes.map(|index| &mut index.form))
    }

    pub(super) fn bare_indexes(&self) -> Vec<IndexDescriptor> {
        self.indexes.iter().map(|index| IndexDescriptor { form: index.form.bare(), ..index.clone() }).collect()
    }

    fn is_same(&self, other: &VersionDescriptor) -> bool {
        let both =
            |version: &VersionDescriptor| (version.fingerprint, version.is_exact.then(|| version.exact_fingerprint()));
        let both_show_more = self.hashed_shape.is_some() && other.hashed_shape.is_some();
        are_same(both(self), both(other)) && (!both_show_more || self.shape.canonical() == other.shape.canonical())
    }
}

/// Compares two versions, each with its fingerprint and its exact one. An earlier release has only the first of them.
pub(super) fn are_same<H: PartialEq>(ours: (H, Option<H>), theirs: (H, Option<H>)) -> bool {
    match (ours, theirs) {
        ((_, Some(ours)), (_, Some(theirs))) => ours == theirs,
        ((released, None), (other, exact)) | ((other, exact), (released, None)) => {
            released == other || Some(released) == exact
        }
    }
}

impl RecordDescriptor {
    fn version(&self, version: u8) -> Option<&VersionDescriptor> {
        self.versions.iter().find(|known| known.version == version)
    }
}

impl Descriptor {
    /// Creates a descriptor from records with distinct names, in any order.
    pub fn new(mut records: Vec<RecordDescriptor>) -> Self {
        records.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Descriptor { records }
    }

    /// The record types, sorted by name.
    pub fn records(&self) -> &[RecordDescriptor] {
        &self.records
    }

    pub fn record(&self, name: &str) -> Option<&RecordDescriptor> {
        self.records.iter().find(|known| known.name == name)
    }

    pub fn version(&self, record: &str, version: u8) -> Option<&VersionDescriptor> {
        self.record(record)?.version(version)
    }

    /// Whether an earlier release has stored a shape of this version that shows less. The two must have passed `check`.
    pub fn shows_more(&self, stored: &Descriptor, record: &str, version: u8) -> bool {
        let both = self.version(record, version).zip(stored.version(record, version));
        both.is_some_and(|(ours, stored)| !stored.is_exact && stored.exact_fingerprint() != ours.exact_fingerprint())
    }

    /// Returns the record types with a version that renames other fields here than in the stored schema.
    pub fn with_other_renames<'d>(&'d self, stored: &'d Descriptor) -> impl Iterator<Item = &'d str> {
        let differs = |name: &str, ours: &VersionDescriptor| {
            let theirs = stored.version(name, ours.version).and_then(|it| it.for_tools.former_fields.as_ref());
            theirs.zip(ours.for_tools.former_fields.as_ref()).is_some_and(|(theirs, ours)| theirs != ours)
        };
        self.records.iter().filter(move |it| it.versions.iter().any(|ours| differs(&it.name, ours))).map(|it| &*it.name)
    }

    /// Keeps the record types that are in use, with their versions up to the active one.
    pub fn only_active(&self, in_use: impl Fn(&str) -> Option<u8>) -> Descriptor {
        let record = |record: &RecordDescriptor| {
            let newest = in_use(&record.name)?;
            let versions = record.versions.iter().filter(|known| known.version <= newest).cloned().collect();
            Some(RecordDescriptor { name: record.name.clone(), versions })
        };
        Descriptor { records: self.records.iter().filter_map(record).collect() }
    }

    pub fn has_texts(&self) -> bool {
        self.records.iter().flat_map(|record| &record.versions).any(|version| version.shape.has_text())
    }

    /// Adds the record types and versions that only `other` has.
    pub fn merged(mut self, other: Option<&Descriptor>) -> Descriptor {
        for theirs in other.map_or(&[][..], Descriptor::records) {
            match self.records.iter_mut().find(|ours| ours.name == theirs.name) {
                None => self.records.push(theirs.clone()),
                Some(ours) => {
                    let missing = theirs.versions.iter().filter(|known| ours.version(known.version).is_none());
                    let missing: Vec<_> = missing.cloned().collect();
                    ours.versions.extend(missing);
                    ours.versions.sort_unstable_by_key(|known| known.version);
                }
            }
        }
        Descriptor::new(self.records)
    }

    /// Hashes the names and the version fingerprints of all records. The order of the variants in the enum does not
    /// matter.
    pub fn fingerprint(&self) -> Fingerprint {
        let records: Vec<_> = self
            .records
            .iter()
            .map(|record| {
                let versions: Vec<_> = record.versions.iter().map(|v| (v.version, v.fingerprint)).collect();
                (&record.name, versions)
            })
            .collect();
        Fingerprint::of(SCHEMA_PURPOSE, &codec::encode(&records).expect("plain data always encodes"))
    }

    /// Compares the versions that both schemas have. The error names all differences, and has a line for each step of the remedy.
    pub fn check(&self, stored: &Descriptor) -> Result<(), Error> {
        self.check_with_consistency(stored, &|_| false)
    }

    /// The remedies for eventually consistent types differ, and a descriptor does not show which those are.
    pub(super) fn check_with_consistency(
        &self,
        stored: &Descriptor,
        is_eventual: &dyn Fn(&str) -> bool,
    ) -> Result<(), Error> {
        let mismatches = self
            .records
            .iter()
            .filter_map(|ours| Mismatch::find(ours, stored.record(&ours.name)?, is_eventual(&ours.name)));
        let mismatches = Vec::from_iter(mismatches);
        if mismatches.is_empty() {
            return Ok(());
        }

        let [mut ours, theirs] =
            [0, 1].map(|side| Vec::from_iter(mismatches.iter().map(|it| it.sides(self)[side].clone())).join(", and "));
        for mismatch in &mismatches {
            let name = mismatch.newest().struct_name().unwrap_or(&mismatch.program.name);
            ours.extend(mismatch.steps(self, stored).iter().map(|step| format!("\n- {name}: {step}")));
        }
        Err(Error::SchemaMismatch { ours, theirs })
    }
}
