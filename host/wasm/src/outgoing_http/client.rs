//! Sends a guest's request and returns the head of its response.

use std::sync::Arc;

use hyper::Request;
use hyper::header::HeaderValue;
use oprc_types::egress::{Destination, EgressPolicy, Scheme};
use oprc_types::id::ClassName;
use oprc_types::limits::HTTP_REQUESTS_PER_HOST_MAX;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout_at;
use wasmtime_wasi_http::{Error, WasiBody};

use super::connect::{self, DnsResolver};
use super::exchange::{ResponseHead, exchange};
use super::key_locks::{KeyLock, KeyLocks};
use super::origin_socket::{DRAINING_SOCKETS_MAX, OriginSocket};
use super::timeouts::Timeouts;
use super::tls::TlsClient;
use crate::limits::ClassPool;

/// The HTTP client of this host. Clones share the request limit, the resolver and the TLS configuration.
#[derive(Clone)]
pub(crate) struct HttpClient(Arc<Shared>);

struct Shared {
    /// One slot for each request of this host.
    slots: ClassPool,
    /// One slot for each socket that still sends after its request has ended.
    draining: ClassPool,
    resolver: DnsResolver,
    tls: TlsClient,
    keys: KeyLocks,
}

/// How [`HttpClient::send`] sends a request.
pub(crate) struct SendOptions {
    /// The class that the request counts for.
    pub class: ClassName,
    /// The origin. The manifest of the class allows it.
    pub(crate) destination: Destination,
    /// The egress rules of the class, which decide on the addresses.
    pub egress: Arc<EgressPolicy>,
    /// How long each phase may take.
    pub(crate) timeouts: Timeouts,
    /// The request's permit within its turn.
    pub permit: OwnedSemaphorePermit,
}

impl HttpClient {
    /// Creates a client without open connections.
    pub(crate) fn new() -> Self {
        let slots = ClassPool::new(HTTP_REQUESTS_PER_HOST_MAX);
        Self(Arc::new(Shared {
            slots,
            draining: ClassPool::new(DRAINING_SOCKETS_MAX),
            resolver: DnsResolver::new(),
            tls: TlsClient::default(),
            keys: KeyLocks::default(),
        }))
    }

    /// Takes all slots that `class` can get.
    #[cfg(test)]
    pub(crate) fn take_slots(&self, class: &ClassName) -> Vec<crate::limits::Reservation> {
        std::iter::from_fn(|| self.0.slots.take(class).ok()).collect()
    }

    /// Waits until no request of this host with this idempotency key waits for its response, and locks the key.
    pub(crate) async fn lock_key(&self, key: HeaderValue) -> KeyLock {
        self.0.keys.clone().lock(key).await
    }

    /// Sends a request, and returns once the head of the response is there.
    ///
    /// # Errors
    /// The error code of `wasi:http` for the phase that failed. `ConnectionLimitReached` if the class has its quota of
    /// [`HTTP_REQUESTS_PER_HOST_MAX`] requests in flight, or gets no slot for the DNS lookup in time.
    pub(crate) async fn send(
        &self,
        request: Request<WasiBody>,
        options: SendOptions,
    ) -> Result<ResponseHead, Error> {
        let SendOptions {
            class,
            destination,
            egress,
            timeouts,
            permit,
        } = options;
        let slot = self
            .0
            .slots
            .take(&class)
            .map_err(|_| Error::ConnectionLimitReached)?;
        let deadline = timeouts.deadline(timeouts.connect);
        let stream =
            connect::connect(&destination, &egress, &self.0.resolver, &class, deadline).await?;
        let stream = OriginSocket::new(stream, self.0.draining.clone(), class.clone());
        match destination.scheme {
            Scheme::Http => exchange(stream, request, timeouts, permit, slot).await,
            Scheme::Https => {
                let handshake = Box::pin(self.0.tls.connect(&destination.host, stream));
                let handshake = timeout_at(deadline, handshake).await;
                let stream = handshake.map_err(|_| Error::ConnectionTimeout)??;
                exchange(stream, request, timeouts, permit, slot).await
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::time::Duration;

    use http_body_util::{BodyExt as _, Empty};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio::sync::Semaphore;
    use tokio::time::Instant;
    use wasmtime_wasi_http::RequestOptions;

    use super::*;
    use crate::limits::test_class;

    /// Starts a server on loopback that sends `response` to every client and then keeps the connection open. Returns its
    /// address.
    async fn start_server(response: &'static str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            let mut open = Vec::new();
            while let Ok((mut stream, _)) = listener.accept().await {
                // hyper rejects a response that arrives before the request was sent
                if stream.read_exact(&mut [0; 8]).await.is_err() {
                    continue; // the client reached its timeout before it sent anything
                }
                stream.write_all(response.as_bytes()).await.unwrap();
                open.push(stream);
            }
        });
        address.to_string()
    }

    fn class(name: &str) -> ClassName {
        test_class(name)
    }

    async fn send(
        client: &HttpClient,
        scheme: Scheme,
        authority: &str,
        [connect_ms, first_byte_ms, between_bytes_ms]: [u64; 3],
    ) -> Result<ResponseHead, Error> {
        let destination = Destination::parse(scheme, authority).unwrap();
        let networks = ["127.0.0.0/8".to_owned()];
        let egress = EgressPolicy::parse(&["http://127.0.0.1:1".to_owned()], &networks).unwrap();
        let timeout = |ms| Some(Duration::from_millis(ms));
        let options = RequestOptions {
            connect_timeout: timeout(connect_ms),
            first_byte_timeout: timeout(first_byte_ms),
            between_bytes_timeout: timeout(between_bytes_ms),
        };
        let timeouts =
            Timeouts::from_options(Some(options), Instant::now() + Duration::from_mins(1));
        let permit = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
        let request = Request::get("/")
            .body(Empty::new().map_err(|never| match never {}).boxed_unsync())
            .unwrap();
        let options = SendOptions {
            class: class("A"),
            destination,
            egress: Arc::new(egress),
            timeouts,
            permit,
        };
        client.send(request, options).await
    }

    /// A timeout that no test reaches.
    const LONG_MS: u64 = 20_000;

    #[tokio::test]
    async fn each_phase_ends_at_its_own_timeout() {
        let client = HttpClient::new();
        let silent = start_server("").await;
        // the connect timeout includes the TLS handshake
        let error = send(&client, Scheme::Https, &silent, [50, LONG_MS, LONG_MS])
            .await
            .err();
        assert!(matches!(error, Some(Error::ConnectionTimeout)), "{error:?}");
        let error = send(&client, Scheme::Http, &silent, [LONG_MS, 50, LONG_MS])
            .await
            .err();
        assert!(
            matches!(error, Some(Error::ConnectionReadTimeout)),
            "{error:?}"
        );
        let incomplete = start_server("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nabc").await;
        let (response, _connection) =
            send(&client, Scheme::Http, &incomplete, [LONG_MS, LONG_MS, 500])
                .await
                .unwrap();
        let mut body = response.into_body();
        assert_eq!(
            body.frame().await.unwrap().unwrap().into_data().unwrap(),
            "abc"
        );
        let error = body.frame().await.unwrap().err();
        assert!(
            matches!(error, Some(Error::ConnectionReadTimeout)),
            "{error:?}"
        );
    }

    #[tokio::test]
    async fn request_past_the_share_of_its_class_is_rejected() {
        let client = HttpClient::new();
        let take = |_| client.0.slots.take(&class("A")).unwrap();
        let _others: Vec<_> = (0..HTTP_REQUESTS_PER_HOST_MAX / 2 - 1).map(take).collect();
        let server = start_server("HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\nabc").await;
        let last = send(&client, Scheme::Http, &server, [LONG_MS; 3])
            .await
            .unwrap();
        let error = send(&client, Scheme::Http, &server, [LONG_MS; 3])
            .await
            .err();
        assert!(
            matches!(error, Some(Error::ConnectionLimitReached)),
            "{error:?}"
        );
        assert!(client.0.slots.take(&class("B")).is_ok());
        // dropping the response returns its slot
        drop(last);
        assert!(
            send(&client, Scheme::Http, &server, [LONG_MS; 3])
                .await
                .is_ok()
        );
    }
}
