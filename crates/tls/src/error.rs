//! Configuration errors, and explanations of failed handshakes.

use std::error::Error;
use std::fmt::Display;
use std::io;
use std::iter::successors;
use std::path::{Path, PathBuf};

use rustls::{AlertDescription, CertificateError, InvalidMessage};

/// Unusable certificates or keys. Messages never quote a file's contents.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file is unreadable or has the wrong contents.
    #[error("cannot use {}: {reason}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// Input that did not come from a file is invalid.
    #[error("{0}")]
    Invalid(String),
    /// Generating a key or signing a certificate failed.
    #[error("cannot create a certificate: {0}")]
    Generate(String),
}

impl TlsError {
    pub(crate) fn file(path: &Path, reason: impl Display) -> Self {
        Self::File {
            path: path.to_owned(),
            reason: reason.to_string(),
        }
    }

    pub(crate) fn generate(cause: impl Display) -> Self {
        Self::Generate(cause.to_string())
    }
}

/// Explains the TLS error among the causes of `error`. Returns `None` for network errors.
#[must_use]
pub fn handshake_failure(error: &(dyn Error + 'static)) -> Option<String> {
    successors(Some(error), |&error| cause(error))
        .find_map(|error| error.downcast_ref::<rustls::Error>())
        .map(explain)
}

/// `io::Error::source` skips the error that it wraps.
fn cause<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a (dyn Error + 'static)> {
    match error.downcast_ref().and_then(io::Error::get_ref) {
        Some(inner) => Some(inner),
        None => error.source(),
    }
}

pub(crate) fn explain(error: &rustls::Error) -> String {
    use rustls::Error as Tls;
    match error {
        Tls::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => "the certificate is not signed by a trusted CA".to_owned(),
        Tls::InvalidCertificate(
            CertificateError::UnsupportedSignatureAlgorithmContext { .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        ) => "the certificate's CA uses an unsupported key or hash, such as P-521 or SHA-1: \
              expected RSA (2048 to 8192 bits), P-256 or P-384 with SHA-256 or SHA-384, or Ed25519"
            .to_owned(),
        Tls::InvalidCertificate(error) => error.to_string(),
        Tls::NoCertificatesPresented => "no certificate was presented".to_owned(),
        Tls::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "the other side does not use TLS".to_owned()
        }
        Tls::AlertReceived(AlertDescription::UnknownCA) => {
            "the other side does not trust the CA of our certificate".to_owned()
        }
        Tls::AlertReceived(alert) => format!("the other side rejected the handshake: {alert:?}"),
        Tls::General(reason) => reason.clone(),
        other => other.to_string(),
    }
}
