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
    before: Before,
    is_optional: bool,
    leaf: Leaf,
}

/// The fields before the wanted one.
#[derive(Debug)]
struct Before {
    /// For each integer or byte at the start, the greatest value that takes one byte. Most records begin with some.
    numbers: Vec<u8>,
    others: Vec<Skip>,
}

impl Before {
    fn new(mut skips: Vec<Skip>) -> Before {
        let numbers = Vec::from_iter(skips.iter().map_while(|skip| match skip {
            Skip::Integer => Some(250),
            Skip::Bytes(1) => Some(u8::MAX),
            _ => None,
        }));
        Before { others: skips.split_off(numbers.len()), numbers }
    }

    /// Returns the rest of the input.
    #[inline(always)]
    fn skip<'v>(&self, input: &'v [u8]) -> Option<&'v [u8]> {
        let mut at = 0;
        for small_max in &self.numbers {
            let first = *input.get(at)?;
            at += if first <= *small_max { 1 } else { long_integer_bytes(first)? };
        }
        skip_all(&self.others, input.get(at..)?)
    }
}

#[derive(Debug)]
#[repr(u8)]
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
    /// These are apart, so that the loop over the others stays short.
    Counted(Box<Counted>),
}

/// A value whose first number says what follows.
#[derive(Debug)]
enum Counted {
    Text,
    /// An `Option` or an enum: the number of a variant, and its fields.
    OneOf(Vec<Vec<Skip>>),
    /// A length, and that many times these parts.
    List(Vec<Skip>),
}

impl From<Counted> for Skip {
    fn from(counted: Counted) -> Skip {
        Skip::Counted(Box::new(counted))
    }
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
        let plain =
            PlainField { version: vtable.version, before: Before::new(before), is_optional, leaf: Leaf::of(form)? };

        // A hand-written `Deserialize` may change the value.
        let sample = format.sample.as_ref()?;
        let rest = plain.before.skip(sample.get(1..)?)?;
        let start = &sample[..sample.len() - rest.len()];
        let rest = skip_all(&Skips { shape, forms_left: FORMS_MAX }.of_all([&field.form])?, rest)?;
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

    /// Returns the size of the keys, if they fit into a `u64`.
    pub(super) fn number_bytes(&self) -> Option<usize> {
        match self.leaf {
            Leaf::Byte { .. } => Some(1),
            Leaf::Integer { bytes, .. } if bytes <= size_of::<u64>() => Some(bytes),
            Leaf::Integer { .. } | Leaf::Text { .. } => None,
        }
    }

    /// Returns whether such a field has a key that is wanted as a big-endian number. Returns `None` if the value must be decoded.
    #[inline(always)]
    pub(super) fn has_number(&self, value: &[u8], is_wanted: impl FnOnce(u64) -> bool) -> Option<bool> {
        let mut input = self.before.skip(value.strip_prefix(&[self.version])?)?;
        if self.is_optional && *input.split_off_first()? == 0 {
            return Some(false);
        }

        let number = match self.leaf {
            Leaf::Byte { flipped } => u64::from(input.first()? ^ flipped),
            Leaf::Integer { bytes, is_signed } => as_key(integer(&mut input)?, bytes, is_signed) as u64,
            Leaf::Text { .. } => return None,
        };
        Some(is_wanted(number))
    }

    /// Passes the key of the field to `then`, or `None` if it has none. Returns `None` if the value must be decoded.
    #[inline]
    pub(super) fn with_key<T>(&self, value: &[u8], then: impl FnOnce(Option<&[u8]>) -> T) -> Option<T> {
        let mut input = self.before.skip(value.strip_prefix(&[self.version])?)?;
        if self.is_optional && *input.split_off_first()? == 0 {
            return Some(then(None));
        }

        match &self.leaf {
            Leaf::Byte { flipped } => Some(then(Some(&[input.first()? ^ flipped]))),
            Leaf::Integer { bytes, is_signed } => {
                let number = as_key(integer(&mut input)?, *bytes, *is_signed);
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
                "string" | "bytes" => Counted::Text.into(),
                _ => integer_bits(name).map(|_| Skip::Integer)?,
            },
            Form::Option(some) => Counted::OneOf(vec![Vec::new(), self.of(some)?]).into(),
            Form::Seq(_) | Form::Map(..) => match self.of_all(form.children())? {
                // Its length could be anything.
                parts if parts.is_empty() => return None,
                parts if matches!(parts[..], [Skip::Bytes(1)]) => Counted::Text.into(),
                parts => Counted::List(parts).into(),
            },
            Form::Array(length, element) => return self.of_all((0..*length).map(|_| &**element)),
            Form::Tuple(forms) => return self.of_all(forms),
            Form::Type(id) => match &self.shape.types.get(*id as usize)?.kind {
                Kind::Struct(fields) => return self.of_all(fields.iter().map(|field| &field.form)),
                Kind::Enum(variants) => {
                    let variants = variants.iter().map(|it| self.of_all(it.fields.iter().map(|field| &field.form)));
                    Counted::OneOf(variants.collect::<Option<_>>()?).into()
                }
            },
            Form::OneOf(_) | Form::Unseen => return None,
        };
        Some(vec![skip])
    }
}

/// Returns the rest of the input.
#[inline(always)]
fn skip_all<'v>(skips: &[Skip], mut input: &'v [u8]) -> Option<&'v [u8]> {
    for skip in skips {
        input = match skip {
            Skip::Bytes(bytes) => input.get(*bytes..)?,
            Skip::Integer => match *input.first()? {
                ..=250 => &input[1..],
                first => input.get(long_integer_bytes(first)?..)?,
            },
            Skip::Counted(counted) => skip_counted(counted, input)?,
        };
    }
    Some(input)
}

/// Returns the size of an integer whose first byte is above 250.
#[inline(always)]
fn long_integer_bytes(first: u8) -> Option<usize> {
    (first < 255).then_some(1 + (2 << (first - 251)))
}

fn skip_counted<'v>(counted: &Counted, mut input: &'v [u8]) -> Option<&'v [u8]> {
    let number = usize::try_from(integer(&mut input)?).ok()?;
    match counted {
        Counted::Text => input.get(number..),
        Counted::OneOf(variants) => skip_all(variants.get(number)?, input),
        Counted::List(parts) => (0..number).try_fold(input, |input, _| skip_all(parts, input)),
    }
}

/// bincode has the sign in the lowest bit. In a key, zero is in the middle of the range.
#[inline(always)]
fn as_key(number: u128, bytes: usize, is_signed: bool) -> u128 {
    if is_signed { ((number >> 1) ^ (number & 1).wrapping_neg()).wrapping_add(1 << (8 * bytes - 1)) } else { number }
}

/// Reads an integer of any size. From 251 on, the first byte says how many follow.
#[inline(always)]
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
        shop: u8,
        payment: Payment,
        items: BTreeMap<String, Vec<(i32, Option<bool>)>>,
        #[netabase(filter)]
        note: Option<String>,
        #[netabase(filter)]
        change: i8,
        #[netabase(filter)]
        price: i64,
        #[netabase(filter)]
        floor: Option<i16>,
        #[netabase(filter)]
        serial: u128,
    }

    proptest! {
        #[test]
        fn the_shortcut_reads_the_keys_of_the_rust_type(id: u64, items: BTreeMap<String, Vec<(i32, Option<bool>)>>, note in prop::option::of("[a-cé]{0,9}"), change: i8, price: i64, floor: Option<i16>, serial: u128) {
            let payment = if id % 2 == 0 { Payment::Cash } else { Payment::Card { digits: [252; 4], limit: 0.5 } };
            let order = Order { id: id >> (id % 64), shop: id as u8 | 0xf8, payment, items, note, change, price: price >> (id % 64), floor, serial: serial >> (id % 128) };
            let value = order.__encode().unwrap();
            for (filter, keys) in Order::__VTABLE.filters.iter().zip(order.__filter_keys()) {
                let field = Lookup::new(&Order::__VTABLE, IndexId::named(filter.name)).plain_field(&Order::__VTABLE).expect(filter.name);
                prop_assert_eq!(field.with_key(&value, |key| key.map(<[u8]>::to_vec)), Some(keys.first().cloned()));
                if field.number_bytes().is_some() {
                    let expected = keys.iter().flatten().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
                    prop_assert_eq!(field.has_number(&value, |number| number == expected), Some(!keys.is_empty()));
                }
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
