//! The cryptography of all TLS clients of this process.

/// Makes `ring` the default provider of rustls. Without one, `reqwest` panics when it builds a
/// client, also for plain HTTP.
pub(crate) fn install() {
    // An error means that it is installed already, as in unit tests.
    let _ = oprc_tls::crypto_provider().install_default();
}
