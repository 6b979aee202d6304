//! HTTP requests, over `wasi:http`.
//!
//! ```no_run
//! # use oprc_sdk::http::Request;
//! let response = Request::post("https://api.example.com/orders")
//!     .header("Authorization", "Bearer secret")
//!     .json(&["tea", "teapot"])
//!     .send()?;
//! let number: u64 = response.json()?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The manifest must list the origin in `http` of `[class.allow]`. Redirects are not followed.

use std::collections::VecDeque;
use std::fmt;
use std::io::{self, BufRead, Read};

use serde::Serialize;
use serde::de::DeserializeOwned;
pub use wasip2::http::types::ErrorCode;
use wasip2::http::types::{
    Fields, IncomingBody, IncomingResponse, Method, OutgoingBody, OutgoingRequest, Scheme,
};
use wasip2::http::{outgoing_handler, types};
use wasip2::io::streams::{InputStream, StreamError};

use crate::{require_component, storage};

/// WASI accepts 4,096 bytes in one write.
const WRITE_BYTES: usize = 4096;
const READ_BYTES: u64 = 65_536;

/// A request that is not sent yet.
#[derive(Clone)]
#[must_use = "`send` sends the request"]
pub struct Request {
    method: String,
    url: String,
    /// The names are in lower case.
    headers: Vec<(String, Vec<u8>)>,
    body: Option<Vec<u8>>,
}

/// A response with its complete body, or with a [`Body`] that is still arriving. A status such as
/// 404 is no error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Response<B = Vec<u8>> {
    /// The status, such as 200.
    pub status: u16,
    /// The headers, with names in lower case.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: B,
}

/// A body that is read while it arrives, such as with [`BufRead::lines`]. Dropping it closes the
/// connection.
#[derive(Debug)]
pub struct Body {
    // a resource must end before its parent, and fields are dropped in this order
    stream: InputStream,
    _incoming: IncomingBody,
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

impl Request {
    /// A request with a method such as `PUT`.
    pub fn new(method: &str, url: impl Into<String>) -> Self {
        let request = Self {
            method: method.to_ascii_uppercase(),
            url: url.into(),
            headers: Vec::new(),
            body: None,
        };
        match request.method.as_str() {
            // some servers reject these without a length
            "POST" | "PUT" | "PATCH" => request.body([]),
            _ => request,
        }
    }

    /// A GET request.
    pub fn get(url: impl Into<String>) -> Self {
        Self::new("GET", url)
    }

    /// A POST request.
    pub fn post(url: impl Into<String>) -> Self {
        Self::new("POST", url)
    }

    /// Sets a header. It replaces one with the same name.
    pub fn header(mut self, name: &str, value: impl AsRef<str>) -> Self {
        let name = name.to_ascii_lowercase();
        self.headers.retain(|(other, _)| *other != name);
        self.headers.push((name, value.as_ref().trim().into()));
        self
    }

    /// Sets the body and its `Content-Length`.
    pub fn body(mut self, body: impl Into<Vec<u8>>) -> Self {
        let length = self.body.insert(body.into()).len();
        self.header("content-length", length.to_string())
    }

    /// Sets a body of JSON and its `Content-Type`.
    ///
    /// # Panics
    /// If the value has no JSON form. This ends the call.
    pub fn json(self, value: &impl Serialize) -> Self {
        self.header("content-type", "application/json")
            .body(storage::to_json("the body", value))
    }

    /// Sends the request and waits for the response.
    ///
    /// # Errors
    /// If the request is invalid or not allowed, or has no complete response.
    ///
    /// # Panics
    /// In a unit test.
    pub fn send(&self) -> Result<Response, Error> {
        let mut response = self.stream()?;
        while response.body.receive()? {}
        Ok(Response {
            status: response.status,
            headers: response.headers,
            body: response.body.unread.into(),
        })
    }

    /// Sends the request, and waits only for the status and headers of the response.
    ///
    /// # Errors
    /// If the request is invalid or not allowed, or has no response.
    ///
    /// # Panics
    /// In a unit test.
    pub fn stream(&self) -> Result<Response<Body>, Error> {
        require_component(format_args!(
            "a unit test cannot send HTTP requests; replace the code that sends them"
        ));
        let url = Url::parse(&self.url).ok_or(Error {
            origin: String::new(),
            code: ErrorCode::HttpRequestUriInvalid,
        })?;
        self.exchange(&url).map_err(|code| Error {
            origin: url.origin.to_owned(),
            code,
        })
    }

    fn exchange(&self, url: &Url) -> Result<Response<Body>, ErrorCode> {
        let request = self.outgoing(url)?;
        let content = self.body.as_deref();
        let body = content.map(|_| request.body().expect("the body is taken once"));
        let future = outgoing_handler::handle(request, None)?;
        if let Some((body, content)) = body.zip(content) {
            write_body(body, content);
        }
        future.subscribe().block();
        let result = future.get().expect("the response is ready");
        let response = result.expect("the response is taken once")?;
        Ok(read_head(&response, url.origin))
    }

    fn outgoing(&self, url: &Url) -> Result<OutgoingRequest, ErrorCode> {
        let headers = Fields::from_list(&self.headers).map_err(|error| {
            ErrorCode::InternalError(Some(format!("a header is not valid: {error}")))
        })?;
        let request = OutgoingRequest::new(headers);
        let method = match self.method.as_str() {
            "GET" => Method::Get,
            "HEAD" => Method::Head,
            "POST" => Method::Post,
            "PUT" => Method::Put,
            "DELETE" => Method::Delete,
            "OPTIONS" => Method::Options,
            "PATCH" => Method::Patch,
            other => Method::Other(other.to_owned()),
        };
        request
            .set_method(&method)
            .map_err(|()| ErrorCode::HttpRequestMethodInvalid)?;
        request
            .set_scheme(Some(&url.scheme))
            .and_then(|()| request.set_authority(Some(url.authority)))
            .and_then(|()| request.set_path_with_query(Some(&url.path)))
            .map_err(|()| ErrorCode::HttpRequestUriInvalid)?;
        Ok(request)
    }
}

impl<B> Response<B> {
    /// Returns whether the status is 200 to 299.
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Returns the first header with this name.
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.headers.iter();
        let (_, value) = headers.find(|(other, _)| other.eq_ignore_ascii_case(name))?;
        Some(value)
    }
}

impl Response {
    /// Returns the body as UTF-8.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Parses the body.
    ///
    /// # Errors
    /// If it is not the JSON of a `T`.
    pub fn json<T: DeserializeOwned>(&self) -> serde_json::Result<T> {
        serde_json::from_slice(&self.body)
    }
}

impl Body {
    /// Waits for further bytes. Returns false at the end of the body.
    fn receive(&mut self) -> Result<bool, Error> {
        match self.stream.blocking_read(READ_BYTES) {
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

/// The parts of a URL without credentials.
struct Url<'u> {
    origin: &'u str,
    scheme: Scheme,
    authority: &'u str,
    /// With the query, and percent-encoded.
    path: String,
}

impl<'u> Url<'u> {
    fn parse(text: &'u str) -> Option<Self> {
        let url = text.split('#').next()?;
        let (scheme, rest) = url.split_once("://")?;
        let scheme = match scheme.to_ascii_lowercase().as_str() {
            "http" => Scheme::Http,
            "https" => Scheme::Https,
            _ => return None,
        };
        let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        if authority.is_empty() || authority.contains('@') {
            return None;
        }
        let mut encoded = "/".to_owned();
        for byte in path.strip_prefix('/').unwrap_or(path).bytes() {
            if byte.is_ascii_graphic() && !b"\"<>`".contains(&byte) {
                encoded.push(byte.into());
            } else {
                encoded += &format!("%{byte:02X}");
            }
        }
        Some(Self {
            origin: &url[..url.len() - path.len()],
            scheme,
            authority,
            path: encoded,
        })
    }
}

/// Ignores errors. If the request has failed or the server has responded early, the response says
/// which.
fn write_body(body: OutgoingBody, bytes: &[u8]) {
    let stream = body.write().expect("the stream is taken once");
    let mut parts = bytes.chunks(WRITE_BYTES);
    let is_written = parts.all(|part| stream.blocking_write_and_flush(part).is_ok());
    // a resource must end before its parent
    drop(stream);
    if is_written {
        let _ = OutgoingBody::finish(body, None);
    }
}

fn read_head(response: &IncomingResponse, origin: &str) -> Response<Body> {
    let headers = response.headers().entries().into_iter();
    let headers = headers.map(|(name, value)| (name, String::from_utf8_lossy(&value).into_owned()));
    let incoming = response.consume().expect("the body is taken once");
    Response {
        status: response.status(),
        headers: headers.collect(),
        body: Body {
            stream: incoming.stream().expect("the stream is taken once"),
            _incoming: incoming,
            origin: origin.to_owned(),
            unread: VecDeque::new(),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_is_split_and_encoded() {
        for (text, origin, path) in [
            ("https://a.example", "https://a.example", "/"),
            (
                "HTTP://[::1]:80?q=ä b#c",
                "HTTP://[::1]:80",
                "/?q=%C3%A4%20b",
            ),
            ("http://a//b%20c/@d", "http://a", "//b%20c/@d"),
        ] {
            let url = Url::parse(text).unwrap();
            assert_eq!((url.origin, url.path.as_str()), (origin, path));
        }
        for text in ["/a", "ftp://a", "http:///a", "http://user:secret@a/"] {
            assert!(Url::parse(text).is_none(), "{text}");
        }
    }

    #[test]
    fn later_header_replaces_the_one_with_its_name() {
        let request = Request::post("");
        assert_eq!(request.headers, [("content-length".into(), "0".into())]);
        let request = request.json(&[1]).header("Content-Type", "a/b\n");
        let expected = [("content-length", "3"), ("content-type", "a/b")];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.into()));
        assert_eq!(request.headers, expected);
    }

    #[test]
    #[should_panic(expected = "a unit test cannot send HTTP requests")]
    fn unit_test_sends_no_request() {
        let _ = Request::get("http://127.0.0.1:1").send();
    }
}
