//! The schema as plain data. It is stored in the node's directory, compared with the schemas of peers, and readable
//! without the Rust types.

mod stored;

use serde::{Deserialize, Serialize};

use self::stored::StoredVersion;
use super::codec;
use super::fingerprint::Fingerprint;
use super::key::KeyForm;
use super::shape::Shape;
use crate::error::Error;

/// Domain separation for the hashes below. Change it with every change to what is hashed, or how.
const VERSION_PURPOSE: &str = "netabase 2026 record version fingerprint 2";
const SCHEMA_PURPOSE: &str = "netabase 2026 schema fingerprint 2";

/// All record types of a schema, sorted by name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Descriptor {
    records: Vec<RecordDescriptor>,
}

/// One record type with every version that the program can read, oldest first.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordDescriptor {
    pub(crate) name: String,
    pub(crate) versions: Vec<VersionDescriptor>,
}

/// One version of a record type: its value and its indexes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredVersion", into = "StoredVersion")]
pub(crate) struct VersionDescriptor {
    pub(crate) version: u8,
    /// The hash of all other fields; of `shape` without the type names.
    pub(crate) fingerprint: Fingerprint,
    pub(crate) key_fields: Vec<String>,
    pub(crate) key: KeyForm,
    pub(crate) shape: Shape,
    pub(crate) indexes: Vec<IndexDescriptor>,
}

/// One index of a record type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IndexDescriptor {
    pub(crate) name: String,
    pub(crate) unique: bool,
    pub(crate) form: KeyForm,
}

impl VersionDescriptor {
    pub(crate) fn new(
        version: u8,
        key_fields: Vec<String>,
        key: KeyForm,
        shape: Shape,
        indexes: Vec<IndexDescriptor>,
    ) -> Self {
        let bare = |index: &IndexDescriptor| IndexDescriptor { form: index.form.bare(), ..index.clone() };
        let bare: Vec<_> = indexes.iter().map(bare).collect();
        let bytes = codec::encode(&(version, &key_fields, key.bare(), &shape.canonical(), bare))
            .expect("plain data always encodes");
        let fingerprint = Fingerprint::of(VERSION_PURPOSE, &bytes);
        VersionDescriptor { version, fingerprint, key_fields, key, shape, indexes }
    }

    fn show_indexes(&self) -> String {
        let show = |index: &IndexDescriptor| {
            let kind = if index.unique { "unique " } else { "" };
            format!("{kind}`{}` {:?}", index.name, index.form)
        };
        let indexes: Vec<_> = self.indexes.iter().map(show).collect();
        if indexes.is_empty() { "no indexes".to_owned() } else { format!("the indexes {}", indexes.join(", ")) }
    }
}

impl RecordDescriptor {
    fn version(&self, version: u8) -> Option<&VersionDescriptor> {
        self.versions.iter().find(|known| known.version == version)
    }
}

impl Descriptor {
    /// Creates a descriptor from records with distinct names, in any order.
    pub(crate) fn new(mut records: Vec<RecordDescriptor>) -> Self {
        records.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Descriptor { records }
    }

    /// The record types, sorted by name.
    pub(crate) fn records(&self) -> &[RecordDescriptor] {
        &self.records
    }

    /// Keeps the record types that are in use, with their versions up to the active one.
    pub(crate) fn only_active(&self, in_use: impl Fn(&str) -> Option<u8>) -> Descriptor {
        let record = |record: &RecordDescriptor| {
            let newest = in_use(&record.name)?;
            let versions = record.versions.iter().filter(|known| known.version <= newest).cloned().collect();
            Some(RecordDescriptor { name: record.name.clone(), versions })
        };
        Descriptor { records: self.records.iter().filter_map(record).collect() }
    }

    /// Adds the record types and versions that only `other` has.
    pub(crate) fn merged(mut self, other: Option<&Descriptor>) -> Descriptor {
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
    pub(crate) fn fingerprint(&self) -> Fingerprint {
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

    /// Compares the versions that both schemas have, and returns an error that names the first difference.
    pub(crate) fn check(&self, theirs: &Descriptor) -> Result<(), Error> {
        for our in &self.records {
            let Some(their) = theirs.records.iter().find(|their| their.name == our.name) else {
                continue;
            };
            for ours in &our.versions {
                let Some(theirs) = their.version(ours.version) else { continue };
                if ours.fingerprint == theirs.fingerprint {
                    continue;
                }
                let show = |version: &VersionDescriptor, other: &VersionDescriptor| {
                    let what = if let Some(difference) = version.shape.difference(&other.shape) {
                        difference
                    } else if ours.key_fields != theirs.key_fields {
                        format!("with the key `{}`", version.key_fields.join(", "))
                    } else if ours.indexes == theirs.indexes {
                        format!("({})", version.fingerprint.short())
                    } else {
                        format!("with {}", version.show_indexes())
                    };
                    format!("`{}` version {} {what}", our.name, version.version)
                };
                return Err(Error::SchemaMismatch { ours: show(ours, theirs), theirs: show(theirs, ours) });
            }
        }
        Ok(())
    }
}
