//! The names of the objects of a series.
//!
//! ```text
//! netabase-5c1f0e7a9b3d2c48-000017-2026-03-01T02-00-00Z.backup
//! netabase-5c1f0e7a9b3d2c48-000018-2026-03-01T02-00-09.417Z-after-17-round-4711-9b3d2c485c1f0e7a.increment
//! netabase-5c1f0e7a9b3d2c48-000019-2026-03-01T02-07-31Z.extra.backup
//!          series           number time in UTC                                  digest
//! ```
//!
//! Invariants:
//! - Only an object with exactly such a name is deleted, or a file with `.unfinished` after it.
//! - The number orders the objects of a series. The time does not, since a clock can jump.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The end of the year 9999, after which a time has no name.
const TIME_MAX: Duration = Duration::from_secs(253_402_300_799);
const IDLE: &str = ".idle";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Name {
    pub(crate) series: String,
    pub(crate) number: u64,
    /// The clock of the node, after it has taken the rows.
    pub(crate) time: SystemTime,
    pub(crate) kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// A full backup that was due. Only these count as kept, so that a series of crashes cannot displace older ones.
    Scheduled,
    /// A full backup that was needed earlier.
    Extra,
    Increment {
        /// The number of the previous increment, or of the full backup with which their chain begins. It can follow each full backup
        /// from that number on, too.
        after: u64,
        round: u64,
        /// Identifies the state to which it leads. A node that starts with that state continues the chain.
        digest: u64,
        /// Whether it has only the housekeeping before a shutdown. Its name then ends in `.idle.increment`.
        is_idle: bool,
    },
}

impl Name {
    pub(super) fn prefix(series: &str) -> String {
        format!("netabase-{series}-")
    }

    pub(crate) fn is_idle(&self) -> bool {
        matches!(self.kind, Kind::Increment { is_idle: true, .. })
    }

    pub(crate) fn is_full(&self) -> bool {
        matches!(self.kind, Kind::Scheduled | Kind::Extra)
    }

    /// Returns a time before which all its writes were made. The name has a rounded one.
    pub(crate) fn end(&self) -> SystemTime {
        self.time + if self.is_full() { Duration::from_secs(1) } else { Duration::from_millis(1) }
    }

    pub(crate) fn parse(text: &str) -> Option<Name> {
        let (series, rest) = text.strip_prefix("netabase-")?.split_once('-')?;
        let (number, rest) = rest.split_once('-')?;
        let (time, ending) = rest.split_once('Z')?;
        let (day, time_of_day) = time.split_once('T')?;
        let time = humantime::parse_rfc3339(&format!("{day}T{}Z", time_of_day.replace('-', ":"))).ok()?;
        let name = Name { series: series.to_owned(), number: number.parse().ok()?, time, kind: Kind::parse(ending)? };

        // The parsers also accept other spellings.
        (is_series(series) && name.to_string() == text).then_some(name)
    }
}

impl Kind {
    fn parse(ending: &str) -> Option<Kind> {
        match ending {
            ".backup" => Some(Kind::Scheduled),
            ".extra.backup" => Some(Kind::Extra),
            _ => {
                let (after, rest) =
                    ending.strip_prefix("-after-")?.strip_suffix(".increment")?.split_once("-round-")?;
                let (round, digest) = rest.split_once('-')?;
                let is_idle = digest.ends_with(IDLE);
                let digest = u64::from_str_radix(digest.trim_end_matches(IDLE), 16).ok()?;
                Some(Kind::Increment { after: after.parse().ok()?, round: round.parse().ok()?, digest, is_idle })
            }
        }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = self.time.clamp(UNIX_EPOCH, UNIX_EPOCH + TIME_MAX);
        let time = if self.is_full() {
            humantime::format_rfc3339_seconds(time)
        } else {
            humantime::format_rfc3339_millis(time)
        };
        // Windows allows no colon in a name.
        write!(f, "{}{:06}-{}", Name::prefix(&self.series), self.number, time.to_string().replace(':', "-"))?;
        match self.kind {
            Kind::Scheduled => f.write_str(".backup"),
            Kind::Extra => f.write_str(".extra.backup"),
            Kind::Increment { after, round, digest, is_idle } => {
                let idle = if is_idle { IDLE } else { "" };
                write!(f, "-after-{after}-round-{round}-{digest:016x}{idle}.increment")
            }
        }
    }
}

pub(super) fn is_series(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}
