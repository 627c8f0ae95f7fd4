//! Keys: their order, the round trip, that no encoding is a prefix of another one, and decoding of any bytes.

use std::cmp::Ordering;
use std::fmt::Debug;
use std::ops::{Bound, RangeBounds};

use super::input::Input;
use super::sample::{Note, Person};
use crate::schema::{Bounds, IntoRange, IntoSelection, Key, KeyParts, Record, Selection, leading, shown, starts_with};

/// A value that is chosen by the bytes of an input.
trait FromInput: Sized {
    fn from_input(input: &mut Input<'_>) -> Self;
}

macro_rules! numbers {
    ($($t:ty)*) => { $(
        impl FromInput for $t {
            /// Mostly near zero or near the limits of the type.
            fn from_input(input: &mut Input<'_>) -> Self {
                let choice = input.byte();
                match choice % 4 {
                    0 => <$t>::from_be_bytes(input.array()),
                    1 => <$t>::MIN.wrapping_add((choice / 4) as $t),
                    2 => <$t>::MAX.wrapping_sub((choice / 4) as $t),
                    _ => ((choice / 4) as $t).wrapping_sub(2),
                }
            }
        }
    )* };
}

numbers! { u8 u16 u32 u64 u128 i8 i16 i32 i64 i128 }

impl FromInput for bool {
    fn from_input(input: &mut Input<'_>) -> Self {
        input.flag()
    }
}

impl FromInput for char {
    fn from_input(input: &mut Input<'_>) -> Self {
        char::from_u32(u32::from_be_bytes(input.array()) & 0x1f_ffff).unwrap_or('\0')
    }
}

impl FromInput for String {
    fn from_input(input: &mut Input<'_>) -> Self {
        input.text()
    }
}

impl FromInput for Vec<u8> {
    fn from_input(input: &mut Input<'_>) -> Self {
        input.block().to_vec()
    }
}

impl<const N: usize> FromInput for [u8; N] {
    fn from_input(input: &mut Input<'_>) -> Self {
        input.array()
    }
}

impl<T: FromInput> FromInput for Option<T> {
    fn from_input(input: &mut Input<'_>) -> Self {
        input.optional(T::from_input)
    }
}

macro_rules! tuples {
    ($(($($t:ident)*))*) => { $(
        impl<$($t: FromInput),*> FromInput for ($($t,)*) {
            fn from_input(input: &mut Input<'_>) -> Self {
                ($($t::from_input(input),)*)
            }
        }
    )* };
}

tuples! { (A) (A B) (A B C) (A B C D) (A B C D E F) }

/// The first byte selects a key type. The others select two keys, or are decoded as keys.
pub fn keys(data: &[u8]) {
    macro_rules! types {
        ($input:ident, $($number:literal => $t:ty;)*) => {
            match $input.byte() {
                $($number => check::<$t>(&mut $input),)*
                100 => check_generated::<<Person as Record>::Key>(&mut $input),
                101 => check_generated::<<Note as Record>::Key>(&mut $input),
                _ => check_selections(&mut $input),
            }
        };
    }
    let mut input = Input::new(data);
    types! { input,
        0 => u8; 1 => u16; 2 => u32; 3 => u64; 4 => u128; 5 => i8; 6 => i16; 7 => i32; 8 => i64; 9 => i128;
        10 => bool; 11 => char; 12 => String; 13 => Vec<u8>; 14 => [u8; 0]; 15 => [u8; 3]; 16 => [u8; 40];
        17 => Option<u8>; 18 => Option<String>; 19 => Option<Option<Vec<u8>>>; 20 => Option<(String, bool)>;
        21 => (String,); 22 => (String, String); 23 => (Vec<u8>, u16); 24 => (i64, Option<String>, bool);
        25 => (Option<Vec<u8>>, String, u32, char); 26 => (String, bool, Vec<u8>, i8, Option<u128>, [u8; 2]);
        27 => ((u8, String), (i16, (bool, Vec<u8>)));
    }
}

fn check<K: Key + Ord + Debug + FromInput>(input: &mut Input<'_>) {
    if input.flag() {
        check_decoding::<K>(std::mem::replace(input, Input::new(&[])).rest());
    } else {
        let (a, b) = (K::from_input(input), K::from_input(input));
        check_order(&a, &b);
    }
}

fn check_generated<K>(input: &mut Input<'_>)
where
    K: Key + Debug + KeyParts<Parts: FromInput + Key + Ord> + From<K::Parts>,
{
    if input.flag() {
        return check_decoding::<K>(std::mem::replace(input, Input::new(&[])).rest());
    }
    let (a, b) = (K::Parts::from_input(input), K::Parts::from_input(input));
    let (key_a, key_b) = (K::from(a.clone_key()), K::from(b.clone_key()));
    check_order(&key_a, &key_b);
    assert_eq!(key_a.cmp(&key_b), a.cmp(&b), "a key of several fields has the order of their tuple");
    assert_eq!(key_a.to_bytes(), a.to_bytes(), "a key of several fields has the encoding of their tuple");
}

fn check_order<K: Key + Ord + Debug>(a: &K, b: &K) {
    let (bytes_a, bytes_b) = (a.to_bytes(), b.to_bytes());
    assert_eq!(bytes_a.cmp(&bytes_b), a.cmp(b), "{a:?} {b:?}");
    if a.cmp(b) != Ordering::Equal {
        assert!(!bytes_a.starts_with(&bytes_b) && !bytes_b.starts_with(&bytes_a), "{a:?} {b:?}");
    }
    let both = [&bytes_a[..], &bytes_b].concat();
    let mut rest = &both[..];
    assert_eq!(K::decode(&mut rest).as_ref(), Ok(a));
    assert_eq!(rest, bytes_b);
    assert_eq!(K::decode(&mut rest).as_ref(), Ok(b));
    assert!(rest.is_empty());
    let _ = (shown(&K::form(), &bytes_a), shown(&K::form(), &bytes_a[..bytes_a.len() / 2]));
}

/// Bytes that are decoded as a key must be the encoding of that key.
fn check_decoding<K: Key + Ord + Debug>(bytes: &[u8]) {
    let _ = shown(&K::form(), bytes);
    let mut rest = bytes;
    if let Ok(key) = K::decode(&mut rest) {
        assert_eq!(key.to_bytes(), bytes[..bytes.len() - rest.len()], "{key:?}");
        if let Ok(next) = K::decode(&mut rest) {
            check_order(&key, &next);
        }
    }
}

fn contains(bounds: &Bounds, key: &[u8]) -> bool {
    let bounds = (bounds.lower.as_ref().map(Vec::as_slice), bounds.upper.as_ref().map(Vec::as_slice));
    RangeBounds::<[u8]>::contains(&bounds, key)
}

fn range(selection: Selection) -> Bounds {
    let Selection::Range(bounds) = selection else { unreachable!("{selection:?} is no range") };
    bounds
}

/// The bounds of a query must select the same keys by their bytes as by their values.
fn check_selections(input: &mut Input<'_>) {
    type Name = <Person as Record>::Key;
    let (key, from, to) = (input.text(), input.text(), input.text());
    let bytes = Name::from(key.clone()).to_bytes();
    let is_in = |selection| contains(&range(selection), &bytes);
    assert_eq!(is_in(IntoRange::<Name>::into_range(starts_with(from.clone()))), key.starts_with(&from));
    assert_eq!(is_in(IntoRange::<Name>::into_range(&*from..&*to)), from <= key && key < to);
    assert_eq!(is_in(IntoRange::<Name>::into_range(&*from..=&*to)), from <= key && key <= to);
    assert_eq!(is_in(IntoRange::<Name>::into_range(&*from..)), from <= key);
    assert_eq!(is_in(IntoRange::<Name>::into_range(..&*to)), key < to);
    assert_eq!(is_in(IntoRange::<Name>::into_range(..=&*to)), key <= to);
    assert_eq!(is_in(IntoSelection::<String>::into_selection(&*from)), key == from);

    type Title = <Note as Record>::Key;
    type Fields = <Title as KeyParts>::Parts;
    let (topic, first): (u8, u8) = (FromInput::from_input(input), FromInput::from_input(input));
    let bytes = Title::from((topic, key.clone())).to_bytes();
    assert_eq!(contains(&range(IntoSelection::<Fields>::into_selection(leading(first))), &bytes), topic == first);
    let bounds = range(IntoSelection::<Fields>::into_selection((first, &*from)..(first, &*to)));
    assert_eq!(contains(&bounds, &bytes), (first, &from) <= (topic, &key) && (topic, &key) < (first, &to));
    let above = crate::schema::successor(bytes.clone());
    if let Bound::Excluded(above) = &above {
        assert!(bytes < *above && !above.starts_with(&bytes));
    }
    let from_input = Title::from(Fields::from_input(input));
    check_order(&from_input, &Title::from((topic, key)));
}
