//! The cryptography behind rustls.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};

/// Passed explicitly, so that it cannot conflict with an application's process-wide default.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but builds with a C compiler alone"
)]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}
