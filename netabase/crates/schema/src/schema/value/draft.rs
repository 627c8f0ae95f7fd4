//! Drafts for a version in bincode, which only the Rust type can turn into a value.
//!
//! ```text
//! [0][codec(the omitted fields)][the value without their bytes]    these fields may have a `#[serde(default)]`
//! [0][0][0][version][the text of serde_json]                       a type may have another form in JSON than in bincode
//! [0][0][0][version]                                               asks for the defaults of the fields with `since`
//! ```
//! No version has the number 0, so such a draft is never taken for a stored value.

use serde::{Deserialize, Serialize};

use super::format::attempt;
use super::{ValueFormat, computed};
use crate::schema::codec::{self, Encoding, Gap};

const MARK: u8 = 0;
const TEXT_MARK: [u8; 3] = [MARK, 0, 0];

/// A field that a draft omits.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::schema) struct Omitted {
    /// `Address::zip`, or `Payment::Card::code` in a variant.
    pub(in crate::schema) path: String,
    pub(in crate::schema) is_option: bool,
    /// The occurrences of the field in the value that are omitted, counted from 0, in ascending order.
    pub(in crate::schema) occurrences: Vec<u32>,
}

#[cfg(feature = "json")]
pub(in crate::schema) fn join(omitted: &[Omitted], value: Vec<u8>) -> Vec<u8> {
    if omitted.is_empty() {
        return value;
    }
    [codec::encode(&(MARK, omitted)).expect("plain data always encodes"), value].concat()
}

#[cfg(feature = "json")]
pub(in crate::schema) fn of_text(version: u8, text: &str) -> Vec<u8> {
    [&TEXT_MARK[..], &[version], text.as_bytes()].concat()
}

/// Returns the version and the JSON, if this is a draft of [`of_text`].
pub(in crate::schema) fn text(draft: &[u8]) -> Option<(&u8, &[u8])> {
    draft.strip_prefix(&TEXT_MARK)?.split_first()
}

pub(in crate::schema) fn version_of_defaults(draft: &[u8]) -> Option<u8> {
    text(draft).filter(|(_, text)| text.is_empty()).map(|(version, _)| *version)
}

pub(in crate::schema) fn split(draft: &[u8]) -> Result<(Vec<Omitted>, &[u8]), String> {
    let Some(mut value) = draft.strip_prefix(&[MARK]) else { return Ok((Vec::new(), draft)) };
    let omitted = codec::decode_from(&mut value).map_err(|_| "its list of omitted fields is damaged")?;
    Ok((omitted, value))
}

impl ValueFormat {
    /// Returns the plain fields of the record that serde_json reads from this text. Computed keys are missing.
    pub(in crate::schema) fn read_text(&self, text: &[u8]) -> Result<Vec<u8>, String> {
        let written = attempt(|| Some((self.read)(Encoding::Json, &[], text).and_then(|record| self.write(&*record))));
        let mut plain = written.ok_or("decoding the value panicked")??;
        if self.has_computed_keys {
            computed::append(&mut plain, None);
        }
        Ok(plain)
    }

    /// Returns the value with the default of each omitted field. `plain` is its beginning, without the merged fields.
    /// `is_added` returns whether a `since` names this path.
    pub(in crate::schema) fn fill(
        &self,
        value: &[u8],
        plain: &[u8],
        omitted: Vec<Omitted>,
        is_added: &dyn Fn(&str) -> bool,
    ) -> Result<Vec<u8>, String> {
        // Each gap can cost one more attempt to decode the value.
        let fields: usize = self.shape.types.iter().map(|known| known.kind.forms().len()).sum();
        if self.encoding != Encoding::Bincode || omitted.len() > fields {
            return Err("it cannot omit these fields".to_owned());
        }
        let mut gaps = self.gaps.clone();
        for Omitted { path, is_option, occurrences } in omitted {
            let members = self.shape_of_types.members_at(&path);
            if members.is_empty() {
                return Err("it omits a field that its type does not have".to_owned());
            }
            let gap = |gap: Gap| Gap {
                has_zero: is_option || (gap.has_zero && is_added(&path)),
                occurrences: Some(occurrences.clone()),
                ..gap
            };
            gaps.extend(members.into_iter().map(|member| gap(member.gap)));
        }
        let (_, payload) = self.split(plain)?;
        let filled =
            attempt(|| Some((self.read)(self.encoding, &gaps, payload).and_then(|record| self.write(&*record))));
        let mut filled = filled.ok_or("decoding the value panicked")??;
        // The computed keys and the merged fields follow the version and the payload.
        filled.extend_from_slice(&value[1 + payload.len()..]);
        Ok(filled)
    }
}
