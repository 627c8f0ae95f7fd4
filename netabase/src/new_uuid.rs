//! UUIDs of version 7 (RFC 9562), for generated keys. They sort by the time of their creation.

use std::time::UNIX_EPOCH;

use crate::{clock, entropy};

/// Returns the bytes of a new UUID. 12 bits hold a fraction of the millisecond, so that the keys of one caller ascend.
#[expect(clippy::disallowed_methods, reason = "the time only sorts the keys; their random part makes them unique")]
pub(crate) fn new_uuid() -> Vec<u8> {
    let since = clock::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let fraction = u128::from(since.subsec_nanos() % 1_000_000) * 4_096 / 1_000_000;
    let time = ascending(since.as_millis() << 12 | fraction);
    let random = u128::from(u64::from_be_bytes(entropy::bytes()) >> 2);
    (time >> 12 << 80 | 7 << 76 | (time & 0xfff) << 64 | 0b10 << 62 | random).to_be_bytes().to_vec()
}

/// The clock of a browser has no fractions of a millisecond, so a counter takes their place.
fn ascending(time: u128) -> u128 {
    thread_local! {
        static LAST: std::cell::Cell<u128> = const { std::cell::Cell::new(0) };
    }
    if !cfg!(target_family = "wasm") {
        return time;
    }
    LAST.set(time.max(LAST.get() + 1));
    LAST.get()
}
