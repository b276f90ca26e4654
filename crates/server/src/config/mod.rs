//! Resource limits and optional features of the HTTP server.

mod allowed_hosts;
pub(crate) mod auth;

use fermata_tls::{Identity, Trust};

pub use allowed_hosts::{AllowedHosts, InvalidHost};
pub use auth::{Auth, AuthConfigError, AuthMode, PublicUrl};

/// Resource limits and optional features of the HTTP server. The features are off by default.
#[derive(Clone, Debug)]
pub struct Options {
    /// Maximum open connections. A few further ones wait, and the others get 503. Probes are exempt.
    pub connections_max: usize,
    /// Maximum requests in progress. Further ones get 503 `overloaded`.
    pub calls_max: usize,
    /// Maximum open long polls.
    pub held_max: usize,
    /// Maximum buffered body bytes across all requests.
    pub body_bytes_max: usize,
    /// Turns API keys on.
    pub auth: Option<Auth>,
    /// Browser origins that are accepted in addition to the cluster's own.
    pub public_urls: Vec<PublicUrl>,
    /// The node's certificate. The caller runs [`Identity::watch`] to reload it.
    pub tls: Option<Identity>,
    /// TLS on the client port, which needs `tls`.
    pub client_tls: TlsMode,
    /// The mode of the peer transport. If it dials TLS, the status reports the peers' certificates.
    pub peer_tls: TlsMode,
    /// The hosts that start actions may reach.
    pub start_action_hosts: AllowedHosts,
    /// The CAs that `https://` start actions trust.
    pub start_action_trust: Trust,
    /// Maximum number of pools with their own metrics.
    pub metrics_pools: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            connections_max: 20_000,
            calls_max: 2_048,
            held_max: 20_000,
            body_bytes_max: 128 * 1024 * 1024,
            auth: None,
            public_urls: Vec::new(),
            tls: None,
            client_tls: TlsMode::Off,
            peer_tls: TlsMode::Off,
            start_action_hosts: AllowedHosts::default(),
            start_action_trust: Trust::default(),
            metrics_pools: 0,
        }
    }
}

/// How a port uses TLS. Adjacent modes interoperate, which allows a roll-out without downtime.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TlsMode {
    /// Only plain text.
    #[default]
    Off,
    /// Accepts both, but dials and advertises plain text.
    Allowed,
    /// Accepts both, but dials and advertises TLS.
    Preferred,
    /// Only TLS.
    Required,
}

impl TlsMode {
    /// Whether the node dials and advertises TLS.
    #[must_use]
    pub fn is_preferred(self) -> bool {
        matches!(self, Self::Preferred | Self::Required)
    }
}

/// Marks a request that arrived over TLS.
#[derive(Clone, Copy)]
pub(crate) struct OverTls;
