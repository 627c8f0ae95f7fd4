//! What only the texts among the merged fields of a record can do. `field` is a position among all merged fields.

use std::any::Any;

use bytes::Bytes;

use super::joined::{Encoded, JoinedField};
use super::parts::{decode, encode, value_hash};
use super::text::JoinedText;
use super::{AnchoredEdits, Character, IdentifiedText, Joined, JoinedFields, KnownCharacters};
use super::{NewMergedFields, OwnWrite, Text, catch_panic};

pub struct TextContributed {
    /// The new contribution of the writer to all merged fields.
    pub changes: Bytes,
    pub first: Character,
    /// The `value_hash` of the edited text.
    pub text_hash: u64,
}

fn as_text(field: &mut dyn JoinedField) -> Option<&mut JoinedText> {
    (field as &mut dyn Any).downcast_mut::<Encoded<Text>>().map(|text| &mut text.0)
}

impl JoinedFields {
    fn text(&mut self, field: usize) -> Result<&mut JoinedText, String> {
        self.0
            .get_mut(field)
            .and_then(|field| as_text(field.as_mut()))
            .ok_or_else(|| "the field is no `Text`".to_owned())
    }

    pub fn identified_text(&mut self, field: usize) -> Result<IdentifiedText, String> {
        catch_panic(|| Ok(self.text(field)?.identified()))
    }

    pub fn known_characters(&mut self, field: usize) -> Result<KnownCharacters, String> {
        catch_panic(|| Ok(self.text(field)?.known_characters()))
    }

    /// Applies edits of one text. Returns `None` without a change if they name a missing character. After an error, `self` must be dropped.
    pub fn edit_text(
        &mut self,
        field: usize,
        edits: &AnchoredEdits,
        write: OwnWrite,
    ) -> Result<Option<TextContributed>, String> {
        catch_panic(|| {
            let text = self.text(field)?;
            let Some((mut contribution, first)) = text.contribute_anchored(edits, write) else { return Ok(None) };
            let edited = <JoinedText as Joined<Text>>::encode(&mut contribution)?;
            text.receive(write.writer, contribution);

            let mut parts = Vec::new();
            for (index, other) in self.0.iter_mut().enumerate() {
                parts.push(if index == field { edited.clone() } else { other.contribute(&[], write)? });
            }
            let text_hash = value_hash(self.text(field)?.as_str().as_bytes());
            Ok(Some(TextContributed { changes: encode(&parts)?, first, text_hash }))
        })
    }

    /// Returns the contribution of a writer without the letters that others have removed. `None` if it has none of those.
    pub fn without_removed_text(&mut self, writer: u64, contribution: &[u8]) -> Option<Bytes> {
        // The parts of a later version stay as they are.
        let mut parts: Vec<Bytes> = decode(contribution).ok()?;
        let mut is_changed = false;
        for (field, part) in self.0.iter_mut().zip(&mut parts) {
            if let Some(mut shorter) = as_text(field.as_mut()).and_then(|text| text.without_removed(writer)) {
                *part = <JoinedText as Joined<Text>>::encode(&mut shorter).ok()?;
                is_changed = true;
            }
        }
        if is_changed { encode(&parts).ok() } else { None }
    }
}

pub fn has_texts(fields: NewMergedFields) -> bool {
    fields().iter_mut().any(|field| as_text(field.as_mut()).is_some())
}
