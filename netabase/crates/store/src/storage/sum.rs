//! A checksum of all replicated rows, updated with every write: the old value of a row is subtracted, the new value is
//! added. Nodes that applied the same rounds can compare it at no cost, and reading all rows reveals damage.
//!
//! It is an additive multiset hash: the sum modulo 2^128 of SipHash-1-3-128 over each row (Clarke, Devadas, van Dijk,
//! Gassend and Suh, "Incremental Multiset Hash Functions and Their Application to Memory Integrity Checking", 2003;
//! Aumasson and Bernstein, "SipHash: a fast short-input PRF", 2012). It protects against faulty disks and bugs, not
//! against an attacker who searches for rows with the same sum: the key is not secret. blake3 took 430 ns instead of 53
//! ns for a row of 256 bytes, and every node hashes a row when it is added and again when it is removed.
//!
//! Invariants:
//! - The checksum equals that of all rows in the store, whatever was written and in whatever order.
//! - It covers records, indexes, the roster, the expiry clock and the counters of generated keys.
//! - It does not cover sessions, which only become rows in a flush; the change table, which repeats what happened to
//!   records and would double the cost of a write; the outcomes of requests; and the versions of record types.

use std::hash::Hasher;
use std::ops::Bound;

use bytes::Bytes;
use siphasher::sip128::{Hasher128, SipHasher13};

use super::engine::{Snapshot, StoreError};
use super::layout;
use super::view::{Rows, View};
use crate::Error;

const BYTES: usize = 16;

/// The checksum of some rows, or the difference that a write makes.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub struct Sum(u128);

impl Sum {
    /// Adds a row.
    pub fn add(&mut self, key: &[u8], value: &[u8]) {
        self.join(of_row(key, value));
    }

    /// Removes a row.
    pub fn subtract(&mut self, key: &[u8], value: &[u8]) {
        self.join(of_row(key, value).negated());
    }

    /// Adds all rows of another checksum.
    pub fn join(&mut self, other: Sum) {
        self.0 = self.0.wrapping_add(other.0);
    }

    /// Returns the checksum that cancels this one when both are joined.
    pub fn negated(self) -> Sum {
        Sum(self.0.wrapping_neg())
    }

    /// Whether the checksum covers this row.
    pub fn covers(row_key: &[u8]) -> bool {
        row_key.first().is_some_and(|space| {
            *space < layout::SPACE_SESSION || matches!(*space, layout::SPACE_ROSTER | layout::SPACE_CLOCK)
        })
    }

    /// Computes the checksum of a view. Reads all rows, or stops when `is_wanted` returns false.
    pub fn of_view(view: &View, is_wanted: &dyn Fn() -> bool) -> Result<Sum, Error> {
        let mut sum = Sum::default();
        let upper = [layout::SPACE_SESSION];
        for row in view.scan(Bound::Unbounded, Bound::Excluded(&upper), false)?.take_while(|_| is_wanted()) {
            let (key, value) = row?;
            sum.add(&key, &value);
        }
        for row in view.scan_prefix(&[layout::SPACE_ROSTER])?.chain(view.scan_prefix(&[layout::SPACE_CLOCK])?) {
            let (key, value) = row?;
            sum.add(&key, &value);
        }
        Ok(sum)
    }

    /// Returns the checksum that was stored with an engine's rows.
    pub fn stored(base: &dyn Snapshot) -> Result<Sum, StoreError> {
        let row = base.get(&layout::meta_key(layout::META_SUM))?;
        let sum = row.as_deref().and_then(Sum::decoded);
        sum.ok_or_else(|| StoreError::Damaged("the checksum of its rows is missing or invalid".to_owned()))
    }

    /// Returns the row that stores this checksum.
    pub fn row(self) -> (Bytes, Option<Bytes>) {
        (layout::meta_key(layout::META_SUM), Some(Bytes::copy_from_slice(&self.0.to_be_bytes())))
    }

    fn decoded(bytes: &[u8]) -> Option<Sum> {
        let bytes: [u8; BYTES] = bytes.try_into().ok()?;
        Some(Sum(u128::from_be_bytes(bytes)))
    }
}

fn of_row(key: &[u8], value: &[u8]) -> Sum {
    let mut hasher = SipHasher13::new();
    // Written as bytes, because the other `write_…` methods of `Hasher` depend on the machine.
    hasher.write(&(key.len() as u64).to_be_bytes());
    hasher.write(key);
    hasher.write(value);
    let hash = hasher.finish128();
    Sum(u128::from(hash.h1) << 64 | u128::from(hash.h2))
}

impl std::fmt::Debug for Sum {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_order_does_not_matter_and_removed_rows_leave_no_trace() {
        let rows: Vec<[u8; 2]> = (0..=u8::MAX).map(|n| [1, n]).collect();
        let (mut there, mut back) = (Sum::default(), Sum::default());
        rows.iter().for_each(|row| there.add(row, &row[1..]));
        rows.iter().rev().for_each(|row| back.add(row, &row[1..]));
        assert_eq!(there, back);
        assert_ne!(there, Sum::default());
        for row in &rows {
            there.subtract(row, &row[1..]);
        }
        assert_eq!(there, Sum::default());
    }

    #[test]
    fn key_and_value_are_distinguished() {
        assert_ne!(of_row(b"ab", b"c"), of_row(b"a", b"bc"));
    }

    /// Regression test: stores keep the checksum on disk, and nodes on different machines compare it.
    #[test]
    fn the_checksum_of_a_row_never_changes() {
        assert_eq!(format!("{:?}", of_row(b"key", b"value")), "85f1f27ab42fd10f213b3b9376597460");
    }

    #[test]
    fn sums_wrap_and_survive_storing() {
        let mut most = Sum(u128::MAX);
        most.join(Sum(1));
        assert_eq!(most, Sum::default());
        let sum = of_row(b"key", b"value");
        let row = sum.row().1.expect("it is a row");
        assert_eq!(Sum::decoded(&row), Some(sum));
        assert_eq!(Sum::decoded(&row[1..]), None);
    }
}
