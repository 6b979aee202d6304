//! HTTP requests to the handler of a class.

use bytes::Bytes;

use super::{Admission, Header};
use crate::id::ClassId;

/// An HTTP request to the handler of a class.
#[derive(Clone, PartialEq, prost::Message)]
pub struct HandleHttp {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The id of the call, for logs.
    #[prost(string, tag = "2")]
    pub invocation: String,
    /// The caller that the gateway authenticated; empty if credentials are not required.
    #[prost(string, tag = "3")]
    pub caller: String,
    /// The HTTP method.
    #[prost(string, tag = "4")]
    pub method: String,
    /// The client used TLS.
    #[prost(bool, tag = "5")]
    pub secure: bool,
    /// The host of the request, with its port if the client specified one.
    #[prost(string, tag = "6")]
    pub authority: String,
    /// The path below the class's URL, with a leading slash, and the query.
    #[prost(string, tag = "7")]
    pub path: String,
    /// The request headers without hop-by-hop headers.
    #[prost(message, repeated, tag = "8")]
    pub headers: Vec<HttpHeader>,
    /// The request body.
    #[prost(bytes = "bytes", tag = "9")]
    pub body: Bytes,
    /// The headers that all functions can read, from their `context`.
    #[prost(message, repeated, tag = "10")]
    pub context_headers: Vec<Header>,
    /// See [`super::Invoke::revision`].
    #[prost(uint64, tag = "11")]
    pub revision: u64,
    /// The gateway can read a slow response piece by piece.
    #[prost(bool, tag = "12")]
    pub can_stream: bool,
    /// See [`super::Invoke::class_id`]. The cookies of the request and of its response belong to
    /// this class.
    #[prost(message, required, tag = "13")]
    pub class_id: ClassId,
    /// See [`super::Invoke::claims`].
    #[prost(bytes = "bytes", tag = "14")]
    pub claims: Bytes,
    /// How objects admit the client if the handler calls them in its name.
    #[prost(enumeration = "Admission", tag = "15")]
    pub admission: i32,
}

/// An HTTP header with any value.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HttpHeader {
    /// In lower case.
    #[prost(string, tag = "1")]
    pub name: String,
    /// As received.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
}

/// The response of the handler.
#[derive(Clone, PartialEq, prost::Message)]
pub struct HttpResponse {
    /// 200 to 599. At the beginning of an upload it is 0 if the handler has not responded yet.
    #[prost(uint32, tag = "1")]
    pub status: u32,
    /// Without hop-by-hop headers.
    #[prost(message, repeated, tag = "2")]
    pub headers: Vec<HttpHeader>,
    /// The body, or its beginning if `rest` or `asset_rest` is set.
    #[prost(bytes = "bytes", tag = "3")]
    pub body: Bytes,
    /// Where the rest of a handler's body comes from; absent if it is complete.
    #[prost(message, optional, tag = "4")]
    pub rest: Option<ResponseRest>,
    /// Where the rest of a static file is; absent if it is complete.
    #[prost(message, optional, boxed, tag = "5")]
    pub asset_rest: Option<Box<AssetRest>>,
}

/// The rest of a static file: a part of a component, to be read with [`super::ReadChunk`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AssetRest {
    /// A host that stores the component.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// SHA-256 of the component.
    #[prost(bytes = "bytes", tag = "2")]
    pub component: Bytes,
    /// The position of the first byte.
    #[prost(uint64, tag = "3")]
    pub start: u64,
    /// The position after the last byte.
    #[prost(uint64, tag = "4")]
    pub end: u64,
}

/// The rest of a body, which the handler has not sent yet.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ResponseRest {
    /// The host that runs the handler.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// The number of the stream on this host.
    #[prost(uint64, tag = "2")]
    pub stream: u64,
}

/// Waits for the next piece of a body.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReadResponse {
    /// See [`ResponseRest::stream`].
    #[prost(uint64, tag = "1")]
    pub stream: u64,
    /// The request is a [`ReadResponseHead`], which has another answer. Only that type sets this.
    #[prost(bool, tag = "2")]
    pub wants_head: bool,
    /// The class of the handler, for whose shares the request counts.
    #[prost(string, tag = "3")]
    pub class: String,
    /// Tells the handler instead that its client has left, and waits for its end.
    #[prost(bool, tag = "4")]
    pub cancels: bool,
}

/// Waits for the [`HttpResponse`] to an upload.
#[derive(Debug, Clone)]
pub struct ReadResponseHead {
    /// See [`ReadResponse::stream`].
    pub stream: u64,
    /// See [`ReadResponse::class`].
    pub class: String,
}

impl From<ReadResponseHead> for ReadResponse {
    fn from(request: ReadResponseHead) -> Self {
        Self {
            stream: request.stream,
            wants_head: true,
            class: request.class,
            cancels: false,
        }
    }
}

/// Starts a handler for a request whose body follows in pieces.
#[derive(Debug, Clone)]
pub struct BeginUpload(pub HandleHttp);

impl From<BeginUpload> for HandleHttp {
    fn from(request: BeginUpload) -> Self {
        request.0
    }
}

/// The next piece of an upload. The gateway sends one at a time, and repeats none.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WriteUpload {
    /// See [`ResponseRest::stream`].
    #[prost(uint64, tag = "1")]
    pub stream: u64,
    /// Up to [`crate::limits::UPLOAD_PIECE_BYTES_MAX`].
    #[prost(bytes = "bytes", tag = "2")]
    pub data: Bytes,
    /// The state of the upload after this piece.
    #[prost(enumeration = "UploadState", tag = "3")]
    pub state: i32,
    /// The class of the handler, for whose shares the request counts.
    #[prost(string, tag = "4")]
    pub class: String,
}

/// Whether an upload goes on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum UploadState {
    /// Further pieces follow.
    Open = 0,
    /// The client has sent the whole body.
    Complete = 1,
    /// The rest of the body will not arrive.
    Aborted = 2,
}

/// A piece of a body.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ResponsePiece {
    /// It may be empty at the end.
    #[prost(bytes = "bytes", tag = "1")]
    pub data: Bytes,
    /// Further pieces can follow.
    #[prost(bool, tag = "2")]
    pub has_more: bool,
}
