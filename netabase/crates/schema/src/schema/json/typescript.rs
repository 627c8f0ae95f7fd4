//! TypeScript types of the records, as they appear in JSON.

use std::collections::BTreeSet;

use super::declared::Declared;
use super::layout::{Layout, is_name, is_nullable, merged_type};
use crate::schema::descriptor::{Descriptor, VersionDescriptor};
use crate::schema::key::moment::{Library, TimeKind, TimeStyle};
use crate::schema::key::{KeyForm, Spelling};
use crate::schema::merge;
use crate::schema::shape::{Field, Form, Kind};

/// Large integers are strings, because JavaScript would round them.
const PRELUDE: &str =
    "/** An integer, which is a string if it is beyond 2^53. */\nexport type Integer = number | string;\n";

/// Returns the declarations of all types, and of `Records`, which has the record, the key and the indexes of each record type.
pub fn typescript(descriptor: &Descriptor) -> String {
    let mut names = BTreeSet::from(["Integer".to_owned(), "Records".to_owned()]);
    let (mut types, mut records) = (PRELUDE.to_owned(), String::new());
    for record in descriptor.records() {
        let Some(version) = record.versions.last() else { continue };
        let declared = Declared::new(version, &mut names);
        declared.write(&mut types);
        let VersionDescriptor { key, indexes, for_tools, .. } = version;
        let indexes: Vec<String> = indexes
            .iter()
            .chain(&for_tools.filters)
            .map(|index| format!("{}: {}", property(&index.name), of_key(&index.form)))
            .collect();
        let indexes = if indexes.is_empty() { "{}".to_owned() } else { format!("{{ {} }}", indexes.join("; ")) };
        let (name, of_record) = (property(&record.name), declared.of(&version.shape.root));
        let line = format!("    {name}: {{ record: {of_record}; key: {}; indexes: {indexes} }};\n", of_key(key));
        records.push_str(&line);
    }
    format!("{types}\nexport interface Records {{\n{records}}}\n")
}

impl Declared<'_> {
    fn write(&self, out: &mut String) {
        for (id, name) in &self.names {
            let Some(known) = self.types.get(*id as usize) else { continue };
            let declaration = match &known.kind {
                Kind::Struct(fields) if matches!(Layout::of(fields), Layout::Object) => {
                    let fields: String = fields.iter().map(|field| format!("    {};\n", self.field(field))).collect();
                    format!("\nexport interface {name} {{\n{fields}}}\n")
                }
                Kind::Struct(fields) => format!("\nexport type {name} = {};\n", self.fields(fields)),
                Kind::Enum(variants) => {
                    let variants = variants.iter().map(|variant| match &variant.fields[..] {
                        [] => quoted(&variant.name),
                        fields => format!("{{ {}: {} }}", property(&variant.name), self.fields(fields)),
                    });
                    let variants: Vec<String> = variants.collect();
                    let variants = if variants.is_empty() { "never".to_owned() } else { variants.join(" | ") };
                    format!("\nexport type {name} = {variants};\n")
                }
            };
            out.push_str(&declaration);
        }
    }

    fn field(&self, field: &Field) -> String {
        format!("{}{}: {}", property(&field.name), if self.is_optional(field) { "?" } else { "" }, self.of(&field.form))
    }

    fn fields(&self, fields: &[Field]) -> String {
        match (Layout::of(fields), fields) {
            (Layout::Inner, [field, ..]) => self.of(&field.form),
            (Layout::Array, _) => self.tuple(fields.iter().map(|field| &field.form)),
            _ => {
                let fields: Vec<String> = fields.iter().map(|field| self.field(field)).collect();
                format!("{{ {} }}", fields.join("; "))
            }
        }
    }

    fn tuple<'f>(&self, forms: impl Iterator<Item = &'f Form>) -> String {
        format!("[{}]", forms.map(|form| self.of(form)).collect::<Vec<_>>().join(", "))
    }

    fn of(&self, form: &Form) -> String {
        match form {
            form if form.is_self_describing() => "unknown".to_owned(),
            Form::Leaf(name) => match name.as_str() {
                "bool" => "boolean",
                "i8" | "i16" | "i32" | "u8" | "u16" | "u32" | "f32" | "f64" => "number",
                "i64" | "i128" | "u64" | "u128" => "Integer",
                "unit" => "null",
                "bytes" if self.is_json => "Array<number>",
                _ => "string",
            }
            .to_owned(),
            Form::Option(inner) if !self.is_json && is_nullable(self.types, inner) => {
                format!("{{ some: {} }} | null", self.of(inner))
            }
            Form::Option(inner) => format!("{} | null", self.of(inner)),
            Form::Seq(inner) | Form::Array(_, inner) if self.is_hex(inner) => "string".to_owned(),
            Form::Seq(inner) | Form::Array(_, inner) => format!("Array<{}>", self.of(inner)),
            Form::Tuple(forms) => self.tuple(forms.iter()),
            Form::Map(key, value) if is_name(self.types, key) => format!("Record<string, {}>", self.of(value)),
            Form::Map(key, value) => format!("Array<[{}, {}]>", self.of(key), self.of(value)),
            Form::Type(id) => match merged_type(self.types, form) {
                Some((merge::COUNTER, _)) => "Integer".to_owned(),
                Some((_, [value, ..])) => self.of(&value.form),
                _ => self.names.get(id).cloned().unwrap_or_else(|| "unknown".to_owned()),
            },
            Form::OneOf(_) | Form::Unseen => "unknown".to_owned(),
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
