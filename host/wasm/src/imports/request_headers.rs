//! Lets a handler drop its request before the request's headers.
//!
//! WASI says that this traps, and `wasmtime_wasi_http` enforces it. But deployed components can
//! depend on it, for example if a garbage collector chooses the order. The headers are a copy, so
//! they do not need the request.

use wasmtime::component::{Linker, Resource};
use wasmtime_wasi_http::WasiHttpView as _;
use wasmtime_wasi_http::p2::bindings::http::types::HostIncomingRequest as _;
use wasmtime_wasi_http::p2::types::HostIncomingRequest;

use super::head_response::TYPES;
use crate::instance::StoreData;

/// Replaces the function `incoming-request.headers`. The linker must allow shadowing.
pub(super) fn add_to_linker(linker: &mut Linker<StoreData>) -> wasmtime::Result<()> {
    linker.instance(TYPES)?.func_wrap(
        "[method]incoming-request.headers",
        |mut store, (request,): (Resource<HostIncomingRequest>,)| {
            let mut http = store.data_mut().http();
            let child = http.headers(request)?;
            let headers = http.table.delete(child)?;
            Ok((http.table.push(headers)?,))
        },
    )
}
