//! Reads the version of a stored value.

use std::cmp::Ordering;

/// The version in which a value is encoded: its first byte. An empty value is damaged, and sorts before all versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ValueVersion(Option<u8>);

impl ValueVersion {
    #[inline]
    pub fn of(value: &[u8]) -> ValueVersion {
        ValueVersion(value.first().copied())
    }

    /// Returns `None` for an empty value.
    #[inline]
    pub fn number(self) -> Option<u8> {
        self.0
    }
}

impl PartialEq<u8> for ValueVersion {
    #[inline]
    fn eq(&self, number: &u8) -> bool {
        self.0 == Some(*number)
    }
}

impl PartialOrd<u8> for ValueVersion {
    #[inline]
    fn partial_cmp(&self, number: &u8) -> Option<Ordering> {
        self.0.partial_cmp(&Some(*number))
    }
}
