//! Sample values for the `Deserialize` impls that are traced.
//!
//! Most types accept the first sample. A type that validates its input (an e-mail address, a port, a range) may reject
//! it. The next pass then offers the next sample, until there is none.

use super::meaning;
use super::mode::Mode;

/// How many samples a value is offered in `Mode::Released`.
pub(super) const RELEASED_SAMPLES: usize = 16;

/// Returns how many samples a value is offered before tracing gives up on it.
pub(super) fn count(mode: Mode) -> usize {
    match mode {
        Mode::Released => RELEASED_SAMPLES,
        Mode::Bincode | Mode::Embedding | Mode::Json(_) => TEXTS.len(),
        Mode::Described => meaning::SAMPLES.len() + TEXTS.len(),
    }
}

/// Stored shapes depend on the samples: another one may reveal more of a type, and then its shape differs.
const TEXTS: [&str; 44] = [
    "a",
    "1",
    "",
    "a@example.org",
    "http://example.org/",
    "127.0.0.1",
    "127.0.0.1:80",
    "::1",
    "2000-01-01T00:00:00Z",
    "2000-01-01",
    "00:00:00",
    "00000000-0000-4000-8000-000000000001",
    "example.org",
    "1.0.0",
    "en",
    "A1",
    "2000-01-01T00:00:00",
    "2000-01-01T00:00:00+00:00[+00:00]",
    "2000-01-01 00:00:00.0",
    "2000-01-01 00:00:00.0 +00:00:00",
    "Sat, 01 Jan 2000 00:00:00 +0000",
    "00:00:00.0",
    "+00:00:00",
    "PT1S",
    "1s",
    "Mon",
    "January",
    "UTC",
    "[::1]:80",
    "10.0.0.0/8",
    "00:00:00:00:00:01",
    "https://example.org/",
    "text/plain",
    "/a",
    "+12025550123",
    "2025550123",
    "12345",
    "US",
    "USD",
    "en-US",
    "#000000",
    "DE89370400440532013000",
    "01ARZ3NDEKTSV4RRFFQ69G5FAV",
    "0000000000000000000000000000000000000000000000000000000000000001",
];

const NUMBERS: [u8; 6] = [1, 0, 2, 10, 100, 127];

const LENGTHS: [usize; RELEASED_SAMPLES] = [16, 0, 4, 20, 32, 64, 12, 24, 8, 1, 2, 3, 6, 33, 48, 96];

static BYTES: [u8; 96] = [1; 96];

pub(super) fn text(attempt: usize, mode: Mode) -> &'static str {
    let first = if mode == Mode::Described { &meaning::SAMPLES[..] } else { &[] };
    let position = attempt % count(mode);
    first.get(position).map_or_else(|| TEXTS[position - first.len()], |(text, _)| text)
}

pub(super) fn bytes(attempt: usize) -> &'static [u8] {
    &BYTES[..LENGTHS[attempt % LENGTHS.len()]]
}

/// Returns a number that fits every integer type. Later samples grow with the position among the siblings, for types
/// that require ascending values.
pub(super) fn number(attempt: usize, position: u32) -> u8 {
    match NUMBERS.get(attempt) {
        Some(&number) => number,
        None => ((attempt - NUMBERS.len()) as u32 + position).min(i8::MAX as u32) as u8,
    }
}

/// Returns the number of elements for a sequence or map. The first is one, to trace the element type.
pub(super) fn length(attempt: usize) -> usize {
    [1, 2, 0, 3][attempt % 4]
}
