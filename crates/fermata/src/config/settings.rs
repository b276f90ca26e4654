//! Node settings. The precedence is flags, `FERMATA_*` variables, the file, then defaults.
//!
//! All three sources use [`PartialSettings`], so their names and formats cannot diverge.
//! [`Settings`] holds the resolved values and serializes to an equivalent configuration file.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::BoolishValueParser;
use fermata_client::Client;
use fermata_server::member::{Options, Start, Timer, Timers, UpgradePolicy};
use serde::{Deserialize, Serialize};

use super::zone::{self, NodeZone};
use crate::error::CommandError;
use crate::output::logging::{LogArgs, LogFormat};

pub(crate) const LISTEN_DEFAULT: SocketAddr = loopback(7400);
pub(crate) const PEER_LISTEN_DEFAULT: SocketAddr = loopback(7401);

const fn loopback(port: u16) -> SocketAddr {
    SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, port))
}

#[derive(Clone, Debug, Default, clap::Args, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct PartialSettings {
    /// Node id, 1 or greater; never reuse it with a different data directory
    #[arg(long, env = "FERMATA_ID", value_name = "NUMBER")]
    pub(crate) id: Option<u64>,
    /// Data directory, used only by this node
    #[arg(long, env = "FERMATA_DATA", value_name = "DIR")]
    pub(crate) data: Option<PathBuf>,
    /// Address for client requests; port 0 picks a free port [default: 127.0.0.1:7400]
    #[arg(long, env = "FERMATA_LISTEN", value_name = "IP:PORT")]
    pub(crate) listen: Option<SocketAddr>,
    /// Address for peer traffic; port 0 picks a free port [default: 127.0.0.1:7401]
    #[arg(long, env = "FERMATA_PEER_LISTEN", value_name = "IP:PORT")]
    pub(crate) peer_listen: Option<SocketAddr>,
    /// HTTP URL advertised to clients and other nodes [default: derived from --listen]
    #[arg(long, env = "FERMATA_ADVERTISE", value_name = "URL")]
    pub(crate) advertise: Option<String>,
    /// Address advertised to peers [default: --peer-listen]
    #[arg(long, env = "FERMATA_PEER_ADVERTISE", value_name = "HOST:PORT")]
    pub(crate) peer_advertise: Option<String>,
    /// Create a new single-node cluster; ignored once the cluster exists
    #[arg(
        long,
        env = "FERMATA_BOOTSTRAP",
        conflicts_with = "join",
        value_parser = BoolishValueParser::new()
    )]
    pub(crate) bootstrap: bool,
    /// Join a cluster through these peer addresses; after joining, they are used only for discovery
    #[arg(
        long,
        env = "FERMATA_JOIN",
        value_name = "HOST:PORT,…",
        value_delimiter = ','
    )]
    pub(crate) join: Vec<String>,
    /// IANA time zone for locally aligned rate windows while this node is the leader [default: TZ,
    /// then /etc/localtime]
    #[arg(long, env = "FERMATA_TIME_ZONE", value_name = "ZONE")]
    pub(crate) time_zone: Option<String>,
    /// Failover timing; use the same on every node [default: fast on loopback, otherwise standard]
    #[arg(long, env = "FERMATA_PROFILE", value_enum)]
    pub(crate) profile: Option<Profile>,
    /// Heartbeat interval, 10 to 1000; must exceed the round trip between nodes [default: from
    /// --profile]
    #[arg(long, env = "FERMATA_HEARTBEAT_MS", value_name = "MS")]
    pub(crate) heartbeat_ms: Option<u64>,
    /// Election timeout, four heartbeats to 10000; a failover takes about twice as long [default:
    /// from --profile]
    #[arg(long, env = "FERMATA_ELECTION_TIMEOUT_MS", value_name = "MS")]
    pub(crate) election_timeout_ms: Option<u64>,
    /// Timeout for connecting to a peer, two heartbeats to 30000 [default: from --profile]
    #[arg(long, env = "FERMATA_CONNECT_TIMEOUT_MS", value_name = "MS")]
    pub(crate) connect_timeout_ms: Option<u64>,
    /// Allow non-loopback addresses; anyone who can reach the ports has full access
    #[arg(long, env = "FERMATA_INSECURE", value_parser = BoolishValueParser::new())]
    pub(crate) insecure: bool,
    /// Keep the cluster on its current data format until `fermata cluster upgrade` is run, so that
    /// nodes can be rolled back
    #[arg(long, env = "FERMATA_HOLD_FORMAT", value_parser = BoolishValueParser::new())]
    pub(crate) hold_format: bool,
    /// Write the node's addresses to this file as JSON once it is ready
    #[arg(long, env = "FERMATA_READY_FILE", value_name = "FILE")]
    pub(crate) ready_file: Option<PathBuf>,
    #[command(flatten)]
    #[serde(skip)]
    pub(crate) log_args: LogArgs,
    /// Set only by the file. The flags are in `log_args`.
    #[arg(skip)]
    pub(crate) log: Option<String>,
    #[arg(skip)]
    pub(crate) log_format: Option<LogFormat>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Profile {
    /// 50 ms heartbeats, 200 to 250 ms election timeout; for low-latency networks
    Fast,
    /// 100 ms heartbeats, 300 to 400 ms election timeout
    Standard,
    /// 400 ms heartbeats, 1.6 to 2 s election timeout; for nodes in several regions
    Wan,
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
    pub(crate) id: u64,
    pub(crate) data: PathBuf,
    pub(crate) listen: SocketAddr,
    pub(crate) peer_listen: SocketAddr,
    /// Port 0 is replaced with the bound port.
    pub(crate) advertise: String,
    /// Port 0 is replaced with the bound port.
    pub(crate) peer_advertise: String,
    bootstrap: bool,
    join: Vec<String>,
    pub(crate) time_zone: NodeZone,
    profile: Profile,
    #[serde(skip_serializing_if = "Option::is_none")]
    heartbeat_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    election_timeout_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    connect_timeout_ms: Option<u64>,
    insecure: bool,
    /// Omitted when off, so that the previous release can still read the printed file.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    hold_format: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ready_file: Option<PathBuf>,
    log: String,
    log_format: LogFormat,
}

impl PartialSettings {
    pub(crate) fn read(path: &Path) -> Result<Self, CommandError> {
        let text = std::fs::read_to_string(path).map_err(|source| CommandError::Unreadable {
            path: path.to_owned(),
            source,
        })?;
        toml::from_str(&text).map_err(|source| CommandError::InvalidToml {
            path: path.to_owned(),
            source: Box::new(source),
        })
    }

    /// Bootstraps a single-node cluster, unless `data` already contains one.
    pub(crate) fn single_node(data: PathBuf, listen: SocketAddr, peer_listen: SocketAddr) -> Self {
        Self {
            id: Some(1),
            data: Some(data),
            listen: Some(listen),
            peer_listen: Some(peer_listen),
            bootstrap: true,
            ..Self::default()
        }
    }

    /// Fills unset values from `other`.
    pub(crate) fn or(self, other: Self) -> Self {
        // These two are one choice, so they must come from the same source.
        let (bootstrap, join) = if self.bootstrap || !self.join.is_empty() {
            (self.bootstrap, self.join)
        } else {
            (other.bootstrap, other.join)
        };
        Self {
            id: self.id.or(other.id),
            data: self.data.or(other.data),
            listen: self.listen.or(other.listen),
            peer_listen: self.peer_listen.or(other.peer_listen),
            advertise: self.advertise.or(other.advertise),
            peer_advertise: self.peer_advertise.or(other.peer_advertise),
            bootstrap,
            join,
            time_zone: self.time_zone.or(other.time_zone),
            profile: self.profile.or(other.profile),
            heartbeat_ms: self.heartbeat_ms.or(other.heartbeat_ms),
            election_timeout_ms: self.election_timeout_ms.or(other.election_timeout_ms),
            connect_timeout_ms: self.connect_timeout_ms.or(other.connect_timeout_ms),
            insecure: self.insecure || other.insecure,
            hold_format: self.hold_format || other.hold_format,
            ready_file: self.ready_file.or(other.ready_file),
            log: self.log_args.log.or(other.log),
            log_format: self.log_args.log_format.or(other.log_format),
            log_args: LogArgs::default(),
        }
    }

    /// Applies defaults and validates the result.
    pub(crate) fn settings(self) -> Result<Settings, CommandError> {
        let id = self.id.ok_or(CommandError::Missing {
            name: "--id",
            needed: "each node needs a unique id, 1 or greater",
        })?;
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
            id,
            data,
            listen,
            peer_listen,
            advertise: advertised(self.advertise, "--advertise", listen, "http://")?,
            peer_advertise: advertised(self.peer_advertise, "--peer-advertise", peer_listen, "")?,
            bootstrap: self.bootstrap,
            join: self.join,
            time_zone: zone::resolve(self.time_zone.as_deref())?,
            profile: self.profile.unwrap_or(by_distance),
            heartbeat_ms: self.heartbeat_ms,
            election_timeout_ms: self.election_timeout_ms,
            connect_timeout_ms: self.connect_timeout_ms,
            insecure: self.insecure,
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

    pub(crate) fn options(&self) -> Result<Options, CommandError> {
        let options = Options::default().with_timers(self.timers()?);
        Ok(options.with_upgrade_policy(self.upgrade_policy()))
    }

    fn timers(&self) -> Result<Timers, CommandError> {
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

    fn upgrade_policy(&self) -> UpgradePolicy {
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
        if self.id == 0 {
            return refuse("--id", "0".to_owned(), "expected an integer, 1 or greater");
        }
        if self.bootstrap && !self.join.is_empty() {
            let given = format!("{} with --bootstrap", self.join.join(","));
            let allowed = "expected either --bootstrap or --join, not both";
            return refuse("--join", given, allowed);
        }
        let places = [
            ("--listen", self.listen),
            ("--peer-listen", self.peer_listen),
        ];
        for (name, address) in places {
            if !address.ip().is_loopback() && !self.insecure {
                let allowed = "expected a loopback address because clients and peers are not authenticated; \
                 --insecure gives full access to anyone who can reach the node";
                return refuse(name, address.to_string(), allowed);
            }
        }
        if let Err(error) = Client::connect([&self.advertise]) {
            return refuse("--advertise", self.advertise.clone(), &error.to_string());
        }
        Ok(())
    }
}
