//! A response, and the checks that every test makes of it.

use bytes::Bytes;
use hyper::HeaderMap;
use oprc_types::error::Code;
use serde_json::Value;

/// A response with its whole body.
#[derive(Clone)]
pub struct Reply {
    pub(crate) what: String,
    /// The HTTP status.
    pub status: u16,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
}

impl std::fmt::Debug for Reply {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let body = String::from_utf8_lossy(&self.body[..self.body.len().min(4096)]);
        write!(
            f,
            "{} -> {} {:?}\n{body}",
            self.what, self.status, self.headers
        )
    }
}

impl Reply {
    /// Checks the status.
    ///
    /// # Panics
    /// If the status is another one.
    #[track_caller]
    #[allow(
        clippy::return_self_not_must_use,
        reason = "the check alone is often all that is wanted"
    )]
    pub fn expect(self, status: u16) -> Self {
        assert_eq!(self.status, status, "{self:?}");
        self
    }

    /// Checks that the status is a success.
    ///
    /// # Panics
    /// If it is not.
    #[track_caller]
    #[allow(
        clippy::return_self_not_must_use,
        reason = "the check alone is often all that is wanted"
    )]
    pub fn ok(self) -> Self {
        assert!((200..300).contains(&self.status), "{self:?}");
        self
    }

    /// Whether it is an error that a fault of the cluster explains, so that a retry can succeed.
    pub fn is_transient(&self) -> bool {
        [429, 503, 504, 507].contains(&self.status)
    }

    /// The body as JSON.
    ///
    /// # Panics
    /// If the body is not JSON, or has another media type.
    #[track_caller]
    pub fn json(&self) -> Value {
        let kind = self.header("content-type").unwrap_or_default();
        assert!(
            kind.starts_with("application/json") || kind.starts_with("application/problem+json"),
            "{self:?}"
        );
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error} in {self:?}"))
    }

    /// The body as JSON, with any media type. A generic handler returns raw bytes.
    ///
    /// # Panics
    /// If the body is not JSON.
    #[track_caller]
    pub fn bytes_as_json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error} in {self:?}"))
    }

    /// Checks that it is the problem `code`, complete in every member that all problems have, and
    /// returns the document.
    ///
    /// # Panics
    /// If it is not.
    #[track_caller]
    pub fn problem(&self, code: Code) -> Value {
        self.problem_with(code, code.http_status())
    }

    /// Checks a problem whose status differs from that of its code: 405 or 415.
    ///
    /// # Panics
    /// If the response is not this problem.
    #[track_caller]
    pub fn problem_with(&self, code: Code, status: u16) -> Value {
        assert_eq!(
            self.header("content-type"),
            Some("application/problem+json"),
            "{self:?}"
        );
        let document = self.json();
        let text = |member: &str| document[member].as_str().unwrap_or_default().to_owned();
        assert_eq!(text("code"), code.as_str(), "{self:?}");
        assert_eq!(
            (self.status, &document["status"]),
            (status, &status.into()),
            "{self:?}"
        );
        assert_eq!(
            text("title") == code.title(),
            status == code.http_status(),
            "{self:?}"
        );
        for member in ["title", "detail", "operation", "subject", "hint"] {
            assert!(
                !text(member).is_empty(),
                "member `{member}` is present: {self:?}"
            );
        }
        if matches!(code, Code::NoQuorum | Code::Unavailable) {
            assert!(
                ["not-run", "unknown"].contains(&text("outcome").as_str()),
                "{self:?}"
            );
        }
        document
    }

    /// The value of a header, if it is present and is text.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The `ETag`, in a form that [`tag`] accepts.
    ///
    /// # Panics
    /// If it is missing or has another form.
    #[track_caller]
    pub fn etag(&self) -> String {
        let etag = self
            .header("etag")
            .unwrap_or_else(|| panic!("an ETag: {self:?}"))
            .to_owned();
        let _ = tag(&etag);
        etag
    }

    /// The object's version after a call, from `Oprc-Version`.
    ///
    /// # Panics
    /// If the header is missing.
    #[track_caller]
    pub fn version(&self) -> u64 {
        let version = self
            .header("oprc-version")
            .and_then(|text| text.parse().ok());
        version.unwrap_or_else(|| panic!("Oprc-Version is a number: {self:?}"))
    }
}

/// Incarnation and version of an `ETag`. After a restore or a recovery, the tag ends with a third
/// part: the cluster's id in hexadecimal.
///
/// # Panics
/// If it has another form.
#[track_caller]
pub fn tag(etag: &str) -> (u64, u64) {
    let parse = || {
        let inner = etag.strip_prefix('"')?.strip_suffix('"')?;
        let mut parts = inner.splitn(3, '.');
        let (incarnation, version) = (parts.next()?, parts.next()?);
        if let Some(cluster) = parts.next() {
            u64::from_str_radix(cluster, 16).ok()?;
        }
        Some((incarnation.parse().ok()?, version.parse().ok()?))
    };
    parse().unwrap_or_else(|| panic!("an ETag is \"<incarnation>.<version>[.<cluster>]\": {etag}"))
}
