//! TLS configuration and certificates.
