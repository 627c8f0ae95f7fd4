use std::cmp::Ordering;
use std::fmt::Debug;
use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use proptest::collection::vec;
use proptest::prelude::*;

use super::{IntoField, Key, KeyError, decode_all};

/// Checks order, round trip, exact consumption, and that neither encoding is a prefix of the other.
fn check<K: Key + Ord + Debug>(a: &K, b: &K) -> Result<(), TestCaseError> {
    let (bytes_a, bytes_b) = (a.to_bytes(), b.to_bytes());
    prop_assert_eq!(bytes_a.cmp(&bytes_b), a.cmp(b), "{:?} {:?}", a, b);
    if a.cmp(b) != Ordering::Equal {
        prop_assert!(!bytes_a.starts_with(&bytes_b) && !bytes_b.starts_with(&bytes_a));
    }
    let both = [bytes_a, bytes_b].concat();
    let mut rest = both.as_slice();
    prop_assert_eq!(&K::decode(&mut rest).map_err(|e| TestCaseError::fail(e.to_string()))?, a);
    prop_assert_eq!(&decode_all::<K>(rest).map_err(|e| TestCaseError::fail(e.to_string()))?, b);
    Ok(())
}

/// Checks the keys alone, in `Option`s, and in tuples before and after other fields.
fn check_everywhere<K: Key + Clone + Ord + Debug>(a: K, b: K, text: &str, number: i32) -> Result<(), TestCaseError> {
    check(&a, &b)?;
    check(&Some(a.clone()), &None)?;
    check(&Some(a.clone()), &Some(b.clone()))?;
    check(&Some(Some(a.clone())), &Some(None))?;
    check(&(a.clone(),), &(b.clone(),))?;
    check(&(a.clone(), number), &(b.clone(), number.wrapping_add(1)))?;
    check(&(a.clone(), text.to_owned()), &(b.clone(), String::new()))?;
    check(&(text.to_owned(), a.clone()), &(text.to_owned(), b.clone()))?;
    check(&(a.clone(), b.clone(), number), &(b.clone(), a.clone(), number))?;
    check(&(a.clone(), (b.clone(), number)), &(a, (b, 0)))
}

/// Checks every pair of keys.
pub(super) fn check_all<K: Key + Clone + Ord + Debug>(keys: &[K]) {
    for a in keys {
        for b in keys {
            check(a, b).unwrap();
        }
        check_everywhere(a.clone(), keys[0].clone(), "a", 7).unwrap();
    }
}

/// Decodes bytes at the ends of the value range. Some of them are not valid keys.
pub(super) fn decode_edges<K: Key + Debug>() {
    for first in [0, 1, 0x7F, 0x80, 0xFF] {
        for last in [0, 1, 0x3B, 0x80, 0xFF] {
            decode_any::<K>(&[[first; 4], [last; 4], [first; 4]].concat());
            decode_any::<K>(&[[first; 8], [last; 8]].concat());
            decode_any::<K>(&[[first; 16], [last; 16]].concat());
        }
    }
}

/// Escaping errors show with 0x00 and 0xFF bytes, prefix errors with short strings.
fn bytes() -> impl Strategy<Value = Vec<u8>> {
    vec(prop_oneof![Just(0u8), Just(1), Just(0xFE), Just(0xFF), any::<u8>()], 0..6)
}

fn text() -> impl Strategy<Value = String> {
    vec(prop_oneof![Just('\0'), Just('\u{1}'), Just('a'), Just('\u{FF}'), Just(char::MAX), any::<char>()], 0..6)
        .prop_map(String::from_iter)
}

/// Numbers close to each other and at the ends of their range, and random ones.
macro_rules! keys {
    ($($name:ident: $strategy:expr;)*) => { $(
        proptest! {
            #[test]
            fn $name((a, b) in ($strategy, $strategy), text in text(), number in any::<i32>()) {
                check_everywhere(a, b, &text, number)?;
            }
        }
    )* };
}

macro_rules! number {
    ($t:ty) => {
        prop_oneof![any::<$t>(), 0..=3 as $t, Just(<$t>::MIN), Just(<$t>::MAX), Just(<$t>::MAX / 2)]
    };
}

keys! {
    u8_keys: number!(u8);
    u16_keys: number!(u16);
    u32_keys: number!(u32);
    u64_keys: number!(u64);
    u128_keys: number!(u128);
    i8_keys: prop_oneof![any::<i8>(), -2..=2i8];
    i16_keys: prop_oneof![number!(i16), -2..=2i16];
    i32_keys: prop_oneof![number!(i32), -2..=2i32];
    i64_keys: prop_oneof![number!(i64), -2..=2i64];
    i128_keys: prop_oneof![number!(i128), -2..=2i128];
    bool_keys: any::<bool>();
    char_keys: prop_oneof![any::<char>(), Just('\0'), Just(char::MAX)];
    string_keys: text();
    bytes_keys: bytes();
    array_keys: any::<[u8; 3]>();
    empty_array_keys: Just([0u8; 0]);
    long_array_keys: any::<u8>().prop_map(|byte| [byte; 40]);
    option_keys: proptest::option::of(number!(u16));
    option_text_keys: proptest::option::of(text());
    tuple_keys: (text(), number!(u16), bytes());
    six_keys: (text(), any::<bool>(), bytes(), -1..1i8, text(), any::<char>());
}

/// `decode` must not panic, and must accept only what `encode` writes.
fn decode_any<K: Key + Debug>(input: &[u8]) {
    let mut rest = input;
    if let Ok(key) = K::decode(&mut rest) {
        assert_eq!(key.to_bytes(), input[..input.len() - rest.len()], "{key:?}");
    }
}

proptest! {
    #[test]
    fn arbitrary_bytes_never_panic(input in vec(prop_oneof![0..=2u8, Just(0xFF), any::<u8>()], 0..40)) {
        decode_any::<u8>(&input);
        decode_any::<i128>(&input);
        decode_any::<bool>(&input);
        decode_any::<f32>(&input);
        decode_any::<f64>(&input);
        decode_any::<Duration>(&input);
        decode_any::<SystemTime>(&input);
        decode_any::<IpAddr>(&input);
        #[cfg(feature = "jiff")]
        {
            decode_any::<::jiff::Timestamp>(&input);
            decode_any::<::jiff::civil::DateTime>(&input);
            decode_any::<::jiff::SignedDuration>(&input);
        }
        #[cfg(feature = "rust_decimal")]
        decode_any::<::rust_decimal::Decimal>(&input);
        #[cfg(feature = "url")]
        decode_any::<::url::Url>(&input);
        decode_any::<char>(&input);
        decode_any::<String>(&input);
        decode_any::<Vec<u8>>(&input);
        decode_any::<[u8; 9]>(&input);
        decode_any::<Option<Option<String>>>(&input);
        decode_any::<(Option<Vec<u8>>, String, u32)>(&input);
        decode_any::<(bool, char, Option<(u8, String)>, i16, Vec<u8>, [u8; 2])>(&input);
    }
}

#[test]
fn trailing_and_missing_bytes_are_errors() {
    assert_eq!(decode_all::<u8>(&[1, 2, 3]), Err(KeyError::Trailing(2)));
    assert_eq!(decode_all::<u16>(&[1]), Err(KeyError::Short));
    assert_eq!(decode_all::<bool>(&[2]), Err(KeyError::Malformed));
    assert_eq!(decode_all::<String>(b"a"), Err(KeyError::Short));
    assert_eq!(decode_all::<String>(&[b'a', 0, 7]), Err(KeyError::Malformed));
}

/// These bytes are on users' disks: a change here needs a migration.
#[test]
fn the_encoding_is_stable() {
    assert_eq!(7u16.to_bytes(), [0, 7]);
    assert_eq!((-1i16).to_bytes(), [0x7F, 0xFF]);
    assert_eq!("a\0b".to_owned().to_bytes(), [b'a', 0, 0xFF, b'b', 0, 0]);
    assert_eq!((Some(true), 'a', [9u8, 8]).to_bytes(), [1, 1, 0, 0, 0, b'a', 9, 8]);
    assert_eq!(None::<u64>.to_bytes(), [0]);
    assert_eq!((1.0f32, -1.0f32, f32::NAN).to_bytes(), (0xBF80_0000u32, 0x407F_FFFFu32, u32::MAX).to_bytes());
    assert_eq!(Duration::new(7, 8).to_bytes(), (7u64, 8u32).to_bytes());
    assert_eq!((UNIX_EPOCH - Duration::from_millis(250)).to_bytes(), (-1i64, 750_000_000u32).to_bytes());
    assert_eq!(IpAddr::from([0, 0, 1, 2]).to_bytes(), (4u8, 0x0102u128).to_bytes());
    #[cfg(feature = "rust_decimal")]
    assert_eq!(::rust_decimal::Decimal::new(-15, 1).to_bytes(), (-1i128, -5 * 10i128.pow(27)).to_bytes());
}

#[test]
fn strings_convert_from_all_string_types() {
    let owned = "x".to_owned();
    let parts: [String; 3] = ["x".into_field(), (&owned).into_field(), owned.clone().into_field()];
    assert!(parts.iter().all(|part| *part == owned));
    let pair: (String, Option<u8>) = ("x", Some(1)).into_field();
    assert_eq!(pair, (owned, Some(1)));
}
