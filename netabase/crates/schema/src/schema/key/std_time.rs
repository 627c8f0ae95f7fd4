//! `SystemTime` and `Duration`: seconds and nanoseconds.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::converted::converted_keys;
use super::moment::{Library, Moment, NANOS_PER_SECOND, TimeKind};
use super::{Key, native_key, shown};

converted_keys! {
    native_key, show;
    Duration: (u64, u32) as Library::Std.spelling(TimeKind::Duration),
        |duration| (duration.as_secs(), duration.subsec_nanos()),
        |(seconds, nanos)| (nanos < NANOS_PER_SECOND).then(|| Duration::new(seconds, nanos));
    SystemTime: (i64, u32) as Library::Std.spelling(TimeKind::Utc), since_1970, system_time;
}

/// These types have no `Display`.
fn show<K: Key>(key: &K, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    f.pad(&shown(&K::form(), &key.to_bytes()))
}

fn since_1970(time: &SystemTime) -> (i64, u32) {
    let nanos = match time.duration_since(UNIX_EPOCH) {
        Ok(after) => after.as_nanos().cast_signed(),
        Err(before) => -before.duration().as_nanos().cast_signed(),
    };
    let Moment { seconds, nanos } = Moment::from_nanos(nanos);
    // Only platforms without a clock, such as WebAssembly, have later times.
    (i64::try_from(seconds).unwrap_or(i64::MAX), nanos)
}

fn system_time((seconds, nanos): (i64, u32)) -> Option<SystemTime> {
    let distance = Duration::from_secs(seconds.unsigned_abs());
    let second = if seconds < 0 { UNIX_EPOCH.checked_sub(distance) } else { UNIX_EPOCH.checked_add(distance) };
    second?.checked_add(Duration::from_nanos(nanos.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::key::tests::{check_all, decode_edges};

    fn durations() -> [Duration; 7] {
        [(0, 0), (0, 100), (0, 999_999_900), (1, 0), (1, 100), (1 << 33, 0), (i64::MAX as u64, 999_999_999)]
            .map(|(seconds, nanos)| Duration::new(seconds, nanos))
    }

    #[test]
    fn keys_sort_and_roundtrip() {
        check_all(&durations());
        check_all(&[Duration::ZERO, Duration::MAX]);
        let around = |distance| [UNIX_EPOCH.checked_sub(distance), UNIX_EPOCH.checked_add(distance)];
        check_all(&durations().into_iter().flat_map(around).flatten().collect::<Vec<_>>());
    }

    #[test]
    fn invalid_bytes_are_rejected() {
        decode_edges::<Duration>();
        decode_edges::<SystemTime>();
    }

    #[test]
    fn keys_are_displayed_as_in_iso_8601() {
        let text = |time: SystemTime| shown(&SystemTime::form(), &time.to_bytes());
        assert_eq!(text(UNIX_EPOCH - Duration::from_millis(500)), "1969-12-31T23:59:59.5Z");
        assert_eq!(shown(&Duration::form(), &Duration::from_secs(5_400).to_bytes()), "PT1H30M");
    }
}
