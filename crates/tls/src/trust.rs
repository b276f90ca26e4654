//! The CAs that an HTTPS client accepts.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use hyper_util::client::legacy::connect::HttpConnector;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};

use crate::error::TlsError;
use crate::pem;
use crate::provider::provider;

/// Connects to `http://` and `https://` URLs.
pub type Connector = hyper_rustls::HttpsConnector<HttpConnector>;

/// The CAs that an HTTPS client accepts. The default is [`Trust::system`].
#[derive(Clone, Default)]
pub struct Trust(Source);

#[derive(Clone, Default)]
enum Source {
    #[default]
    System,
    Fixed(Arc<RootCertStore>),
    File(PathBuf, Arc<Mutex<Bundle>>),
}

struct Bundle {
    /// The contents at the last read, valid or not. Empty if that read failed.
    pem: Vec<u8>,
    /// From the last valid contents.
    roots: Arc<RootCertStore>,
}

impl Trust {
    /// Trusts the system's CAs. They load at the first handshake, so plain HTTP never pays for it.
    #[must_use]
    pub fn system() -> Self {
        Self(Source::System)
    }

    /// Trusts only the CAs in a PEM file, which is checked for changes at each handshake.
    ///
    /// # Errors
    /// The file is unreadable or is not a list of certificates.
    pub fn from_file(path: &Path) -> Result<Self, TlsError> {
        let pem = pem::read(path)?;
        let roots = Arc::new(pem::roots(&pem).map_err(|reason| TlsError::file(path, reason))?);
        // A pipe can be read only once.
        if !path.is_file() {
            return Ok(Self(Source::Fixed(roots)));
        }
        let bundle = Arc::new(Mutex::new(Bundle { pem, roots }));
        Ok(Self(Source::File(path.to_owned(), bundle)))
    }

    /// Trusts only the given CAs.
    ///
    /// # Errors
    /// `pem` is not a list of certificates.
    pub fn from_pem(pem: &[u8]) -> Result<Self, TlsError> {
        let invalid = |reason| TlsError::Invalid(format!("invalid CA bundle: {reason}"));
        let roots = pem::roots(pem).map_err(invalid)?;
        Ok(Self(Source::Fixed(Arc::new(roots))))
    }

    /// Adds HTTPS support to `http`. Its connect timeout does not cover the handshake.
    #[must_use]
    pub fn connector(&self, mut http: HttpConnector) -> Connector {
        let provider = provider();
        let verifier = Verifier {
            trust: self.clone(),
            algorithms: provider.signature_verification_algorithms,
        };
        #[expect(clippy::expect_used, reason = "depends on no input")]
        let mut config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("ring supports the default TLS versions")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_no_client_auth();
        // A resumed session skips verification, and would outlive the removal of its CA.
        config.resumption = Resumption::disabled();
        http.enforce_http(false);
        Connector::from((http, config))
    }

    fn roots(&self) -> Arc<RootCertStore> {
        static SYSTEM: OnceLock<Arc<RootCertStore>> = OnceLock::new();
        match &self.0 {
            Source::System => Arc::clone(SYSTEM.get_or_init(system_roots)),
            Source::Fixed(roots) => Arc::clone(roots),
            Source::File(path, bundle) => {
                let mut bundle = bundle.lock().unwrap_or_else(PoisonError::into_inner);
                if let Err(error) = bundle.reload(path) {
                    tracing::warn!(%error, "keeping the previous CA certificates");
                }
                Arc::clone(&bundle.roots)
            }
        }
    }
}

impl fmt::Debug for Trust {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Source::System => write!(formatter, "Trust(system)"),
            Source::Fixed(roots) => write!(formatter, "Trust({} CAs)", roots.len()),
            Source::File(path, _) => write!(formatter, "Trust({})", path.display()),
        }
    }
}

impl Bundle {
    /// Fails only once for the same contents.
    fn reload(&mut self, path: &Path) -> Result<(), TlsError> {
        let read = pem::read(path);
        let pem = read.as_deref().unwrap_or_default();
        if pem != self.pem {
            self.pem = pem.to_vec();
            let roots = pem::roots(&read?).map_err(|reason| TlsError::file(path, reason))?;
            self.roots = Arc::new(roots);
        }
        Ok(())
    }
}

fn system_roots() -> Arc<RootCertStore> {
    let found = rustls_native_certs::load_native_certs();
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(found.certs);
    if roots.is_empty() {
        let error = found.errors.first().map(ToString::to_string);
        tracing::warn!(error, "found no system CA certificates");
    }
    Arc::new(roots)
}

/// Makes the standard checks of rustls, but looks the roots up at each handshake.
#[derive(Debug)]
struct Verifier {
    trust: Trust,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let leaf = ParsedCertificate::try_from(leaf)?;
        let (roots, algorithms) = (self.trust.roots(), self.algorithms.all);
        verify_server_cert_signed_by_trust_anchor(&leaf, &roots, intermediates, now, algorithms)?;
        verify_server_name(&leaf, name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
