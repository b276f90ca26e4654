//! TLS configuration and certificates, built on rustls.
//!
//! - [`Identity`]: a node's certificate, used to serve clients and to authenticate with peers.
//! - [`Trust`]: the CAs that an HTTPS client accepts.
//! - [`Authority`]: a private CA that issues node certificates.
//!
//! # Caveats
//!
//! - Certificates are verified during the handshake, so a reload affects only new connections.
//! - Revocation lists and OCSP are not checked.

#![forbid(unsafe_code)]

mod authority;
mod error;
mod identity;
mod peer_verifier;
mod pem;
mod provider;
mod trust;

#[cfg(test)]
mod tests;

pub use authority::{Authority, Issued, certificate_hosts};
pub use error::{TlsError, handshake_failure};
pub use hyper_util::client::legacy::connect::HttpConnector;
pub use identity::Identity;
pub use tokio_rustls::TlsStream;
pub use trust::{Connector, Trust};
