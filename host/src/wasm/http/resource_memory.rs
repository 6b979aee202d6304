//! The memory of the HTTP resources that a guest has created. It may never send them, so that no limit of requests applies.

use std::any::Any;

use hyper::HeaderMap;
use hyper::http::uri::{Authority, PathAndQuery};
use wasmtime::component::ResourceTable;
use wasmtime_wasi_http::p2::bindings::http::types::Method;
use wasmtime_wasi_http::p2::types::{
    HostIncomingResponse, HostOutgoingRequest, HostOutgoingResponse,
};
use wasmtime_wasi_http::{FieldMap, p3};

use super::outgoing_handler::{BODY_CHUNK_BYTES, headers_bytes};

/// A body stores up to two unread chunks, and trailers up to the limit of `WasiHttpCtx`.
const BODY_BYTES: usize = 2 * BODY_CHUNK_BYTES + 128 * 1024;
/// Counted for each header in addition to its name and value.
const HEADER_OVERHEAD_BYTES: usize = 128;

/// Returns the approximate size of all HTTP resources in the table.
pub(in crate::wasm) fn resource_bytes(table: &mut ResourceTable) -> usize {
    table.iter_mut().map(|resource| bytes_of(&*resource)).sum()
}

fn bytes_of(resource: &dyn Any) -> usize {
    if let Some(headers) = resource.downcast_ref::<FieldMap>() {
        return map_bytes(headers);
    }
    if let Some(response) = resource.downcast_ref::<HostIncomingResponse>() {
        return map_bytes(&response.headers);
    }
    if let Some(response) = resource.downcast_ref::<HostOutgoingResponse>() {
        return map_bytes(&response.headers) + body_bytes(response.body.is_some());
    }
    if let Some(response) = resource.downcast_ref::<p3::Response>() {
        return map_bytes(&response.headers);
    }
    if let Some(request) = resource.downcast_ref::<p3::Request>() {
        let authority = request.authority.as_ref().map(Authority::as_str);
        let path = request.path_with_query.as_ref().map(PathAndQuery::as_str);
        let texts = [Some(request.method.as_str()), authority, path];
        let texts = texts.into_iter().flatten().map(str::len);
        return texts.sum::<usize>() + map_bytes(&request.headers);
    }
    let Some(request) = resource.downcast_ref::<HostOutgoingRequest>() else {
        return 0;
    };
    let method = if let Method::Other(method) = &request.method {
        method.len()
    } else {
        0
    };
    let uri = [&request.authority, &request.path_with_query]
        .into_iter()
        .flatten()
        .map(String::len);
    method + uri.sum::<usize>() + map_bytes(&request.headers) + body_bytes(request.body.is_some())
}

fn map_bytes(headers: &HeaderMap) -> usize {
    headers_bytes(headers) + headers.len() * HEADER_OVERHEAD_BYTES
}

fn body_bytes(exists: bool) -> usize {
    if exists { BODY_BYTES } else { 0 }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn requests_that_are_never_sent_are_counted() {
        let mut table = ResourceTable::new();
        assert_eq!(resource_bytes(&mut table), 0);
        let request = HostOutgoingRequest {
            method: Method::Other("M".repeat(1000)),
            scheme: None,
            authority: Some("a".repeat(200)),
            path_with_query: Some("/".into()),
            headers: FieldMap::default(),
            body: None,
        };
        let request = table.push(request).unwrap();
        let _headers = table.push(FieldMap::default()).unwrap();
        assert_eq!(resource_bytes(&mut table), 1201);
        table.delete(request).unwrap();
        assert_eq!(resource_bytes(&mut table), 0);
    }
}
