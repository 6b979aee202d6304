//! The HTTP state of one turn. It belongs to the turn's store, so no other turn can see it.

use std::sync::Arc;

use tokio::time::Instant;
use wasmtime_wasi_http::WasiHttpCtx;

use super::async_requests::AsyncRequests;
use super::outgoing_handler::OutgoingRequests;
use crate::call::context::CallContext;
use crate::call::object_access::ObjectAccess;
use crate::outgoing_http::HttpClient;

/// The context of `wasi:http`, and the requests that the turn sends.
pub(crate) struct HttpState {
    pub(crate) ctx: WasiHttpCtx,
    pub(crate) outgoing: AsyncRequests,
}

impl HttpState {
    /// Creates the state of a turn that ends by `turn_end`.
    pub(crate) fn new(
        client: HttpClient,
        call: Arc<CallContext>,
        access: &dyn ObjectAccess,
        turn_end: Instant,
    ) -> Self {
        let requests = OutgoingRequests::new(client, call, access, turn_end);
        Self {
            ctx: WasiHttpCtx::new(),
            outgoing: AsyncRequests {
                requests,
                order: None,
            },
        }
    }
}
