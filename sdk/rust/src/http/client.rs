//! The requests that a class sends.

use serde::Serialize;
use serde::de::DeserializeOwned;
use wasip2::http::outgoing_handler;
use wasip2::http::types::{ErrorCode, Fields, Method, OutgoingRequest, Scheme};

use super::body::{Body, Error, find_header, header_list, write_body};
use crate::host::require_server;
use crate::value::to_json;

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
            .body(to_json("the body", value))
    }

    /// Sends the request and waits for the response.
    ///
    /// # Errors
    /// If the request is invalid or not allowed, or has no complete response.
    ///
    /// # Panics
    /// In a unit test.
    pub fn send(&self) -> Result<Response, Error> {
        let response = self.stream()?;
        Ok(Response {
            status: response.status,
            headers: response.headers,
            body: response.body.bytes()?,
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
        require_server("send HTTP requests");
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
            write_body(body, [content]);
        }
        future.subscribe().block();
        let result = future.get().expect("the response is ready");
        let response = result.expect("the response is taken once")?;
        let incoming = response.consume().expect("the body is taken once");
        Ok(Response {
            status: response.status(),
            headers: header_list(&response.headers().entries()),
            body: Body::new(incoming, url.origin),
        })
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

/// A request of a test to the handler of a class.
#[cfg(not(target_family = "wasm"))]
pub(crate) struct TestRequest {
    pub(crate) method: String,
    /// The path below that of the handler, with the query. It is percent-encoded.
    pub(crate) target: String,
    /// The names are in lower case.
    pub(crate) headers: Vec<(String, Vec<u8>)>,
    pub(crate) body: Vec<u8>,
}

#[cfg(not(target_family = "wasm"))]
impl TestRequest {
    /// Takes the URL of `request` as a path.
    ///
    /// # Panics
    /// If the URL is not a path, or a header has a line break.
    #[track_caller]
    pub(crate) fn new(request: Request) -> Self {
        let url = format!("http://handler{}", request.url);
        let Some(url) = Url::parse(&url).filter(|_| request.url.starts_with('/')) else {
            panic!(
                "{:?} is no path of a handler, such as \"/polls/lunch\"",
                request.url
            );
        };
        for (name, value) in &request.headers {
            let mut bytes = name.bytes().chain(value.iter().copied());
            let has_break = bytes.any(|byte| matches!(byte, b'\r' | b'\n'));
            assert!(!has_break, "the header {name:?} has a line break");
        }
        Self {
            method: request.method,
            target: url.path,
            headers: request.headers,
            body: request.body.unwrap_or_default(),
        }
    }
}

impl<B> Response<B> {
    /// Returns whether the status is 200 to 299.
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Returns the first header with this name.
    pub fn header(&self, name: &str) -> Option<&str> {
        find_header(&self.headers, name)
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
