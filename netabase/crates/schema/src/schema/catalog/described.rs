//! The catalog of a tool, which has only the descriptor of a schema.
//!
//! Its vtables have the names, versions and indexes, which is enough to read records and to send writes. They cannot decode a value,
//! so no node may run with them.

use std::sync::{Arc, Mutex};

use super::{Catalog, Inner};
use crate::schema::ids::RecordId;
use crate::schema::{Descriptor, IndexVtable, KeyForm, RecordDescriptor, RecordVtable};
use crate::sync::lock;

/// Vtables are never freed. With this list, a tool that connects again and again creates each one once.
static CREATED: Mutex<Vec<(RecordDescriptor, &RecordVtable)>> = Mutex::new(Vec::new());

impl Catalog {
    pub fn described(descriptor: Descriptor, eventual: &[RecordId]) -> Catalog {
        let records = descriptor.records().iter().filter_map(|record| {
            let id = RecordId::named(&record.name);
            Some((id, vtable(record, eventual.contains(&id))?))
        });
        let records = records.collect();
        Catalog {
            inner: Arc::new(Inner {
                records,
                descriptor,
                has_types: false,
                steps: Vec::new(),
                first_seed: None,
                former_steps: Default::default(),
            }),
        }
    }

    /// Combines the descriptors in the two stores of a node or of a backup.
    pub fn of_stores(replicated: Option<Descriptor>, eventual: Option<Descriptor>) -> Catalog {
        let eventual = eventual.unwrap_or_else(|| Descriptor::new(Vec::new()));
        let ids: Vec<_> = eventual.records().iter().map(|record| RecordId::named(&record.name)).collect();
        Catalog::described(eventual.merged(replicated.as_ref()), &ids)
    }
}

/// Returns the vtable of the newest version. `None` if there is no version.
fn vtable(record: &RecordDescriptor, eventual: bool) -> Option<&'static RecordVtable> {
    let mut created = lock(&CREATED);
    if let Some((_, vtable)) = created.iter().find(|(known, vtable)| known == record && vtable.eventual == eventual) {
        return Some(vtable);
    }
    let (newest, name): (_, &str) = (record.versions.last()?, record.name.clone().leak());
    let vtable = record.versions.iter().fold(None, |before, version| {
        // The forms below are all equal. So an index that has changed is left out, and counts as incomplete.
        let unchanged = version.bare_indexes().into_iter().filter(|index| newest.bare_indexes().contains(index));
        let indexes = unchanged.map(|index| {
            let has_many = version.for_tools.many.contains(&index.name);
            IndexVtable::new(index.name.leak(), index.unique, || KeyForm::Bytes).with_many(usize::MAX, has_many)
        });
        let filters = version.for_tools.filters.iter();
        let filters = filters.map(|filter| IndexVtable::new(filter.name.clone().leak(), false, || KeyForm::Bytes));
        Some(&*Box::leak(Box::new(RecordVtable {
            indexes: indexes.collect::<Vec<_>>().leak(),
            filters: filters.collect::<Vec<_>>().leak(),
            before,
            eventual,
            ..RecordVtable::untyped(name, version.version)
        })))
    })?;
    created.push((record.clone(), vtable));
    Some(vtable)
}
