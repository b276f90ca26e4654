//! Computes when the next local second, minute, hour, day, week and month begin (S24, S83), and when
//! a cron schedule is due (S198).
//!
//! Opening a zone, from system files ([`Zone::named`]) or the built-in database
//! ([`Zone::built_in`]), converts it to a list of UTC offset transitions. A lookup is then a binary
//! search and some arithmetic, with no lock or IO, which matters because the leader does one per
//! log entry.
//!
//! Between transitions a boundary is found by rounding up. At a transition it depends on the new
//! local time and the direction of the jump; `boundaries.rs` has the rules.
//!
//! This is the only crate that handles time zones. It never reads a clock.
//!
//! # Limitations
//!
//! - A zone is read once, so updated zone files take effect after a restart.
//! - Offsets are whole seconds, so local seconds coincide with Unix seconds.

#![forbid(unsafe_code)]

mod boundaries;
mod built_in;
mod cron;
mod error;
mod hints;
mod local_time;
mod offsets;
mod schedule;
mod system;

use std::fmt;
use std::path::Path;
use std::sync::Arc;

pub use boundaries::Boundaries;
pub use built_in::canonical_name;
pub use cron::{Expression, InvalidExpression};
pub use error::CalendarError;
pub use schedule::Schedule;

use offsets::Offsets;

/// An immutable time zone; cheap to clone.
#[derive(Clone)]
pub struct Zone {
    rules: Arc<Rules>,
}

struct Rules {
    name: String,
    source: TzdbSource,
    offsets: Offsets,
}

/// The database that a zone was loaded from. Nodes that differ here may compute different
/// boundaries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TzdbSource {
    /// The system's zone files.
    System {
        /// The tzdb release, such as `2025b`, if the files state it.
        version: Option<String>,
    },
    /// The zones built into this binary.
    BuiltIn {
        /// The tzdb release of the built-in zones, such as `2025b`.
        version: &'static str,
    },
}

impl fmt::Display for TzdbSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TzdbSource::System {
                version: Some(version),
            } => write!(f, "system {version}"),
            TzdbSource::System { version: None } => f.write_str("system, unknown version"),
            TzdbSource::BuiltIn { version } => write!(f, "built-in {version}"),
        }
    }
}

impl Zone {
    /// Opens a zone by IANA name in any letter case, such as `Europe/Berlin`.
    ///
    /// Prefers `/usr/share/zoneinfo`, unless it lacks the zone or is an older release than the
    /// built-in zones.
    ///
    /// # Errors
    /// The name is malformed or unknown, or the zone file is unreadable or corrupt.
    pub fn named(name: &str) -> Result<Zone, CalendarError> {
        Zone::named_under(Path::new("/"), name)
    }

    /// As [`Zone::named`], with the system's files looked up below `root` instead of `/`.
    ///
    /// # Errors
    ///
    /// As [`Zone::named`].
    pub fn named_under(root: &Path, name: &str) -> Result<Zone, CalendarError> {
        system::named(root, name)
    }

    /// Opens a built-in zone by IANA name, ignoring system files.
    ///
    /// # Errors
    /// The name is malformed or unknown.
    pub fn built_in(name: &str) -> Result<Zone, CalendarError> {
        system::check_name(name)?;
        built_in::named(name)
    }

    /// Opens the system's zone. Tries the target of the `/etc/localtime` link, that file's contents,
    /// the name in `/etc/timezone`, and finally UTC. The contents are named `localtime`, unless
    /// `/etc/timezone` names a zone with the same rules.
    ///
    /// `TZ` is ignored; to honor it, pass its value to [`Zone::from_tz`].
    ///
    /// # Errors
    /// As [`Zone::named`], or a system file is unreadable.
    pub fn system() -> Result<Zone, CalendarError> {
        Zone::system_under(Path::new("/"))
    }

    /// As [`Zone::system`], with the system's files looked up below `root` instead of `/`.
    ///
    /// # Errors
    ///
    /// As [`Zone::system`].
    pub fn system_under(root: &Path) -> Result<Zone, CalendarError> {
        system::configured(root)
    }

    /// Opens the zone that a value of `TZ` selects: an IANA name, an absolute path or a POSIX rule,
    /// each with an optional leading colon. An empty value is UTC.
    ///
    /// A zone without an IANA name is named by a colon and its path or rule.
    ///
    /// # Errors
    /// As [`Zone::named`]. libc would silently use UTC instead.
    pub fn from_tz(value: &str) -> Result<Zone, CalendarError> {
        Zone::from_tz_under(Path::new("/"), value)
    }

    /// As [`Zone::from_tz`], with files looked up below `root` instead of `/`.
    ///
    /// # Errors
    /// As [`Zone::from_tz`].
    pub fn from_tz_under(root: &Path, value: &str) -> Result<Zone, CalendarError> {
        system::from_tz(root, value)
    }

    /// The name under which the zone was found.
    pub fn name(&self) -> &str {
        &self.rules.name
    }

    /// The database that its rules came from.
    pub fn source(&self) -> &TzdbSource {
        &self.rules.source
    }

    /// The next local second, minute, hour and day after an instant (S24).
    ///
    /// `at_us` is any value in Unix microseconds. Boundaries saturate at [`i64::MAX`], in the year
    /// 294247.
    pub fn boundaries_after(&self, at_us: i64) -> Boundaries {
        boundaries::after(&self.rules.offsets, at_us)
    }

    /// The start of the next local Monday after an instant (S83), in Unix microseconds. It
    /// saturates like [`Zone::boundaries_after`].
    pub fn week_after(&self, at_us: i64) -> i64 {
        boundaries::week_after(&self.rules.offsets, at_us)
    }

    /// As [`Zone::week_after`], for the first day of the next month.
    pub fn month_after(&self, at_us: i64) -> i64 {
        self.day_of_month_after(at_us, 1)
    }

    /// As [`Zone::week_after`], for the next such day of a month, or the last day of a shorter one.
    pub fn day_of_month_after(&self, at_us: i64, day: u8) -> i64 {
        boundaries::month_after(&self.rules.offsets, at_us, day)
    }

    fn new(name: &str, source: TzdbSource, offsets: Offsets) -> Zone {
        Zone {
            rules: Arc::new(Rules {
                name: name.to_owned(),
                source,
                offsets,
            }),
        }
    }
}

impl fmt::Debug for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Zone")
            .field("name", &self.rules.name)
            .field("source", &self.rules.source)
            .finish_non_exhaustive()
    }
}
