//! Names the field in which two shapes differ, for error messages.

use super::{Field, Form, Kind, Shape};

impl Shape {
    /// Describes this shape at the first place where the other one differs, such as "with `age: u8` in `Account`".
    pub(crate) fn difference(&self, other: &Shape) -> Option<String> {
        self.types.iter().zip(&other.types).find_map(|(ours, theirs)| {
            let (own, others) = (members(&ours.kind), members(&theirs.kind));
            let at = (0..own.len().max(others.len())).find(|at| own.get(*at) != others.get(*at))?;
            let has = |members: &[(&str, String)], name: &str| members.iter().any(|(known, _)| *known == name);
            let is_only_ours = own.get(at).is_some_and(|(name, _)| !has(&others, name));
            Some(match others.get(at) {
                Some((name, _)) if !is_only_ours && !has(&own, name) => format!("without `{name}` in `{}`", ours.name),
                _ => format!("with `{}{}` in `{}`", own.get(at)?.0, own.get(at)?.1, ours.name),
            })
        })
    }
}

/// Returns the name and the type of each field or variant.
fn members(kind: &Kind) -> Vec<(&str, String)> {
    let fields = |fields: &[Field]| -> String {
        fields.iter().map(|field| format!(" {}: {}", field.name, shown(&field.form))).collect()
    };
    match kind {
        Kind::Struct(fields) => {
            fields.iter().map(|field| (&*field.name, format!(": {}", shown(&field.form)))).collect()
        }
        Kind::Enum(variants) => variants.iter().map(|variant| (&*variant.name, fields(&variant.fields))).collect(),
    }
}

fn shown(form: &Form) -> String {
    let inner = form.children().into_iter().map(shown).collect::<Vec<_>>().join(", ");
    match form {
        Form::Leaf(name) => name.clone(),
        Form::Option(_) => format!("Option<{inner}>"),
        Form::Seq(_) => format!("Vec<{inner}>"),
        Form::Map(..) => format!("Map<{inner}>"),
        Form::Array(length, _) => format!("[{inner}; {length}]"),
        Form::Tuple(_) | Form::OneOf(_) => format!("({inner})"),
        // The name of a type may change. Its fields are compared separately.
        Form::Type(_) | Form::Unseen => "_".to_owned(),
    }
}
