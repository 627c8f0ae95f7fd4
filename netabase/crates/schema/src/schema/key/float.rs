//! `f32` and `f64` in a total order: negative infinity, the numbers, infinity, NaN.
//!
//! `-0.0` is the same key as `0.0`, because they are equal and a query for one must find the other. All NaNs are one key,
//! because their sign and payload depend on the processor that computed them.

use std::fmt::Display;

use super::Spelling;
use super::converted::converted_keys;

/// Floats lack `Ord` and `Hash`, so their keys keep the methods that compare and hash the encoded bytes.
macro_rules! float_key {
    () => {
        fn clone_key(&self) -> Self {
            *self
        }
        fn debug_key(&self, f: &mut ::std::fmt::Formatter<'_>) -> ::std::fmt::Result {
            ::std::fmt::Debug::fmt(self, f)
        }
    };
}

macro_rules! floats {
    ($($float:ident $bits:ident)*) => { $(
        converted_keys! {
            float_key, Display::fmt;
            $float: $bits as Spelling::Float,
                |&number| match number {
                    _ if number.is_nan() => $bits::MAX,
                    _ if number < 0.0 => !number.to_bits(),
                    _ => number.to_bits() | (1 << ($bits::BITS - 1)),
                },
                |bits| {
                    let sign = 1 << ($bits::BITS - 1);
                    Some($float::from_bits(if bits & sign == 0 { !bits } else { bits ^ sign }))
                };
        }
    )* };
}

floats! { f32 u32 f64 u64 }

#[cfg(test)]
mod tests {
    use crate::schema::key::tests::decode_edges;
    use crate::schema::key::{Key, KeyError, decode_all};

    macro_rules! tests {
        ($($float:ident)*) => { $(
            #[test]
            fn $float() {
                let positive = [$float::from_bits(1), $float::MIN_POSITIVE, 0.1, 1.0, $float::MAX, $float::INFINITY];
                let negative = positive.iter().rev().map(|number| -number);
                let ascending: Vec<_> = negative.chain([0.0]).chain(positive).collect();
                for pair in ascending.windows(2) {
                    assert!(pair[0].to_bytes() < pair[1].to_bytes(), "{pair:?}");
                }
                for number in ascending {
                    assert_eq!(decode_all::<$float>(&number.to_bytes()).map($float::to_bits), Ok(number.to_bits()));
                }

                assert_eq!((-0.0 as $float).to_bytes(), (0.0 as $float).to_bytes());
                let nan = $float::NAN.to_bytes();
                assert_eq!((-$float::NAN).to_bytes(), nan);
                assert_eq!($float::from_bits($float::INFINITY.to_bits() + 1).to_bytes(), nan);
                assert!(nan > $float::INFINITY.to_bytes());
                assert!(decode_all::<$float>(&nan).unwrap().is_nan());
                decode_edges::<$float>();
            }
        )* };
    }

    tests! { f32 f64 }

    #[test]
    fn negative_zero_has_no_encoding() {
        assert_eq!(decode_all::<f32>(&[0x7F, 0xFF, 0xFF, 0xFF]), Err(KeyError::Malformed));
    }
}
