//! Notes which fields the JSON of a record lacks, so that the Rust type can give them their defaults.

use std::collections::BTreeMap;

use super::shape::{Member, Node, Object};
use crate::schema::codec::CodecError;
use crate::schema::value::draft::{self, Omitted};

/// The name of the type that has a field, and that of the variant.
type Owner<'s> = (&'s str, Option<&'s str>);

pub(super) struct Omissions<'s> {
    /// Why the Rust type has refused the previous draft. The field that this names must not be omitted again.
    refusal: Option<&'s str>,
    /// How often each field has occurred, and where it is omitted.
    fields: BTreeMap<(&'s str, Owner<'s>), (u32, Option<Omitted>)>,
}

impl<'s> Omissions<'s> {
    pub(super) fn new(refusal: Option<&'s str>) -> Self {
        Omissions { refusal, fields: BTreeMap::new() }
    }

    /// Counts an occurrence of a field, and returns whether the draft omits it.
    pub(super) fn omits(&mut self, object: &'s Object, field: &'s Member, is_absent: bool) -> bool {
        let owner = (&*object.owner, object.variant.as_deref());
        let (occurred, omitted) = self.fields.entry((&field.name, owner)).or_default();
        *occurred += 1;
        let is_required = |refusal| refusal == CodecError::Missing(owner.0.to_owned(), field.name.clone()).to_string();
        // A path cannot name a type with `::` in its name.
        if !is_absent || object.has_namesake || self.refusal.is_some_and(is_required) || owner.0.contains("::") {
            return false;
        }
        let new = || Omitted {
            path: [Some(owner.0), owner.1, Some(&field.name)].into_iter().flatten().collect::<Vec<_>>().join("::"),
            is_option: matches!(field.node, Node::Option { .. }),
            occurrences: Vec::new(),
        };
        omitted.get_or_insert_with(new).occurrences.push(*occurred - 1);
        true
    }

    /// Returns the draft for a value without these fields.
    pub(super) fn draft(self, value: Vec<u8>) -> Vec<u8> {
        draft::join(&self.fields.into_values().filter_map(|(_, omitted)| omitted).collect::<Vec<_>>(), value)
    }
}
