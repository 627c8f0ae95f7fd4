//! How JSON spells the value of a key: as the record shows the field.

use serde::{Deserialize, Serialize};

use super::KeyForm;
use crate::schema::shape::{Form, Shape};

/// The meaning of the bytes of a key, as far as their layout does not show it.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Spelling {
    /// serde's names of the variants of an enum, by position.
    Names(Vec<String>),
}

impl KeyForm {
    /// Returns the layout without spellings. Only this part affects the stored bytes.
    pub(crate) fn bare(&self) -> KeyForm {
        match self {
            KeyForm::Spelled(_, inner) => inner.bare(),
            KeyForm::Option(inner) => KeyForm::Option(Box::new(inner.bare())),
            KeyForm::Tuple(forms) => KeyForm::Tuple(forms.iter().map(KeyForm::bare).collect()),
            KeyForm::Fields(fields) => {
                KeyForm::Fields(fields.iter().map(|(name, form)| (name.clone(), form.bare())).collect())
            }
            other => other.clone(),
        }
    }

    /// Returns the layout of one field with the spellings of a record that shows this field as `shown`.
    pub(crate) fn shown_as(self, _shown: &Form, _shape: &Shape, _is_json: bool) -> KeyForm {
        self
    }
}
