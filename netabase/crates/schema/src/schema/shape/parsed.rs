//! Notes the types that parse a text, bytes or a tuple. A `String`, a `Url` and a `NaiveDate` have the same shape, but do not
//! accept the same values.

use std::collections::BTreeSet;

use super::walk::{TypeWalk, ValuePath};

/// The types of these crates accept every value of their shape, or stand for a part that is untraced anyway.
const ACCEPTING_CRATES: [&str; 5] = ["alloc", "serde", "serde_core", "serde_json", "serde_bytes"];

/// A field that contains such a type.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ParsedField {
    /// `at` in the record itself, and `Visit::at` in another type.
    pub name: String,
    /// The type and its place. Another compiler may name the type differently, so no fingerprint covers this.
    pub parser: String,
}

impl TypeWalk {
    /// Notes that the visitor at this path makes this Rust type.
    pub(super) fn note_parser(&mut self, path: &ValuePath, rust_type: &'static str) {
        let Some((library, _)) = rust_type.split_once("::") else { return };
        let is_tuple_or_array = library.starts_with(['(', '[']);
        if !is_tuple_or_array && !ACCEPTING_CRATES.contains(&library) {
            self.parsers.insert(path.clone(), rust_type);
        }
    }

    pub(super) fn parsed_fields(&mut self) -> BTreeSet<ParsedField> {
        let fields = self.parsers.iter().filter_map(|(ValuePath { owner, steps }, rust_type)| {
            let (id, variant) = (*owner)?;
            let known = &mut self.types[id];
            let field = &known.kind.fields_of(variant)?.get(*steps.first()? as usize)?.name;
            let name = if id == 0 { field.clone() } else { format!("{}::{field}", known.name) };
            Some(ParsedField { name, parser: format!("{id} {variant} {steps:?} {rust_type}") })
        });
        fields.collect()
    }
}
