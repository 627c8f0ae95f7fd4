//! Unfolds the shape of a version into a [`ValueType`], a tree without references.

use super::shape::{Integer, JsonShape, MergedKind, Node};
use super::value_type::{ValueType, ValueTypeInternal as _};
use crate::schema::codec::Encoding;
use crate::schema::descriptor::VersionDescriptor;
use crate::schema::shape::Meaning;

const ARRAY_ELEMENTS_MAX: u64 = 16;

#[derive(Clone, Copy, PartialEq)]
enum Purpose {
    Files,
    /// With names for people. A page treats dates like other texts.
    Pages,
}

impl VersionDescriptor {
    pub fn field_types(&self) -> ValueType {
        self.unfold(Purpose::Files)
    }

    pub fn named_type(&self) -> ValueType {
        self.unfold(Purpose::Pages)
    }

    fn unfold(&self, purpose: Purpose) -> ValueType {
        // A struct, an enum or an array is unfolded wherever it is used. Those beyond these limits count as any JSON.
        let (depth_max, left) = if purpose == Purpose::Pages { (8, 500) } else { (16, 10_000) };
        let shape = self.json_shape();
        let is_json = self.encoding == Encoding::Json;
        Unfolding { shape, is_json, purpose, parents: Vec::new(), depth_max, left }.of(&shape.root)
    }
}

struct Unfolding<'s> {
    shape: &'s JsonShape,
    is_json: bool,
    purpose: Purpose,
    /// The structs and enums that contain the current value.
    parents: Vec<u32>,
    depth_max: usize,
    /// How many more structs, enums and arrays may be unfolded.
    left: usize,
}

impl Unfolding<'_> {
    fn of(&mut self, node: &Node) -> ValueType {
        match node {
            Node::Null => self.named("()", ValueType::Other),
            Node::Bool => self.named("bool", ValueType::Bool),
            Node::Integer(Integer { is_signed, bits }) => {
                self.named(format!("{}{bits}", if *is_signed { 'i' } else { 'u' }), ValueType::Integer)
            }
            Node::Float { bits, .. } => self.named(format!("f{bits}"), ValueType::Float),
            Node::Char => self.named("char", ValueType::Text),
            Node::Text => self.named("String", ValueType::Text),
            Node::Bytes { length, is_hex } => {
                let name = length.map_or("bytes".to_owned(), |length| format!("[u8; {length}]"));
                self.named(name, if *is_hex { ValueType::Hex } else { ValueType::Other })
            }
            Node::Option { some, is_wrapped } => {
                let some = self.of(some);
                let name = format!("Option<{}>", some.name());
                let is_plain = !is_wrapped && !matches!(some.kind(), ValueType::Option(_));
                self.named(name, if is_plain { ValueType::Option(some.into()) } else { ValueType::Other })
            }
            Node::List(element) => {
                let element = self.of(element);
                self.named(format!("List<{}>", element.name()), ValueType::List(element.into()))
            }
            Node::Array(length, element) => self.array(*length, element),
            Node::Tuple(elements) => {
                let elements: Vec<_> = elements.iter().map(|element| self.of(element)).collect();
                self.tuple(elements)
            }
            Node::Map { key, value, is_object } => self.map(key, value, *is_object),
            Node::Named(id) => self.declared(*id),
            Node::Newtype(inner) => self.of(inner),
            Node::Object(object) if object.members.is_empty() && self.is_json => ValueType::Other,
            Node::Object(object) => {
                ValueType::Struct(object.members.iter().map(|it| (it.name.clone(), self.of(&it.node))).collect())
            }
            Node::Enum(variants) => {
                let variants = variants.iter().map(|it| (it.name.clone(), it.contents.as_ref().map(|it| self.of(it))));
                ValueType::Enum(variants.collect())
            }
            Node::Merged(merged) => {
                let value = self.of(&merged.value);
                let name = match (merged.kind, value.kind()) {
                    (MergedKind::Counter, _) => "Counter".to_owned(),
                    (MergedKind::Text, _) => "Text".to_owned(),
                    (MergedKind::Set, ValueType::List(element)) => format!("Set<{}>", element.name()),
                    (MergedKind::Set, _) => "Set".to_owned(),
                };
                self.named(name, value)
            }
            Node::Meant { stored, is_text: false, .. } => self.of(stored),
            Node::Meant { meaning, .. } => self.text(*meaning),
            Node::Any | Node::Untraced => self.named("JSON", ValueType::Other),
        }
    }

    fn text(&self, meaning: Meaning) -> ValueType {
        let (name, kind) = match meaning {
            Meaning::Uuid => ("Uuid", ValueType::Uuid),
            Meaning::Decimal => ("Decimal", ValueType::Decimal),
            Meaning::Address(_) => ("Address", ValueType::Address),
            Meaning::Date => ("Date", ValueType::Date),
            Meaning::LocalTime => ("DateTime", ValueType::LocalTime),
            Meaning::Instant => ("DateTime", ValueType::Instant),
        };
        self.named(name, kind)
    }

    fn array(&mut self, length: u64, element: &Node) -> ValueType {
        let name = format!("[{}; {length}]", self.of(element).name());
        if length > ARRAY_ELEMENTS_MAX || self.left == 0 {
            return self.named(name, ValueType::Other);
        }
        self.left -= 1;
        let elements = (0..length).map(|_| self.of(element)).collect();
        self.named(name, ValueType::Tuple(elements))
    }

    fn map(&mut self, key: &Node, value: &Node, is_object: bool) -> ValueType {
        let key = self.of(key);
        let value = self.of(value);
        let name = format!("Map<{}, {}>", key.name(), value.name());
        let kind =
            if is_object { ValueType::Map(value.into()) } else { ValueType::List(self.tuple(vec![key, value]).into()) };
        self.named(name, kind)
    }

    fn declared(&mut self, id: u32) -> ValueType {
        let known = &self.shape.types[&id];
        if self.parents.contains(&id) || self.parents.len() == self.depth_max || self.left == 0 {
            return self.named(&known.name, ValueType::Other);
        }

        self.left -= 1;
        self.parents.push(id);
        let contents = self.of(&known.node);
        self.parents.pop();
        self.named(&known.name, contents)
    }

    fn tuple(&self, elements: Vec<ValueType>) -> ValueType {
        let names: Vec<_> = elements.iter().map(ValueType::name).collect();
        self.named(format!("({})", names.join(", ")), ValueType::Tuple(elements))
    }

    /// The name replaces an earlier one.
    fn named(&self, name: impl Into<String>, kind: ValueType) -> ValueType {
        match kind {
            kind if self.purpose != Purpose::Pages => kind,
            ValueType::Named(_, kind) => ValueType::Named(name.into(), kind),
            kind => ValueType::Named(name.into(), kind.into()),
        }
    }
}
