//! Record types whose fields and indexes follow from a seed. `build.rs` writes their source, and a test compares them with SQLite.

use std::hash::{DefaultHasher, Hasher};

/// The type of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `i32`
    Number,
    /// `Option<i32>`
    Optional,
    /// `String`
    Text,
    /// `Vec<i32>`
    Numbers,
    /// `BTreeSet<String>`
    Texts,
}

impl Kind {
    /// Whether the field has elements.
    pub fn is_list(self) -> bool {
        matches!(self, Kind::Numbers | Kind::Texts)
    }

    /// Whether the field, or each of its elements, is a text.
    pub fn is_text(self) -> bool {
        matches!(self, Kind::Text | Kind::Texts)
    }
}

/// One field of an index.
#[derive(Clone, Copy, Debug)]
pub struct Part {
    /// The position of the field in the record.
    pub field: usize,
    /// The type of the field.
    pub kind: Kind,
    /// Whether the index has the text in lower case.
    pub is_lowercase: bool,
}

/// An index or a filter.
#[derive(Clone, Debug)]
pub struct Index {
    /// Its name in JSON queries.
    pub name: String,
    /// `index`, `unique` or `filter`.
    pub keyword: &'static str,
    /// If there is one, the attribute stands on that field.
    pub parts: Vec<Part>,
}

/// A record type with the key `id`, and the fields `f0`, `f1` and so on.
#[derive(Clone, Debug)]
pub struct RandomSchema {
    /// The types of the fields after the key.
    pub fields: Vec<Kind>,
    /// At least two have several fields.
    pub indexes: Vec<Index>,
}

impl RandomSchema {
    /// Returns the same schema for the same seed.
    pub fn of(seed: u64) -> RandomSchema {
        let mut hasher = DefaultHasher::new();
        let mut below = |bound: usize| {
            hasher.write_u64(seed);
            (hasher.finish() % bound as u64) as usize
        };
        let kinds = [Kind::Number, Kind::Optional, Kind::Text, Kind::Numbers, Kind::Texts];
        // The first two fields have no elements.
        let fields: Vec<_> = (0..4 + below(3)).map(|field| kinds[below(if field < 2 { 3 } else { 5 })]).collect();
        let mut indexes = Vec::new();
        for number in 0..fields.len() + 2 + below(2) {
            let mut parts: Vec<Part> = Vec::new();
            let is_on_field = number < fields.len();
            while parts.len() < if is_on_field { 1 } else { 2 } || (!is_on_field && below(2) == 0) {
                let field = if is_on_field { number } else { below(fields.len()) };
                let kind = fields[field];
                if !parts.iter().any(|part| part.field == field || (part.kind.is_list() && kind.is_list())) {
                    parts.push(Part { field, kind, is_lowercase: kind.is_text() && below(2) == 0 });
                }
            }
            let keyword = match below(if is_on_field { 24 } else { 8 }) {
                0 => "unique",
                choice if choice % 4 == 1 => "filter",
                _ => "index",
            };
            indexes.push(Index { name: format!("f{number}"), keyword, parts });
        }
        RandomSchema { fields, indexes }
    }

    /// Returns the Rust source of a struct with this name, which is stored as `row`.
    pub fn source(&self, name: &str) -> String {
        let (on_fields, on_struct) = self.indexes.split_at(self.fields.len());
        let mut source =
            "#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]\n#[netabase(name = \"row\")]\n".to_owned();
        for Index { name, keyword, parts } in on_struct {
            let part = |&Part { field, is_lowercase, .. }: &Part| match is_lowercase {
                true => format!("lowercase(f{field})"),
                false => format!("f{field}"),
            };
            let parts = parts.iter().map(part).collect::<Vec<_>>().join(", ");
            source += &format!("#[netabase({keyword}(name = \"by_{name}\", fields({parts})))]\n");
        }
        source += &format!("struct {name} {{\n    #[netabase(key)] id: u64,\n");
        for Index { name, keyword, parts } in on_fields {
            let arguments = if parts[0].is_lowercase { "(lowercase)" } else { "" };
            let rust_type = match parts[0].kind {
                Kind::Number => "i32",
                Kind::Optional => "Option<i32>",
                Kind::Text => "String",
                Kind::Numbers => "Vec<i32>",
                Kind::Texts => "std::collections::BTreeSet<String>",
            };
            source += &format!("    #[netabase({keyword}{arguments})] {name}: {rust_type},\n");
        }
        source + "}\n"
    }
}
