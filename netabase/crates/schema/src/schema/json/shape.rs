//! How the values of one version appear in JSON. Reading, writing, the types for tools, JSON Schema and TypeScript all follow this.
//!
//! ```text
//! shape + encoding + notes on the fields ─▶ JsonShape
//! ```
//! Invariant: in a version in bincode, each node also says how its value is stored.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use super::build::build;
use crate::schema::descriptor::VersionDescriptor;
use crate::schema::shape::Meaning;

/// The maximum nesting depth, as for typed values.
pub(super) const DEPTH_MAX: u32 = 128;

/// The largest integer up to which JavaScript represents all integers.
pub(super) const SAFE_INTEGER_MAX: u128 = (1 << 53) - 1;

#[derive(Clone, Debug)]
pub(super) struct JsonShape {
    pub(super) root: Node,
    /// The structs and enums that JSON shows, by their numbers in the stored shape.
    pub(super) types: BTreeMap<u32, NamedType>,
}

#[derive(Clone, Debug)]
pub(super) struct NamedType {
    pub(super) name: String,
    pub(super) node: Node,
}

#[derive(Clone, Debug)]
pub(super) enum Node {
    Null,
    Bool,
    Integer(Integer),
    /// With `has_words`, it can be one of the strings `NaN`, `inf` and `-inf`.
    Float {
        bits: u32,
        has_words: bool,
    },
    Char,
    Text,
    /// A string in hex, or else an array of numbers. Without a `length`, the value stores its own.
    Bytes {
        length: Option<u64>,
        is_hex: bool,
    },
    /// With `is_wrapped`, `Some` is `{"some": …}`, because its value can be `null`.
    Option {
        some: Box<Node>,
        is_wrapped: bool,
    },
    List(Box<Node>),
    Array(u64, Box<Node>),
    Tuple(Vec<Node>),
    /// An object, or else an array of pairs.
    Map {
        key: Box<Node>,
        value: Box<Node>,
        is_object: bool,
    },
    /// One of [`JsonShape::types`].
    Named(u32),
    /// A struct or a variant with one unnamed field, of which JSON shows the value.
    Newtype(Box<Node>),
    Object(Object),
    Enum(Vec<Variant>),
    Merged(Merged),
    /// A value that people know as a text. Without `is_text`, it is shown as it is `stored`. Both forms are accepted.
    Meant {
        meaning: Meaning,
        stored: Box<Node>,
        is_text: bool,
    },
    /// The type lets the format choose, so it can be any JSON.
    Any,
    /// Only the Rust type can read it from bincode.
    Untraced,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Integer {
    pub(super) is_signed: bool,
    pub(super) bits: u32,
}

impl Integer {
    pub(super) const BYTE: Integer = Integer { is_signed: false, bits: 8 };

    /// Whether some of its values are beyond 2^53, and so are strings.
    pub(super) fn is_wide(self) -> bool {
        self.bits > 32
    }
}

/// A struct or a variant with named fields.
#[derive(Clone, Debug)]
pub(super) struct Object {
    /// The name of the struct or of the enum, and that of the variant.
    pub(super) owner: String,
    pub(super) variant: Option<String>,
    pub(super) members: Vec<Member>,
    /// Whether another type with other fields has the same name. A draft could not say which of them omits a field.
    pub(super) has_namesake: bool,
    /// Whether a read can return more fields than `members`.
    pub(super) has_more: bool,
}

impl Object {
    pub(super) fn member(&self, name: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.name == name)
    }
}

#[derive(Clone, Debug)]
pub(super) struct Member {
    pub(super) name: String,
    pub(super) node: Node,
    /// Whether each record has it, in a write and in a read.
    pub(super) is_required: bool,
    /// Whether a read leaves it out while it has its default.
    pub(super) is_skipped: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Variant {
    pub(super) name: String,
    /// `None` if it has no fields.
    pub(super) contents: Option<Node>,
}

/// A field with `merge`. It is stored in bincode in every version.
#[derive(Clone, Debug)]
pub(super) struct Merged {
    pub(super) kind: MergedKind,
    /// The part that JSON shows.
    pub(super) value: Box<Node>,
    /// The other parts: the changes since the value was read.
    pub(super) changes: Vec<Node>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MergedKind {
    Counter,
    Set,
    Text,
}

impl JsonShape {
    /// Returns the record as an object. `None` if it has no named fields.
    pub(super) fn record(&self) -> Option<&Object> {
        let Node::Named(root) = &self.root else { return None };
        if let Node::Object(object) = &self.types.get(root)?.node { Some(object) } else { None }
    }

    /// Returns the fields with `merge`. Their values are not stored with the others.
    pub(super) fn merged_fields(&self) -> impl Iterator<Item = (&str, &Merged)> {
        let members = self.record().into_iter().flat_map(|record| &record.members);
        members.filter_map(|member| if let Node::Merged(it) = &member.node { Some((&*member.name, it)) } else { None })
    }
}

/// The [`JsonShape`] of a version, from its first use on.
#[derive(Clone, Debug, Default)]
pub(in crate::schema) struct JsonShapeCell {
    /// Whether a version in bincode shows UUIDs and addresses as text.
    is_readable: bool,
    shape: OnceLock<JsonShape>,
}

impl JsonShapeCell {
    pub(super) fn readable() -> Self {
        JsonShapeCell { is_readable: true, shape: OnceLock::new() }
    }
}

impl PartialEq for JsonShapeCell {
    fn eq(&self, other: &Self) -> bool {
        self.is_readable == other.is_readable
    }
}

impl Eq for JsonShapeCell {}

impl VersionDescriptor {
    pub(super) fn json_shape(&self) -> &JsonShape {
        self.json.shape.get_or_init(|| build(self, self.json.is_readable))
    }
}
