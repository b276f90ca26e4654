//! Validates a node's certificate files and builds rustls configurations from them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::{Resumption, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{ClientConfig, ServerConfig};

use crate::error::{TlsError, explain};
use crate::peer_verifier::PeerVerifier;
use crate::pem;
use crate::provider::provider;

#[derive(Debug)]
pub(super) struct Files {
    pub(super) certificate: PathBuf,
    pub(super) key: PathBuf,
    pub(super) ca: Option<PathBuf>,
}

/// Changes are found by comparing contents, which also works when a symlink is swapped or a copy
/// keeps its modification time.
#[derive(PartialEq, Eq)]
pub(super) struct Contents {
    certificate: Vec<u8>,
    key: Vec<u8>,
    /// Empty without a CA file.
    ca: Vec<u8>,
}

pub(super) struct Loaded {
    pub(super) contents: Contents,
    leaf: CertificateDer<'static>,
    pub(super) expires_at_s: i64,
    pub(super) clients: Arc<ServerConfig>,
    pub(super) peers: Option<PeerConfigs>,
}

#[derive(Clone)]
pub(super) struct PeerConfigs {
    pub(super) incoming: Arc<ServerConfig>,
    pub(super) outgoing: Arc<ClientConfig>,
    pub(super) ca_expires_at_s: i64,
}

impl Files {
    pub(super) fn read(&self) -> Result<Contents, TlsError> {
        Ok(Contents {
            certificate: pem::read(&self.certificate)?,
            key: pem::read(&self.key)?,
            ca: self.ca.as_deref().map_or(Ok(Vec::new()), pem::read)?,
        })
    }

    pub(super) fn are_regular(&self) -> bool {
        let mut paths = [&self.certificate, &self.key].into_iter().chain(&self.ca);
        paths.all(|path| path.is_file())
    }

    pub(super) fn load(&self, contents: Contents) -> Result<Loaded, TlsError> {
        let invalid = |reason: &str| TlsError::file(&self.certificate, reason);
        let chain = pem::certificates(&contents.certificate).map_err(invalid)?;
        let leaf = chain[0].clone();
        pem::check_validity(&leaf).map_err(|reason| invalid(&reason))?;
        let expires_at_s = pem::expires_at_s(&chain).map_err(invalid)?;
        let key = self.certified_key(chain, &contents.key)?;
        let peers = self
            .ca
            .as_deref()
            .map(|ca| self.peers(ca, &contents.ca, &key));
        let mut clients = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| invalid(&explain(&error)))?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
        clients.alpn_protocols = vec![b"http/1.1".to_vec(), b"http/1.0".to_vec()];
        Ok(Loaded {
            leaf,
            expires_at_s,
            clients: Arc::new(clients),
            peers: peers.transpose()?,
            contents,
        })
    }

    pub(super) fn check_host(
        &self,
        loaded: &Loaded,
        host: &ServerName<'_>,
    ) -> Result<(), TlsError> {
        ParsedCertificate::try_from(&loaded.leaf)
            .and_then(|leaf| verify_server_name(&leaf, host))
            .map_err(|error| TlsError::file(&self.certificate, explain(&error)))
    }

    fn certified_key(
        &self,
        chain: Vec<CertificateDer<'static>>,
        key: &[u8],
    ) -> Result<CertifiedKey, TlsError> {
        let invalid = |reason: &str| TlsError::file(&self.key, reason);
        let key = pem::private_key(key).map_err(invalid)?;
        CertifiedKey::from_der(chain, key, &provider()).map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => {
                let path = self.certificate.display();
                invalid(&format!(
                    "the key does not match the first certificate in {path}"
                ))
            }
            rustls::Error::InvalidCertificate(_) => {
                TlsError::file(&self.certificate, explain(&error))
            }
            _ => invalid("expected an RSA (2048 to 4096 bits), P-256, P-384 or Ed25519 key"),
        })
    }

    fn peers(&self, ca: &Path, bundle: &[u8], key: &CertifiedKey) -> Result<PeerConfigs, TlsError> {
        let invalid = |reason| TlsError::file(ca, reason);
        let rejected = |error: rustls::Error| {
            let reason = format!(
                "peers that trust {} would reject it: {}",
                ca.display(),
                explain(&error)
            );
            TlsError::file(&self.certificate, reason)
        };
        let roots = Arc::new(pem::roots(bundle).map_err(invalid)?);
        let verifier =
            PeerVerifier::new(Arc::clone(&roots)).map_err(|error| TlsError::file(ca, error))?;
        verifier
            .verify_client_cert(&key.cert[0], &key.cert[1..], UnixTime::now())
            .map_err(rejected)?;
        let provider = provider();
        let resolver = || Arc::new(SingleCertAndKey::from(key.clone()));
        let mut incoming = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])
            .map_err(rejected)?
            .with_client_cert_verifier(Arc::new(verifier))
            .with_cert_resolver(resolver());
        let mut outgoing = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .map_err(rejected)?
            .with_root_certificates(roots)
            .with_client_cert_resolver(resolver());
        // A resumed session skips verification, and would outlive its certificate.
        incoming.send_tls13_tickets = 0;
        outgoing.resumption = Resumption::disabled();
        Ok(PeerConfigs {
            incoming: Arc::new(incoming),
            outgoing: Arc::new(outgoing),
            ca_expires_at_s: pem::issuer_expires_at_s(bundle, &key.cert).map_err(invalid)?,
        })
    }
}
