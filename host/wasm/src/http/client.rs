//! The client that sends the requests of guests out of the cluster.
//!
//! [`HttpClient::send`] takes a request through five steps: the limit on the requests of its class
//! on this host, one DNS lookup, the egress check of every address, a connection to a checked
//! address, and TLS with the name of the origin. The client connects only to addresses that it
//! checked, so a second DNS answer cannot lead elsewhere. The guest follows redirects itself, under
//! the same checks. Proxy settings in the environment are ignored.
//!
//! Each request has its own connection, which ends with the request, and at the latest just after
//! its turn's `wall_ms`.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Arc, Weak};

use futures::future::BoxFuture;
use http_body_util::BodyExt as _;
use hyper::Request;
use hyper::header::HeaderValue;
use oprc_pool::{Fraction, Pool, Reservation};
use oprc_types::egress::{Destination, EgressPolicy, Scheme};
use oprc_types::id::ClassName;
use oprc_types::limits::HTTP_REQUESTS_PER_HOST_MAX;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout_at;
use tokio_util::sync::CancellationToken;
use wasmtime_wasi_http::{Error, WasiBody};

use super::connect::{DnsResolver, TlsClient, connect};
use super::exchange::{ResponseHead, Timeouts, exchange};
use crate::limits::TotalMemory;

/// Concurrent requests of all tasks of a host. Three quarters can be of one class, which is more
/// than it can have tasks.
const TASK_REQUESTS_MAX: usize = 1_536;
/// The quota of a class in the requests of tasks, and in the memory for buffered requests. On the
/// smallest host, that is enough for the largest request.
const CLASS_QUOTA: Fraction = Fraction(3, 4);

/// The HTTP client of this host. Clones share the request limit, the resolver and the TLS
/// configuration.
#[derive(Clone)]
pub(crate) struct HttpClient(Arc<Shared>);

struct Shared {
    /// One slot for each request of a turn.
    slots: Pool,
    task_slots: Pool,
    buffer_memory: Pool,
    resolver: DnsResolver,
    tls: TlsClient,
    /// The idempotency keys of requests that have no response yet. The token of a key is cancelled
    /// when its lock is dropped.
    locked_keys: Mutex<HashMap<HeaderValue, CancellationToken>>,
}

/// A checked request with the host's headers.
pub(super) struct PreparedRequest {
    pub(super) request: Request<WasiBody>,
    /// The class that the request counts for.
    pub(super) class: ClassName,
    pub(super) is_task: bool,
    /// The origin. The manifest of the class allows it.
    pub(super) destination: Destination,
    /// The egress rules of the class, which decide on the addresses.
    pub(super) egress: Arc<EgressPolicy>,
    /// How long each phase may take.
    pub(super) timeouts: Timeouts,
    /// The host's idempotency key, also if the guest has set another one. `None` if the request
    /// only reads, or no other run repeats it.
    pub(super) repeatable_key: Option<HeaderValue>,
}

impl HttpClient {
    /// Creates a client for a host with all the memory of this machine.
    #[cfg(test)]
    pub(crate) fn new() -> Self {
        Self::with_memory(TotalMemory::new(None))
    }

    /// Creates a client without open connections, for a host with this memory.
    pub(crate) fn with_memory(memory: TotalMemory) -> Self {
        Self(Arc::new(Shared {
            slots: Pool::new(HTTP_REQUESTS_PER_HOST_MAX),
            task_slots: Pool::with_class_quota(TASK_REQUESTS_MAX, CLASS_QUOTA),
            buffer_memory: Pool::with_class_quota(memory.outgoing_body_bytes(), CLASS_QUOTA),
            resolver: DnsResolver::new(),
            tls: TlsClient::default(),
            locked_keys: Mutex::default(),
        }))
    }

    /// The memory for requests whose keys depend on their bodies, in bytes.
    pub(super) fn buffer_memory(&self) -> Pool {
        self.0.buffer_memory.clone()
    }

    /// Takes the slot of one connection, for a request or a socket. `None` if the class has its
    /// quota.
    pub(crate) fn take_slot(&self, class: &ClassName, is_task: bool) -> Option<Reservation> {
        let slots = if is_task {
            &self.0.task_slots
        } else {
            &self.0.slots
        };
        slots.take(class).ok()
    }

    pub(crate) fn resolver(&self) -> &DnsResolver {
        &self.0.resolver
    }

    /// Takes all slots that `class` can get.
    #[cfg(test)]
    pub(crate) fn take_slots(&self, class: &ClassName) -> Vec<Reservation> {
        std::iter::from_fn(|| self.0.slots.take(class).ok()).collect()
    }

    /// Waits until no request of this host with this idempotency key waits for its response, and
    /// locks the key.
    pub(super) async fn lock_key(&self, key: HeaderValue) -> KeyLock {
        loop {
            let unlocked = match self.0.locked_keys.lock().entry(key.clone()) {
                Entry::Occupied(locked) => locked.get().clone(),
                Entry::Vacant(free) => {
                    free.insert(CancellationToken::new());
                    let client = self.clone();
                    return KeyLock { client, key };
                }
            };
            unlocked.cancelled().await;
        }
    }

    /// Sends a request, and returns once the head of the response is there. `permit` is that of the
    /// request within its turn.
    ///
    /// # Errors
    /// The error code of `wasi:http` for the phase that failed. `ConnectionLimitReached` if the
    /// class has its quota of [`HTTP_REQUESTS_PER_HOST_MAX`] requests in flight, or gets no slot
    /// for the DNS lookup in time.
    pub(super) async fn send(
        &self,
        prepared: PreparedRequest,
        permit: OwnedSemaphorePermit,
    ) -> Result<ResponseHead, Error> {
        let PreparedRequest {
            request,
            class,
            is_task,
            destination,
            egress,
            timeouts,
            ..
        } = prepared;
        let slot = self
            .take_slot(&class, is_task)
            .ok_or(Error::ConnectionLimitReached)?;
        let deadline = timeouts.deadline(timeouts.connect);
        let stream = connect(&destination, &egress, &self.0.resolver, &class, deadline).await?;
        match destination.scheme {
            Scheme::Http | Scheme::Tcp => exchange(stream, request, timeouts, permit, slot).await,
            Scheme::Https => {
                let handshake = Box::pin(self.0.tls.connect(&destination.host, stream));
                let handshake = timeout_at(deadline, handshake).await;
                let stream = handshake.map_err(|_| Error::ConnectionTimeout)??;
                exchange(stream, request, timeouts, permit, slot).await
            }
        }
    }
}

/// Lets one request at a time use an idempotency key, because a server rejects a key that is in
/// use, often with 409.
pub(super) struct KeyLock {
    client: HttpClient,
    key: HeaderValue,
}

impl KeyLock {
    /// Like [`HttpClient::send`], but a completely sent request goes on if the future is dropped.
    ///
    /// A caller can end a run at any time, by its deadline or by disconnecting. The server still
    /// works on the request then, and would reject its repetition. So the host waits for the head
    /// of the response without the run, and keeps the key locked meanwhile. The timeouts of the
    /// request limit this wait.
    pub(super) async fn send(
        self,
        mut prepared: PreparedRequest,
        permit: OwnedSemaphorePermit,
    ) -> Result<ResponseHead, Error> {
        let guard = Arc::new(());
        let mut pending = PendingRequest {
            response: None,
            unsent_body: Arc::downgrade(&guard),
        };
        prepared.request = prepared.request.map(|body| with_guard(body, guard));
        let response = async move {
            let lock = self;
            lock.client.send(prepared, permit).await
        };
        let result = pending.response.insert(Box::pin(response)).await;
        pending.response = None;
        result
    }
}

impl Drop for KeyLock {
    fn drop(&mut self) {
        let unlocked = self.client.0.locked_keys.lock().remove(&self.key);
        if let Some(unlocked) = unlocked {
            unlocked.cancel();
        }
    }
}

/// Returns a body that drops `guard` when it is dropped.
fn with_guard(body: WasiBody, guard: impl Send + 'static) -> WasiBody {
    // unlike `map_frame`, this keeps the size of the body known
    let body = body.map_err(move |error| {
        let _guard = &guard;
        error
    });
    body.boxed_unsync()
}

/// A request that continues in a task of its own if it is dropped after it was sent.
struct PendingRequest {
    /// `None` once the head of the response has arrived.
    response: Option<BoxFuture<'static, Result<ResponseHead, Error>>>,
    /// Alive until the connection has taken the whole body.
    unsent_body: Weak<()>,
}

impl Drop for PendingRequest {
    fn drop(&mut self) {
        // An incomplete body ends with its run, and must not reach the server as a complete one.
        if self.unsent_body.strong_count() == 0
            && let Some(response) = self.response.take()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(async move { drop(response.await) });
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::time::Duration;

    use http_body_util::Empty;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio::sync::Semaphore;
    use tokio::time::Instant;
    use wasmtime_wasi_http::RequestOptions;

    use super::*;
    use crate::limits::test_class;

    /// Starts a server on loopback that sends `response` to every client and then keeps the
    /// connection open. Returns its address.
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
        let prepared = PreparedRequest {
            request,
            class: class("A"),
            is_task: false,
            destination,
            egress: Arc::new(egress),
            timeouts,
            repeatable_key: None,
        };
        client.send(prepared, permit).await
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
    async fn request_past_the_quota_of_its_class_is_rejected() {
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
