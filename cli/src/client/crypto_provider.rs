//! The cryptography of all TLS clients of this process.

use tokio_rustls::rustls::crypto::ring;

/// Makes `ring` the default provider of rustls. Without one, `reqwest` panics when it builds a
/// client, also for plain HTTP.
pub(crate) fn install() {
    // An error means that it is installed already, as in unit tests.
    let _ = ring::default_provider().install_default();
}
