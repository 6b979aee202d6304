//! Counts the connections and request bodies of a turn. They live in tasks and streams, where no table lists them.

use std::sync::Arc;

use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use oprc_types::limits::KIB;
use wasmtime_wasi_http::{Error, WasiBody};

use crate::outgoing_http::{ResponseHead, SOCKET_BYTES};

/// The buffers of the kernel, hyper and TLS for one connection, and the frames on their way to the guest.
pub(super) const CONNECTION_BYTES: usize = SOCKET_BYTES + 512 * KIB;

/// What the host still has of the requests that a turn has sent. Each counted thing holds a clone of its `Arc`.
#[derive(Default)]
pub(super) struct OpenRequests {
    connections: Arc<()>,
    bodies: Arc<()>,
}

impl OpenRequests {
    /// Returns the number of requests that wait for a connection, have one, or have unread frames from one.
    pub(super) fn connections(&self) -> usize {
        Arc::strong_count(&self.connections) - 1
    }

    /// Returns the number of request bodies that are not sent to their end.
    pub(super) fn bodies(&self) -> usize {
        Arc::strong_count(&self.bodies) - 1
    }

    /// Counts the body of a request until it is dropped.
    pub(super) fn count_body(&self, body: WasiBody) -> WasiBody {
        if body.is_end_stream() {
            return body;
        }
        with_guard(body, Arc::clone(&self.bodies))
    }

    /// Counts a request until `response`, the body that it returns and its connection have all ended.
    pub(super) fn count_connection<F: Future<Output = Result<ResponseHead, Error>> + Send>(
        &self,
        response: F,
    ) -> impl Future<Output = Result<ResponseHead, Error>> + Send + use<F> {
        let guard = Arc::new(Arc::clone(&self.connections));
        async move {
            let (response, connection) = response.await?;
            let response = response.map(|body| with_guard(body, Arc::clone(&guard)));
            let driver = async move {
                let result = Box::into_pin(connection).await;
                drop(guard);
                result
            };
            Ok::<ResponseHead, Error>((response, Box::new(driver)))
        }
    }
}

/// Returns a body that drops `guard` when it is dropped.
pub(super) fn with_guard(body: WasiBody, guard: impl Send + 'static) -> WasiBody {
    // unlike `map_frame`, this keeps the size of the body known
    let body = body.map_err(move |error| {
        let _guard = &guard;
        error
    });
    body.boxed_unsync()
}
