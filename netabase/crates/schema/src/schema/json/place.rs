//! Follows the members and elements of a JSON value through its shape.

use super::shape::{DEPTH_MAX, JsonShape, Node};
use super::write::Writer;

/// What the shape says about one JSON value.
#[derive(Clone, Copy)]
pub(super) struct Place<'s> {
    shape: &'s JsonShape,
    /// Without the options and newtypes that JSON does not show. [`Node::Any`] if the shape has no such value.
    pub(super) node: &'s Node,
    /// How many more levels may be nested.
    depth: u32,
}

impl<'s> Place<'s> {
    pub(super) fn root(shape: &'s JsonShape) -> Result<Self, String> {
        Place { shape, node: &Node::Any, depth: DEPTH_MAX + 1 }.inner(Some(&shape.root))
    }

    pub(super) fn member(self, name: &str) -> Result<Self, String> {
        self.inner(match self.node {
            Node::Map { value, .. } => Some(value),
            Node::Option { some, .. } => Some(some),
            Node::Object(object) => object.member(name).map(|member| &member.node),
            Node::Enum(variants) => variants.iter().find(|it| it.name == name).and_then(|it| it.contents.as_ref()),
            _ => None,
        })
    }

    pub(super) fn element(self, position: usize) -> Result<Self, String> {
        self.inner(match self.node {
            Node::List(element) | Node::Array(_, element) => Some(element),
            Node::Tuple(elements) => elements.get(position),
            _ => None,
        })
    }

    fn inner(self, node: Option<&'s Node>) -> Result<Self, String> {
        let mut node = node.unwrap_or(&Node::Any);
        // A newtype may lead to itself.
        for _ in 0..DEPTH_MAX {
            node = match node {
                Node::Option { some: inner, is_wrapped: false } | Node::Newtype(inner) => inner,
                Node::Named(id) => self.shape.types.get(id).map_or(&Node::Any, |known| &known.node),
                _ => break,
            };
        }
        Ok(Place { node, depth: self.depth.checked_sub(1).ok_or("it is nested too deeply")?, ..self })
    }

    /// Returns the bytes of a key of this map, which are the same for all its spellings.
    pub(super) fn map_key(self, name: &str) -> Option<Vec<u8>> {
        let Node::Map { key, .. } = self.node else { return None };
        let mut writer = Writer::new(self.shape, Vec::new());
        writer.map_key(key, name).ok().map(|()| writer.finish())
    }

    pub(super) fn is_wide_integer(self) -> bool {
        matches!(self.node, Node::Integer(integer) if integer.is_wide())
    }
}
