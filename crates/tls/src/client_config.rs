//! The TLS settings of a client that trusts the authorities of its machine.

use std::sync::Arc;

use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::{ClientConfig, Error, RootCertStore};

use crate::{ChainLimit, crypto_provider};

/// Returns the settings for HTTP/1.1, with a [`ChainLimit`]. Trusted are the system's root
/// certificates, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`. Blocks on the file system.
///
/// # Errors
/// If there are no root certificates.
pub fn https_client_config() -> Result<ClientConfig, Error> {
    let provider = Arc::new(crypto_provider());
    let verifier =
        WebPkiServerVerifier::builder_with_provider(Arc::new(load_roots()), provider.clone())
            .build()
            .map_err(|_| {
                Error::General("no trusted root certificates found; set SSL_CERT_FILE".into())
            })?;
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(ChainLimit::new(verifier))
        .with_no_client_auth();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(config)
}

pub(crate) fn load_roots() -> RootCertStore {
    let found = rustls_native_certs::load_native_certs();
    for error in found.errors {
        tracing::warn!(%error, "cannot read a trusted root certificate");
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(found.certs);
    roots
}
