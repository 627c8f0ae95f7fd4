//! Reads the key of one field from a value in bincode, without decoding the record and without an allocation.
//!
//! ```text
//! [version][skipped field]…[the field] the rest is not read
//! ```
//! This is only a shortcut. It applies to integers, `bool` and `String`, also in an `Option`, and only after it has given the same keys as the
//! Rust type for some made-up values. A value that it cannot read is decoded as usual.

use super::index::{FieldPosition, IndexKeys};
use super::key::Key as _;
use super::record::RecordVtable;
use super::shape::{Form, Kind, Shape};

/// A text with a longer key takes the usual way.
const KEY_BYTES_MAX: usize = 128;
/// Limits the work for a recursive type, which has no shortcut.
const FORMS_MAX: usize = 1_024;

#[derive(Debug)]
pub(super) struct PlainField {
    version: u8,
    before: Vec<Skip>,
    is_optional: bool,
    leaf: Leaf,
}

#[derive(Debug)]
enum Leaf {
    /// A `u8`, an `i8` or a `bool`, with the bits in which its key differs.
    Byte {
        flipped: u8,
    },
    Integer {
        bytes: usize,
        is_signed: bool,
    },
    /// With the end of each key.
    Text {
        terminator: Vec<u8>,
    },
}

/// How to find the end of a value.
#[derive(Debug)]
enum Skip {
    Bytes(usize),
    Integer,
    Text,
    /// An `Option` or an enum: the number of a variant, and its fields.
    OneOf(Vec<Vec<Skip>>),
    /// A length, and that many times these parts.
    List(Vec<Skip>),
}

impl PlainField {
    /// `keys` returns the keys of a stored value as the Rust type computes them.
    pub(super) fn new(
        vtable: &RecordVtable,
        FieldPosition { position, fields: count }: FieldPosition,
        keys: impl Fn(&[u8]) -> Option<IndexKeys>,
    ) -> Option<PlainField> {
        let format = (vtable.format)().ok().filter(|format| format.encoding == super::Encoding::Bincode)?;
        let shape = &format.shape;
        let Form::Type(root) = shape.root else { return None };
        let Kind::Struct(fields) = &shape.types.get(root as usize)?.kind else { return None };
        let (earlier, [field, ..]) = fields.split_at_checked(position).filter(|_| fields.len() == count)? else {
            return None;
        };

        let (form, is_optional) =
            if let Form::Option(some) = &field.form { (&**some, true) } else { (&field.form, false) };
        let before = Skips { shape, forms_left: FORMS_MAX }.of_all(earlier.iter().map(|field| &field.form))?;
        let plain = PlainField { version: vtable.version, before, is_optional, leaf: Leaf::of(form)? };

        // A hand-written `Deserialize` may change the value.
        let sample = format.sample.as_ref()?;
        let mut rest = sample.get(1..)?;
        skip_all(&plain.before, &mut rest)?;
        let start = &sample[..sample.len() - rest.len()];
        skip_all(&Skips { shape, forms_left: FORMS_MAX }.of_all([&field.form])?, &mut rest)?;
        for probe in plain.probes() {
            let value = vtable.decodable(&[start, &probe, rest].concat())?;
            plain
                .with_key(&value, |key| Vec::from_iter(key.map(<[u8]>::to_vec)))
                .filter(|read| Some(read) == keys(&value).as_ref())?;
        }
        Some(plain)
    }

    fn probes(&self) -> Vec<Vec<u8>> {
        let values: [&[u8]; 2] = match self.leaf {
            Leaf::Byte { .. } => [&[0], &[1]],
            Leaf::Integer { .. } => [&[0], &[251, 0x39, 0x30]],
            Leaf::Text { .. } => [&[0], b"\x04 Ab "],
        };
        if self.is_optional {
            values.map(|some| [&[1], some].concat()).into_iter().chain([vec![0]]).collect()
        } else {
            values.map(Vec::from).into()
        }
    }

    /// Passes the key of the field to `then`, or `None` if it has none. Returns `None` if the value must be decoded.
    #[inline]
    pub(super) fn with_key<T>(&self, value: &[u8], then: impl FnOnce(Option<&[u8]>) -> T) -> Option<T> {
        let mut input = value.strip_prefix(&[self.version])?;
        skip_all(&self.before, &mut input)?;
        if self.is_optional && *input.split_off_first()? == 0 {
            return Some(then(None));
        }

        match &self.leaf {
            Leaf::Byte { flipped } => Some(then(Some(&[input.first()? ^ flipped]))),
            Leaf::Integer { bytes, is_signed } => {
                let mut number = integer(&mut input)?;
                if *is_signed {
                    // bincode has the sign in the lowest bit. A key has it flipped in the highest one.
                    number = (number >> 1) ^ (number & 1).wrapping_neg() ^ (1 << (8 * bytes - 1));
                }
                Some(then(Some(&number.to_be_bytes()[size_of::<u128>() - bytes..])))
            }
            Leaf::Text { terminator } => {
                // A zero byte would need an escape.
                let text = text(&mut input).filter(|text| !text.contains(&0))?;
                let mut buffer = [0; KEY_BYTES_MAX];
                let key = buffer.get_mut(..text.len() + terminator.len())?;
                key[..text.len()].copy_from_slice(text);
                key[text.len()..].copy_from_slice(terminator);
                Some(then(Some(key)))
            }
        }
    }
}

impl Leaf {
    fn of(form: &Form) -> Option<Leaf> {
        let Form::Leaf(name) = form else { return None };
        Some(match &**name {
            "bool" | "u8" => Leaf::Byte { flipped: 0 },
            "i8" => Leaf::Byte { flipped: 0x80 },
            "string" => Leaf::Text { terminator: String::new().to_bytes() },
            _ => Leaf::Integer { bytes: integer_bits(name)? / 8, is_signed: name.starts_with('i') },
        })
    }
}

fn integer_bits(name: &str) -> Option<usize> {
    name.strip_prefix(['i', 'u'])?.parse().ok()
}

struct Skips<'s> {
    shape: &'s Shape,
    forms_left: usize,
}

impl Skips<'_> {
    fn of_all<'f>(&mut self, forms: impl IntoIterator<Item = &'f Form>) -> Option<Vec<Skip>> {
        let mut skips = Vec::new();
        for form in forms {
            skips.extend(self.of(form)?);
        }
        Some(skips)
    }

    fn of(&mut self, form: &Form) -> Option<Vec<Skip>> {
        // A recursive type also ends here, after at most 128 levels.
        self.forms_left = self.forms_left.checked_sub(if let Form::Type(_) = form { 8 } else { 1 })?;
        let skip = match form {
            Form::Leaf(name) => match &**name {
                "unit" => return Some(Vec::new()),
                "bool" | "u8" | "i8" => Skip::Bytes(1),
                "f32" => Skip::Bytes(4),
                "f64" => Skip::Bytes(8),
                "string" | "bytes" => Skip::Text,
                _ => integer_bits(name).map(|_| Skip::Integer)?,
            },
            Form::Option(some) => Skip::OneOf(vec![Vec::new(), self.of(some)?]),
            Form::Seq(_) | Form::Map(..) => match self.of_all(form.children())? {
                // Its length could be anything.
                parts if parts.is_empty() => return None,
                parts if matches!(parts[..], [Skip::Bytes(1)]) => Skip::Text,
                parts => Skip::List(parts),
            },
            Form::Array(length, element) => return self.of_all((0..*length).map(|_| &**element)),
            Form::Tuple(forms) => return self.of_all(forms),
            Form::Type(id) => match &self.shape.types.get(*id as usize)?.kind {
                Kind::Struct(fields) => return self.of_all(fields.iter().map(|field| &field.form)),
                Kind::Enum(variants) => {
                    let variants = variants.iter().map(|it| self.of_all(it.fields.iter().map(|field| &field.form)));
                    Skip::OneOf(variants.collect::<Option<_>>()?)
                }
            },
            Form::OneOf(_) | Form::Unseen => return None,
        };
        Some(vec![skip])
    }
}

fn skip_all(skips: &[Skip], input: &mut &[u8]) -> Option<()> {
    for skip in skips {
        match skip {
            Skip::Bytes(bytes) => _ = input.split_off(..*bytes)?,
            Skip::Integer => _ = integer(input)?,
            Skip::Text => _ = text(input)?,
            Skip::OneOf(variants) => skip_all(variants.get(usize::try_from(integer(input)?).ok()?)?, input)?,
            Skip::List(parts) => (0..integer(input)?).try_for_each(|_| skip_all(parts, input))?,
        }
    }
    Some(())
}

/// Reads an integer of any size. From 251 on, the first byte says how many follow.
#[inline]
fn integer(input: &mut &[u8]) -> Option<u128> {
    fn take<const BYTES: usize>(input: &mut &[u8]) -> Option<[u8; BYTES]> {
        input.split_off(..BYTES)?.try_into().ok()
    }

    match *input.split_off_first()? {
        small @ ..=250 => Some(small.into()),
        251 => take(input).map(|bytes| u16::from_le_bytes(bytes).into()),
        252 => take(input).map(|bytes| u32::from_le_bytes(bytes).into()),
        253 => take(input).map(|bytes| u64::from_le_bytes(bytes).into()),
        254 => take(input).map(u128::from_le_bytes),
        255 => None,
    }
}

#[inline]
fn text<'v>(input: &mut &'v [u8]) -> Option<&'v [u8]> {
    let length = usize::try_from(integer(input)?).ok()?;
    input.split_off(..length)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;
    use serde::{Deserialize, Deserializer, Serialize};

    use crate::NetabaseSchema;
    use crate::schema::{IndexId, Lookup, Record};

    #[derive(Clone, Debug, Serialize, Deserialize)]
    enum Payment {
        Cash,
        Card { digits: [u8; 4], limit: f64 },
    }

    #[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(crate = "crate")]
    struct Order {
        #[netabase(key)]
        id: u64,
        payment: Payment,
        items: BTreeMap<String, Vec<(i32, Option<bool>)>>,
        #[netabase(filter)]
        note: Option<String>,
        #[netabase(filter)]
        change: i8,
        #[netabase(filter)]
        price: i64,
        #[netabase(filter)]
        serial: u128,
    }

    proptest! {
        #[test]
        fn the_shortcut_reads_the_keys_of_the_rust_type(id: u64, items: BTreeMap<String, Vec<(i32, Option<bool>)>>, note in prop::option::of("[a-cé]{0,9}"), change: i8, price: i64, serial: u128) {
            let payment = if id % 2 == 0 { Payment::Cash } else { Payment::Card { digits: [252; 4], limit: 0.5 } };
            let order = Order { id, payment, items, note, change, price: price >> (id % 64), serial: serial >> (id % 128) };
            let value = order.__encode().unwrap();
            for (filter, keys) in Order::__VTABLE.filters.iter().zip(order.__filter_keys()) {
                let field = Lookup::new(&Order::__VTABLE, IndexId::named(filter.name)).plain_field(&Order::__VTABLE).expect(filter.name);
                prop_assert_eq!(field.with_key(&value, |key| key.map(<[u8]>::to_vec)), Some(keys.first().cloned()));
            }
        }
    }

    #[derive(Clone, Serialize, NetabaseSchema)]
    #[netabase(crate = "crate")]
    struct Trimmed {
        #[netabase(key)]
        id: u64,
        #[netabase(filter)]
        name: String,
    }

    impl<'de> Deserialize<'de> for Trimmed {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            #[derive(Deserialize)]
            #[serde(rename = "Trimmed")]
            struct Stored {
                id: u64,
                name: String,
            }
            Stored::deserialize(deserializer).map(|Stored { id, name }| Trimmed { id, name: name.trim().to_owned() })
        }
    }

    #[test]
    fn a_type_that_changes_what_it_reads_has_no_shortcut() {
        assert!(Lookup::new(&Trimmed::__VTABLE, IndexId::named("name")).plain_field(&Trimmed::__VTABLE).is_none());
    }
}
