//! The count, sum, minimum and maximum of a field. A node computes them from encoded keys, without the Rust type.

use serde::{Deserialize, Serialize};

use super::key::spelling::DECIMAL_DIGITS;
use super::key::{Key, KeyError, KeyForm, Spelling, decode_all};
use crate::error::{Error, Result};

/// The totals of one field over some records. Returned by `totals` and `totals_by`.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Totals<V> {
    /// The number of records.
    pub count: u64,
    /// How many of them have a value. Divide the sum by this for the average.
    pub values: u64,
    /// The smallest value, if there is one.
    pub min: Option<V>,
    /// The greatest value, if there is one.
    pub max: Option<V>,
    sum: Sum,
}

impl<V: Summable> Totals<V> {
    /// Returns the sum of the values, which is zero if there are none. A `Decimal` is rounded once, if it has too many digits.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the sum does not fit into its type.
    pub fn sum(&self) -> Result<V::Sum> {
        V::__sum(self.sum).ok_or_else(|| Sum::overflow(std::any::type_name::<V::Sum>()))
    }
}

/// A type whose [`Totals`] have a sum: an integer, a float, or a `Decimal`.
pub trait Summable: Key {
    /// The type of the sum. It has at least 64 bits.
    type Sum;

    #[doc(hidden)]
    fn __sum(sum: Sum) -> Option<Self::Sum>;
}

macro_rules! summable {
    ($($variant:ident $sum:ty: $($value:ty)*;)*) => { $($(
        impl Summable for $value {
            type Sum = $sum;

            fn __sum(sum: Sum) -> Option<$sum> {
                if let Sum::$variant(sum) = sum { sum.try_into().ok() } else { None }
            }
        }
    )*)* };
}

summable! {
    Integer u64: u8 u16 u32 u64;
    Integer i64: i8 i16 i32 i64;
    Integer i128: i128 u128;
    Float f64: f32 f64;
}

#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Sum {
    /// The values are no numbers.
    None,
    Integer(i128),
    Float(f64),
    /// The parts of its key.
    Decimal(i128, i128),
    Overflow,
}

impl Sum {
    pub fn overflow(of_type: &str) -> Error {
        let reason = format!("the sum does not fit into `{of_type}`: select fewer records, and add up the parts");
        Error::InvalidCall { call: "totals", reason }
    }
}

/// What the keys of a field mean for a sum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Summand {
    None,
    Unsigned,
    Signed,
    Float,
    Decimal,
}

impl Summand {
    pub fn of(form: &KeyForm) -> Summand {
        match (form, &form.fields()[..]) {
            (KeyForm::Unsigned(_), _) => Summand::Unsigned,
            (KeyForm::Signed(_), _) => Summand::Signed,
            (KeyForm::Spelled(Spelling::Float, _), _) => Summand::Float,
            (KeyForm::Spelled(Spelling::Decimal { .. }, _), _) => Summand::Decimal,
            (KeyForm::Spelled(Spelling::Field(_), inner), _) => Summand::of(inner),
            (KeyForm::Tuple(_) | KeyForm::Fields(_), [only]) => Summand::of(only),
            _ => Summand::None,
        }
    }

    fn zero(self) -> Sum {
        match self {
            Summand::None => Sum::None,
            Summand::Unsigned | Summand::Signed => Sum::Integer(0),
            Summand::Float => Sum::Float(0.0),
            Summand::Decimal => Sum::Decimal(0, 0),
        }
    }

    /// Returns `None` after an overflow.
    fn add(self, sum: Sum, key: &[u8]) -> Option<Sum> {
        let bits = || key.iter().fold(0_u128, |bits, byte| bits << 8 | u128::from(*byte));
        Some(match sum {
            Sum::None | Sum::Overflow => sum,
            Sum::Integer(sum) if self == Summand::Unsigned => Sum::Integer(sum.checked_add_unsigned(bits())?),
            Sum::Integer(sum) => Sum::Integer(sum.checked_add(
                bits().wrapping_sub(1_u128.checked_shl((8 * key.len() as u32).checked_sub(1)?)?) as i128,
            )?),
            Sum::Float(sum) => {
                Sum::Float(sum + decode_all(key).or_else(|_| decode_all::<f32>(key).map(f64::from)).ok()?)
            }
            Sum::Decimal(whole, fraction) => {
                let added: (i128, i128) = decode_all(key).ok()?;
                let one = 10_i128.pow(DECIMAL_DIGITS);
                let fractions = fraction.checked_add(added.1)?;
                let whole = whole.checked_add(added.0)?.checked_add(fractions / one)?;
                let fraction = fractions % one;

                // Both parts must have the sign of the number.
                let borrowed = if whole.signum() == -fraction.signum() { whole.signum() } else { 0 };
                Sum::Decimal(whole - borrowed, fraction + borrowed * one)
            }
        })
    }
}

/// [`Totals`] with encoded values.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EncodedTotals {
    pub count: u64,
    pub values: u64,
    /// The minimum and the maximum.
    pub ends: Option<(Vec<u8>, Vec<u8>)>,
    pub sum: Sum,
}

impl EncodedTotals {
    pub fn new(summand: Summand) -> EncodedTotals {
        EncodedTotals { count: 0, values: 0, ends: None, sum: summand.zero() }
    }

    pub fn add_value(&mut self, summand: Summand, key: &[u8]) {
        self.values += 1;
        self.sum = summand.add(self.sum, key).unwrap_or(Sum::Overflow);
        match &mut self.ends {
            None => self.ends = Some((key.to_vec(), key.to_vec())),
            Some((min, _)) if key < &min[..] => key.clone_into(min),
            Some((_, max)) if key > &max[..] => key.clone_into(max),
            Some(_) => {}
        }
    }

    pub fn decode<V: Key>(self) -> Result<Totals<V>, KeyError> {
        let (min, max) = self.ends.map(|(min, max)| (decode_all(&min), decode_all(&max))).unzip();
        Ok(Totals {
            count: self.count,
            values: self.values,
            min: min.transpose()?,
            max: max.transpose()?,
            sum: self.sum,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sum<V: Summable>(values: &[V]) -> Option<V::Sum> {
        let summand = Summand::of(&V::form());
        let mut totals = EncodedTotals::new(summand);
        values.iter().for_each(|value| totals.add_value(summand, &value.to_bytes()));
        totals.decode::<V>().unwrap().sum().ok()
    }

    #[test]
    fn a_sum_is_exact_or_an_error() {
        assert_eq!(sum(&[200_u8, 200]), Some(400));
        assert_eq!(sum(&[i64::MAX, 1, i64::MIN, -3]), Some(-3));
        assert_eq!(sum(&[i128::MIN, 5]), Some(i128::MIN + 5));
        assert_eq!(sum(&[1.5_f32, -4.0]), Some(-2.5));
        assert_eq!(sum::<u32>(&[]), Some(0));
        assert_eq!(sum(&[u64::MAX, 1]), None);
        assert_eq!(sum(&[i128::MAX, 1, 1]), None);
    }

    #[cfg(feature = "rust_decimal")]
    #[test]
    fn a_decimal_sum_with_too_many_digits_is_rounded() {
        use rust_decimal::Decimal;
        let net = Decimal::new(1999, 2) / Decimal::new(119, 2);
        assert_eq!(sum(&[net; 7]), Some(net * Decimal::from(7)));
        assert_eq!(sum(&[Decimal::MAX, Decimal::ONE]), None);
    }

    #[cfg(feature = "rust_decimal")]
    #[test]
    fn decimals_carry_and_borrow() {
        let cents = |cents| rust_decimal::Decimal::new(cents, 2);
        for all in [[175, 150, 1], [300, -25, 0], [-300, 25, 0], [25, -125, 100]] {
            assert_eq!(sum(&all.map(cents)), Some(cents(all.iter().sum())));
        }
    }
}
