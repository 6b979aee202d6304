//! Resolves the name of an origin, checks its addresses against the egress policy, connects to one
//! of them, and adds TLS.

use std::io::{self, ErrorKind};
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::Arc;

use oprc_pool::Pool;
use oprc_tls::https_client_config;
use oprc_types::egress::{Destination, EgressPolicy, Host};
use oprc_types::id::ClassName;
use tokio::net::TcpStream;
use tokio::sync::OnceCell;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls;
use tokio_rustls::rustls::pki_types::ServerName;
use wasmtime_wasi_http::Error;

use super::limited_stream::LimitedStream;

/// Addresses of one origin that are tried, one after the other.
const ADDRESSES_MAX: usize = 4;

/// Concurrent DNS lookups; half of them can be of one class. Each one occupies a thread until the
/// system's resolver returns, even after its timeout.
const LOOKUPS_MAX: usize = 64;

/// The system's DNS resolver, with a limit on concurrent lookups.
pub(crate) struct DnsResolver(Pool);

impl DnsResolver {
    pub(super) fn new() -> Self {
        Self(Pool::new(LOOKUPS_MAX))
    }

    /// Returns all addresses of a name. The task holds the slot, so a caller that times out does
    /// not free the thread early.
    pub(crate) async fn resolve(
        &self,
        name: &str,
        port: u16,
        class: &ClassName,
        deadline: Instant,
    ) -> Result<Vec<SocketAddr>, Error> {
        let slot = timeout_at(deadline, self.0.wait(class))
            .await
            .map_err(|_| Error::ConnectionLimitReached)?;
        let name = name.to_owned();
        let lookup = spawn_blocking(move || {
            let _slot = slot;
            (name, port).to_socket_addrs().map(Iterator::collect)
        });
        let dns_error = |error: io::Error| Error::DnsError {
            rcode: Some(error.to_string()),
            info_code: None,
        };
        match timeout_at(deadline, lookup).await {
            Ok(Ok(addresses)) => addresses.map_err(dns_error),
            Ok(Err(_)) => Err(Error::InternalError(Some(
                "the DNS lookup was aborted".to_owned(),
            ))),
            Err(_) => Err(Error::DnsTimeout),
        }
    }
}

/// Connects to an address of `destination` that `egress` allows. The DNS lookup counts for `class`.
///
/// # Errors
/// `DestinationIpProhibited` if `egress` allows none of the addresses; otherwise the error of the
/// last attempt.
pub(super) async fn connect(
    destination: &Destination,
    egress: &EgressPolicy,
    resolver: &DnsResolver,
    class: &ClassName,
    deadline: Instant,
) -> Result<TcpStream, Error> {
    let port = destination.port;
    let addresses = match &destination.host {
        Host::Address(address) => vec![SocketAddr::new(*address, port)],
        Host::Name(name) => resolver.resolve(name, port, class, deadline).await?,
    };
    let addresses = allowed(destination, egress, addresses)?;
    let mut failure = Error::DestinationNotFound;
    for (index, address) in addresses.iter().enumerate() {
        // the remaining time is split evenly, so that an address that does not answer leaves time
        // for the next one
        let time_left = deadline.saturating_duration_since(Instant::now());
        let time = time_left / u32::try_from(addresses.len() - index).unwrap_or(1);
        match timeout(time, connect_to(*address)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => failure = connect_error(&error),
            Err(_) => failure = Error::ConnectionTimeout,
        }
    }
    Err(failure)
}

/// Returns the first addresses that the policy allows, up to [`ADDRESSES_MAX`].
fn allowed(
    destination: &Destination,
    egress: &EgressPolicy,
    mut addresses: Vec<SocketAddr>,
) -> Result<Vec<SocketAddr>, Error> {
    if addresses.is_empty() {
        return Err(Error::DestinationNotFound);
    }
    addresses.retain(|address| egress.allows_address(&destination.host, address.ip()));
    addresses.truncate(ADDRESSES_MAX);
    if addresses.is_empty() {
        return Err(Error::DestinationIpProhibited);
    }
    Ok(addresses)
}

async fn connect_to(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

fn connect_error(error: &io::Error) -> Error {
    match error.kind() {
        ErrorKind::ConnectionRefused => Error::ConnectionRefused,
        ErrorKind::TimedOut => Error::ConnectionTimeout,
        ErrorKind::HostUnreachable
        | ErrorKind::NetworkUnreachable
        | ErrorKind::AddrNotAvailable => Error::DestinationIpUnroutable,
        _ => Error::DestinationUnavailable,
    }
}

/// A TLS client. The first connection reads the root certificates: the system's, or those in
/// `SSL_CERT_FILE` and `SSL_CERT_DIR`.
#[derive(Default)]
pub(super) struct TlsClient(OnceCell<TlsConnector>);

impl TlsClient {
    /// Performs the TLS handshake on `stream`. The limits count encrypted bytes, because a large
    /// record can contain one byte.
    ///
    /// # Errors
    /// `TlsCertificateError` if the server's certificate is not valid for `host`.
    pub(super) async fn connect(
        &self,
        host: &Host,
        stream: TcpStream,
    ) -> Result<TlsStream<LimitedStream<TcpStream>>, Error> {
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
    let config = spawn_blocking(https_client_config).await;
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::limits::test_class;
    use oprc_types::egress::Scheme;

    fn class(name: &str) -> ClassName {
        test_class(name)
    }

    fn destination(authority: &str) -> Destination {
        Destination::parse(Scheme::Http, authority).unwrap()
    }

    fn addresses(texts: &[&str]) -> Vec<SocketAddr> {
        texts
            .iter()
            .map(|text| SocketAddr::new(text.parse().unwrap(), 80))
            .collect()
    }

    #[test]
    fn private_addresses_of_a_public_name_are_skipped() {
        let egress = EgressPolicy::parse(&["http://example.com".to_owned()], &[]).unwrap();
        let allowed =
            |found: &[&str]| allowed(&destination("example.com"), &egress, addresses(found));
        let mixed = [
            "10.0.0.1",
            "93.184.215.14",
            "::ffff:127.0.0.1",
            "169.254.169.254",
            "2606:4700::1111",
        ];
        assert_eq!(
            allowed(&mixed).unwrap(),
            addresses(&["93.184.215.14", "2606:4700::1111"])
        );
        assert!(matches!(
            allowed(&["10.0.0.1", "::1"]),
            Err(Error::DestinationIpProhibited)
        ));
        assert!(matches!(allowed(&[]), Err(Error::DestinationNotFound)));
        assert_eq!(allowed(&["1.1.1.1"; 9]).unwrap().len(), ADDRESSES_MAX);
    }

    async fn until_idle(resolver: &DnsResolver) {
        while resolver.0.usage().in_use > 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    #[tokio::test]
    async fn lookup_past_the_quota_of_its_class_waits() {
        let resolver = DnsResolver::new();
        let class = class("A");
        let deadline = || Instant::now() + Duration::from_secs(30);
        assert!(
            !resolver
                .resolve("localhost", 80, &class, deadline())
                .await
                .unwrap()
                .is_empty()
        );
        until_idle(&resolver).await;

        // a lookup past the quota of its class waits until its deadline
        let all: Vec<_> = (0..LOOKUPS_MAX / 2)
            .map(|_| resolver.0.take(&class).unwrap())
            .collect();
        let soon = Instant::now() + Duration::from_millis(50);
        assert!(matches!(
            resolver.resolve("localhost", 80, &class, soon).await,
            Err(Error::ConnectionLimitReached)
        ));
        drop(all);
        assert!(
            resolver
                .resolve("localhost", 80, &class, deadline())
                .await
                .is_ok()
        );
    }

    #[tokio::test]
    async fn closed_port_is_connection_refused() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let authority = listener.local_addr().unwrap().to_string();
        let egress = EgressPolicy::parse(&[format!("http://{authority}")], &[]).unwrap();
        let resolver = DnsResolver::new();
        let deadline = Instant::now() + Duration::from_secs(30);
        assert!(
            connect(
                &destination(&authority),
                &egress,
                &resolver,
                &class("A"),
                deadline
            )
            .await
            .is_ok()
        );
        drop(listener);
        assert!(matches!(
            connect(
                &destination(&authority),
                &egress,
                &resolver,
                &class("A"),
                deadline
            )
            .await,
            Err(Error::ConnectionRefused)
        ));
    }
}
