//! The named types of a record, which its TypeScript types and its JSON Schema declare.

use std::collections::{BTreeMap, BTreeSet};

use super::shape::{JsonShape, Node};

/// The types that appear in the JSON of a record, with names that are unique in the whole schema.
pub(super) struct Declared<'s> {
    shape: &'s JsonShape,
    names: BTreeMap<u32, String>,
}

impl<'s> Declared<'s> {
    pub(super) fn new(shape: &'s JsonShape, used: &mut BTreeSet<String>) -> Self {
        let mut names = BTreeMap::new();
        let mut nodes = vec![&shape.root];
        while let Some(node) = nodes.pop() {
            nodes.extend(shown_parts(node));
            if let Node::Named(id) = node
                && !names.contains_key(id)
            {
                let known = &shape.types[id];
                names.insert(*id, unique_name(&known.name, used));
                nodes.push(&known.node);
            }
        }
        Declared { shape, names }
    }

    pub(super) fn name(&self, id: u32) -> &str {
        &self.names[&id]
    }

    /// Returns the name and the contents of each type.
    pub(super) fn types(&self) -> impl Iterator<Item = (&str, &'s Node)> {
        self.names.iter().map(|(id, name)| (&**name, &self.shape.types[id].node))
    }
}

fn shown_parts(node: &Node) -> Vec<&Node> {
    match node {
        Node::Option { some: inner, .. }
        | Node::List(inner)
        | Node::Array(_, inner)
        | Node::Newtype(inner)
        | Node::Meant { stored: inner, is_text: false, .. } => vec![inner],
        Node::Merged(merged) => vec![&merged.value],
        Node::Tuple(elements) => elements.iter().collect(),
        Node::Map { key, value, .. } => vec![key, value],
        Node::Object(object) => object.members.iter().map(|member| &member.node).collect(),
        Node::Enum(variants) => variants.iter().filter_map(|variant| variant.contents.as_ref()).collect(),
        _ => Vec::new(),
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
