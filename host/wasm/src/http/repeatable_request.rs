//! A request that may change something, and that another run may send again with the same key.
//!
//! A caller can end a run at any time, by its deadline or by disconnecting. The server still works on the request then, and would
//! reject its repetition. So the host waits for the head of the response without the run, and keeps the key locked meanwhile.
//! The timeouts of the request limit this wait.

use std::sync::{Arc, Weak};

use futures::FutureExt as _;
use futures::future::BoxFuture;
use http_body_util::BodyExt as _;
use hyper::Request;
use tokio::runtime::Handle;
use wasmtime_wasi_http::{Error, WasiBody};

use crate::outgoing_http::{HttpClient, KeyLock, ResponseHead, SendOptions};

/// Like [`HttpClient::send`], but a completely sent request goes on if the future is dropped.
pub(super) async fn send(
    client: HttpClient,
    request: Request<WasiBody>,
    options: SendOptions,
    lock: KeyLock,
) -> Result<ResponseHead, Error> {
    let guard = Arc::new(());
    let unsent_body = Arc::downgrade(&guard);
    let request = request.map(|body| with_guard(body, guard));
    let response = async move {
        let _lock = lock;
        client.send(request, options).await
    };
    let mut pending = PendingRequest {
        response: None,
        unsent_body,
    };
    let result = pending.response.insert(response.boxed()).await;
    pending.response = None;
    result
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

struct PendingRequest {
    /// `None` once the head of the response has arrived.
    response: Option<BoxFuture<'static, Result<ResponseHead, Error>>>,
    /// Alive until the connection has taken the whole body.
    unsent_body: Weak<()>,
}

impl Drop for PendingRequest {
    fn drop(&mut self) {
        // An incomplete body ends with its run, and must not reach the server as a complete one.
        let is_sent = self.unsent_body.strong_count() == 0;
        let Some(response) = self.response.take().filter(|_| is_sent) else {
            return;
        };
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(async move {
                drop(response.await);
            });
        }
    }
}
