//! Formats encoded keys for people, such as the bounds of a query. Needs only the layout of the key.

use std::fmt::Write;

use serde_json::Value;

use super::{Key, KeyError, KeyForm, hex};

/// Formats an encoded key. Incomplete keys end in `…`.
pub fn shown(form: &KeyForm, mut bytes: &[u8]) -> String {
    let mut out = String::new();
    if show(form, &mut bytes, &mut out).is_err() {
        out.push('…');
    } else if !bytes.is_empty() {
        out.push_str(&hex(bytes));
    }
    out
}

/// Appends the readable part of a key to `out`. Returns an error if the bytes end early or are malformed.
fn show(form: &KeyForm, input: &mut &[u8], out: &mut String) -> Result<(), KeyError> {
    if input.is_empty() && *form != KeyForm::Array(0) {
        return Err(KeyError::Short);
    }
    match form {
        KeyForm::Unsigned(bytes) => {
            let number = number(*bytes, input, out)?;
            append(out, number)
        }
        KeyForm::Signed(bytes) => {
            let number = number(*bytes, input, out)?;
            // Flip the sign bit back, then extend the sign.
            let bits = u32::from(*bytes) * 8;
            let sign = 1_u128 << (bits - 1);
            append(out, (number ^ sign).wrapping_shl(128 - bits).cast_signed() >> (128 - bits))
        }
        KeyForm::Bool => append(out, bool::decode(input)?),
        KeyForm::Char => append(out, format_args!("{:?}", char::decode(input)?)),
        KeyForm::Text => {
            let mut rest = *input;
            let whole = String::decode(&mut rest);
            let text = whole.as_ref().map_or_else(|_| unterminated(input), Clone::clone);
            *input = rest;
            append(out, format_args!("{text:?}"))?;
            whole.map(drop)
        }
        KeyForm::Bytes => {
            let mut rest = *input;
            let whole = Vec::<u8>::decode(&mut rest);
            out.push_str(&hex(whole.as_deref().unwrap_or(input)));
            *input = rest;
            whole.map(drop)
        }
        KeyForm::Array(length) => {
            let (head, rest) = input.split_at(usize::try_from(*length).unwrap_or(usize::MAX).min(input.len()));
            *input = rest;
            out.push_str(&hex(head));
            if head.len() as u64 == *length { Ok(()) } else { Err(KeyError::Short) }
        }
        KeyForm::Option(inner) => match u8::decode(input)? {
            0 => append(out, "none"),
            _ => show(inner, input, out),
        },
        KeyForm::Variants(names) => {
            let position = u16::decode(input).inspect_err(|_| out.push_str(&hex(input)))?;
            let name = names.get(usize::from(position)).ok_or(KeyError::Malformed)?;
            append(out, name)
        }
        KeyForm::Spelled(spelling, inner) => match spelling.read(inner, input) {
            Some(Value::String(text)) => append(out, text),
            Some(json) => append(out, json),
            None => show(inner, input, out),
        },
        KeyForm::Tuple(parts) => show_all(parts, input, out),
        KeyForm::Fields(fields) => show_all(fields.iter().map(|(_, form)| form), input, out),
    }
}

fn show_all<'a>(
    parts: impl IntoIterator<Item = &'a KeyForm>,
    input: &mut &[u8],
    out: &mut String,
) -> Result<(), KeyError> {
    for (at, part) in parts.into_iter().enumerate() {
        if at > 0 {
            out.push('/');
        }
        show(part, input, out)?;
    }
    Ok(())
}

fn append(out: &mut String, value: impl std::fmt::Display) -> Result<(), KeyError> {
    write!(out, "{value}").map_err(|_| KeyError::Malformed)
}

/// Reads a big-endian number of this many bytes. If there are fewer bytes, appends them in hex and returns an error.
fn number(bytes: u8, input: &mut &[u8], out: &mut String) -> Result<u128, KeyError> {
    let Some((head, rest)) = input.split_at_checked(bytes.into()) else {
        out.push_str(&hex(std::mem::take(input)));
        return Err(KeyError::Short);
    };
    *input = rest;
    Ok(head.iter().fold(0, |number, byte| number << 8 | u128::from(*byte)))
}

/// Decodes the start of a string, without a terminator, as `starts_with` encodes it.
fn unterminated(bytes: &[u8]) -> String {
    let mut text = Vec::with_capacity(bytes.len());
    let mut after_zero = false;
    for &byte in bytes {
        // 0xFF after a zero byte is the escape, not part of the string.
        if !(after_zero && byte == 0xFF) {
            text.push(byte);
        }
        after_zero = byte == 0;
    }
    String::from_utf8_lossy(&text).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::key::escape;

    fn whole<K: Key>(key: &K) -> String {
        shown(&K::form(), &key.to_bytes())
    }

    #[test]
    fn complete_keys_are_readable() {
        assert_eq!(whole(&7_u64), "7");
        assert_eq!(whole(&u128::MAX), u128::MAX.to_string());
        assert_eq!(
            [whole(&i8::MIN), whole(&-1_i64), whole(&i128::MIN), whole(&5_i16)],
            ["-128".to_owned(), "-1".to_owned(), i128::MIN.to_string(), "5".to_owned()]
        );
        assert_eq!(whole(&"a\0b".to_owned()), "\"a\\0b\"");
        assert_eq!(whole(&(true, 'x')), "true/'x'");
        assert_eq!(whole(&(Some(3_u8), None::<String>)), "3/none");
        assert_eq!(whole(&vec![0_u8, 0xAB]), "00ab");
        let form = KeyForm::Variants(vec!["Open".to_owned(), "Closed".to_owned()]);
        assert_eq!([shown(&form, &[0, 1]), shown(&form, &[0]), shown(&form, &[0, 2])], ["Closed", "00…", "…"]);
        assert_eq!(whole(&[1_u8, 2]), "0102");
    }

    #[test]
    fn incomplete_keys_end_in_dots() {
        let mut prefix = Vec::new();
        escape(b"li", &mut prefix);
        assert_eq!(shown(&KeyForm::Text, &prefix), "\"li\"…");
        let form = <(String, u32)>::form();
        assert_eq!(shown(&form, &"Paris".to_owned().to_bytes()), "\"Paris\"/…");
        let form = KeyForm::Fields(vec![("city".to_owned(), KeyForm::Text), ("stock".to_owned(), KeyForm::Signed(8))]);
        assert_eq!(shown(&form, &("Paris".to_owned(), -1_i64).to_bytes()), "\"Paris\"/-1");
        assert_eq!(shown(&form, &"Paris".to_owned().to_bytes()), "\"Paris\"/…");
        assert_eq!(shown(&KeyForm::Unsigned(4), &[1, 2]), "0102…");
        assert_eq!(shown(&KeyForm::Array(4), &[1, 2]), "0102…");
        assert_eq!(shown(&KeyForm::Bytes, &[7]), "07…");
        assert_eq!(shown(&KeyForm::Unsigned(1), &[7, 8]), "708");
        assert_eq!(shown(&form, &[]), "…");
    }

    proptest::proptest! {
        /// No input may cause a panic.
        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(proptest::num::u8::ANY, 0..24)) {
            for form in [
                <(String, i64)>::form(),
                <Option<(u16, Vec<u8>)>>::form(),
                <(char, bool, [u8; 3])>::form(),
                <(i128, u128)>::form(),
            ] {
                let _ = shown(&form, &bytes);
            }
        }
    }
}
