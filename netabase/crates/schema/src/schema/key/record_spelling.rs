//! Chooses the spellings of a key from the shape of the record's field.

use super::moment::{Library, TimeSpelling, TimeStyle};
use super::spelling::is_same_word;
use super::{KeyForm, Spelling};
use crate::schema::shape::{Form, Kind, Shape};

/// The name of the field of a newtype, which JSON shows without an object around it.
const UNNAMED: &str = "0";

impl KeyForm {
    /// Returns the layout of one field with the spellings of a record that shows this field as `shown`.
    pub(crate) fn shown_as<'s>(self, shown: &'s Form, record: ShownRecord<'s>) -> KeyForm {
        match shown {
            // An index on an `Option` holds only the `Some` values.
            Form::Option(some) if record.has_more_options(&self, shown) => record.spell_some(self, some),
            _ => record.spell(self, shown),
        }
    }
}

#[derive(Clone, Copy)]
pub(crate) struct ShownRecord<'s> {
    pub(crate) shape: &'s Shape,
    /// A record that is stored as JSON is shown as serde_json writes it. Any other is shown by its shape.
    pub(crate) is_json: bool,
    /// Whether UUIDs and addresses are text there, too.
    pub(crate) is_readable: bool,
}

impl<'s> ShownRecord<'s> {
    fn spell(self, form: KeyForm, shown: &'s Form) -> KeyForm {
        let (fields, shown) = self.inside_structs(shown);
        let form = self.spell_value(form, shown);
        fields.into_iter().rev().fold(form, |form, name| form.spelled(Spelling::Field(name.to_owned())))
    }

    fn spell_value(self, form: KeyForm, shown: &'s Form) -> KeyForm {
        let is_text = is_leaf(shown, "string");
        let has_usual_text = self.is_json || self.is_readable || is_text;
        match (form, shown) {
            (KeyForm::Option(inner), Form::Option(some)) => KeyForm::Option(Box::new(self.spell_some(*inner, some))),
            (KeyForm::Option(inner), _) => KeyForm::Option(Box::new(self.spell(*inner, &Form::Unseen))),
            (KeyForm::Tuple(forms), _) => self.spell_tuple(forms, shown),
            (KeyForm::Variants(names), _) => self.spell_variants(names, shown),
            (bytes @ (KeyForm::Bytes | KeyForm::Array(_)), _) if self.is_json && !is_text => {
                bytes.spelled(Spelling::Numbers)
            }
            (KeyForm::Spelled(Spelling::Uuid, bytes), Form::Array(..) | Form::Seq(_)) => self.spell(*bytes, shown),
            (KeyForm::Spelled(Spelling::Uuid, bytes), _) if !has_usual_text => *bytes,
            (KeyForm::Spelled(Spelling::Address { .. }, inner), _) => {
                inner.spelled(Spelling::Address { is_text: has_usual_text })
            }
            (KeyForm::Spelled(Spelling::Decimal { .. }, inner), _) => {
                inner.spelled(Spelling::Decimal { is_text: !is_leaf(shown, "f64") })
            }
            (KeyForm::Spelled(Spelling::Time(time), inner), _) => {
                inner.spelled(Spelling::Time(TimeSpelling { style: self.time_style(time.library, shown), ..time }))
            }
            (form, _) => form,
        }
    }

    /// Spells the value in a `Some`.
    fn spell_some(self, form: KeyForm, some: &'s Form) -> KeyForm {
        let (fields, inside) = self.inside_structs(some);
        let is_nullable = fields.is_empty() && matches!(inside, Form::Option(_));
        let form = self.spell(form, some);
        if is_nullable && !self.is_json { form.spelled(Spelling::Field("some".to_owned())) } else { form }
    }

    fn spell_tuple(self, forms: Vec<KeyForm>, shown: &'s Form) -> KeyForm {
        let is_bytes = matches!(shown, Form::Array(_, element) if is_leaf(element, "u8"));
        if is_bytes && !self.is_json && forms.iter().all(|form| *form == KeyForm::Unsigned(1)) {
            return KeyForm::Tuple(forms).spelled(Spelling::Hex);
        }
        let element = |position: usize| match shown {
            Form::Tuple(elements) => elements.get(position).unwrap_or(&Form::Unseen),
            Form::Array(_, element) => element,
            _ => &Form::Unseen,
        };
        KeyForm::Tuple(forms.into_iter().enumerate().map(|(at, form)| self.spell(form, element(at))).collect())
    }

    fn spell_variants(self, rust_names: Vec<String>, shown: &Form) -> KeyForm {
        let Some(Kind::Enum(variants)) = self.kind(shown) else { return KeyForm::Variants(rust_names) };
        let serde_names: Vec<_> = variants.iter().map(|variant| variant.name.clone()).collect();
        let names = if serde_names.len() == rust_names.len() {
            serde_names
        } else {
            // The shape lacks the variants that serde skips, so the positions differ.
            let renamed = |name: &String| serde_names.iter().find(|renamed| is_same_word(renamed, name)).cloned();
            rust_names.iter().map(|name| renamed(name).unwrap_or_else(|| name.clone())).collect()
        };
        KeyForm::Variants(rust_names).spelled(Spelling::Names(names))
    }

    fn time_style(self, library: Library, shown: &Form) -> TimeStyle {
        match (shown, library) {
            (Form::Leaf(name), _) if name == "string" => TimeStyle::Iso,
            (Form::Leaf(_), _) => TimeStyle::Number,
            (Form::Unseen, Library::Time) if self.is_json => TimeStyle::Spaced,
            (_, Library::Std | Library::Time) => TimeStyle::Parts,
            (_, Library::Chrono | Library::Jiff) => TimeStyle::Iso,
        }
    }

    fn has_more_options(self, form: &KeyForm, shown: &'s Form) -> bool {
        match (form, self.inside_structs(shown).1) {
            (KeyForm::Option(form), Form::Option(shown)) => self.has_more_options(form, shown),
            (_, shown) => matches!(shown, Form::Option(_)),
        }
    }

    /// Returns the value inside any structs with one field, and the names of the named ones, the outermost first.
    fn inside_structs(self, mut shown: &'s Form) -> (Vec<&'s str>, &'s Form) {
        let mut names = Vec::new();
        // Each struct leads to another type, or to itself.
        for _ in &self.shape.types {
            let Some(Kind::Struct(fields)) = self.kind(shown) else { break };
            let [field] = &fields[..] else { break };
            names.extend((field.name != UNNAMED).then_some(field.name.as_str()));
            shown = &field.form;
        }
        (names, shown)
    }

    fn kind(self, shown: &Form) -> Option<&'s Kind> {
        let Form::Type(id) = shown else { return None };
        self.shape.types.get(*id as usize).map(|known| &known.kind)
    }
}

fn is_leaf(form: &Form, name: &str) -> bool {
    matches!(form, Form::Leaf(leaf) if leaf == name)
}
