//! `rust_decimal::Decimal`: the whole part, and the fraction with a fixed number of digits. Both have the sign of the number.
//!
//! So equal numbers are equal keys: `1.0` and `1.00`. A key that is decoded from its bytes has no trailing zeros. The
//! record's value keeps them.

use std::fmt::Display;

use ::rust_decimal::Decimal;

use super::converted::converted_keys;
use super::spelling::DECIMAL_DIGITS;
use super::{Spelling, native_key};
use crate::schema::totals::{Sum, Summable};

converted_keys! {
    native_key, Display::fmt;
    Decimal: (i128, i128) as Spelling::Decimal { is_text: true }, parts, decimal;
}

impl Summable for Decimal {
    type Sum = Decimal;

    fn __sum(sum: Sum) -> Option<Decimal> {
        if let Sum::Decimal(whole, fraction) = sum { rounded(whole, fraction) } else { None }
    }
}

/// The exact sum may have more digits than a `Decimal`. Its addition drops the last ones of the fraction.
fn rounded(whole: i128, fraction: i128) -> Option<Decimal> {
    decimal((whole, fraction)).or_else(|| decimal((whole, 0))?.checked_add(decimal((0, fraction))?))
}

fn parts(decimal: &Decimal) -> (i128, i128) {
    let decimal = decimal.round_dp(DECIMAL_DIGITS);
    let (mantissa, one) = (decimal.mantissa(), 10_i128.pow(decimal.scale()));
    (mantissa / one, mantissa % one * 10_i128.pow(DECIMAL_DIGITS - decimal.scale()))
}

fn decimal((whole, mut fraction): (i128, i128)) -> Option<Decimal> {
    let mut scale = DECIMAL_DIGITS;
    while scale > 0 && fraction % 10 == 0 {
        (fraction, scale) = (fraction / 10, scale - 1);
    }
    let mantissa = whole.checked_mul(10_i128.pow(scale))?.checked_add(fraction)?;
    Decimal::try_from_i128_with_scale(mantissa, scale).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::key::tests::{check_all, decode_edges};
    use crate::schema::key::{Key, KeyError, decode_all};

    #[test]
    fn keys_sort_by_value() {
        let mantissas = [0, 1, 10, 15, 100, 10_i128.pow(28), Decimal::MAX.mantissa()];
        let positive = mantissas.map(|mantissa| [0, 1, 2, 28].map(|at| Decimal::from_i128_with_scale(mantissa, at)));
        check_all(&positive.concat().into_iter().flat_map(|number| [number, -number]).collect::<Vec<_>>());
        assert_eq!(Decimal::new(10, 1).to_bytes(), Decimal::new(100, 2).to_bytes());
    }

    #[test]
    fn invalid_bytes_are_rejected() {
        decode_edges::<Decimal>();
        for parts in [(1, -1), (0, 10_i128.pow(28)), (Decimal::MAX.mantissa(), 1), (i128::MIN, 0), (0, i128::MIN)] {
            assert_eq!(decode_all::<Decimal>(&parts.to_bytes()), Err(KeyError::Malformed), "{parts:?}");
        }
    }
}
