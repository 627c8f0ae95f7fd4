//! A schema that was checked and traced when the store or node started, with lookup by id.

mod clients;
#[cfg(feature = "json")]
mod described;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use super::descriptor::Descriptor;
use super::fingerprint::Fingerprint;
use super::ids::{IndexId, RecordId};
use super::migration::{FormerSteps, StepDeclaration};
use super::record::RecordVtable;
use super::reference::Reference;
use super::schema_type::Schema;
use super::scope::ScopeVtable;
use super::summary::Summary;
use crate::error::Error;

/// The most record types that a schema may have: every greeting lists them, and each node stores the list of every
/// member.
pub const RECORD_TYPES_MAX: usize = 1_024;
/// The names of pending steps are replicated state.
const STEP_NAME_BYTES_MAX: usize = 200;

/// The record types of an opened schema. Cheap to clone.
#[derive(Clone)]
pub struct Catalog {
    inner: Arc<Inner>,
}

#[derive(Clone)]
struct Inner {
    records: BTreeMap<RecordId, &'static RecordVtable>,
    descriptor: Descriptor,
    has_types: bool,
    steps: Vec<StepDeclaration>,
    /// The position of the first step that a new database runs.
    first_seed: Option<usize>,
    former_steps: FormerSteps,
}

impl Catalog {
    /// Opens a schema. Names and ids must be distinct, and every value type must be traceable.
    pub fn of<S: Schema>() -> Result<Catalog, Error> {
        Catalog::new(S::__RECORDS)
    }

    /// Opens a schema from vtables, for callers without a typed schema. All others use `of`.
    pub fn new(vtables: &'static [RecordVtable]) -> Result<Catalog, Error> {
        if vtables.len() > RECORD_TYPES_MAX {
            return Err(Error::Configuration {
                option: "schema",
                reason: format!(
                    "the schema has {} record types, and {RECORD_TYPES_MAX} are allowed: split it up",
                    vtables.len()
                ),
            });
        }
        if !vtables.is_empty() && vtables.iter().all(|vtable| vtable.retired) {
            let reason = "all its record types are retired: keep at least one".into();
            return Err(Error::Configuration { option: "schema", reason });
        }
        let mut records = BTreeMap::new();
        let mut descriptors = Vec::with_capacity(vtables.len());
        for vtable in vtables {
            if let Some(other) = records.insert(RecordId::named(vtable.name), vtable) {
                return Err(name_conflict("record", vtable.name, other.name));
            }
            for vtable in vtable.versions() {
                let mut indexes = BTreeMap::new();
                for index in vtable.indexes.iter().chain(vtable.filters) {
                    if let Some(other) = indexes.insert(IndexId::named(index.name), index.name) {
                        return Err(name_conflict("index", index.name, other));
                    }
                }
            }
            let refused = |reason| Error::Codec { record: vtable.name.to_owned(), reason };
            let mut descriptor = (vtable.describe)().map_err(refused)?;
            vtable.name.clone_into(&mut descriptor.name);
            descriptors.push(descriptor);
        }
        let descriptor = Descriptor::new(descriptors);
        Ok(Catalog {
            inner: Arc::new(Inner {
                records,
                descriptor,
                has_types: true,
                steps: Vec::new(),
                first_seed: None,
                former_steps: Default::default(),
            }),
        })
    }

    /// Sets the migration steps of the program, and the position of the first one that a new database runs.
    pub fn with_steps(mut self, steps: Vec<StepDeclaration>, first_seed: Option<usize>) -> Result<Catalog, Error> {
        let mut names: BTreeMap<RecordId, &str> = self.records().map(|(id, vtable)| (id, vtable.name)).collect();
        for step in &steps {
            let name = &step.name;
            let reason = if !(1..=STEP_NAME_BYTES_MAX).contains(&name.len()) {
                format!("the name of the step `{name}` must have 1 to {STEP_NAME_BYTES_MAX} bytes")
            } else if let Some(other) = names.insert(step.id(), name) {
                format!("the step `{name}` has the same name or id as `{other}`: rename the newer one")
            } else if names.len() >= RECORD_TYPES_MAX {
                format!(
                    "a program must have fewer than {RECORD_TYPES_MAX} steps and record types: delete the oldest steps"
                )
            } else {
                continue;
            };
            return Err(Error::Configuration { option: "migrations", reason });
        }

        for (_, vtable) in self.records() {
            vtable.check_moves(&steps).map_err(|reason| Error::Configuration { option: "migrations", reason })?;
        }

        let inner = Arc::make_mut(&mut self.inner);
        inner.steps = steps;
        inner.first_seed = first_seed;
        Ok(self)
    }

    #[must_use]
    pub fn with_former_steps(mut self, former_steps: FormerSteps) -> Catalog {
        Arc::make_mut(&mut self.inner).former_steps = former_steps;
        self
    }

    pub fn former_steps(&self) -> &FormerSteps {
        &self.inner.former_steps
    }

    pub fn steps(&self) -> &[StepDeclaration] {
        &self.inner.steps
    }

    /// Returns [`newest`](Self::newest), with an entry for each migration step.
    pub fn newest_and_steps(&self) -> BTreeMap<RecordId, u8> {
        self.newest_with(self.steps())
    }

    /// The same with only those steps that a new database counts as done.
    pub fn founding_versions(&self) -> BTreeMap<RecordId, u8> {
        self.newest_with(&self.steps()[..self.inner.first_seed.unwrap_or(self.steps().len())])
    }

    fn newest_with(&self, steps: &[StepDeclaration]) -> BTreeMap<RecordId, u8> {
        let mut versions = self.newest();
        versions.extend(steps.iter().map(|step| (step.id(), StepDeclaration::VERSION)));
        versions
    }

    /// Returns whether such an entry, of any program, stands for a migration step.
    pub fn is_step(&self, id: RecordId, version: u8) -> bool {
        version == StepDeclaration::VERSION && id != RecordId::LEVEL && self.record(id).is_none()
    }

    /// Compares this schema with a stored one. The error has the remedies that fit the consistency of each type.
    pub fn check_stored(&self, stored: &Descriptor) -> Result<(), Error> {
        let is_eventual = |name: &str| self.record(RecordId::named(name)).is_some_and(|vtable| vtable.eventual);
        self.descriptor().check_with_consistency(stored, &is_eventual)
    }

    /// Returns the eventually consistent record types. `None` if there are none.
    pub fn only_eventual(&self) -> Result<Option<Catalog>, Error> {
        let records: BTreeMap<_, _> = self.records().filter(|(_, vtable)| vtable.eventual).collect();
        for vtable in records.values() {
            let reason = if vtable.expires() {
                "has `consistency = \"eventual\"` and `ttl`, which nodes do not support together yet: remove one of \
                 them, or use `netabase::store::Store`"
            } else if !self.keeps_merged_fields(vtable) {
                "has other fields with `merge` than an earlier version, or other types in them, which cannot be converted: \
                 give the new record type another `name`, and copy the records in your program (migration steps take only \
                 agreed types)"
            } else {
                continue;
            };
            return Err(Error::Configuration { option: "schema", reason: format!("`{}` {reason}", vtable.name) });
        }
        for vtable in records.values() {
            if let Some(Err(reason)) = self.scope().zip(vtable.scope).map(|(first, own)| first.check_same(&own)) {
                let reason = format!("{reason} as in `{}`: give all fields with `scope` one type", vtable.name);
                return Err(Error::Configuration { option: "schema", reason });
            }
        }
        Ok(self.only(|vtable| vtable.eventual))
    }

    /// Returns the record types for which `is_wanted` returns `true`. `None` if there are none.
    pub fn only(&self, is_wanted: impl Fn(&RecordVtable) -> bool) -> Option<Catalog> {
        let records: BTreeMap<_, _> = self.records().filter(|(_, vtable)| is_wanted(vtable)).collect();
        let descriptors = self.descriptor().records().iter();
        let is_kept = |name: &str| records.contains_key(&RecordId::named(name));
        let descriptor = Descriptor::new(descriptors.filter(|record| is_kept(&record.name)).cloned().collect());
        let is_empty = records.is_empty();
        (!is_empty).then(|| Catalog {
            inner: Arc::new(Inner {
                records,
                descriptor,
                has_types: self.has_types(),
                steps: Vec::new(),
                first_seed: None,
                former_steps: Default::default(),
            }),
        })
    }

    /// Returns the type of the scopes. `None` if no record type has a scope.
    pub fn scope(&self) -> Option<ScopeVtable> {
        self.records().find_map(|(_, vtable)| vtable.scope)
    }

    /// Contributions have no version, so all versions of a record type must read them alike. A later one may add fields at the end.
    fn keeps_merged_fields(&self, vtable: &RecordVtable) -> bool {
        let merged =
            |known: &RecordVtable| Some(self.descriptor().version(vtable.name, known.version)?.shape.merged_parts());
        let newest = merged(vtable).unwrap_or_default();
        vtable
            .versions()
            .filter_map(merged)
            .all(|earlier| newest.starts_with(&earlier) && earlier.is_empty() == newest.is_empty())
    }

    /// Returns the record type to which a reference leads.
    pub fn target(&self, reference: &Reference) -> Option<(RecordId, &'static RecordVtable)> {
        self.records().find(|(_, vtable)| reference.leads_to(vtable))
    }

    /// Fails if this schema cannot enforce one of its references. A client need not, and may lack record types.
    pub fn check_references(&self) -> Result<(), Error> {
        for (_, newest) in self.records() {
            for (vtable, index) in
                newest.versions().flat_map(|vtable| vtable.indexes.iter().map(move |it| (vtable, it)))
            {
                let Some(reference) = &index.reference else { continue };
                let is_in_use = vtable.version == newest.version && !newest.retired;
                let reason = match self.target(reference) {
                    None => "is not in the schema: add a variant for it",
                    Some((_, target)) if is_in_use && target.retired => "is retired: retire the reference first",
                    Some((_, target)) if is_in_use && target.expires() => "has a `ttl`: remove one of the two",
                    Some(_) => continue,
                };
                let reason =
                    format!("`{}` of `{}` refers to `{}`, which {reason}", index.name, newest.name, reference.name);
                return Err(Error::Configuration { option: "schema", reason });
            }
        }
        Ok(())
    }

    pub fn fingerprint(&self) -> Fingerprint {
        self.descriptor().fingerprint()
    }

    /// Whether this program has the Rust types of the records. A tool has only their descriptor.
    pub fn has_types(&self) -> bool {
        self.inner.has_types
    }

    pub fn record(&self, id: RecordId) -> Option<&'static RecordVtable> {
        self.inner.records.get(&id).copied()
    }

    /// Returns the name of the struct of a record type, for messages.
    pub fn rust_name(&self, id: RecordId) -> &str {
        let Some(vtable) = self.record(id) else { return "?" };
        let newest = self.descriptor().version(vtable.name, vtable.version);
        newest.and_then(|newest| newest.struct_name()).unwrap_or(vtable.name)
    }

    /// Iterates over all record types, sorted by id.
    pub fn records(&self) -> impl Iterator<Item = (RecordId, &'static RecordVtable)> + '_ {
        self.inner.records.iter().map(|(&id, &vtable)| (id, vtable))
    }

    /// Returns the fingerprint of a version of a record type. `None` if this program does not support it.
    pub fn version_fingerprint(&self, record: &str, version: u8) -> Option<Fingerprint> {
        self.descriptor().version(record, version).map(|known| known.fingerprint)
    }

    /// Returns the record types and versions that this program supports, for a peer to compare.
    pub fn summary(&self) -> Summary {
        Summary::of(&self.inner.descriptor)
    }

    /// Returns the newest version of each record type that is not retired.
    pub fn newest(&self) -> BTreeMap<RecordId, u8> {
        self.records().filter(|(_, vtable)| !vtable.retired).map(|(id, vtable)| (id, vtable.version)).collect()
    }

    pub fn descriptor(&self) -> &Descriptor {
        &self.inner.descriptor
    }
}

fn name_conflict(what: &str, one: &str, other: &str) -> Error {
    let name = if what == "index" { "index(name = \"by_…\")" } else { "name = \"…\"" };
    let reason = if one == other {
        format!("two {what}s of the schema have the stored name `{one}`: rename one with `#[netabase({name})]`")
    } else {
        format!("the {what} names `{one}` and `{other}` have the same id: rename one with `#[netabase({name})]`")
    };
    Error::Configuration { option: "schema", reason }
}

impl fmt::Debug for Catalog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.inner.records.values().map(|vtable| vtable.name).collect();
        f.debug_struct("Catalog").field("records", &names).field("fingerprint", &self.fingerprint()).finish()
    }
}
