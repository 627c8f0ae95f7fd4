//! The named types of a record, which its TypeScript types and its JSON Schema declare.

use std::collections::{BTreeMap, BTreeSet};

use super::layout::merged_type;
use crate::schema::codec::Encoding;
use crate::schema::descriptor::VersionDescriptor;
use crate::schema::shape::{Field, Form, TypeShape};

/// The types that appear in the JSON of a record, with names that are unique in the whole schema.
pub(super) struct Declared<'s> {
    pub(super) types: &'s [TypeShape],
    pub(super) names: BTreeMap<u32, String>,
    /// Whether the record appears as serde_json writes it.
    pub(super) is_json: bool,
}

impl<'s> Declared<'s> {
    pub(super) fn new(version: &'s VersionDescriptor, used: &mut BTreeSet<String>) -> Self {
        let (shape, is_json) = (&version.shape, version.encoding == Encoding::Json);
        let mut declared = Declared { types: &shape.types, names: BTreeMap::new(), is_json };
        let mut forms = vec![&shape.root];
        while let Some(form) = forms.pop() {
            forms.extend(form.children());
            let Form::Type(id) = form else { continue };
            if let Some((_, parts)) = merged_type(&shape.types, form) {
                // Only the value appears, and not its changes.
                forms.extend(parts.first().map(|value| &value.form));
            } else if let Some(known) = shape.types.get(*id as usize).filter(|_| !declared.names.contains_key(id)) {
                declared.names.insert(*id, unique_name(&known.name, used));
                forms.extend(known.kind.forms());
            }
        }
        declared
    }

    /// Whether a write may leave the field out.
    pub(super) fn is_optional(&self, field: &Field) -> bool {
        matches!(field.form, Form::Option(_)) || merged_type(self.types, &field.form).is_some()
    }

    /// Whether a sequence of these elements is a string in hex.
    pub(super) fn is_hex(&self, element: &Form) -> bool {
        !self.is_json && matches!(element, Form::Leaf(name) if name == "u8")
    }
}

/// Returns a name that no other type has.
pub(super) fn unique_name(name: &str, used: &mut BTreeSet<String>) -> String {
    let name: String = name.chars().filter(|character| character.is_alphanumeric() || *character == '_').collect();
    let name = if name.is_empty() { "Type".to_owned() } else { name };
    let numbered = (2..).map(|number| format!("{name}{number}"));
    let free = std::iter::once(name.clone()).chain(numbered).find(|name| used.insert(name.clone()));
    free.unwrap_or(name)
}
