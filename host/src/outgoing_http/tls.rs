//! TLS connections to origins. Trusted are the system's root certificates, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`.

use std::io;
use std::sync::Arc;

use oprc_tls::ChainLimit;
use oprc_types::egress::Host;
use tokio::sync::OnceCell;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{self, ClientConfig, RootCertStore};
use wasmtime_wasi_http::Error;

use super::limited_stream::LimitedStream;
use super::origin_socket::OriginSocket;

/// A TLS client. The first connection reads the root certificates.
#[derive(Default)]
pub(super) struct TlsClient(OnceCell<TlsConnector>);

impl TlsClient {
    /// Performs the TLS handshake on `stream`. The limits count encrypted bytes, because a large record can contain one byte.
    ///
    /// # Errors
    /// `TlsCertificateError` if the server's certificate is not valid for `host`.
    pub(super) async fn connect(
        &self,
        host: &Host,
        stream: OriginSocket,
    ) -> Result<TlsStream<LimitedStream<OriginSocket>>, Error> {
        let name = match host {
            Host::Address(address) => ServerName::from(*address),
            Host::Name(name) => {
                ServerName::try_from(name.clone()).map_err(|_| Error::HttpRequestUriInvalid)?
            }
        };
        let connector = self.0.get_or_try_init(connector).await?;
        connector
            .connect(name, LimitedStream::new(stream))
            .await
            .map_err(|error| tls_error(&error))
    }
}

async fn connector() -> Result<TlsConnector, Error> {
    let loaded = tokio::task::spawn_blocking(load_roots).await;
    let roots = loaded.map_err(|error| Error::InternalError(Some(error.to_string())))?;
    if roots.is_empty() {
        tracing::error!(
            "no trusted root certificates found: https requests of guests fail; set SSL_CERT_FILE"
        );
        return Err(Error::ConfigurationError);
    }
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider.clone());
    let verifier = verifier
        .build()
        .map_err(|error| Error::InternalError(Some(error.to_string())))?;
    let config =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.map_err(|error| Error::InternalError(Some(error.to_string())))?;
    let mut config = config
        .dangerous()
        .with_custom_certificate_verifier(ChainLimit::new(verifier))
        .with_no_client_auth();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(TlsConnector::from(Arc::new(config)))
}

fn load_roots() -> RootCertStore {
    let found = rustls_native_certs::load_native_certs();
    for error in found.errors {
        tracing::warn!(%error, "cannot read a trusted root certificate");
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(found.certs);
    roots
}

fn tls_error(error: &io::Error) -> Error {
    match error
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<rustls::Error>())
    {
        Some(rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented) => {
            Error::TlsCertificateError
        }
        Some(rustls::Error::AlertReceived(alert)) => Error::TlsAlertReceived {
            alert_id: Some(u8::from(*alert)),
            alert_message: alert.as_str().map(str::to_owned),
        },
        Some(_) => Error::TlsProtocolError,
        None => Error::ConnectionTerminated,
    }
}
