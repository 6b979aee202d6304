//! The encoding of the outcomes of HTTP requests. It is stored with durable turns: fields may be
//! added, and tags and codes never change.

use std::mem::discriminant;

use bytes::Bytes;
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use oprc_types::wire::HttpHeader;
use sha2::{Digest as _, Sha256};
use wasmtime_wasi_http::Error;

/// Counted for each header and for each part of a body in addition to its content.
const OVERHEAD_BYTES: usize = 64;
/// Bytes of a digest that are stored.
const DIGEST_BYTES: usize = 16;

/// The outcome of one request of the turn.
///
/// | `headers` | `digest` | a replay |
/// | --- | --- | --- |
/// | no | no | gets `failure`; without one it gets nothing, because the guest cancelled the request |
/// | yes | no | gets the recorded response |
/// | yes | yes | sends the request again, and must get the same status and body |
/// | no | yes | does so with the headers of the request's earlier record; fails if the journal had no space for them |
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ResponseRecord {
    /// The turn's requests are numbered in the order in which it sends them.
    #[prost(uint32, tag = "1")]
    pub(super) number: u32,
    /// The hash of the request's method and URI. A run that sends another request is not the same
    /// turn.
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) request: Bytes,
    /// What had been sent of the request's body.
    #[prost(message, required, tag = "3")]
    pub(crate) sent: BodyPrefix,
    #[prost(uint32, tag = "4")]
    pub(crate) status: u32,
    #[prost(message, optional, tag = "5")]
    pub(crate) headers: Option<RecordedHeaders>,
    /// The parts of the body, as the guest read them.
    #[prost(bytes = "bytes", repeated, tag = "6")]
    pub(crate) body: Vec<Bytes>,
    /// Stands for what had arrived of a body that was too large, or that had not ended.
    #[prost(message, optional, tag = "7")]
    pub(crate) digest: Option<BodyPrefix>,
    #[prost(message, optional, tag = "8")]
    pub(crate) trailers: Option<RecordedHeaders>,
    /// The body has arrived to its end.
    #[prost(bool, tag = "9")]
    pub(crate) is_complete: bool,
    /// Why there was no response, or why its body broke off.
    #[prost(message, optional, tag = "10")]
    pub(crate) failure: Option<HttpError>,
}

impl ResponseRecord {
    /// What the record counts towards the journal's limit.
    pub(super) fn bytes(&self) -> usize {
        let headers = self.headers.iter().chain(&self.trailers);
        let body = self.body.iter().map(|part| part_bytes(part));
        headers.map(RecordedHeaders::bytes).chain(body).sum()
    }
}

/// What a part of a body counts towards the journal's limit.
pub(super) fn part_bytes(part: &[u8]) -> usize {
    part.len() + OVERHEAD_BYTES
}

/// Headers or trailers.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct RecordedHeaders {
    #[prost(message, repeated, tag = "1")]
    headers: Vec<HttpHeader>,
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

    /// What the headers count towards the journal's limit.
    pub(super) fn bytes(&self) -> usize {
        let bytes = |header: &HttpHeader| header.name.len() + part_bytes(&header.value);
        OVERHEAD_BYTES + self.headers.iter().map(bytes).sum::<usize>()
    }

    pub(crate) fn into_map(self) -> HeaderMap {
        // None is skipped: they were valid when they were recorded.
        let parse = |HttpHeader { name, value }| {
            let name = HeaderName::try_from(name).ok()?;
            Some((name, HeaderValue::from_maybe_shared(value).ok()?))
        };
        self.headers.into_iter().filter_map(parse).collect()
    }
}

/// The first part of a body.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct BodyPrefix {
    /// Its length.
    #[prost(uint64, tag = "1")]
    bytes: u64,
    /// The beginning of its SHA-256.
    #[prost(bytes = "bytes", tag = "2")]
    digest: Bytes,
}

/// Computes the digest of a body that arrives in parts.
#[derive(Clone, Default)]
pub(crate) struct BodyHasher {
    hash: Sha256,
    bytes: u64,
}

/// Compares the beginning of a body with the one that an earlier run had.
pub(crate) struct BodyComparison {
    earlier: BodyPrefix,
    seen: BodyHasher,
}

impl BodyHasher {
    /// Adds the next part.
    pub(crate) fn add(&mut self, data: &[u8]) {
        self.hash.update(data);
        self.bytes += data.len() as u64;
    }

    /// What was added so far.
    pub(crate) fn prefix(&self) -> BodyPrefix {
        let digest = self.hash.clone().finalize();
        BodyPrefix {
            bytes: self.bytes,
            digest: Bytes::copy_from_slice(&digest[..DIGEST_BYTES]),
        }
    }
}

impl BodyComparison {
    pub(crate) fn new(earlier: BodyPrefix) -> Self {
        Self {
            earlier,
            seen: BodyHasher::default(),
        }
    }

    /// Bytes that are not compared yet.
    pub(crate) fn missing(&self) -> usize {
        (self.earlier.bytes - self.seen.bytes) as usize
    }

    /// Compares the next part. Returns whether the body can still be the same.
    pub(crate) fn add(&mut self, data: &[u8]) -> bool {
        let missing = self.missing();
        if missing == 0 {
            return true;
        }
        let compared = missing.min(data.len());
        self.seen.add(&data[..compared]);
        self.missing() > 0 || self.seen.prefix() == self.earlier
    }
}

/// An error that a guest got instead of a response, or while it read one.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct HttpError {
    #[prost(uint32, tag = "1")]
    code: u32,
    #[prost(string, optional, tag = "2")]
    text: Option<String>,
    #[prost(uint64, optional, tag = "3")]
    number: Option<u64>,
}

/// The errors without data. The code of each is its index, so new ones go to the end.
const PLAIN_ERRORS: [Error; 19] = [
    Error::DnsTimeout,
    Error::DestinationNotFound,
    Error::DestinationUnavailable,
    Error::DestinationIpProhibited,
    Error::DestinationIpUnroutable,
    Error::ConnectionRefused,
    Error::ConnectionTerminated,
    Error::ConnectionTimeout,
    Error::ConnectionReadTimeout,
    Error::ConnectionWriteTimeout,
    Error::ConnectionLimitReached,
    Error::TlsProtocolError,
    Error::TlsCertificateError,
    Error::HttpRequestUriInvalid,
    Error::HttpResponseIncomplete,
    Error::HttpResponseTimeout,
    Error::HttpUpgradeFailed,
    Error::HttpProtocolError,
    Error::ConfigurationError,
];

// the codes of errors with data
const INTERNAL: u32 = 32;
const DNS: u32 = 33;
const TLS_ALERT: u32 = 34;
const REQUEST_BODY_SIZE: u32 = 35;
const RESPONSE_HEAD_SIZE: u32 = 36;
const RESPONSE_BODY_SIZE: u32 = 37;

impl HttpError {
    pub(super) fn of(error: &Error) -> Self {
        let is_same = |plain: &Error| discriminant(plain) == discriminant(error);
        let (code, text, number) = match error {
            Error::InternalError(text) => (INTERNAL, text.clone(), None),
            Error::DnsError { rcode, info_code } => (DNS, rcode.clone(), info_code.map(u64::from)),
            Error::TlsAlertReceived {
                alert_id,
                alert_message,
            } => (TLS_ALERT, alert_message.clone(), alert_id.map(u64::from)),
            Error::HttpRequestBodySize(bytes) => (REQUEST_BODY_SIZE, None, *bytes),
            Error::HttpResponseHeaderSectionSize(bytes) => {
                (RESPONSE_HEAD_SIZE, None, bytes.map(u64::from))
            }
            Error::HttpResponseBodySize(bytes) => (RESPONSE_BODY_SIZE, None, *bytes),
            _ => match PLAIN_ERRORS.iter().position(is_same) {
                Some(code) => (code as u32, None, None),
                None => (INTERNAL, Some(error.to_string()), None),
            },
        };
        Self { code, text, number }
    }

    /// The error as the guest got it.
    pub(crate) fn into_error(self) -> Error {
        let Self { code, text, number } = self;
        match code {
            DNS => Error::DnsError {
                rcode: text,
                info_code: number.and_then(|code| code.try_into().ok()),
            },
            TLS_ALERT => Error::TlsAlertReceived {
                alert_id: number.and_then(|id| id.try_into().ok()),
                alert_message: text,
            },
            REQUEST_BODY_SIZE => Error::HttpRequestBodySize(number),
            RESPONSE_HEAD_SIZE => {
                Error::HttpResponseHeaderSectionSize(number.and_then(|bytes| bytes.try_into().ok()))
            }
            RESPONSE_BODY_SIZE => Error::HttpResponseBodySize(number),
            _ => PLAIN_ERRORS
                .into_iter()
                .nth(code as usize)
                .unwrap_or(Error::InternalError(text)),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_read_as_they_were_recorded() {
        let with_data = [
            Error::InternalError(Some("x".into())),
            Error::DnsError {
                rcode: Some("x".into()),
                info_code: Some(7),
            },
            Error::TlsAlertReceived {
                alert_id: Some(7),
                alert_message: Some("x".into()),
            },
            Error::HttpRequestBodySize(Some(7)),
            Error::HttpResponseHeaderSectionSize(Some(7)),
            Error::HttpResponseBodySize(None),
        ];
        for error in PLAIN_ERRORS.into_iter().chain(with_data) {
            let read = HttpError::of(&error).into_error();
            assert_eq!(format!("{read:?}"), format!("{error:?}"));
        }
    }

    #[test]
    fn error_without_a_code_keeps_its_text() {
        let read = HttpError::of(&Error::LoopDetected).into_error();
        assert_eq!(
            format!("{read:?}"),
            format!(
                "{:?}",
                Error::InternalError(Some("request loop detected".into()))
            )
        );
    }

    fn prefix(text: &str) -> BodyPrefix {
        let mut hasher = BodyHasher::default();
        hasher.add(text.as_bytes());
        hasher.prefix()
    }

    #[test]
    fn body_is_compared_up_to_the_end_of_the_earlier_one() {
        let mut same = BodyComparison::new(prefix("abcd"));
        assert!(same.add(b"ab") && same.missing() == 2);
        assert!(
            same.add(b"cdef") && same.missing() == 0,
            "what follows may differ"
        );
        assert!(same.add(b"x"));
        let mut other = BodyComparison::new(prefix("abcd"));
        assert!(other.add(b"abx"), "only a whole prefix has a digest");
        assert!(!other.add(b"d"));
        assert!(
            BodyComparison::new(prefix("")).add(b"x"),
            "there is nothing to compare"
        );
    }

    #[test]
    fn digest_of_a_body_never_changes() {
        let mut hasher = BodyHasher::default();
        hasher.add(b"a");
        hasher.add(b"bc");
        let digest = hasher.prefix().digest;
        assert_eq!(format!("{digest:x}"), "ba7816bf8f01cfea414140de5dae2223");
    }
}
