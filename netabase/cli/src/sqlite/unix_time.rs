//! Times that are stored as integers. A file does not record their unit, so only their size can show it.

use std::fmt;
use std::ops::Range;
use std::time::{Duration, UNIX_EPOCH};

use clap::ValueEnum;

/// 1973 to 2286. A date such as 20240131 is outside.
const USUAL_SECONDS: Range<u64> = 100_000_000..10_000_000_000;
/// 1979 to 2286, as Prisma writes them. A time such as 202401311200 is outside.
const USUAL_MILLISECONDS: Range<u64> = 300_000_000_000..10_000_000_000_000;
/// In seconds. Apps write it for "never".
const YEAR_9999: Range<i64> = 253_370_764_800..253_402_300_800;
/// As seconds, this is in the year 5138. As milliseconds, it is in 1973.
const DOUBTFUL_SECONDS_MIN: u64 = 100_000_000_000;

/// The calendar repeats after this time.
const SECONDS_PER_400_YEARS: i64 = 146_097 * 86_400;
const NANOSECONDS_PER_SECOND: i64 = 1_000_000_000;

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub(crate) enum TimeUnit {
    Seconds,
    Milliseconds,
    Microseconds,
    Nanoseconds,
}

impl TimeUnit {
    /// Returns the only unit in which the number is a usual time.
    pub(super) fn evident(number: i64) -> Option<TimeUnit> {
        if USUAL_SECONDS.contains(&number.unsigned_abs()) || YEAR_9999.contains(&number) {
            Some(TimeUnit::Seconds)
        } else if USUAL_MILLISECONDS.contains(&number.unsigned_abs()) || YEAR_9999.contains(&(number / 1_000)) {
            Some(TimeUnit::Milliseconds)
        } else {
            None
        }
    }

    /// Whether the number probably has a smaller unit than this one, which the other numbers of its column show.
    pub(crate) fn is_doubtful_for(self, number: i64) -> bool {
        self == TimeUnit::Seconds && number.unsigned_abs() >= DOUBTFUL_SECONDS_MIN && !YEAR_9999.contains(&number)
    }

    /// Returns the time in RFC 3339, or `None` outside of the years 0 to 9999.
    pub(crate) fn format(self, number: i64) -> Option<String> {
        let per_second = match self {
            TimeUnit::Seconds => 1,
            TimeUnit::Milliseconds => 1_000,
            TimeUnit::Microseconds => 1_000_000,
            TimeUnit::Nanoseconds => NANOSECONDS_PER_SECOND,
        };
        let seconds = number.div_euclid(per_second);
        let nanoseconds = number.rem_euclid(per_second) * (NANOSECONDS_PER_SECOND / per_second);

        // humantime refuses years before 1970, so it gets the same day in one of the 400 years since then.
        let shifted = Duration::new(seconds.rem_euclid(SECONDS_PER_400_YEARS) as u64, nanoseconds as u32);
        let text = humantime::format_rfc3339_nanos(UNIX_EPOCH + shifted).to_string();
        let (shifted_year, rest) = text.split_once('-')?;
        let year = shifted_year.parse::<i64>().ok()? + 400 * seconds.div_euclid(SECONDS_PER_400_YEARS);
        (0..=9_999).contains(&year).then(|| format!("{year:04}-{rest}"))
    }
}

impl fmt::Display for TimeUnit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

/// What the numbers of one column show about their unit.
#[derive(Clone, Copy, Default)]
pub(crate) enum UnitEvidence {
    #[default]
    Absent,
    One {
        unit: TimeUnit,
        example: i64,
    },
    Mixed {
        seconds: i64,
        milliseconds: i64,
    },
}

impl UnitEvidence {
    pub(crate) fn add(&mut self, number: i64) {
        *self = match (*self, TimeUnit::evident(number)) {
            (Self::Absent, Some(unit)) => Self::One { unit, example: number },
            (Self::One { unit: TimeUnit::Seconds, example }, Some(TimeUnit::Milliseconds)) => {
                Self::Mixed { seconds: example, milliseconds: number }
            }
            (Self::One { unit: TimeUnit::Milliseconds, example }, Some(TimeUnit::Seconds)) => {
                Self::Mixed { seconds: number, milliseconds: example }
            }
            (unchanged, _) => unchanged,
        };
    }
}
