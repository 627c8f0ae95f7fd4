//! A position is a fraction between 0 and 1 in base 36: `i` is one half. `parts/position.js` in the npm package has the same steps.
//!
//! A new position is a *stem* followed by random digits. Every fraction that begins with the stem lies between the neighbours. The crate
//! `fractional_index` promises that for none of its results, and gives all devices the same one.
//!
//! Halving the gap would add a digit every five insertions. So a series of insertions counts instead, with ever more digits:
//!
//! ```text
//! i, j, … y, z, z01, z02, … zyz, zz0, zz001, …
//! ```

use crate::entropy;

const CHARACTERS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
const DIGIT_MAX: u8 = 35;
const HALF: u8 = 18;
const RANDOM_DIGITS: usize = 8;

/// A zero at the end is not allowed, since nothing sorts between `a` and `a0`.
pub(super) fn is_fraction(text: &str) -> bool {
    !text.is_empty() && !text.ends_with('0') && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'z'))
}

/// Takes two fractions in ascending order.
pub(super) fn between(lower: Option<&str>, upper: Option<&str>) -> String {
    let mut digits = match (lower.map(digits_of), upper.map(digits_of)) {
        (None, None) => vec![HALF],
        (Some(lower), None) => stem_above(&lower),
        (None, Some(upper)) => stem_below(&upper),
        (Some(lower), Some(upper)) => stem_between(lower, &upper),
    };
    // None is zero, and each has 5 bits.
    digits.extend(entropy::bytes::<RANDOM_DIGITS>().map(|byte| 2 + byte % 32));
    digits.into_iter().map(|digit| char::from(CHARACTERS[usize::from(digit)])).collect()
}

fn digits_of(text: &str) -> Vec<u8> {
    text.bytes().map(|byte| if byte.is_ascii_digit() { byte - b'0' } else { byte - b'a' + 10 }).collect()
}

fn stem_between(mut lower: Vec<u8>, upper: &[u8]) -> Vec<u8> {
    let is_upper_longer = upper.len() > lower.len();
    if is_upper_longer {
        lower.resize(upper.len(), 0);
    }
    let shared = lower.iter().zip(upper).take_while(|(low, high)| low == high).count();
    if upper[shared] - lower[shared] > 1 {
        return [&lower[..shared], &[lower[shared].midpoint(upper[shared])]].concat();
    }

    // In a series, the longer neighbour is the last insertion. Staying close to it leaves the gap for the next ones.
    let rest = shared + 1;
    if is_upper_longer && upper.len() > rest {
        [&upper[..rest], &stem_below(&upper[rest..])].concat()
    } else {
        [&lower[..rest], &stem_above(&lower[rest..])].concat()
    }
}

fn stem_above(lower: &[u8]) -> Vec<u8> {
    count_towards(DIGIT_MAX, lower)
}

fn stem_below(upper: &[u8]) -> Vec<u8> {
    count_towards(0, upper)
}

/// Adds or subtracts one. Each leading digit that has reached `end` makes the counter two digits longer, so it never overflows.
fn count_towards(end: u8, digits: &[u8]) -> Vec<u8> {
    let exhausted = digits.iter().take_while(|digit| **digit == end).count();
    let mut stem = digits.to_vec();
    stem.resize(2 * exhausted + 1, 0);

    for digit in stem.iter_mut().rev() {
        if *digit != end {
            *digit = if end == 0 { *digit - 1 } else { *digit + 1 };
            break;
        }
        *digit = DIGIT_MAX - end;
    }
    stem
}
