//! The cryptography of all TLS connections.

use tokio_rustls::rustls::crypto::{CryptoProvider, ring};

/// Returns the algorithms of `ring`, which has no post-quantum key exchange.
#[expect(
    deprecated,
    reason = "rustls prefers aws-lc, which `deny.toml` bans as a second C library"
)]
pub fn crypto_provider() -> CryptoProvider {
    ring::default_provider()
}
