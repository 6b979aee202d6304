//! The encoding of HTTP responses. It is stored with held turns: fields may be added, and tags never change.

use bytes::Bytes;
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use hyper::http::response::Parts;
use hyper::{Response, StatusCode};
use oprc_types::wire::HttpHeader;

use super::body_digest::BodyPrefix;
use super::http_error::HttpError;

/// Counted for each header and for each part of a body in addition to its content.
const OVERHEAD_BYTES: usize = 64;

/// The outcome of one request of the turn.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ResponseRecord {
    /// The turn's requests are numbered in the order in which it sends them.
    #[prost(uint32, tag = "1")]
    pub(super) number: u32,
    /// The hash of the request's method and URI. A run that sends another request is not the same turn.
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) request: Bytes,
    /// What had been sent of the request's body.
    #[prost(message, required, tag = "3")]
    pub(super) sent: BodyPrefix,
    /// A record with an unknown outcome is like none: the request is sent again.
    #[prost(oneof = "RequestOutcome", tags = "4, 5, 6, 7, 8")]
    pub(super) outcome: Option<RequestOutcome>,
}

/// What came of a request.
#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum RequestOutcome {
    /// The guest did not wait for the response.
    #[prost(message, tag = "4")]
    GivenUp(()),
    #[prost(message, tag = "5")]
    Failed(HttpError),
    /// A response with all that the guest could read of it.
    #[prost(message, tag = "6")]
    Whole(WholeResponse),
    /// A response that was too large, or that had not ended.
    #[prost(message, tag = "7")]
    Partial(PartialResponse),
    /// The journal had no space for the head of the response.
    #[prost(message, tag = "8")]
    Unrecorded(()),
}

/// A response whose body is recorded.
#[derive(Clone, PartialEq, prost::Message)]
pub struct WholeResponse {
    #[prost(message, required, tag = "1")]
    pub head: RecordedHead,
    /// The parts of the body, as the guest read them.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub body: Vec<Bytes>,
    #[prost(message, optional, tag = "3")]
    pub trailers: Option<RecordedHeaders>,
    /// Why the body broke off.
    #[prost(message, optional, tag = "4")]
    pub failure: Option<HttpError>,
}

/// A response of whose body only the digest is recorded.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PartialResponse {
    #[prost(message, required, tag = "1")]
    pub head: RecordedHead,
    /// The part of the body that had arrived.
    #[prost(message, required, tag = "2")]
    pub body: BodyPrefix,
    /// The body ended there.
    #[prost(bool, tag = "3")]
    pub has_ended: bool,
    /// Why the body broke off there.
    #[prost(message, optional, tag = "4")]
    pub failure: Option<HttpError>,
}

/// Status and headers of a response.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RecordedHead {
    #[prost(uint32, tag = "1")]
    status: u32,
    #[prost(message, required, tag = "2")]
    headers: RecordedHeaders,
}

/// Headers or trailers.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RecordedHeaders {
    #[prost(message, repeated, tag = "1")]
    headers: Vec<HttpHeader>,
}

impl ResponseRecord {
    /// What the record counts towards the journal's limit.
    pub(super) fn bytes(&self) -> usize {
        let Some(RequestOutcome::Whole(WholeResponse {
            head,
            body,
            trailers,
            ..
        })) = &self.outcome
        else {
            return 0;
        };
        let body = body_bytes(body);
        head.bytes() + body + trailers.as_ref().map_or(0, RecordedHeaders::bytes)
    }
}

/// What the parts of a body count towards the journal's limit.
pub(super) fn body_bytes(parts: &[Bytes]) -> usize {
    parts.iter().map(|part| part_bytes(part)).sum()
}

/// What a part of a body counts towards the journal's limit.
pub(super) fn part_bytes(part: &[u8]) -> usize {
    part.len() + OVERHEAD_BYTES
}

impl RecordedHead {
    pub(super) fn of(head: &Parts) -> Self {
        Self {
            status: head.status.as_u16().into(),
            headers: RecordedHeaders::of(&head.headers),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.headers.bytes() + OVERHEAD_BYTES
    }

    pub(crate) fn has_status(&self, status: StatusCode) -> bool {
        self.status == u32::from(status.as_u16())
    }

    /// A response with this head.
    pub fn into_response<B>(self, body: B) -> Response<B> {
        let mut response = Response::new(body);
        let status = u16::try_from(self.status)
            .ok()
            .and_then(|status| StatusCode::from_u16(status).ok());
        *response.status_mut() = status.unwrap_or_default(); // it was a valid status
        *response.headers_mut() = self.headers.into_map();
        response
    }
}

impl RecordedHeaders {
    pub(super) fn of(headers: &HeaderMap) -> Self {
        let record = |(name, value): (&HeaderName, &HeaderValue)| HttpHeader {
            name: name.as_str().to_owned(),
            value: Bytes::copy_from_slice(value.as_bytes()),
        };
        Self {
            headers: headers.iter().map(record).collect(),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.headers
            .iter()
            .map(|header| header.name.len() + header.value.len() + OVERHEAD_BYTES)
            .sum()
    }

    pub(crate) fn into_map(self) -> HeaderMap {
        let mut map = HeaderMap::with_capacity(self.headers.len());
        for HttpHeader { name, value } in self.headers {
            // they were valid headers
            if let (Ok(name), Ok(value)) = (
                HeaderName::try_from(name),
                HeaderValue::from_maybe_shared(value),
            ) {
                map.append(name, value);
            }
        }
        map
    }
}
