//! The bodies and headers of requests and responses.

use std::collections::VecDeque;
use std::fmt;
use std::io::{self, BufRead, Read};

use wasip2::http::types::{self, ErrorCode, IncomingBody, OutgoingBody};
use wasip2::io::streams::{InputStream, StreamError};

/// WASI accepts 4,096 bytes in one write.
const WRITE_BYTES: usize = 4096;
const READ_BYTES: u64 = 65_536;

/// A body that is read while it arrives, such as with [`BufRead::lines`]. Dropping it closes the
/// connection.
#[derive(Debug)]
pub struct Body {
    /// None in a unit test, where `unread` is the whole body. A resource must end before its
    /// parent, and the members of a tuple are dropped in their order.
    source: Option<(InputStream, IncomingBody)>,
    origin: String,
    unread: VecDeque<u8>,
}

/// Why a request has no complete response. The server may have received it.
#[derive(Debug, Clone)]
pub struct Error {
    /// Scheme, host and port; empty if the URL has another form. The rest of a URL may contain
    /// credentials.
    pub origin: String,
    /// The reason.
    pub code: ErrorCode,
}

impl Body {
    pub(super) fn new(incoming: IncomingBody, origin: &str) -> Self {
        let stream = incoming.stream().expect("the stream is taken once");
        Self {
            source: Some((stream, incoming)),
            origin: origin.to_owned(),
            unread: VecDeque::new(),
        }
    }

    /// A body that has arrived completely.
    #[cfg(not(target_family = "wasm"))]
    pub(super) fn complete(bytes: Vec<u8>) -> Self {
        Self {
            source: None,
            origin: String::new(),
            unread: bytes.into(),
        }
    }

    /// Waits for some bytes. Returns none at the end of the body.
    #[cfg(feature = "http")]
    pub(super) fn next_piece(&mut self) -> Result<Option<Vec<u8>>, Error> {
        while self.unread.is_empty() && self.receive()? {}
        let piece = Vec::from(std::mem::take(&mut self.unread));
        Ok((!piece.is_empty()).then_some(piece))
    }

    /// Waits for the rest of the body.
    ///
    /// # Errors
    /// If it breaks off.
    pub fn bytes(mut self) -> Result<Vec<u8>, Error> {
        while self.receive()? {}
        Ok(self.unread.into())
    }

    /// Waits for further bytes. Returns false at the end of the body.
    fn receive(&mut self) -> Result<bool, Error> {
        let Some((stream, _)) = &self.source else {
            return Ok(false);
        };
        match stream.blocking_read(READ_BYTES) {
            Ok(part) => {
                self.unread.extend(part);
                Ok(true)
            }
            Err(StreamError::Closed) => Ok(false),
            Err(StreamError::LastOperationFailed(error)) => Err(Error {
                origin: self.origin.clone(),
                code: types::http_error_code(&error).unwrap_or(ErrorCode::HttpResponseIncomplete),
            }),
        }
    }
}

impl BufRead for Body {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.unread.is_empty() && self.receive().map_err(io::Error::other)? {}
        self.unread.fill_buf()
    }

    fn consume(&mut self, bytes: usize) {
        self.unread.consume(bytes);
    }
}

impl Read for Body {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.fill_buf()?;
        self.unread.read(buffer)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { origin, code } = self;
        match code {
            _ if origin.is_empty() => {
                f.write_str("a URL has the form http[s]://HOST[:PORT][/PATH][?QUERY]")
            }
            ErrorCode::HttpRequestDenied => write!(
                f,
                "request to {origin}: add the origin to `http` of [class.allow] in oprc.toml, below this class"
            ),
            _ => write!(f, "request to {origin}: {code}"),
        }
    }
}

impl std::error::Error for Error {}

/// Writes each piece as soon as it exists. It ignores errors: the other side has left, or has
/// responded early, and then that response says why.
pub(super) fn write_body(body: OutgoingBody, pieces: impl IntoIterator<Item: AsRef<[u8]>>) {
    let stream = body.write().expect("the stream is taken once");
    let is_written = pieces.into_iter().all(|piece| {
        let mut parts = piece.as_ref().chunks(WRITE_BYTES);
        parts.all(|part| stream.blocking_write_and_flush(part).is_ok())
    });
    // a resource must end before its parent
    drop(stream);
    if is_written {
        let _ = OutgoingBody::finish(body, None);
    }
}

/// Converts the values of headers to text. Bytes that are not UTF-8 become U+FFFD.
pub(super) fn header_list(headers: &[(String, Vec<u8>)]) -> Vec<(String, String)> {
    let as_text = |value| String::from_utf8_lossy(value).into_owned();
    let headers = headers.iter();
    headers
        .map(|(name, value)| (name.clone(), as_text(value)))
        .collect()
}

pub(super) fn find_header<'h>(headers: &'h [(String, String)], name: &str) -> Option<&'h str> {
    let (_, value) = headers
        .iter()
        .find(|(it, _)| it.eq_ignore_ascii_case(name))?;
    Some(value)
}
