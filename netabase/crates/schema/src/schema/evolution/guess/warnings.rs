//! Names the changes of an eventual record type after which the edits of old apps need a guess.

use std::collections::{BTreeMap, BTreeSet};

use super::origins::is_id;
use crate::schema::record::RecordVtable;
use crate::schema::shape::{Change, Form, Shape};

/// Ordered by risk: a value of a map is recognised by its key, until an old app changes that.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Collection {
    Map,
    List,
}

impl Collection {
    fn of(form: &Form) -> Option<Collection> {
        match form {
            Form::Map(..) => Some(Collection::Map),
            Form::Seq(_) | Form::Array(..) => Some(Collection::List),
            _ => None,
        }
    }
}

/// Returns a warning with the safe model for each such change in the versions after `version`, newest first.
pub fn guess_warnings(vtable: &RecordVtable, version: u8) -> Vec<String> {
    let mut warnings = Vec::new();
    if !vtable.eventual || vtable.retired {
        return warnings;
    }

    // Across a `from` without `into`, an old app sees no record, so it edits none.
    for later in vtable.versions().take_while(|later| later.version > version && later.writes_before) {
        let version = later.version;
        if later.has_own_from {
            warnings.push(format!(
                "version {version} has a hand-written `into`, so an old app's edit can lose or misplace a new value. To be safe, \
                 add a field with `since` instead, and retire the old field once no app needs it"
            ));
            continue;
        }

        for (field, collection) in new_fields_without_id(later).unwrap_or_default() {
            warnings.push(match collection {
                Collection::List => format!(
                    "version {version} adds `{field}` to list elements that have no `id` in old apps, so an old app's edit can \
                     reset it or give it to another element. To be safe, store the elements as records of their own, or give \
                     them an `id` from their first version on"
                ),
                Collection::Map => format!(
                    "version {version} adds `{field}` to map values that have no `id` in old apps, so an old app can reset it by \
                     moving a value to another key. Ignore this if your app never does that. To be safe, store the values as \
                     records of their own, or give them an `id` from their first version on"
                ),
            });
        }
    }
    warnings
}

/// Returns paths such as `Step::minutes`.
fn new_fields_without_id(vtable: &RecordVtable) -> Option<BTreeMap<String, Collection>> {
    let new = &(vtable.format)().ok()?.shape;
    let old = &(vtable.before?.format)().ok()?.shape;
    let owners = elements_without_id(old);

    let mut fields = BTreeMap::new();
    for difference in new.differences(old) {
        if let Change::Added(member) = &difference.change
            && member.form().is_some()
            && let Some(collection) = owners.get(&difference.owner)
        {
            fields.insert(format!("{}::{}", difference.owner, member.name), *collection);
        }
    }
    Some(fields)
}

/// Returns the structs and variants that have no `id` between a collection and their fields, such as `Step` or `Payment::Card`.
fn elements_without_id(shape: &Shape) -> BTreeMap<String, Collection> {
    let mut owners = BTreeMap::new();
    let mut visited = BTreeSet::new();
    let mut pending = vec![(&shape.root, None)];
    while let Some((form, around)) = pending.pop() {
        pending.extend(form.children().into_iter().map(|child| (child, around.max(Collection::of(form)))));

        let Form::Type(number) = form else { continue };
        if !visited.insert((number, around)) {
            continue;
        }

        let owner = &shape.types[*number as usize];
        let fields = owner.kind.fields();
        for (variant, field) in &fields {
            let has_id = fields.iter().any(|(other, sibling)| other == variant && is_id(&sibling.name));
            let around = around.filter(|_| !has_id);
            if let Some(collection) = around {
                let name = variant.map_or(owner.name.clone(), |variant| format!("{}::{variant}", owner.name));
                let riskiest = owners.entry(name).or_insert(collection);
                *riskiest = collection.max(*riskiest);
            }
            pending.push((&field.form, around));
        }
    }
    owners
}
