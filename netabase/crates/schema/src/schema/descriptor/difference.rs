//! Says how two descriptions of the same version differ.

use super::declaration::{Place, declarations};
use super::remedy::Mismatch;
use super::{Descriptor, IndexDescriptor, VersionDescriptor};
use crate::schema::codec::Encoding;
use crate::schema::expiry::EXPIRY;
use crate::schema::key::{KeyForm, Spelling};

impl Mismatch<'_> {
    /// Describes the program's version and the stored one, such as "`account` version 1 with `age: u8` in `Account`".
    pub(super) fn sides(&self, schema: &Descriptor) -> [String; 2] {
        let Mismatch { ours, theirs, .. } = *self;
        let sides = if self.differences.is_empty() || ours.encoding != theirs.encoding {
            [ours.difference(theirs, schema), theirs.difference(ours, schema)]
        } else {
            [0, 1].map(|side| Vec::from_iter(self.differences.iter().map(|it| it.sides()[side].clone())).join(", "))
        };
        sides.map(|side| format!("`{}` version {} {side}", self.program.name, ours.version))
    }
}

impl VersionDescriptor {
    /// Describes this version where the other one differs, apart from their shapes.
    fn difference(&self, other: &VersionDescriptor, schema: &Descriptor) -> String {
        if self.encoding != other.encoding {
            if self.encoding == Encoding::Json { "in JSON" } else { "in bincode" }.to_owned()
        } else if (&self.key_fields, self.key.bare()) != (&other.key_fields, other.key.bare()) {
            format!("with the key `{}: {}`", self.key_fields.join(", "), rust_type(self.readable_key()))
        } else if self.bare_indexes() == other.bare_indexes() {
            format!("({})", self.exact_fingerprint().short())
        } else {
            format!("with {}", self.show_indexes(schema))
        }
    }

    /// Returns a text such as "`unique(lowercase)` on `email: String`, `references(User, cascade)` on `owner: u64`".
    fn show_indexes(&self, schema: &Descriptor) -> String {
        let show = |(position, index): (usize, &IndexDescriptor)| {
            if index.name == EXPIRY {
                return format!("`ttl = \"{}\"`", index.fields().join(", "));
            }
            let all = declarations(schema, self, &str::to_owned, &|other| other.name != index.name);
            let written = all.iter().filter(|declaration| !all.iter().any(|other| other.implies(declaration)));
            let items = Vec::from_iter(written.map(|declaration| declaration.text(None, None))).join(", ");
            let key_type = rust_type(self.for_tools.readable_keys.get(1 + position).unwrap_or(&index.form));
            match all.first().map(|declaration| &declaration.place) {
                Some(Place::Field(field)) => format!("`{items}` on `{field}: {key_type}`"),
                _ => format!("`{items}` over `{key_type}`"),
            }
        };
        let indexes: Vec<_> = self.indexes.iter().enumerate().map(show).collect();
        if indexes.is_empty() { "no indexes".to_owned() } else { indexes.join(", ") }
    }
}

/// Returns a type of Rust with this layout.
fn rust_type(form: &KeyForm) -> String {
    let tuple = |types: Vec<String>| if types.len() == 1 { types.concat() } else { format!("({})", types.join(", ")) };
    match form {
        KeyForm::Unsigned(bytes) => format!("u{}", u32::from(*bytes) * 8),
        KeyForm::Signed(bytes) => format!("i{}", u32::from(*bytes) * 8),
        KeyForm::Bool => "bool".to_owned(),
        KeyForm::Char => "char".to_owned(),
        KeyForm::Text => "String".to_owned(),
        KeyForm::Bytes => "Vec<u8>".to_owned(),
        KeyForm::Array(bytes) => format!("[u8; {bytes}]"),
        KeyForm::Option(inner) => format!("Option<{}>", rust_type(inner)),
        KeyForm::Tuple(forms) => tuple(forms.iter().map(rust_type).collect()),
        KeyForm::Fields(fields) => tuple(fields.iter().map(|(_, form)| rust_type(form)).collect()),
        KeyForm::Variants(names) => format!("enum {{ {} }}", names.join(", ")),
        KeyForm::Spelled(Spelling::Uuid, _) => "Uuid".to_owned(),
        KeyForm::Spelled(Spelling::Decimal { .. }, _) => "Decimal".to_owned(),
        KeyForm::Spelled(Spelling::Float, inner) => rust_type(inner).replace(['u', 'i'], "f"),
        KeyForm::Spelled(_, inner) => rust_type(inner),
    }
}
