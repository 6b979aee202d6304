//! The id of a call. A client that sends an `Idempotency-Key` can retry the call at any time, and
//! it takes effect once. Without a key the gateway generates an id, with which it retries within
//! the deadline of the call. The id of an authenticated caller's call contains the caller, so that
//! callers cannot block each other's keys.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use axum::response::Response;
use oprc_types::clock::now_ms;
use oprc_types::invocation_id::{invocation_id, split_invocation_id};
use utoipa::IntoParams;
use utoipa::openapi::path::{Parameter, ParameterIn};
use uuid::Builder;

use super::header_parameter::header;
use super::response::header_value;
use crate::context::Context;
use crate::error::{ApiError, IDEMPOTENCY_REPLAYED, INVOCATION_ID, Result};

const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
const CHARS_MAX: usize = 256;

/// The id of a call, and who chose it.
#[derive(Debug)]
pub(crate) struct IdempotencyKey {
    /// See [`oprc_types::invocation_id`].
    pub(crate) invocation: String,
    /// The client sent it; otherwise the gateway generated it.
    pub(crate) from_client: bool,
}

impl<S: Sync> FromRequestParts<S> for IdempotencyKey {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self> {
        let caller = &Context::of(&parts.extensions)?.caller;
        Self::from_headers(&parts.headers, caller.name())
    }
}

impl IntoParams for IdempotencyKey {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let text = "Identifies the call. Calls with the same key take effect once; repetitions return the stored outcome. By default \
            the gateway generates a key. If a function was interrupted after its first call or request, a repetition fails with \
            `conflict` and does not run.";
        vec![header("Idempotency-Key", "^[!-~]{1,256}$", text)]
    }
}

impl IdempotencyKey {
    /// The `Idempotency-Key` of a client with the name `caller`, or a new id.
    ///
    /// # Errors
    /// `invalid` if the header occurs twice or its value is not a valid key.
    pub(crate) fn from_headers(headers: &HeaderMap, caller: &str) -> Result<Self> {
        let mut keys = headers.get_all(IDEMPOTENCY_KEY).iter();
        let Some(key) = keys.next() else {
            return Ok(Self::generate());
        };
        let key = key.to_str().map(unquote).unwrap_or_default();
        Self::parse(if keys.next().is_none() { key } else { "" }, caller)
    }

    /// A new id.
    pub(crate) fn generate() -> Self {
        Self {
            invocation: new_id(),
            from_client: false,
        }
    }

    /// The key that a client with the name `caller` chose.
    ///
    /// # Errors
    /// `invalid` unless it has 1 to 256 visible ASCII characters.
    pub(crate) fn parse(key: &str, caller: &str) -> Result<Self> {
        if is_valid_key(key) {
            return Ok(Self {
                invocation: invocation_id(key, caller),
                from_client: true,
            });
        }
        Err(
            ApiError::invalid("the Idempotency-Key is invalid").hint(format!(
                "send it once, with 1 to {CHARS_MAX} visible ASCII characters"
            )),
        )
    }

    /// Adds the caller to a generated id, too. The id then says who may read the result of an
    /// asynchronous call.
    pub(crate) fn add_caller(&mut self, caller: &str) {
        if !self.from_client {
            self.invocation = invocation_id(&self.invocation, caller);
        }
    }

    /// Adds the id to the response, and whether the response repeats a stored outcome.
    pub(crate) fn add_headers(self, mut response: Response, replayed: bool) -> Result<Response> {
        let headers = response.headers_mut();
        headers.insert(INVOCATION_ID, header_value(self.invocation)?);
        if replayed {
            headers.insert(IDEMPOTENCY_REPLAYED, HeaderValue::from_static("true"));
        }
        Ok(response)
    }
}

fn is_valid_key(key: &str) -> bool {
    (1..=CHARS_MAX).contains(&key.len()) && key.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Returns whether `id` can be the id of a client's call.
pub(crate) fn is_valid_id(id: &str) -> bool {
    let (key, caller) = split_invocation_id(id);
    is_valid_key(key) && caller.bytes().all(|byte| byte.is_ascii_graphic()) && !id.ends_with(' ')
}

/// Removes the quotes of a string as in RFC 9651, which the draft standard of the header requires.
/// Clients also send the key without quotes.
fn unquote(key: &str) -> &str {
    let inner = key.strip_prefix('"').and_then(|key| key.strip_suffix('"'));
    inner
        .filter(|inner| !inner.contains(['"', '\\']))
        .unwrap_or(key)
}

/// Generates a UUID version 7, which sorts by time. The random part comes from the generator of the
/// thread: a system call for each request would cost more than routing it.
fn new_id() -> String {
    Builder::from_unix_timestamp_millis(now_ms(), &rand::random())
        .into_uuid()
        .to_string()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::headers;

    #[test]
    fn key_of_the_client_is_the_id() {
        let parse =
            |text: &str| IdempotencyKey::from_headers(&headers(&[("idempotency-key", text)]), "");
        let key = |text: &str| parse(text).unwrap();
        assert_eq!(
            (
                key("a-1/b\"~").invocation.as_str(),
                key("a-1/b\"~").from_client
            ),
            ("a-1/b\"~", true)
        );
        // quotes as in RFC 9651; a quote inside makes it another string
        assert_eq!(key("\"k\"").invocation, "k");
        assert_eq!(key("\"k\\\"\"").invocation, "\"k\\\"\"");
        assert!(parse(&"k".repeat(256)).is_ok());
        for invalid in ["", "a b", "ä", &"k".repeat(257)] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
        let twice = headers(&[("idempotency-key", "a"), ("idempotency-key", "a")]);
        assert!(IdempotencyKey::from_headers(&twice, "").is_err());
    }

    #[test]
    fn callers_have_keys_of_their_own() {
        let given = headers(&[("idempotency-key", "k")]);
        let mut of_client = IdempotencyKey::from_headers(&given, "key:ci").unwrap();
        of_client.add_caller("key:ci");
        assert_eq!(of_client.invocation, "k key:ci");
        let mut generated = IdempotencyKey::from_headers(&HeaderMap::new(), "key:ci").unwrap();
        assert!(
            !generated.invocation.contains(' '),
            "no other call has this id"
        );
        generated.add_caller("key:ci");
        assert!(generated.invocation.ends_with(" key:ci"));
        for (id, is_valid) in [
            ("k key:ci", true),
            ("k", true),
            ("k ", false),
            (" key:ci", false),
            ("k key:ci x", false),
            ("", false),
        ] {
            assert_eq!(is_valid_id(id), is_valid, "{id:?}");
        }
    }

    #[test]
    fn generated_ids_are_unique_and_sort_by_time() {
        let generate = || {
            IdempotencyKey::from_headers(&HeaderMap::new(), "")
                .unwrap()
                .invocation
        };
        let first = generate();
        let second = generate();
        assert_ne!(first, second);
        assert!(
            first[..13] <= second[..13],
            "the milliseconds come first: {first} {second}"
        );
        assert_eq!(uuid::Uuid::parse_str(&first).unwrap().get_version_num(), 7);
    }
}
