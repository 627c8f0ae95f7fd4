//! Stored values in JSON.
//!
//! The keys stand in front of the text, so a replica applies a write without the user's `Deserialize`. Two programs may differ
//! in what that accepts, since the shape does not show the inside of a tagged enum. A *draft* has no keys yet: a tool has
//! written it, and a program with the Rust type must complete it.

use super::RecordRows;
use crate::schema::codec;
use crate::schema::outline::place;

pub(in crate::schema) fn join(version: u8, keys: Option<RecordRows>, text: &[u8]) -> Vec<u8> {
    let mut value = codec::encode(&(version, keys)).expect("plain data always encodes");
    value.extend_from_slice(text);
    value
}

pub(in crate::schema) fn split(mut value: &[u8]) -> Result<(Option<RecordRows>, &[u8]), String> {
    let (_version, keys): (u8, _) = codec::decode_from(&mut value).map_err(|_| "its keys are damaged")?;
    Ok((keys, value))
}

/// Returns the message of serde_json with the path of the field, instead of a line and a column.
pub(super) fn reason(text: &[u8], error: &serde_json::Error) -> String {
    let lines = text.split_inclusive(|byte| *byte == b'\n').take(error.line().saturating_sub(1));
    let offset = lines.map(<[u8]>::len).sum::<usize>() + error.column();
    let message = error.to_string();
    let message = message.rsplit_once(" at line ").map_or(&*message, |(message, _)| message);
    format!("{}: {message}", place(&open_members(text.get(..offset).unwrap_or(text))))
}

/// Returns the last name in each object that is still open at the end of `text`.
fn open_members(text: &[u8]) -> Vec<String> {
    let (mut open, mut string, mut bytes) = (Vec::new(), 0..0, text.iter().enumerate());
    while let Some((at, byte)) = bytes.next() {
        match (byte, open.last_mut()) {
            (b'{', _) => open.push(None),
            (b'}', _) => drop(open.pop()),
            (b':', Some(name)) => *name = Some(String::from_utf8_lossy(&text[string.clone()]).into_owned()),
            (b'"', _) => {
                let mut is_escaped = false;
                let end = bytes.find(|(_, byte)| {
                    let is_end = **byte == b'"' && !is_escaped;
                    is_escaped = **byte == b'\\' && !is_escaped;
                    is_end
                });
                string = at + 1..end.map_or(text.len(), |(end, _)| end);
            }
            _ => {}
        }
    }
    open.into_iter().flatten().collect()
}
