//! The memory of the HTTP resources that a guest has created, and of the requests that it has sent.
//!
//! The libraries do not report what they have allocated. So each size is an estimate from above, and what the host cannot
//! inspect counts as the largest thing that it can be.

use std::any::Any;

use hyper::HeaderMap;
use oprc_types::limits::{HTTP_RESPONSE_HEAD_BYTES_MAX, KIB, UPLOAD_PIECE_BYTES_MAX};
use wasmtime::component::ResourceTable;
use wasmtime_wasi_http::p2::bindings::http::types::Method;
use wasmtime_wasi_http::p2::body::{HostFutureTrailers, HostIncomingBody};
use wasmtime_wasi_http::p2::types::{
    HostFutureIncomingResponse, HostIncomingResponse, HostOutgoingRequest, HostOutgoingResponse,
};
use wasmtime_wasi_http::{FieldMap, p3};

use super::open_requests::{CONNECTION_BYTES, OpenRequests};
use super::outgoing_handler::headers_bytes;

/// A body stores up to two unread chunks. After `splice`, a chunk is a slice of a received frame or of an upload's buffer.
const BODY_BYTES: usize = 2 * 2 * UPLOAD_PIECE_BYTES_MAX;
/// The headers or trailers of a response, with their map.
const RECEIVED_HEADERS_BYTES: usize = 2 * HTTP_RESPONSE_HEAD_BYTES_MAX;
/// A path of WASI 0.3 keeps the memory of its fragment, which it does not show.
const PATH_BYTES: usize = 64 * KIB;
/// Counted for each header in addition to its name and value.
const HEADER_OVERHEAD_BYTES: usize = 128;
/// A map takes 110 bytes for each name that it has room for. The vector of a cloned map can have twice this room.
const NAME_SLOT_BYTES: usize = 2 * 110;
/// A map takes 72 bytes for each further value of a name, in a vector that doubles.
const VALUE_SLOT_BYTES: usize = 2 * 72;
/// The headers and the trailers of the response that a handler has set.
const HANDLER_MAPS: usize = 2;

/// The largest header maps that a turn has had. It must see the table after each import.
#[derive(Default)]
pub(super) struct ResourceMemory {
    /// The most further values of names in one map. A map keeps their slots after they are deleted, and does not show this.
    extra_values_max: usize,
    /// The largest map without those slots. It stands for each map that has left the table.
    map_bytes_max: usize,
}

/// What the host keeps for one resource.
#[derive(Default)]
struct Contents<'a> {
    headers: Option<&'a HeaderMap>,
    /// It has a body that the guest writes. The guest can put trailers into it.
    has_body: bool,
    other_bytes: usize,
}

impl ResourceMemory {
    /// Returns the size of all HTTP resources in the table, and of the open requests.
    pub(super) fn bytes(&mut self, table: &mut ResourceTable, requests: &OpenRequests) -> usize {
        let mut bytes = 0;
        let mut maps = 0;
        let mut bodies = requests.bodies();
        for resource in table.iter_mut() {
            let contents = contents(&*resource);
            bytes += contents.other_bytes;
            bodies += usize::from(contents.has_body);
            if let Some(headers) = contents.headers.filter(|headers| headers.capacity() > 0) {
                bytes += self.measure(headers);
                maps += 1;
            }
        }
        let connections = requests.connections();
        let hidden_maps = HANDLER_MAPS + bodies + connections;
        bytes
            + bodies * BODY_BYTES
            + connections * CONNECTION_BYTES
            + hidden_maps * self.map_bytes_max
            + (maps + hidden_maps) * self.extra_values_max * VALUE_SLOT_BYTES
    }

    /// Returns the size of a map without the slots of further values, and updates the maximums.
    fn measure(&mut self, headers: &HeaderMap) -> usize {
        let bytes = headers_bytes(headers)
            + headers.len() * HEADER_OVERHEAD_BYTES
            + headers.capacity() * NAME_SLOT_BYTES;
        let extra_values = headers.len() - headers.keys_len();
        self.extra_values_max = self.extra_values_max.max(extra_values);
        self.map_bytes_max = self.map_bytes_max.max(bytes);
        bytes
    }
}

fn contents(resource: &dyn Any) -> Contents<'_> {
    let mut contents = Contents::default();
    if let Some(headers) = resource.downcast_ref::<FieldMap>() {
        contents.headers = Some(&**headers);
    } else if let Some(request) = resource.downcast_ref::<HostOutgoingRequest>() {
        let method = match &request.method {
            Method::Other(method) => Some(method),
            _ => None,
        };
        let path = request.path_with_query.as_ref();
        let texts = [method, request.authority.as_ref(), path];
        contents.headers = Some(&*request.headers);
        contents.has_body = request.body.is_some();
        contents.other_bytes = texts.into_iter().flatten().map(String::capacity).sum();
    } else if let Some(response) = resource.downcast_ref::<HostOutgoingResponse>() {
        contents.headers = Some(&*response.headers);
        contents.has_body = response.body.is_some();
    } else if let Some(response) = resource.downcast_ref::<HostIncomingResponse>() {
        contents.headers = Some(&*response.headers);
    } else if let Some(response) = resource.downcast_ref::<p3::Response>() {
        contents.headers = Some(&*response.headers);
    } else if let Some(request) = resource.downcast_ref::<p3::Request>() {
        // a text that was converted from UTF-16 can have twice the capacity
        let authority = request.authority.as_ref();
        let authority = authority.map_or(0, |authority| 2 * authority.as_str().len());
        let path = request.path_with_query.as_ref().map_or(0, |_| PATH_BYTES);
        contents.headers = Some(&*request.headers);
        contents.other_bytes = request.method.as_str().len() + authority + path;
    } else if may_have_received_headers(resource) {
        contents.other_bytes = RECEIVED_HEADERS_BYTES;
    }
    contents
}

/// Returns whether headers or trailers of a response can wait in the resource until the guest takes them.
fn may_have_received_headers(resource: &dyn Any) -> bool {
    if let Some(response) = resource.downcast_ref::<HostFutureIncomingResponse>() {
        return !matches!(response, HostFutureIncomingResponse::Consumed);
    }
    if let Some(trailers) = resource.downcast_ref::<HostFutureTrailers>() {
        return matches!(
            trailers,
            HostFutureTrailers::Waiting(_) | HostFutureTrailers::Done(Ok(Some(_)))
        );
    }
    resource.is::<HostIncomingBody>()
}
