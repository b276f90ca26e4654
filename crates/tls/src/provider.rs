//! The cryptography behind rustls.

use std::sync::Arc;

use rustls::crypto::ring::kx_group::{SECP256R1, SECP384R1, X25519};
use rustls::crypto::{CryptoProvider, ring};

/// Passed explicitly, so that it cannot conflict with an application's process-wide default.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but builds with a C compiler alone"
)]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider {
        // The default prefers P-384. That is far slower, and costs a round trip, because most
        // clients offer a key share only for X25519.
        kx_groups: vec![X25519, SECP256R1, SECP384R1],
        ..ring::default_provider()
    })
}
