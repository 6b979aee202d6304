//! The HTTP state of one turn. It belongs to the turn's store, so no other turn can see it.

use std::sync::Arc;

use tokio::time::Instant;
use wasmtime::component::ResourceTable;
use wasmtime_wasi_http::WasiHttpCtx;

use super::async_requests::AsyncRequests;
use super::outgoing_handler::OutgoingRequests;
use super::resource_memory::ResourceMemory;
use crate::outgoing_http::HttpClient;
use crate::wasm::buffer_memory::BufferMemory;
use crate::wasm::call_context::CallContext;
use crate::wasm::grid_access::ObjectAccess;

/// The context of `wasi:http`, and the requests that the turn sends.
pub(in crate::wasm) struct HttpState {
    pub(in crate::wasm) ctx: WasiHttpCtx,
    pub(in crate::wasm) outgoing: AsyncRequests,
    memory: ResourceMemory,
}

impl HttpState {
    /// Creates the state of a turn that ends by `turn_end`. `buffers` is empty memory of its class.
    pub(in crate::wasm) fn new(
        client: HttpClient,
        call: Arc<CallContext>,
        access: &dyn ObjectAccess,
        turn_end: Instant,
        buffers: BufferMemory,
    ) -> Self {
        let requests = OutgoingRequests::new(client, call, access, turn_end, buffers);
        Self {
            ctx: WasiHttpCtx::new(),
            outgoing: AsyncRequests {
                requests,
                order: None,
            },
            memory: ResourceMemory::default(),
        }
    }

    /// Returns the size of the turn's HTTP resources and open requests. To be called after each import.
    pub(in crate::wasm) fn bytes(&mut self, table: &mut ResourceTable) -> usize {
        self.memory.bytes(table, &self.outgoing.requests.open)
    }
}
