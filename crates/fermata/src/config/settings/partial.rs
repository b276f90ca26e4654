//! Node settings as given by flags, variables or a file, before defaults apply.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use clap::builder::BoolishValueParser;
use serde::{Deserialize, Serialize};

use crate::config::definitions::read_text;
use crate::config::duration::milliseconds;
use crate::error::CommandError;
use crate::output::logging::{LogArgs, LogFormat};

const FILE_BYTES_MAX: usize = 256 * 1024;
const SECURITY: &str = "Security";

#[derive(Clone, Debug, Default, clap::Args, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct PartialSettings {
    /// Node id, 1 or greater; never reuse it with a different data directory [default: the id in
    /// the data directory, or a random one]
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
    /// URL advertised to clients and other nodes [default: derived from --listen]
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
    /// Form a cluster once all N nodes in --join are up and empty; otherwise join theirs
    #[arg(long, env = "FERMATA_BOOTSTRAP_EXPECT", value_name = "N")]
    pub(crate) bootstrap_expect: Option<usize>,
    /// IANA time zone for locally aligned rate windows while this node is the leader [default: TZ,
    /// then /etc/localtime]
    #[arg(long, env = "FERMATA_TIME_ZONE", value_name = "ZONE")]
    pub(crate) time_zone: Option<String>,
    /// Failover timing; use the same on every node [default: fast on loopback, otherwise standard]
    #[arg(long, env = "FERMATA_PROFILE", value_enum)]
    pub(crate) profile: Option<Profile>,
    /// Heartbeat interval, 10 to 1000; must exceed the round trip between nodes [default: from
    /// --profile]
    #[arg(long, env = "FERMATA_HEARTBEAT_MS", value_name = "MS", value_parser = milliseconds)]
    pub(crate) heartbeat_ms: Option<u64>,
    /// Election timeout, four heartbeats to 10000; a leader that is silent for this long is replaced
    /// [default: from --profile]
    #[arg(
        long,
        env = "FERMATA_ELECTION_TIMEOUT_MS",
        value_name = "MS",
        value_parser = milliseconds
    )]
    pub(crate) election_timeout_ms: Option<u64>,
    /// Timeout for connecting to a peer, two heartbeats to 30000 [default: from --profile]
    #[arg(long, env = "FERMATA_CONNECT_TIMEOUT_MS", value_name = "MS", value_parser = milliseconds)]
    pub(crate) connect_timeout_ms: Option<u64>,
    /// Keep the cluster on its current data format until `fermata cluster upgrade` is run, so that
    /// nodes can be rolled back
    #[arg(long, env = "FERMATA_HOLD_FORMAT", value_parser = BoolishValueParser::new())]
    pub(crate) hold_format: bool,
    /// Write the node's addresses to this file as JSON once it is ready
    #[arg(long, env = "FERMATA_READY_FILE", value_name = "FILE")]
    pub(crate) ready_file: Option<PathBuf>,
    /// Export usage metrics for up to N pools; their names may contain personal data [default: 0]
    #[arg(long, env = "FERMATA_METRICS_POOLS", value_name = "N")]
    pub(crate) metrics_pools: Option<usize>,
    /// File with the first admin key, the same on every node; turns authentication on, as does
    /// FERMATA_BOOTSTRAP_KEY
    #[arg(long, env = "FERMATA_BOOTSTRAP_KEY_FILE", value_name = "FILE", help_heading = SECURITY)]
    pub(crate) bootstrap_key_file: Option<PathBuf>,
    /// Whether requests need an API key [default: required with a bootstrap key]
    #[arg(long, env = "FERMATA_AUTH", value_name = "MODE", help_heading = SECURITY)]
    pub(crate) auth: Option<AuthSetting>,
    /// The node's PEM certificate, followed by any intermediates; reloaded when it changes
    #[arg(long, env = "FERMATA_TLS_CERT", value_name = "FILE", help_heading = SECURITY)]
    pub(crate) tls_cert: Option<PathBuf>,
    /// PEM private key of --tls-cert
    #[arg(long, env = "FERMATA_TLS_KEY", value_name = "FILE", help_heading = SECURITY)]
    pub(crate) tls_key: Option<PathBuf>,
    /// PEM certificates of the CAs that sign peer certificates
    #[arg(long, env = "FERMATA_TLS_CA", value_name = "FILE", help_heading = SECURITY)]
    pub(crate) tls_ca: Option<PathBuf>,
    /// Mutual TLS between nodes [default: required with --tls-ca, otherwise off]
    #[arg(long, env = "FERMATA_PEER_TLS", value_name = "MODE", help_heading = SECURITY)]
    pub(crate) peer_tls: Option<TlsSetting>,
    /// TLS on the client port [default: required with --tls-cert, otherwise off]
    #[arg(long, env = "FERMATA_CLIENT_TLS", value_name = "MODE", help_heading = SECURITY)]
    pub(crate) client_tls: Option<TlsSetting>,
    /// URLs under which browsers reach the cluster, besides the advertised ones
    #[arg(
        long,
        env = "FERMATA_PUBLIC_URL",
        value_name = "URL,…",
        value_delimiter = ',',
        help_heading = SECURITY
    )]
    pub(crate) public_url: Option<Vec<String>>,
    /// Restrict start actions to these hosts, such as hooks:8080 or *.example.com; "none" forbids
    /// all [default: any host]
    #[arg(
        long,
        env = "FERMATA_START_ACTION_HOSTS",
        value_name = "HOST,…",
        value_delimiter = ',',
        help_heading = SECURITY
    )]
    pub(crate) start_action_hosts: Option<Vec<String>>,
    /// PEM certificates of the CAs that start actions trust [default: the system's]
    #[arg(long, env = "FERMATA_START_ACTION_CA", value_name = "FILE", help_heading = SECURITY)]
    pub(crate) start_action_ca: Option<PathBuf>,
    /// Allow non-loopback addresses without keys and peer TLS; anyone who can reach the ports then
    /// has full access
    #[arg(
        long,
        env = "FERMATA_INSECURE",
        value_parser = BoolishValueParser::new(),
        help_heading = SECURITY
    )]
    pub(crate) insecure: bool,
    /// Set only from the environment, since a flag would show in the process list.
    #[arg(skip)]
    #[serde(skip)]
    pub(crate) bootstrap_key: Option<BootstrapKey>,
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

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum AuthSetting {
    /// Reject requests without a key
    Required,
    /// For a roll-out: requests without a key have full access
    Optional,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TlsSetting {
    /// Only plain text
    Off,
    /// For a roll-out: accept both, but dial or advertise plain text
    Allowed,
    /// For a roll-out: accept both, but dial or advertise TLS
    Preferred,
    /// Only TLS
    Required,
}

/// A key that `Debug` does not print.
#[derive(Clone)]
pub(crate) struct BootstrapKey(pub(crate) String);

impl std::fmt::Debug for BootstrapKey {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("<redacted>")
    }
}

impl PartialSettings {
    pub(crate) fn read(path: &Path) -> Result<Self, CommandError> {
        let text = read_text(path, FILE_BYTES_MAX)?;
        toml::from_str(&text).map_err(|error| CommandError::toml(path, &text, error))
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
        let other_key_file = other
            .bootstrap_key_file
            .filter(|_| self.bootstrap_key.is_none());
        Self {
            id: self.id.or(other.id),
            data: self.data.or(other.data),
            listen: self.listen.or(other.listen),
            peer_listen: self.peer_listen.or(other.peer_listen),
            advertise: self.advertise.or(other.advertise),
            peer_advertise: self.peer_advertise.or(other.peer_advertise),
            bootstrap,
            join,
            bootstrap_expect: self.bootstrap_expect.or(other.bootstrap_expect),
            time_zone: self.time_zone.or(other.time_zone),
            profile: self.profile.or(other.profile),
            heartbeat_ms: self.heartbeat_ms.or(other.heartbeat_ms),
            election_timeout_ms: self.election_timeout_ms.or(other.election_timeout_ms),
            connect_timeout_ms: self.connect_timeout_ms.or(other.connect_timeout_ms),
            metrics_pools: self.metrics_pools.or(other.metrics_pools),
            auth: self.auth.or(other.auth),
            tls_cert: self.tls_cert.or(other.tls_cert),
            tls_key: self.tls_key.or(other.tls_key),
            tls_ca: self.tls_ca.or(other.tls_ca),
            peer_tls: self.peer_tls.or(other.peer_tls),
            client_tls: self.client_tls.or(other.client_tls),
            public_url: self.public_url.or(other.public_url),
            start_action_hosts: self.start_action_hosts.or(other.start_action_hosts),
            start_action_ca: self.start_action_ca.or(other.start_action_ca),
            bootstrap_key_file: self.bootstrap_key_file.or(other_key_file),
            bootstrap_key: self.bootstrap_key,
            insecure: self.insecure || other.insecure,
            hold_format: self.hold_format || other.hold_format,
            ready_file: self.ready_file.or(other.ready_file),
            log: self.log_args.log.or(other.log),
            log_format: self.log_args.log_format.or(other.log_format),
            log_args: LogArgs::default(),
        }
    }
}
