//! TLS connections to origins. Trusted are the system's root certificates, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`.

use std::io;
use std::sync::Arc;

use oprc_tls::https_client_config;
use oprc_types::egress::Host;
use tokio::sync::OnceCell;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls;
use tokio_rustls::rustls::pki_types::ServerName;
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
    let config = tokio::task::spawn_blocking(https_client_config).await;
    let config = config.map_err(|error| Error::InternalError(Some(error.to_string())))?;
    let config = config.map_err(|error| {
        tracing::error!(%error, "https requests of guests fail");
        Error::ConfigurationError
    })?;
    Ok(TlsConnector::from(Arc::new(config)))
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
