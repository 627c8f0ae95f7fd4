//! Finds a sample for an enum with serde's `tag`, from the errors of its visitor.
//!
//! ```text
//! {} ─ missing field `type` ─▶ {"type": ""} ─ expected `Cash` or `Card` ─▶ {"type": "Cash"}, {"type": "Card"}
//! ```
//! That succeeds for a variant without required fields. Only `Mode::Described` does it, since stored shapes depend on their samples.

use std::collections::HashMap;

use super::mode::PassAborted;

/// The attempt in which a visitor gets an empty map.
pub(super) const EMPTY_MAP_ATTEMPT: usize = 6;

/// By the name of a visitor's type.
#[derive(Debug, Default)]
pub(super) struct Tags(HashMap<&'static str, Tag>);

#[derive(Debug)]
struct Tag {
    name: &'static str,
    variants: &'static [&'static str],
}

impl Tags {
    /// Returns the only entry of the map to offer, if this visitor may read a tag.
    pub(super) fn entry(&self, visitor: &str, attempt: usize) -> Option<(&'static str, &'static str)> {
        let Tag { name, variants } = self.0.get(visitor)?;
        match attempt.checked_rem(variants.len()) {
            Some(position) => Some((name, variants[position])),
            None => (attempt == EMPTY_MAP_ATTEMPT + 1).then_some((name, "")),
        }
    }

    pub(super) fn on_rejection(&mut self, visitor: &'static str, error: &PassAborted) {
        match (self.0.get_mut(visitor), error.missing_field) {
            (None, Some(name)) => _ = self.0.insert(visitor, Tag { name, variants: &[] }),
            (Some(tag), _) if tag.variants.is_empty() => tag.variants = error.variants,
            _ => {}
        }
    }
}
