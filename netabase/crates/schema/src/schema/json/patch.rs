//! Applies a JSON merge patch (RFC 7396) to a record.
//!
//! The shape decides two cases that the RFC would get wrong for Rust: another variant of an enum replaces the current one, and `null`
//! sets an `Option` to `None`, even if its default is another value.

use std::collections::HashMap;

use serde_json::{Map, Value};

use super::place::Place;
use super::shape::Node;
use crate::schema::descriptor::VersionDescriptor;

impl VersionDescriptor {
    /// # Errors
    /// If the patch is nested too deeply. The result is checked only when it is written.
    pub fn patched(&self, mut record: Value, patch: &Value) -> Result<Value, String> {
        apply(Place::root(self.json_shape())?, &mut record, patch)?;
        Ok(record)
    }
}

fn apply(place: Place<'_>, target: &mut Value, patch: &Value) -> Result<(), String> {
    let Value::Object(changes) = patch else {
        *target = patch.clone();
        return Ok(());
    };

    // A generated patch also removes the earlier variant: `{"Old": null, "New": 1}`.
    let is_enum = matches!(place.node, Node::Enum(_));
    let names_variant = is_enum && changes.values().any(|change| !change.is_null());
    let changes = changes.iter().filter(|(_, change)| !(names_variant && change.is_null())).collect::<Vec<_>>();

    let is_other_variant = is_enum && changes.iter().any(|(name, _)| target.get(name).is_none());
    let mut members = match target.take() {
        Value::Object(members) if !is_other_variant => members,
        _ => Map::new(),
    };
    let spellings: HashMap<_, _> =
        members.keys().filter_map(|name| Some((place.map_key(name)?, name.clone()))).collect();
    for (name, change) in changes {
        let name = place.map_key(name).and_then(|key| spellings.get(&key)).unwrap_or(name);
        if change.is_null() && null_removes(place, name) {
            members.remove(name);
        } else {
            apply(place.member(name)?, members.entry(name).or_insert(Value::Null), change)?;
        }
    }
    *target = members.into();
    Ok(())
}

/// A removed field gets its default. An unknown one stays, so that the write refuses it.
fn null_removes(place: Place<'_>, name: &str) -> bool {
    match place.node {
        Node::Object(object) => object.member(name).is_some_and(|member| !matches!(member.node, Node::Option { .. })),
        Node::Option { .. } | Node::Enum(_) => false,
        _ => true,
    }
}
