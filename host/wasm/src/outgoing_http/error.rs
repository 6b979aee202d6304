//! Maps errors of hyper to the error codes of `wasi:http`.

use std::error::Error as _;
use std::io::{self, ErrorKind};

use oprc_types::limits::{HTTP_BODY_BYTES_MAX, HTTP_RESPONSE_HEAD_BYTES_MAX};
use wasmtime_wasi_http::Error;

/// Why the body of a request could not be sent. It is the source of hyper's error.
#[derive(Debug, thiserror::Error)]
pub(super) enum RequestBodyError {
    /// The guest wrote more than the limit.
    #[error("the request body is larger than {HTTP_BODY_BYTES_MAX} bytes")]
    TooLarge,
    /// The guest dropped the body before its end.
    #[error("the guest did not finish the request body: {0}")]
    Incomplete(Error),
}

/// Returns the error code for an error of an exchange or of a response's body.
pub(super) fn from_hyper(error: &hyper::Error) -> Error {
    let source = error.source();
    match source.and_then(|source| source.downcast_ref::<RequestBodyError>()) {
        Some(RequestBodyError::TooLarge) => {
            return Error::HttpRequestBodySize(Some(HTTP_BODY_BYTES_MAX));
        }
        Some(RequestBodyError::Incomplete(_)) => return Error::HttpProtocolError,
        None => {}
    }
    if error.is_parse_too_large() {
        return Error::HttpResponseHeaderSectionSize(
            u32::try_from(HTTP_RESPONSE_HEAD_BYTES_MAX).ok(),
        );
    }
    if error.is_incomplete_message() {
        return Error::HttpResponseIncomplete;
    }
    match source
        .and_then(|source| source.downcast_ref::<io::Error>())
        .map(io::Error::kind)
    {
        Some(ErrorKind::UnexpectedEof) => Error::HttpResponseIncomplete,
        Some(ErrorKind::FileTooLarge) => Error::HttpResponseBodySize(Some(HTTP_BODY_BYTES_MAX)),
        Some(_) => Error::ConnectionTerminated,
        None if error.is_closed() || error.is_canceled() => Error::ConnectionTerminated,
        None => Error::HttpProtocolError,
    }
}
