use std::io;
use std::path::PathBuf;

/// Why a zone could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum CalendarError {
    /// The name is malformed.
    #[error(
        "invalid time zone: got {name:?}, expected an IANA name like Europe/Berlin (up to 64 \
         bytes of letters, digits and . _ + - between single slashes)"
    )]
    BadName {
        /// The requested name.
        name: String,
    },
    /// A zone whose file counts leap seconds, which Unix time does not.
    #[error("invalid time zone: got {name:?}, which counts leap seconds; omit the right/ prefix")]
    CountsLeapSeconds {
        /// The requested name.
        name: String,
    },
    /// The zone was not found.
    #[error("time zone {name:?} not found {}", search_locations(.directory.as_ref()))]
    Unknown {
        /// The requested name.
        name: String,
        /// The directory that was searched in addition to the built-in zones.
        directory: Option<PathBuf>,
    },
    /// A file exists but is unreadable.
    #[error("cannot read {}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// A file is not a valid zone file.
    #[error("{} is not a valid zone file", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: jiff::Error,
    },
    /// A file exceeds the size limit for zone files.
    #[error("{} is not a zone file: it has more than {bytes_max} bytes", path.display())]
    TooLarge {
        /// The file.
        path: PathBuf,
        /// The limit in bytes.
        bytes_max: u64,
    },
}

fn search_locations(directory: Option<&PathBuf>) -> String {
    match directory {
        Some(directory) => {
            format!("in {} or the built-in zones", directory.display())
        }
        None => "in the built-in zones".to_owned(),
    }
}
