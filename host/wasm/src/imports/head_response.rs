//! Lets a handler answer HEAD with the length of the response to GET (RFC 9110, 8.6), which has no
//! body.
//!
//! The implementation of `wasmtime_wasi_http` rejects a body that is not as long as
//! `Content-Length` says.

use hyper::Method;
use wasmtime::StoreContextMut;
use wasmtime::component::{Linker, Resource};
use wasmtime_wasi_http::p2::bindings::http::types::HostOutgoingResponse as _;
use wasmtime_wasi_http::p2::body::{HostOutgoingBody, StreamContext};
use wasmtime_wasi_http::p2::types::HostOutgoingResponse;
use wasmtime_wasi_http::{WasiHttpCtxView, WasiHttpView as _};

use crate::instance::StoreData;

/// The interface in the version that `wasmtime_wasi_http` implements.
pub(super) const TYPES: &str = "wasi:http/types@0.2.12";

/// The result of `outgoing-response.body`.
type BodyResult = Result<Resource<HostOutgoingBody>, ()>;

/// Replaces the function `outgoing-response.body`. The linker must allow it.
///
/// # Errors
/// The linker has another definition of that name.
pub(crate) fn add_to_linker(linker: &mut Linker<StoreData>) -> wasmtime::Result<()> {
    linker
        .instance(TYPES)?
        .func_wrap("[method]outgoing-response.body", body)
}

fn body(
    mut store: StoreContextMut<'_, StoreData>,
    (response,): (Resource<HostOutgoingResponse>,),
) -> wasmtime::Result<(BodyResult,)> {
    let answers_head = store.data().http_method == Some(Method::HEAD);
    let mut http = store.data_mut().http();
    let body = if answers_head {
        unchecked_body(&mut http, &response)?
    } else {
        http.body(response)?
    };
    Ok((body,))
}

/// Creates the body of a response without a check of its length.
fn unchecked_body(
    http: &mut WasiHttpCtxView<'_>,
    response: &Resource<HostOutgoingResponse>,
) -> wasmtime::Result<BodyResult> {
    let buffer_chunks = http.hooks.p2_outgoing_body_buffer_chunks();
    let chunk_size = http.hooks.p2_outgoing_body_chunk_size();
    let response = http.table.get_mut(response)?;
    if response.body.is_some() {
        return Ok(Err(()));
    }
    let (guest_side, host_side) =
        HostOutgoingBody::new(StreamContext::Response, None, buffer_chunks, chunk_size);
    response.body = Some(host_side);
    Ok(Ok(http.table.push(guest_side)?))
}
