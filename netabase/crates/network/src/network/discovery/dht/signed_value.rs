//! A published record as the DHT stores it: signed, so that every node can check it without the record type.
//!
//! ```text
//! format (1) | publisher (32) | name (32) | version BE (16) | signed at, ms since 1970 BE (8) | signature (64) | content
//! ```
//! The name is a hash of the record type and its key. Without content, the record was removed.
//!
//! A value expires a day after it was signed, so publishers sign their records again. Otherwise, a stranger who has stored a
//! removed record could publish it forever.

use std::{fmt, ops::Range, time::Duration};

use libp2p::{identity::ed25519, kad::RecordKey};

use super::{
    limits::{CLOCK_AHEAD_MAX, VALUE_BYTES_MAX, VALUE_LIFETIME},
    publisher::{Publisher, PublisherId},
};

const FORMAT: u8 = 1;
const PUBLISHER: Range<usize> = 1..33;
const NAME: Range<usize> = 33..65;
const VERSION: Range<usize> = 65..81;
const SIGNED_AT: Range<usize> = 81..89;
const SIGNATURE: Range<usize> = 89..153;
const HEAD_BYTES: usize = SIGNATURE.end;

/// The greatest size of the content.
pub const CONTENT_BYTES_MAX: usize = VALUE_BYTES_MAX - HEAD_BYTES;

/// The parts of a value that its publisher chooses.
#[derive(Clone, Copy, Debug)]
pub struct Unsigned<'a> {
    pub name: [u8; 32],
    /// Of two values with the same name, the one with the greater version is newer.
    pub version: u128,
    pub signed_at_ms: u64,
    /// Empty for a removed record.
    pub content: &'a [u8],
}

/// A value with a valid signature.
#[derive(Clone, PartialEq, Eq)]
pub struct SignedValue(Vec<u8>);

impl SignedValue {
    /// Returns `None` if the content is longer than [`CONTENT_BYTES_MAX`].
    pub fn sign(publisher: &Publisher, value: &Unsigned<'_>) -> Option<Self> {
        let Unsigned { name, version, signed_at_ms, content } = value;
        let head = [&[FORMAT][..], &publisher.id().0, name, &version.to_be_bytes(), &signed_at_ms.to_be_bytes()];
        let head = head.concat();
        let signature = publisher.sign(&signed_message(&head, content));
        (content.len() <= CONTENT_BYTES_MAX).then(|| SignedValue([&head, &signature, *content].concat()))
    }

    /// Checks the bytes that another node has sent.
    pub fn parse(bytes: Vec<u8>) -> Option<Self> {
        if bytes.len() < HEAD_BYTES || bytes.len() > VALUE_BYTES_MAX || bytes[0] != FORMAT {
            return None;
        }
        let message = signed_message(&bytes[..SIGNATURE.start], &bytes[HEAD_BYTES..]);
        let publisher = ed25519::PublicKey::try_from_bytes(&bytes[PUBLISHER]).ok()?;
        publisher.verify(&message, &bytes[SIGNATURE]).then_some(SignedValue(bytes))
    }

    /// Returns the key under which the DHT stores the value. So no other publisher can occupy it.
    pub fn key(&self) -> ValueKey {
        ValueKey::new(PublisherId(self.array(PUBLISHER)), self.array(NAME))
    }

    /// Whether this value replaces the other one, which has the same key.
    pub(super) fn is_newer_than(&self, other: &SignedValue) -> bool {
        self.order() > other.order()
    }

    fn order(&self) -> (u128, u64) {
        (u128::from_be_bytes(self.array(VERSION)), self.signed_at_ms())
    }

    fn signed_at_ms(&self) -> u64 {
        u64::from_be_bytes(self.array(SIGNED_AT))
    }

    pub(super) fn expires_at_ms(&self) -> u64 {
        self.signed_at_ms().saturating_add(milliseconds(VALUE_LIFETIME))
    }

    /// Whether the value may be stored and returned at this time.
    pub(super) fn is_current(&self, now_ms: u64) -> bool {
        let is_from_future = self.signed_at_ms() > now_ms.saturating_add(milliseconds(CLOCK_AHEAD_MAX));
        !is_from_future && now_ms < self.expires_at_ms()
    }

    /// Returns the content, which is empty for a removed record.
    pub fn content(&self) -> &[u8] {
        &self.0[HEAD_BYTES..]
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.0
    }

    fn array<const N: usize>(&self, range: Range<usize>) -> [u8; N] {
        std::array::from_fn(|index| self.0[range.start + index])
    }
}

impl fmt::Debug for SignedValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (version, signed_at_ms) = self.order();
        let mut shown = f.debug_struct("SignedValue");
        shown.field("key", &self.key()).field("version", &version).field("signed_at_ms", &signed_at_ms);
        shown.field("content_bytes", &self.content().len()).finish()
    }
}

/// The key of a value in the DHT.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ValueKey([u8; 32]);

impl ValueKey {
    pub fn new(publisher: PublisherId, name: [u8; 32]) -> Self {
        let of_publisher = [publisher.0, name].concat();
        ValueKey(blake3::derive_key("netabase key of a published record in the DHT v1", &of_publisher))
    }

    /// Returns `None` if this is the key of something else.
    pub(super) fn of_record(key: &RecordKey) -> Option<Self> {
        key.as_ref().try_into().ok().map(ValueKey)
    }

    pub(super) fn record_key(self) -> RecordKey {
        RecordKey::new(&self.0)
    }
}

fn signed_message(head: &[u8], content: &[u8]) -> Vec<u8> {
    [&b"netabase published record v1"[..], head, content].concat()
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;

    fn signed(version: u128, signed_at_ms: u64, content: &[u8]) -> SignedValue {
        let value = Unsigned { name: [1; 32], version, signed_at_ms, content };
        SignedValue::sign(&Publisher::from_secret([7; 32]), &value).unwrap()
    }

    #[test]
    fn every_changed_byte_makes_a_value_invalid() {
        let value = signed(3, NOW_MS, b"a note");
        assert_eq!(SignedValue::parse(value.bytes().to_vec()).as_ref(), Some(&value));
        for index in 0..value.bytes().len() {
            let mut forged = value.bytes().to_vec();
            forged[index] ^= 1;
            assert_eq!(SignedValue::parse(forged), None, "byte {index}");
            assert_eq!(SignedValue::parse(value.bytes()[..index].to_vec()), None, "{index} bytes");
        }
    }

    #[test]
    fn the_greater_version_is_newer_and_then_the_later_signature() {
        let values = [signed(1, 9, b"old"), signed(2, 5, b"new"), signed(2, 6, b"")];
        for (position, value) in values.iter().enumerate() {
            for (other_position, other) in values.iter().enumerate() {
                assert_eq!(value.is_newer_than(other), position > other_position);
            }
        }
    }

    #[test]
    fn a_value_is_valid_for_a_day_and_not_long_before_it_was_signed() {
        let value = signed(1, NOW_MS, b"a note");
        let (day, hour) = (milliseconds(VALUE_LIFETIME), milliseconds(CLOCK_AHEAD_MAX));
        for (now_ms, is_current) in [
            (0, false),
            (NOW_MS - hour - 1, false),
            (NOW_MS - hour, true),
            (NOW_MS + day - 1, true),
            (NOW_MS + day, false),
        ] {
            assert_eq!(value.is_current(now_ms), is_current, "{now_ms}");
        }
    }

    #[test]
    fn too_much_content_is_refused() {
        let publisher = Publisher::from_secret([7; 32]);
        let signed = |bytes: usize| {
            let value = Unsigned { name: [1; 32], version: 1, signed_at_ms: NOW_MS, content: &vec![7; bytes] };
            SignedValue::sign(&publisher, &value)
        };
        assert!(signed(CONTENT_BYTES_MAX).is_some_and(|value| SignedValue::parse(value.0).is_some()));
        assert_eq!(signed(CONTENT_BYTES_MAX + 1), None);
    }

    proptest! {
        #[test]
        fn no_bytes_cause_a_panic(
            mut bytes in prop::collection::vec(any::<u8>(), 0..400),
            format in 0..3_u8,
            version: u128,
            time: u64,
        ) {
            if let Some(first) = bytes.first_mut() {
                *first = format;
            }
            prop_assert_eq!(SignedValue::parse(bytes.clone()), None);
            let value = signed(version, time, &bytes);
            value.is_current(NOW_MS);
            prop_assert_eq!(value.content(), &bytes[..]);
        }
    }
}
