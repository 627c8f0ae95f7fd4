//! Stored values in JSON.
//!
//! The keys stand in front of the text, so a replica applies a write without the user's `Deserialize`. Two programs may differ
//! in what that accepts, since the shape does not show the inside of a tagged enum. A *draft* has no keys yet: a tool has
//! written it, and a program with the Rust type must complete it.

use serde_json::Value;

use crate::schema::codec;
use crate::schema::outline::place;
use crate::schema::record::RecordRows;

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

/// Returns the path of the first value in `before` that `after` lacks or has changed. `after` may have more fields.
pub(in crate::schema) fn first_loss<'v>(before: &'v Value, after: &Value) -> Option<Vec<&'v str>> {
    match (before, after) {
        (Value::Object(before), Value::Object(after)) => before.iter().find_map(|(name, value)| {
            let rest = first_loss(value, after.get(name).unwrap_or(&Value::Null))?;
            Some([vec![name.as_str()], rest].concat())
        }),
        (Value::Array(before), Value::Array(after)) if before.len() == after.len() => {
            // The elements of a `HashSet` have another order each time.
            let is_kept = |element| after.iter().any(|other| first_loss(element, other).is_none());
            before.iter().zip(after).find_map(|(one, other)| first_loss(one, other).filter(|_| !is_kept(one)))
        }
        (Value::Array(before), Value::Null) if before.is_empty() => None,
        (Value::Number(before), Value::Number(after)) if after.is_f64() && before.as_f64() == after.as_f64() => None,
        _ => (before != after).then(Vec::new),
    }
}
