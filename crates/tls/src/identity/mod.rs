//! A node's certificate, key and peer CAs, which reload as one unit.

mod files;

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fmt, io};

use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use self::files::{Files, Loaded, PeerConfigs};
use crate::error::TlsError;
use crate::pem;

const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// A node's certificate and key, and the CAs of its peers. Clones share reloads.
///
/// Handshakes have no timeout of their own.
#[derive(Clone)]
pub struct Identity {
    files: Arc<Files>,
    /// False if a file is a pipe, which can be read only once.
    is_reloadable: bool,
    state: Arc<Mutex<State>>,
}

struct State {
    loaded: Arc<Loaded>,
    required_host: Option<ServerName<'static>>,
    /// Why the last reload failed.
    failure: Option<String>,
}

impl Identity {
    /// Loads PEM files. `certificate` holds the node's certificate, then any intermediates. Peer
    /// connections need `ca`.
    ///
    /// # Errors
    /// A file is invalid, the key does not match, the certificate is outside its validity period,
    /// or peers that trust `ca` would reject it.
    pub fn load(certificate: &Path, key: &Path, ca: Option<&Path>) -> Result<Self, TlsError> {
        let files = Files {
            certificate: certificate.to_owned(),
            key: key.to_owned(),
            ca: ca.map(Path::to_owned),
        };
        let state = State {
            loaded: Arc::new(files.load(files.read()?)?),
            required_host: None,
            failure: None,
        };
        Ok(Self {
            is_reloadable: files.are_regular(),
            files: Arc::new(files),
            state: Arc::new(Mutex::new(state)),
        })
    }

    /// Requires this certificate and its replacements to name the host of `address`, `host:port`.
    ///
    /// # Errors
    /// The current certificate does not.
    pub fn require_address(&self, address: &str) -> Result<(), TlsError> {
        let host = host(address)?;
        self.files.check_host(&self.loaded(), &host)?;
        self.state().required_host = Some(host);
        Ok(())
    }

    /// The earliest expiry in the certificate chain, in Unix seconds.
    #[must_use]
    pub fn expires_at_s(&self) -> i64 {
        self.loaded().expires_at_s
    }

    /// The expiry of the CA that signed the certificate, in Unix seconds.
    #[must_use]
    pub fn ca_expires_at_s(&self) -> Option<i64> {
        self.peers().ok().map(|peers| peers.ca_expires_at_s)
    }

    /// Whether the files are unusable, so that an earlier version is still in use.
    #[must_use]
    pub fn is_reload_failing(&self) -> bool {
        self.state().failure.is_some()
    }

    /// Reloads the files whenever they change, until cancelled.
    pub async fn watch(self) {
        if !self.is_reloadable {
            return;
        }
        loop {
            tokio::time::sleep(RELOAD_INTERVAL).await;
            self.spawn_reload().await;
        }
    }

    /// Reloads the files at once. Unlike [`Identity::watch`], it repeats an earlier warning.
    pub async fn reload_now(&self) {
        if self.is_reloadable {
            if let Some(failure) = &mut self.state().failure {
                failure.clear();
            }
            self.spawn_reload().await;
        }
    }

    async fn spawn_reload(&self) {
        let identity = self.clone();
        // Fails only when the runtime shuts down.
        let _ = tokio::task::spawn_blocking(move || identity.reload()).await;
    }

    /// Keeps the previous version if the files are unusable, and warns once for each cause.
    pub(crate) fn reload(&self) {
        let failure = self.try_reload().err().map(|error| error.to_string());
        let previous = std::mem::replace(&mut self.state().failure, failure.clone());
        if failure.is_some() && failure != previous {
            tracing::warn!(error = failure, "keeping the previous TLS certificates");
        }
    }

    fn try_reload(&self) -> Result<(), TlsError> {
        let contents = self.files.read()?;
        if contents == self.loaded().contents {
            return Ok(());
        }
        let loaded = self.files.load(contents)?;
        let required_host = self.state().required_host.clone();
        if let Some(host) = required_host {
            self.files.check_host(&loaded, &host)?;
        }
        self.state().loaded = Arc::new(loaded);
        tracing::info!(
            expires_at = self.expires_at_s(),
            "reloaded TLS certificates"
        );
        Ok(())
    }

    /// Accepts an HTTPS client, which needs no certificate.
    ///
    /// # Errors
    /// The handshake failed.
    pub async fn accept_client<S>(&self, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let acceptor = TlsAcceptor::from(Arc::clone(&self.loaded().clients));
        Ok(acceptor.accept(stream).await?.into())
    }

    /// Accepts a peer, whose certificate must allow both server and client authentication.
    ///
    /// # Errors
    /// The handshake failed, or no CA was loaded.
    pub async fn accept_peer<S>(&self, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let acceptor = TlsAcceptor::from(self.peers()?.incoming);
        Ok(acceptor.accept(stream).await?.into())
    }

    /// Authenticates with the peer at `address`, `host:port`. If the peer rejects our certificate,
    /// the first read fails.
    ///
    /// # Errors
    /// The handshake failed, or no CA was loaded.
    pub async fn connect_peer<S>(&self, address: &str, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let host = host(address).map_err(io::Error::other)?;
        let connector = TlsConnector::from(self.peers()?.outgoing);
        Ok(connector.connect(host, stream).await?.into())
    }

    /// Like [`Identity::connect_peer`], but only returns the earliest expiry in the peer's chain, in
    /// Unix seconds.
    ///
    /// # Errors
    /// The handshake failed, or no CA was loaded.
    pub async fn peer_expires_at_s<S>(&self, address: &str, stream: S) -> io::Result<i64>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let mut stream = self.connect_peer(address, stream).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let expires_at_s = pem::expires_at_s(chain).map_err(io::Error::other);
        // The peer may already have rejected our certificate.
        let _ = stream.shutdown().await;
        expires_at_s
    }

    fn peers(&self) -> io::Result<PeerConfigs> {
        let peers = self.loaded().peers.clone();
        peers.ok_or_else(|| io::Error::other("no CA is configured for peers"))
    }

    fn loaded(&self) -> Arc<Loaded> {
        Arc::clone(&self.state().loaded)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_tuple("Identity")
            .field(&self.files)
            .finish()
    }
}

fn host(address: &str) -> Result<ServerName<'static>, TlsError> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
        .map_err(|_| TlsError::Invalid(format!("invalid address {address:?}: expected HOST:PORT")))
}
