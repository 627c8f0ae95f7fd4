//! Encodes values with bincode, and hides that choice from all other modules. Used for stored values, commands, log
//! rows and frames.
//!
//! The configuration is bincode's standard one: little-endian, variable-length integers. `decode` also reads input from
//! untrusted peers. It must consume all bytes, allocates memory in proportion to the input, and limits the nesting
//! depth (see `bounded`).

mod bounded;
pub(super) mod embedded;
mod gaps;

use bincode::config::{Configuration, standard};
use bincode::error::DecodeError;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use self::gaps::Gap;
use self::gaps::Gaps;

const CONFIGURATION: Configuration = standard();

/// Why a value cannot be encoded or decoded.
#[derive(Debug, thiserror::Error)]
pub enum CodecError {
    #[error("{0}")]
    Encode(#[from] bincode::error::EncodeError),
    #[error("{}", decode_message(.0))]
    Decode(#[from] DecodeError),
    #[error("{0} bytes are left over at the end")]
    Trailing(usize),
    /// A draft omits a field without a default: the names of its type and of the field.
    #[error("the field `{0}::{1}` is missing")]
    Missing(String, String),
}

/// bincode would show the message of a `Deserialize` in the syntax of `Debug`.
fn decode_message(error: &DecodeError) -> String {
    if let DecodeError::OtherString(message) = error { message.clone() } else { error.to_string() }
}

/// Encodes a value.
pub fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, CodecError> {
    Ok(bincode::serde::encode_to_vec(value, CONFIGURATION)?)
}

/// Encodes a value and appends the bytes to `out`.
pub fn encode_into<T: Serialize>(value: &T, out: &mut Vec<u8>) -> Result<(), CodecError> {
    bincode::serde::encode_into_std_write(value, out, CONFIGURATION)?;
    Ok(())
}

/// Decodes a value that must take all of `bytes`.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    bounded::decode(bytes, None)
}

/// Decodes a list of byte strings without copying them.
pub(super) fn decode_slices(bytes: &[u8]) -> Result<Vec<&[u8]>, CodecError> {
    let (slices, length) = bincode::serde::borrow_decode_from_slice(bytes, CONFIGURATION)?;
    if length == bytes.len() { Ok(slices) } else { Err(CodecError::Trailing(bytes.len() - length)) }
}

/// Decodes a value that was encoded when its types lacked these fields and variants.
#[inline]
pub(super) fn decode_with_gaps<T: DeserializeOwned>(bytes: &[u8], gaps: &[Gap]) -> Result<T, CodecError> {
    if gaps.is_empty() {
        return decode(bytes);
    }
    let gaps = Gaps::new(gaps);
    loop {
        match bounded::decode(bytes, Some(&gaps)) {
            Err(_) if gaps.try_zeros() => {}
            decoded => return decoded.map_err(|error| missing_field(&gaps, &error).unwrap_or(error)),
        }
    }
}

fn missing_field(gaps: &Gaps<'_>, error: &CodecError) -> Option<CodecError> {
    // This is how serde's derive answers if it gets nothing for a field without a default.
    let gap = gaps.last_omitted().filter(|_| error.to_string().starts_with("invalid length"))?;
    Some(CodecError::Missing(gap.owner.clone(), gap.name.clone()))
}

/// Decodes a value from the front of `input`, and advances it.
pub fn decode_from<T: DeserializeOwned>(input: &mut &[u8]) -> Result<T, CodecError> {
    bounded::decode_from(input, None)
}

/// The encoding of the stored values of a version.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Bincode,
    Json,
}

#[cfg(test)]
mod tests;
