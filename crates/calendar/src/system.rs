//! Reads the system's zone files and configured zone.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::ops::Range;
use std::path::Path;

use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::offsets::Offsets;
use crate::{CalendarError, TzdbSource, Zone, built_in};

/// The longest real zone name has 32 bytes.
const NAME_BYTES_MAX: usize = 64;

/// The largest real zone files are under 4 KiB.
const ZONE_FILE_BYTES_MAX: u64 = 1024 * 1024;

/// Read limit when only a file's first line is needed.
const LINE_BYTES_MAX: u64 = 256;

/// Relative to the file system root.
const ZONE_FILES: &str = "usr/share/zoneinfo";

/// What libc assumes for a POSIX rule that has daylight saving time but no dates.
const DST_DATES_DEFAULT: &str = "M3.2.0,M11.1.0";

/// The years 2022 to 2024, in which two zones must agree to count as the same. A copy of a zone file may
/// be too old to know later changes.
const COMPARED_S: Range<i64> = 1_640_995_200..1_735_689_600;

pub(crate) fn named(root: &Path, name: &str) -> Result<Zone, CalendarError> {
    check_name(name)?;
    let name = built_in::canonical_name(name);
    let directory = root.join(ZONE_FILES);
    let version = version(&directory)?;
    // Release names are a year and a letter, so they sort chronologically.
    let outdated = version
        .as_deref()
        .is_some_and(|version| version < built_in::VERSION);
    if outdated && let Some(zone) = built_in::open(name) {
        return Ok(zone);
    }
    if let Some(offsets) = read_zone_file(&directory.join(name), name)? {
        return Ok(Zone::new(name, TzdbSource::System { version }, offsets));
    }
    built_in::open(name).ok_or_else(|| CalendarError::Unknown {
        name: name.to_owned(),
        directory: Some(directory),
    })
}

pub(crate) fn configured(root: &Path) -> Result<Zone, CalendarError> {
    let local_time = root.join("etc/localtime");
    if let Ok(target) = fs::read_link(&local_time)
        && let Some((_, name)) = target.to_string_lossy().rsplit_once("zoneinfo/")
    {
        return named(root, name);
    }
    let declared = first_line(&root.join("etc/timezone"))?.map(|name| named(root, &name));
    match (read_zone_file(&local_time, "localtime"), declared) {
        // libc never reads `/etc/timezone`, so that name counts only if it fits the rules.
        (Ok(Some(offsets)), Some(Ok(zone))) if agree(&offsets, &zone.rules.offsets) => Ok(zone),
        (Ok(Some(offsets)), _) => Ok(unversioned("localtime", offsets)),
        (_, Some(declared)) => declared,
        (Ok(None), None) => named(root, "UTC"),
        (Err(error), None) => Err(error),
    }
}

fn agree(one: &Offsets, other: &Offsets) -> bool {
    let mut days = COMPARED_S.step_by(86_400);
    days.all(|at_s| one.span_at(at_s).offset_s == other.span_at(at_s).offset_s)
}

fn unversioned(name: &str, offsets: Offsets) -> Zone {
    Zone::new(name, TzdbSource::System { version: None }, offsets)
}

pub(crate) fn from_tz(root: &Path, value: &str) -> Result<Zone, CalendarError> {
    let value = value.strip_prefix(':').unwrap_or(value);
    match value {
        "" => named(root, "UTC"),
        "/etc/localtime" => configured(root),
        _ if value.starts_with('/') => from_path(root, value),
        // A name such as `EST5EDT` is also a valid rule. libc prefers the file.
        _ => named(root, value).or_else(|error| from_rule(value).ok_or(error)),
    }
}

fn from_path(root: &Path, absolute: &str) -> Result<Zone, CalendarError> {
    let relative = Path::new(absolute.trim_start_matches('/'));
    if let Ok(name) = relative.strip_prefix(ZONE_FILES) {
        return named(root, &name.to_string_lossy());
    }
    let path = root.join(relative);
    // Reading a pipe or a terminal would block.
    if path.is_file()
        && let Some(offsets) = read_zone_file(&path, absolute)?
    {
        return Ok(unversioned(&format!(":{absolute}"), offsets));
    }
    let source = io::Error::new(ErrorKind::NotFound, "no such regular file");
    Err(CalendarError::Read { path, source })
}

fn from_rule(rule: &str) -> Option<Zone> {
    let zone = TimeZone::posix(rule)
        .or_else(|_| TimeZone::posix(&format!("{rule},{DST_DATES_DEFAULT}")))
        .ok()?;
    Some(unversioned(
        &format!(":{rule}"),
        Offsets::of(&zone, Timestamp::UNIX_EPOCH),
    ))
}

/// Validates a zone name before it is used in a path.
pub(crate) fn check_name(name: &str) -> Result<(), CalendarError> {
    let part_allowed = |part: &str| {
        !part.is_empty()
            && !part.starts_with('.')
            && part
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"._+-".contains(&byte))
    };
    if name.len() > NAME_BYTES_MAX || !name.split('/').all(part_allowed) {
        return Err(CalendarError::BadName {
            name: name.to_owned(),
        });
    }
    if name.starts_with("right/") {
        return Err(CalendarError::CountsLeapSeconds {
            name: name.to_owned(),
        });
    }
    Ok(())
}

/// Reads the tzdb release from the first line of `tzdata.zi`, or from `+VERSION` on some systems.
fn version(directory: &Path) -> Result<Option<String>, CalendarError> {
    let source_text = first_line(&directory.join("tzdata.zi"))?;
    match source_text.and_then(|line| line.strip_prefix("# version ").map(str::to_owned)) {
        Some(version) => Ok(Some(version)),
        None => first_line(&directory.join("+VERSION")),
    }
}

/// Returns `None` if the file does not exist.
fn read_zone_file(path: &Path, name: &str) -> Result<Option<Offsets>, CalendarError> {
    let Some(bytes) = read_start(path, ZONE_FILE_BYTES_MAX + 1)? else {
        return Ok(None);
    };
    if bytes.len() as u64 > ZONE_FILE_BYTES_MAX {
        return Err(CalendarError::TooLarge {
            path: path.to_owned(),
            bytes_max: ZONE_FILE_BYTES_MAX,
        });
    }
    let zone = TimeZone::tzif(name, &bytes).map_err(|source| CalendarError::Damaged {
        path: path.to_owned(),
        source,
    })?;
    Ok(Some(Offsets::of(&zone, Timestamp::MIN)))
}

/// The trimmed first line; `None` if it is empty or the file does not exist.
fn first_line(path: &Path) -> Result<Option<String>, CalendarError> {
    let bytes = read_start(path, LINE_BYTES_MAX)?.unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let line = text.lines().next().map(str::trim);
    Ok(line.filter(|line| !line.is_empty()).map(str::to_owned))
}

/// Reads up to `bytes_max` bytes; `None` if the file does not exist.
fn read_start(path: &Path, bytes_max: u64) -> Result<Option<Vec<u8>>, CalendarError> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(bytes_max).read_to_end(&mut bytes)) {
        Ok(_) => Ok(Some(bytes)),
        Err(error) => match error.kind() {
            ErrorKind::NotFound | ErrorKind::IsADirectory | ErrorKind::NotADirectory => Ok(None),
            _ => Err(CalendarError::Read {
                path: path.to_owned(),
                source: error,
            }),
        },
    }
}
