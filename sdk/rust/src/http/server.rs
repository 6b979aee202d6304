//! The requests that a class serves.

use std::net::IpAddr;

use serde::Serialize;
use wasip2::http::types::{Fields, IncomingRequest, Method, OutgoingResponse, ResponseOutparam};

use super::body::{Body, find_header, header_list, write_body};
#[cfg(not(target_family = "wasm"))]
use super::client::{Response, TestRequest};
use crate::host::context;
use crate::registry::{self, Handler};
use crate::turn;
use crate::value::to_json;

/// The host names the class of a request in this header.
const CLASS_HEADER: &str = "oprc-class";

/// A request for the handler of a class.
#[derive(Debug)]
#[non_exhaustive]
pub struct ServerRequest {
    /// The method, such as `GET`.
    pub method: String,
    /// The path below that of the handler, such as `/polls/lunch`. It is percent-encoded.
    pub path: String,
    /// The query without its `?`; empty if there is none. It is percent-encoded.
    pub query: String,
    /// The headers, with names in lower case.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: Body,
}

impl ServerRequest {
    /// Returns the first header with this name.
    pub fn header(&self, name: &str) -> Option<&str> {
        find_header(&self.headers, name)
    }

    /// Returns the address of the client, as the gateway has determined it.
    pub fn client_address(&self) -> Option<IpAddr> {
        self.header("x-forwarded-for")?.parse().ok()
    }

    /// Returns whether the response will reach no client. The handler goes on nevertheless, but the
    /// iterator of a streamed body is dropped.
    pub fn has_client_left(&self) -> bool {
        context::has_client_left()
    }

    /// `incoming` must outlive the body.
    fn receive(incoming: &IncomingRequest) -> Self {
        let method = match incoming.method() {
            Method::Get => "GET".to_owned(),
            Method::Head => "HEAD".to_owned(),
            Method::Post => "POST".to_owned(),
            Method::Put => "PUT".to_owned(),
            Method::Delete => "DELETE".to_owned(),
            Method::Connect => "CONNECT".to_owned(),
            Method::Options => "OPTIONS".to_owned(),
            Method::Trace => "TRACE".to_owned(),
            Method::Patch => "PATCH".to_owned(),
            Method::Other(other) => other,
        };
        let target = incoming.path_with_query().unwrap_or_default();
        let headers = incoming.headers().entries();
        let body = incoming.consume().expect("the body is taken once");
        Self::new(method, &target, &headers, Body::new(body, "this handler"))
    }

    /// The request of a unit test.
    #[cfg(not(target_family = "wasm"))]
    pub(crate) fn of_test(request: TestRequest) -> Self {
        let body = Body::complete(request.body);
        Self::new(request.method, &request.target, &request.headers, body)
    }

    fn new(method: String, target: &str, headers: &[(String, Vec<u8>)], body: Body) -> Self {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        Self {
            method,
            path: path.to_owned(),
            query: query.to_owned(),
            headers: header_list(headers),
            body,
        }
    }
}

/// The response of the handler of a class.
#[must_use]
pub struct ServerResponse {
    status: u16,
    headers: Vec<(String, Vec<u8>)>,
    pieces: Box<dyn Iterator<Item = Vec<u8>>>,
}

impl ServerResponse {
    /// A response with a status such as 200, and without a body.
    pub fn new(status: u16) -> Self {
        Self {
            status,
            headers: Vec::new(),
            pieces: Box::new(std::iter::empty()),
        }
    }

    /// Adds a header.
    pub fn header(self, name: &str, value: impl AsRef<str>) -> Self {
        self.exact_header(name, value.as_ref().trim().as_bytes())
    }

    pub(super) fn exact_header(mut self, name: &str, value: &[u8]) -> Self {
        self.headers.push((name.to_ascii_lowercase(), value.into()));
        self
    }

    /// Sets the body.
    pub fn body(self, body: impl Into<Vec<u8>>) -> Self {
        self.stream([body.into()])
    }

    /// Sets a body of JSON and its `Content-Type`.
    ///
    /// # Panics
    /// If the value has no JSON form. This ends the call.
    pub fn json(self, value: &impl Serialize) -> Self {
        self.header("content-type", "application/json")
            .body(to_json("the body", value))
    }

    /// Sets a body whose pieces the client gets while they are made, such as server-sent events.
    pub fn stream(mut self, pieces: impl IntoIterator<Item: Into<Vec<u8>>> + 'static) -> Self {
        self.pieces = Box::new(pieces.into_iter().map(Into::into));
        self
    }

    /// Reads the whole body, for a unit test.
    #[cfg(not(target_family = "wasm"))]
    pub(crate) fn complete(self) -> Response {
        Response {
            status: self.status,
            headers: header_list(&self.headers),
            body: self.pieces.flatten().collect(),
        }
    }

    fn send(self, outparam: ResponseOutparam) {
        let headers = Fields::from_list(&self.headers);
        let response =
            OutgoingResponse::new(headers.expect("a header of the response is not valid"));
        let status = response.set_status_code(self.status);
        status.expect("the status of the response is not valid");

        let body = response.body().expect("the body is taken once");
        ResponseOutparam::set(outparam, Ok(response));
        write_body(body, self.pieces);
    }
}

/// The entry of a handler in the registry.
pub const fn handler<H: Serve>() -> Handler {
    Handler {
        route,
        serve: |request, outparam| H::handle_http(ServerRequest::receive(&request)).send(outparam),
    }
}

/// A class with the mark `#[http]` on a function.
#[diagnostic::on_unimplemented(message = "the class `{Self}` has no function with `#[http]`")]
pub trait Serve {
    /// Runs that function.
    fn handle_http(request: ServerRequest) -> ServerResponse;
}

fn route(request: IncomingRequest, outparam: ResponseOutparam) {
    let name = request.headers().get(CLASS_HEADER).pop();
    let name = String::from_utf8_lossy(&name.unwrap_or_default()).into_owned();
    let class = registry::deployed(&name);
    let handler = class.http.expect("the host calls only described handlers");

    let _turn = turn::begin(class.name, name);
    (handler.serve)(request, outparam);
}
