//! Finds the ends of the fields in an encoded key. Needs only the layout of the key.

use super::{Key, KeyForm, Spelling};
use crate::schema::ids::id;

impl KeyForm {
    /// Returns the length of the key with which `bytes` begin. `None` if they end before it does.
    pub fn length_in(&self, bytes: &[u8]) -> Option<usize> {
        let length = match self {
            KeyForm::Unsigned(length) | KeyForm::Signed(length) => usize::from(*length),
            KeyForm::Bool => 1,
            KeyForm::Char => 4,
            KeyForm::Variants(_) => 2,
            KeyForm::Array(length) => usize::try_from(*length).ok()?,
            KeyForm::Text | KeyForm::Bytes => {
                let mut rest = bytes;
                Vec::<u8>::decode(&mut rest).ok()?;
                bytes.len() - rest.len()
            }
            KeyForm::Option(inner) => match bytes.split_first()? {
                (0, _) => 1,
                (_, rest) => 1 + inner.length_in(rest)?,
            },
            KeyForm::Spelled(_, inner) => inner.length_in(bytes)?,
            KeyForm::Tuple(_) | KeyForm::Fields(_) => length_of(&self.fields(), bytes)?,
        };
        (length <= bytes.len()).then_some(length)
    }

    /// Returns the layouts of its fields, or itself if it has none.
    pub fn fields(&self) -> Vec<&KeyForm> {
        match self {
            KeyForm::Tuple(forms) => forms.iter().collect(),
            KeyForm::Fields(fields) => fields.iter().map(|(_, form)| form).collect(),
            form => vec![form],
        }
    }

    /// Like [`fields`](Self::fields), but if the only field is a tuple, as from the function of an index, returns its fields.
    #[cfg(feature = "json")]
    pub fn tuple(&self) -> Vec<&KeyForm> {
        match self.fields()[..] {
            [only] => only.fields(),
            _ => self.fields(),
        }
    }

    /// Whether each key of this layout begins with one of the other layout.
    pub fn begins_with(&self, other: &KeyForm) -> bool {
        self.bare().leaves().starts_with(&other.bare().leaves())
    }

    /// Returns a hash of what the bytes of a key mean. Appended variants and the spellings of JSON do not change it.
    pub fn layout(&self) -> u32 {
        id("layout:", &self.layout_text())
    }

    fn layout_text(&self) -> String {
        match self {
            KeyForm::Tuple(_) | KeyForm::Fields(_) => self.fields().into_iter().map(KeyForm::layout_text).collect(),
            KeyForm::Option(inner) => format!("?({})", inner.layout_text()),
            KeyForm::Spelled(Spelling::Lowercase, _) => "l".to_owned(),
            KeyForm::Spelled(Spelling::Words, _) => "w".to_owned(),
            KeyForm::Spelled(_, inner) => inner.layout_text(),
            KeyForm::Unsigned(bytes) => format!("u{bytes}"),
            KeyForm::Signed(bytes) => format!("i{bytes}"),
            KeyForm::Array(bytes) => format!("a{bytes}"),
            KeyForm::Bool => "b".to_owned(),
            KeyForm::Char => "c".to_owned(),
            KeyForm::Text => "t".to_owned(),
            KeyForm::Bytes => "y".to_owned(),
            KeyForm::Variants(_) => "v".to_owned(),
        }
    }

    /// Whether a text for its first field is a search for words.
    pub fn is_words(&self) -> bool {
        matches!(self.fields()[..], [KeyForm::Spelled(Spelling::Words, _)])
    }

    pub(crate) fn leaves(&self) -> Vec<&KeyForm> {
        match self {
            KeyForm::Tuple(_) | KeyForm::Fields(_) => self.fields().into_iter().flat_map(KeyForm::leaves).collect(),
            form => vec![form],
        }
    }
}

/// Returns the length of the fields with which `bytes` begin.
pub(crate) fn length_of(fields: &[&KeyForm], bytes: &[u8]) -> Option<usize> {
    fields.iter().try_fold(0, |at, field| Some(at + field.length_in(bytes.get(at..)?)?))
}
