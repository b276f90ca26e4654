//! Settings for keys, TLS and start actions, and the rule for listening beyond loopback.

use std::fmt::Display;
use std::net::SocketAddr;
use std::path::PathBuf;

use fermata_server::{AllowedHosts, Auth, AuthMode, Options, PeerTransport, PublicUrl, TlsMode};
use fermata_tls::{Identity, Trust};
use serde::Serialize;

use super::partial::{AuthSetting, PartialSettings, TlsSetting};
use crate::config::secrets::read_key_file;
use crate::error::CommandError;

pub(crate) const BOOTSTRAP_KEY_VARIABLE: &str = "FERMATA_BOOTSTRAP_KEY";

/// Serializes to paths and modes, never to secrets. Unused settings are omitted, so that the
/// previous release can read the printed file.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Security {
    insecure: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    bootstrap_key_file: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    auth: Option<AuthSetting>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tls_cert: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tls_key: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tls_ca: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    peer_tls: Option<TlsSetting>,
    #[serde(skip_serializing_if = "Option::is_none")]
    client_tls: Option<TlsSetting>,
    #[serde(skip_serializing_if = "Option::is_none")]
    public_url: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    start_action_hosts: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    start_action_ca: Option<PathBuf>,
    #[serde(skip)]
    pub(super) options: Options,
}

impl Security {
    /// Also reads the files, so that `serve --check` finds their errors.
    pub(super) fn load(given: &PartialSettings) -> Result<Self, CommandError> {
        let required_with = |file: &Option<PathBuf>| file.as_ref().map(|_| TlsSetting::Required);
        let peer_tls = given.peer_tls.or(required_with(&given.tls_ca));
        let client_tls = given.client_tls.or(required_with(&given.tls_cert));
        let mut options = Options {
            auth: auth(given)?,
            peer_tls: mode(peer_tls),
            client_tls: mode(client_tls),
            tls: identity(given, mode(peer_tls), mode(client_tls))?,
            ..Options::default()
        };
        for url in given.public_url.iter().flatten() {
            let parsed = url.parse::<PublicUrl>();
            options
                .public_urls
                .push(parsed.map_err(|error| invalid("--public-url", url, error))?);
        }
        if let Some(hosts) = given.start_action_hosts.as_deref() {
            let hosts = if hosts == ["none"] { &[] } else { hosts };
            options.start_action_hosts = AllowedHosts::only(hosts)
                .map_err(|error| invalid("--start-action-hosts", &error.given, &error))?;
        }
        if let Some(path) = &given.start_action_ca {
            options.start_action_trust = Trust::from_file(path)?;
        }
        let default_auth = options.auth.is_some().then_some(AuthSetting::Required);
        Ok(Self {
            insecure: given.insecure,
            bootstrap_key_file: given.bootstrap_key_file.clone(),
            auth: given.auth.or(default_auth),
            tls_cert: given.tls_cert.clone(),
            tls_key: given.tls_key.clone(),
            tls_ca: given.tls_ca.clone(),
            peer_tls,
            client_tls,
            public_url: given.public_url.clone(),
            start_action_hosts: given.start_action_hosts.clone(),
            start_action_ca: given.start_action_ca.clone(),
            options,
        })
    }

    pub(crate) fn peer_transport(&self) -> PeerTransport {
        PeerTransport::new(self.options.tls.clone(), self.options.peer_tls)
    }

    /// The prefix of the default advertised URL.
    pub(super) fn scheme(&self) -> &'static str {
        if self.options.client_tls.is_preferred() {
            "https://"
        } else {
            "http://"
        }
    }

    pub(super) fn check_listen(
        &self,
        name: &'static str,
        address: SocketAddr,
    ) -> Result<(), CommandError> {
        let keys = match self.auth {
            None => Some("--bootstrap-key-file"),
            Some(AuthSetting::Optional) => Some("--auth required"),
            Some(AuthSetting::Required) => None,
        };
        let peers = match self.peer_tls {
            None => Some("peer TLS (--tls-cert, --tls-key, --tls-ca)"),
            Some(TlsSetting::Required) => None,
            Some(_) => Some("--peer-tls required"),
        };
        // Only the roll-out modes are unsafe. `off` is accepted, because a proxy may terminate TLS.
        let clients = matches!(mode(self.client_tls), TlsMode::Allowed | TlsMode::Preferred)
            .then_some("--client-tls required");
        let missing: Vec<_> = [keys, peers, clients].into_iter().flatten().collect();
        if address.ip().is_loopback() || self.insecure || missing.is_empty() {
            return Ok(());
        }
        let allowed = format!(
            "expected a loopback address, or {}; --insecure skips this check, and can give full \
             access to anyone who can reach the node",
            missing.join(" and ")
        );
        Err(invalid(name, address, allowed))
    }

    pub(super) fn check_advertised(&self, url: &str, peer: &str) -> Result<(), CommandError> {
        if self.options.client_tls == TlsMode::Required
            && !url.to_ascii_lowercase().starts_with("https://")
        {
            let allowed = "expected an https:// URL, because the client port requires TLS";
            return Err(invalid("--advertise", url, allowed));
        }
        match &self.options.tls {
            Some(identity) if mode(self.peer_tls) != TlsMode::Off => identity
                .require_address(peer)
                .map_err(|error| invalid("--peer-advertise", peer, error)),
            _ => Ok(()),
        }
    }

    pub(super) fn log_warning(&self, listen: SocketAddr) {
        let is_plain = self.options.client_tls == TlsMode::Off;
        if self.auth.is_some() && is_plain && !listen.ip().is_loopback() {
            tracing::warn!(%listen, "client TLS is off: API keys reach this node unencrypted");
        }
    }
}

fn auth(given: &PartialSettings) -> Result<Option<Auth>, CommandError> {
    let (key, source) = match (&given.bootstrap_key_file, &given.bootstrap_key) {
        (Some(path), _) => (read_key_file(path)?, path.display().to_string()),
        (None, Some(key)) => (key.0.clone(), BOOTSTRAP_KEY_VARIABLE.to_owned()),
        (None, None) if given.auth.is_none() => return Ok(None),
        (None, None) => {
            return Err(CommandError::Missing {
                name: "--bootstrap-key-file or FERMATA_BOOTSTRAP_KEY",
                needed: "--auth needs the first admin key",
            });
        }
    };
    let mode = match given.auth {
        Some(AuthSetting::Optional) => AuthMode::Optional,
        Some(AuthSetting::Required) | None => AuthMode::Required,
    };
    let auth = Auth::new(&key, mode).map(Some);
    auth.map_err(|error| CommandError::Usage(format!("cannot use {source}: {error}")))
}

fn identity(
    given: &PartialSettings,
    peers: TlsMode,
    clients: TlsMode,
) -> Result<Option<Identity>, CommandError> {
    let missing = |name, needed| Err(CommandError::Missing { name, needed });
    let is_off = peers == TlsMode::Off && clients == TlsMode::Off;
    let ca = given.tls_ca.as_deref().filter(|_| peers != TlsMode::Off);
    match (&given.tls_cert, &given.tls_key) {
        (None, None) | (Some(_), Some(_)) if is_off => Ok(None),
        (None, _) => missing("--tls-cert", "TLS needs a certificate; see `fermata certs`"),
        (_, None) => missing("--tls-key", "the private key of --tls-cert"),
        _ if peers != TlsMode::Off && ca.is_none() => missing(
            "--tls-ca",
            "peer TLS needs the CA that signs the nodes' certificates",
        ),
        (Some(certificate), Some(key)) => Ok(Some(Identity::load(certificate, key, ca)?)),
    }
}

fn mode(setting: Option<TlsSetting>) -> TlsMode {
    match setting {
        None | Some(TlsSetting::Off) => TlsMode::Off,
        Some(TlsSetting::Allowed) => TlsMode::Allowed,
        Some(TlsSetting::Preferred) => TlsMode::Preferred,
        Some(TlsSetting::Required) => TlsMode::Required,
    }
}

fn invalid(name: &'static str, given: impl Display, allowed: impl Display) -> CommandError {
    CommandError::Setting {
        name,
        given: given.to_string(),
        allowed: allowed.to_string(),
    }
}
