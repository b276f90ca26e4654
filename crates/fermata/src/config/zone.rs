//! Chooses a node's time zone: `--time-zone`, then `TZ`, then the system's.

use fermata_server::member::Zone;
use serde::{Serialize, Serializer};

use crate::error::CommandError;
use crate::text::error_chain;

#[derive(Clone, Debug)]
pub(crate) struct NodeZone {
    pub(crate) zone: Zone,
    /// Why `TZ` was ignored. Logging starts only after the settings are read.
    warning: Option<String>,
}

impl NodeZone {
    pub(crate) fn log_warning(&self) {
        if let Some(warning) = &self.warning {
            tracing::warn!("{warning}");
        }
    }
}

impl Serialize for NodeZone {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.zone.name())
    }
}

pub(crate) fn resolve(setting: Option<&str>) -> Result<NodeZone, CommandError> {
    lookup(setting).map_err(|error| CommandError::Setting {
        name: "--time-zone",
        given: setting.unwrap_or("system default").to_owned(),
        allowed: error.to_string(),
    })
}

fn lookup(setting: Option<&str>) -> Result<NodeZone, Box<dyn std::error::Error>> {
    let mut warning = None;
    let zone = match (setting, std::env::var_os("TZ")) {
        // `serve --check` prints this form. A bare `UTC+9` stays an error, since as a POSIX rule it
        // means nine hours behind UTC.
        (Some(value), _) if value.starts_with(':') => Zone::from_tz(value)?,
        (Some(name), _) => Zone::named(name)?,
        (None, None) => Zone::system()?,
        (None, Some(value)) => match Zone::from_tz(&value.to_string_lossy()) {
            Ok(zone) => zone,
            // The first release ignored `TZ`, so an error would stop nodes during an upgrade.
            Err(error) => {
                let zone = Zone::system()?;
                warning = Some(format!(
                    "ignoring TZ={value:?} and using the system time zone {}: {}; set TZ to an \
                     IANA name, the path of a zone file or a POSIX rule",
                    zone.name(),
                    error_chain(&error)
                ));
                zone
            }
        },
    };
    Ok(NodeZone { zone, warning })
}
