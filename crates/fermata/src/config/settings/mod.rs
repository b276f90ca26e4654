//! Node settings. The precedence is flags, `FERMATA_*` variables, the file, then defaults.
//!
//! All three sources use [`PartialSettings`], so their names and formats cannot diverge.
//! [`Settings`] holds the resolved values and serializes to an equivalent configuration file.

mod partial;
mod security;

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::PathBuf;
use std::time::Duration;

use fermata_client::Client;
use fermata_server::member::{MEMBERS_MAX, Start, Timer, Timers, UpgradePolicy};
use serde::Serialize;

use self::partial::Profile;
use self::security::Security;
use super::zone::{self, NodeZone};
use crate::error::CommandError;
use crate::output::logging::{LogArgs, LogFormat};

pub(crate) use self::partial::{BootstrapKey, PartialSettings};
pub(crate) use self::security::BOOTSTRAP_KEY_VARIABLE;

const METRICS_POOLS_MAX: usize = 10_000;

pub(crate) const LISTEN_DEFAULT: SocketAddr = loopback(7400);
pub(crate) const PEER_LISTEN_DEFAULT: SocketAddr = loopback(7401);

const fn loopback(port: u16) -> SocketAddr {
    SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, port))
}

impl Profile {
    fn timers(self) -> Timers {
        match self {
            Self::Fast => Timers::FAST,
            Self::Standard => Timers::STANDARD,
            Self::Wan => Timers::WAN,
        }
    }
}

/// The effective settings. Field names match the configuration file.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Settings {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<u64>,
    pub(crate) data: PathBuf,
    pub(crate) listen: SocketAddr,
    pub(crate) peer_listen: SocketAddr,
    /// Port 0 is replaced with the bound port.
    pub(crate) advertise: String,
    /// Port 0 is replaced with the bound port.
    pub(crate) peer_advertise: String,
    bootstrap: bool,
    join: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) bootstrap_expect: Option<usize>,
    pub(crate) time_zone: NodeZone,
    profile: Profile,
    #[serde(skip_serializing_if = "Option::is_none")]
    heartbeat_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    election_timeout_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    connect_timeout_ms: Option<u64>,
    #[serde(flatten)]
    pub(crate) security: Security,
    #[serde(skip_serializing_if = "Option::is_none")]
    metrics_pools: Option<usize>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    hold_format: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ready_file: Option<PathBuf>,
    log: String,
    log_format: LogFormat,
}

impl PartialSettings {
    /// Applies defaults and validates the result.
    pub(crate) fn settings(self) -> Result<Settings, CommandError> {
        let security = Security::load(&self)?;
        let data = self.data.ok_or(CommandError::Missing {
            name: "--data",
            needed: "the node's data directory",
        })?;
        let listen = self.listen.unwrap_or(LISTEN_DEFAULT);
        let peer_listen = self.peer_listen.unwrap_or(PEER_LISTEN_DEFAULT);
        let by_distance = if peer_listen.ip().is_loopback() {
            Profile::Fast
        } else {
            Profile::Standard
        };
        let advertised = |given: Option<String>, name, listen: SocketAddr, scheme| match given {
            Some(given) => Ok(given),
            None if listen.ip().is_unspecified() => Err(CommandError::Missing {
                name,
                needed: "a wildcard listen address cannot be advertised",
            }),
            None => Ok(format!("{scheme}{listen}")),
        };
        let log = LogArgs {
            log: self.log,
            log_format: self.log_format,
        };
        let settings = Settings {
            id: self.id,
            data,
            listen,
            peer_listen,
            advertise: advertised(self.advertise, "--advertise", listen, security.scheme())?,
            peer_advertise: advertised(self.peer_advertise, "--peer-advertise", peer_listen, "")?,
            bootstrap: self.bootstrap,
            join: self.join,
            bootstrap_expect: self.bootstrap_expect,
            time_zone: zone::resolve(self.time_zone.as_deref())?,
            profile: self.profile.unwrap_or(by_distance),
            heartbeat_ms: self.heartbeat_ms,
            election_timeout_ms: self.election_timeout_ms,
            connect_timeout_ms: self.connect_timeout_ms,
            security,
            metrics_pools: self.metrics_pools,
            hold_format: self.hold_format,
            ready_file: self.ready_file,
            log: log.filter(),
            log_format: log.log_format.unwrap_or_default(),
        };
        settings.check()?;
        settings.timers()?;
        Ok(settings)
    }
}

impl Settings {
    pub(crate) fn log(&self) -> LogArgs {
        LogArgs {
            log: Some(self.log.clone()),
            log_format: Some(self.log_format),
        }
    }

    /// Warns if some of the cluster's nodes could form another cluster after losing their disks.
    pub(crate) fn warn_about_second_cluster(&self, members: usize) {
        if self.bootstrap && members > 1 {
            tracing::warn!(
                "replace --bootstrap with --join: on an empty disk, this node would create a second cluster"
            );
        } else if self.bootstrap_expect.is_some() && self.join.len() < members {
            tracing::warn!(
                members,
                "extend --join and --bootstrap-expect to all members: on empty disks, the listed \
                 nodes would create a second cluster"
            );
        }
    }

    pub(crate) fn start(&self) -> Start {
        if self.bootstrap {
            Start::Bootstrap
        } else if self.join.is_empty() {
            Start::Restart
        } else {
            Start::Join {
                peers: self.join.clone(),
            }
        }
    }

    pub(crate) fn server_options(&self) -> fermata_server::Options {
        let mut options = self.security.options.clone();
        options.metrics_pools = self.metrics_pools.unwrap_or(0);
        options
    }

    pub(crate) fn log_warnings(&self) {
        self.time_zone.log_warning();
        self.security.log_warning(self.listen);
    }

    pub(crate) fn timers(&self) -> Result<Timers, CommandError> {
        let profile = self.profile.timers();
        let or = |ms: Option<u64>, default| ms.map_or(default, Duration::from_millis);
        let heartbeat = or(self.heartbeat_ms, profile.heartbeat());
        let election = or(self.election_timeout_ms, profile.election_timeout());
        let connect = or(self.connect_timeout_ms, profile.connect_timeout());
        Timers::new(heartbeat, election, connect).map_err(|error| {
            let condition = format!(" with a heartbeat of {} ms", heartbeat.as_millis());
            let (name, condition) = match error.timer {
                Timer::Election => ("--election-timeout-ms", condition.as_str()),
                Timer::Connect => ("--connect-timeout-ms", condition.as_str()),
                _ => ("--heartbeat-ms", ""),
            };
            let (min, max) = error.allowed_ms.into_inner();
            CommandError::Setting {
                name,
                given: error.given_ms.to_string(),
                allowed: format!("expected {min} to {max}{condition}"),
            }
        })
    }

    pub(crate) fn upgrade_policy(&self) -> UpgradePolicy {
        if self.hold_format {
            UpgradePolicy::Hold
        } else {
            UpgradePolicy::Automatic
        }
    }

    fn check(&self) -> Result<(), CommandError> {
        let refuse = |name, given: String, allowed: &str| {
            Err(CommandError::Setting {
                name,
                given,
                allowed: allowed.to_owned(),
            })
        };
        if self.id == Some(0) {
            return refuse("--id", "0".to_owned(), "expected an integer, 1 or greater");
        }
        if self.bootstrap && !self.join.is_empty() {
            let given = format!("{} with --bootstrap", self.join.join(","));
            let allowed = "expected either --bootstrap or --join, not both";
            return refuse("--join", given, allowed);
        }
        if let Some(nodes) = self.bootstrap_expect {
            let listed = self.join.iter().collect::<BTreeSet<_>>().len();
            if !(1..=MEMBERS_MAX).contains(&nodes) || nodes != listed {
                let allowed = format!(
                    "expected 1 to {MEMBERS_MAX}, and as many distinct addresses in --join, which \
                     has {listed}"
                );
                return refuse("--bootstrap-expect", nodes.to_string(), &allowed);
            }
            if let Some(address) = self.join.iter().find(|address| !has_port(address)) {
                return refuse("--join", address.clone(), "expected HOST:PORT");
            }
        }
        if let Some(pools) = self.metrics_pools.filter(|&it| it > METRICS_POOLS_MAX) {
            let allowed = format!("expected 0 to {METRICS_POOLS_MAX}");
            return refuse("--metrics-pools", pools.to_string(), &allowed);
        }
        self.security.check_listen("--listen", self.listen)?;
        self.security
            .check_listen("--peer-listen", self.peer_listen)?;
        if let Err(error) = Client::connect([&self.advertise]) {
            return refuse("--advertise", self.advertise.clone(), &error.to_string());
        }
        // Clients ignore a hint that has a path.
        if self.advertise.trim_end_matches('/').matches('/').count() > 2 {
            let allowed = "expected a URL without a path";
            return refuse("--advertise", self.advertise.clone(), allowed);
        }
        self.security
            .check_advertised(&self.advertise, &self.peer_advertise)
    }
}

fn has_port(address: &str) -> bool {
    let parts = address.rsplit_once(':');
    parts.is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok_and(|it| it > 0))
}
