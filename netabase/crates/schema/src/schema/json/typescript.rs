//! TypeScript types of the records, as they appear in JSON.

use std::collections::BTreeSet;

use super::declared::Declared;
use super::shape::{JsonShape, Member, MergedKind, Node};
use crate::schema::descriptor::{Descriptor, VersionDescriptor};
use crate::schema::key::moment::{Library, TimeKind, TimeStyle};
use crate::schema::key::{KeyForm, Spelling};
use crate::schema::shape::Meaning;

/// Large integers are strings, because JavaScript would round them.
const PRELUDE: &str =
    "/** An integer, which is a string if it is beyond 2^53. */\nexport type Integer = number | string;\n";
/// JSON has no number for the last three.
const FLOAT: &str = r#"number | "NaN" | "inf" | "-inf""#;
/// The names that the declarations use themselves.
const RESERVED: [&str; 7] = ["Array", "Integer", "NewRecords", "Omit", "ReadRecords", "Record", "Records"];

/// Returns the declarations of all types, and three interfaces with a member for each record type:
///
/// - `Records` has the record, the key and the indexes.
/// - `ReadRecords` has the record as a read returns it, with all merged fields.
/// - `NewRecords` has the record without its generated key.
pub fn typescript(descriptor: &Descriptor) -> String {
    let mut names = BTreeSet::from(RESERVED.map(str::to_owned));
    let mut types = PRELUDE.to_owned();
    let mut interfaces = ["Records", "ReadRecords", "NewRecords"].map(|name| format!("\nexport interface {name} {{\n"));
    for record in descriptor.records() {
        let Some(version) = record.versions.last() else { continue };
        let shape = version.json_shape();
        let declared = Declared::new(shape, &mut names);
        types.extend(declared.types().map(|(name, node)| declared.declaration(name, node)));

        let written = declared.of(&shape.root);
        let new = version.for_tools.generated.as_ref().map(|key| format!("Omit<{written}, {}>", quoted(key)));
        let members = [with_keys(&written, version), declared.as_read(shape), new.unwrap_or("never".to_owned())];
        for (interface, member) in interfaces.iter_mut().zip(members) {
            interface.push_str(&format!("    {}: {member};\n", property(&record.name)));
        }
    }
    interfaces.into_iter().fold(types, |types, interface| types + &interface + "}\n")
}

fn with_keys(record: &str, VersionDescriptor { key, indexes, for_tools, .. }: &VersionDescriptor) -> String {
    let indexes = indexes.iter().chain(&for_tools.filters);
    let indexes = object(indexes.map(|index| format!("{}: {}", property(&index.name), of_key(&index.form))));
    format!("{{ record: {record}; key: {}; indexes: {indexes} }}", of_key(key))
}

fn object(members: impl Iterator<Item = String>) -> String {
    let members: Vec<String> = members.collect();
    if members.is_empty() { "{}".to_owned() } else { format!("{{ {} }}", members.join("; ")) }
}

impl Declared<'_> {
    fn declaration(&self, name: &str, node: &Node) -> String {
        let Node::Object(object) = node else { return format!("\nexport type {name} = {};\n", self.of(node)) };
        let members = object.members.iter().map(|member| self.member(member));
        let members = members.chain(object.has_more.then(|| "[name: string]: unknown".to_owned()));
        let lines: String = members.map(|member| format!("    {member};\n")).collect();
        format!("\nexport interface {name} {{\n{lines}}}\n")
    }

    fn as_read(&self, shape: &JsonShape) -> String {
        let record = self.of(&shape.root);
        if shape.merged_fields().next().is_none() {
            return record;
        }
        let merged = shape.merged_fields().map(|(name, merged)| {
            // A page adds to a counter, which would not compile for a string.
            let value = if merged.kind == MergedKind::Counter { "number".to_owned() } else { self.of(&merged.value) };
            format!("{}: {value}", property(name))
        });
        format!("{record} & {}", object(merged))
    }

    fn member(&self, member: &Member) -> String {
        let is_optional = member.is_skipped || matches!(member.node, Node::Option { .. } | Node::Merged(_));
        format!("{}{}: {}", property(&member.name), if is_optional { "?" } else { "" }, self.of(&member.node))
    }

    fn of(&self, node: &Node) -> String {
        match node {
            Node::Null => "null".to_owned(),
            Node::Bool => "boolean".to_owned(),
            Node::Integer(integer) if integer.is_wide() => "Integer".to_owned(),
            Node::Float { has_words: true, .. } => FLOAT.to_owned(),
            Node::Integer(_) | Node::Float { .. } => "number".to_owned(),
            Node::Newtype(inner) | Node::Meant { stored: inner, is_text: false, .. } => self.of(inner),
            Node::Meant { meaning: Meaning::Decimal, stored, .. } if matches!(**stored, Node::Any) => {
                "string | number".to_owned()
            }
            Node::Char | Node::Text | Node::Meant { .. } | Node::Bytes { is_hex: true, .. } => "string".to_owned(),
            Node::Bytes { .. } => "Array<number>".to_owned(),
            Node::Option { some, is_wrapped: true } => format!("{{ some: {} }} | null", self.of(some)),
            Node::Option { some, .. } => format!("{} | null", self.of(some)),
            Node::List(element) | Node::Array(_, element) => format!("Array<{}>", self.of(element)),
            Node::Tuple(elements) => {
                format!("[{}]", elements.iter().map(|element| self.of(element)).collect::<Vec<_>>().join(", "))
            }
            Node::Map { value, is_object: true, .. } => format!("Record<string, {}>", self.of(value)),
            Node::Map { key, value, .. } => format!("Array<[{}, {}]>", self.of(key), self.of(value)),
            Node::Named(id) => self.name(*id).to_owned(),
            Node::Object(fields) => object(fields.members.iter().map(|member| self.member(member))),
            Node::Enum(variants) if variants.is_empty() => "never".to_owned(),
            Node::Enum(variants) => {
                let variants = variants.iter().map(|variant| match &variant.contents {
                    None => quoted(&variant.name),
                    Some(contents) => format!("{{ {}: {} }}", property(&variant.name), self.of(contents)),
                });
                variants.collect::<Vec<_>>().join(" | ")
            }
            Node::Merged(merged) => self.of(&merged.value),
            Node::Any | Node::Untraced => "unknown".to_owned(),
        }
    }
}

fn of_key(form: &KeyForm) -> String {
    let tuple = |forms: Vec<String>| format!("[{}]", forms.join(", "));
    match form {
        KeyForm::Unsigned(bytes) | KeyForm::Signed(bytes) => if *bytes > 4 { "Integer" } else { "number" }.to_owned(),
        KeyForm::Bool => "boolean".to_owned(),
        KeyForm::Char | KeyForm::Text | KeyForm::Bytes | KeyForm::Array(_) => "string".to_owned(),
        KeyForm::Option(inner) => format!("{} | null", of_key(inner)),
        KeyForm::Spelled(Spelling::Field(name), inner) => format!("{{ {}: {} }}", property(name), of_key(inner)),
        KeyForm::Spelled(Spelling::Numbers, _) => "Array<number>".to_owned(),
        KeyForm::Spelled(Spelling::Float | Spelling::Decimal { is_text: false }, _) => "number".to_owned(),
        KeyForm::Spelled(Spelling::Address { is_text: false }, inner) if matches!(**inner, KeyForm::Tuple(_)) => {
            "{ V4: string } | { V6: string }".to_owned()
        }
        KeyForm::Spelled(Spelling::Time(time), _) => match (time.style, time.library, time.kind) {
            (TimeStyle::Parts, _, TimeKind::Duration) => "{ secs: Integer; nanos: number }",
            (TimeStyle::Parts, Library::Std, _) => "{ secs_since_epoch: Integer; nanos_since_epoch: number }",
            (TimeStyle::Parts, ..) => "Array<number>",
            (TimeStyle::Number, ..) => "Integer",
            (TimeStyle::Iso | TimeStyle::Spaced, ..) => "string",
        }
        .to_owned(),
        KeyForm::Spelled(Spelling::Hex | Spelling::Uuid | Spelling::Decimal { .. } | Spelling::Address { .. }, _) => {
            "string".to_owned()
        }
        KeyForm::Spelled(Spelling::Lowercase | Spelling::Words, inner) => of_key(inner),
        KeyForm::Tuple(forms) => tuple(forms.iter().map(of_key).collect()),
        KeyForm::Fields(fields) if fields.len() == 1 => format!("{0} | [{0}]", of_key(&fields[0].1)),
        KeyForm::Fields(fields) => tuple(fields.iter().map(|(_, form)| of_key(form)).collect()),
        KeyForm::Variants(names) | KeyForm::Spelled(Spelling::Names(names), _) => {
            names.iter().map(|name| quoted(name)).collect::<Vec<_>>().join(" | ")
        }
    }
}

/// Returns the name of a property. Only identifiers need no quotes.
fn property(name: &str) -> String {
    let mut characters = name.chars();
    let is_letter = |character: char| character.is_ascii_alphabetic() || character == '_';
    let is_identifier = characters.next().is_some_and(is_letter)
        && characters.all(|character| is_letter(character) || character.is_ascii_digit());
    if is_identifier { name.to_owned() } else { quoted(name) }
}

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
