//! Ids of asynchronous calls, as in `/invocations/{id}`. They are opaque to clients. An id contains
//! all that any gateway needs to find the call, so that gateways store nothing.
//!
//! Format: base64url of a version byte, the first bytes of the call's fingerprint, and class,
//! object and invocation id, separated by zero bytes. The fingerprint distinguishes the call from a
//! later one with the same invocation id.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::invocation_id::split_invocation_id;
use oprc_types::wire::FINGERPRINT_BYTES;

use crate::error::{ApiError, Result};
use crate::http::Segment;
use crate::http::idempotency_key::is_valid_id;

const VERSION: u8 = 1;
/// No class name, object id or invocation id contains this byte.
const SEPARATOR: u8 = 0;

/// The parts of an id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AsyncInvocationId {
    pub(crate) class: ClassName,
    /// `None` for a function.
    pub(crate) object: Option<ObjectId>,
    /// The idempotency key, or the id that the gateway generated instead, and the caller.
    pub(crate) invocation: String,
    pub(crate) fingerprint: Bytes,
}

impl AsyncInvocationId {
    /// The id of a call; `None` if the fingerprint has the wrong length.
    pub(crate) fn new(
        class: &ClassName,
        object: Option<&ObjectId>,
        invocation: &str,
        fingerprint: &Bytes,
    ) -> Option<Self> {
        (fingerprint.len() == FINGERPRINT_BYTES).then(|| Self {
            class: class.clone(),
            object: object.cloned(),
            invocation: invocation.to_owned(),
            fingerprint: fingerprint.clone(),
        })
    }

    /// Whether `caller` made the call. The results of anonymous callers belong to everyone.
    pub(crate) fn belongs_to(&self, caller: &str) -> bool {
        let (_, owner) = split_invocation_id(&self.invocation);
        owner.is_empty() || owner == caller
    }

    fn from_base64(text: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (fingerprint, names) = bytes
            .strip_prefix(&[VERSION])?
            .split_at_checked(FINGERPRINT_BYTES)?;
        let mut parts = names
            .split(|byte| *byte == SEPARATOR)
            .map(|part| std::str::from_utf8(part).ok());
        let class = parts.next()??;
        let object = Some(parts.next()??).filter(|object| !object.is_empty());
        let invocation = parts.next()??;
        if parts.next().is_some() || !is_valid_id(invocation) {
            return None;
        }
        Some(Self {
            class: ClassName::parse(class).ok()?,
            object: object.map(ObjectId::parse).transpose().ok()?,
            invocation: invocation.to_owned(),
            fingerprint: Bytes::copy_from_slice(fingerprint),
        })
    }
}

impl Segment for AsyncInvocationId {
    fn from_text(text: &str) -> Result<Self> {
        let id = Self::from_base64(text).filter(|id| id.to_string() == text);
        id.ok_or_else(|| {
            ApiError::invalid("this is not the id of an asynchronous call").hint(
                "use member `id` of the response to the call with Prefer: respond-async; the ids of `oprc work ls` are for `oprc work`",
            )
        })
    }
}

impl fmt::Display for AsyncInvocationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let object = self.object.as_ref().map_or("", ObjectId::as_str);
        let mut bytes = vec![VERSION];
        bytes.extend_from_slice(&self.fingerprint);
        for part in [self.class.as_str(), object] {
            bytes.extend_from_slice(part.as_bytes());
            bytes.push(SEPARATOR);
        }
        bytes.extend_from_slice(self.invocation.as_bytes());
        f.write_str(&URL_SAFE_NO_PAD.encode(bytes))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn id(object: Option<&str>, key: &str) -> AsyncInvocationId {
        let object = object.map(|object| ObjectId::parse(object).unwrap());
        AsyncInvocationId::new(
            &ClassName::parse("Counter").unwrap(),
            object.as_ref(),
            key,
            &Bytes::from_static(b"\x00\xff345678"),
        )
        .unwrap()
    }

    #[test]
    fn text_of_an_id_never_changes() {
        assert_eq!(
            id(Some("alice"), "k").to_string(),
            "AQD_MzQ1Njc4Q291bnRlcgBhbGljZQBr"
        );
    }

    #[test]
    fn formatted_ids_parse_to_the_same_id() {
        let longest = id(Some(&"o".repeat(256)), &"~".repeat(256));
        for id in [
            id(Some("alice"), "k"),
            id(None, "k"),
            id(None, "k key:ci"),
            longest,
        ] {
            assert_eq!(AsyncInvocationId::from_text(&id.to_string()).unwrap(), id);
        }
        let class = ClassName::parse("Counter").unwrap();
        assert!(AsyncInvocationId::new(&class, None, "k", &Bytes::from_static(b"short")).is_none());
    }

    #[test]
    fn malformed_ids_are_rejected() {
        let valid = id(Some("alice"), "k").to_string();
        let encode = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
        for invalid in [
            String::new(),
            "alice".into(),
            "%ff".into(),
            format!("{valid}A"),
            valid[..valid.len() - 1].to_owned(),
            encode(b"\x0212345678C\0o\0k"),
            encode(b"\x0112345678C\0o"),
            encode(b"\x0112345678C\0o\0"),
            encode(b"\x0112345678C\0o\0k\0x"),
            encode(b"\x01123"),
            encode(b"\x01123456789\0o\0k"),
            encode(b"\x0112345678C\0a\nb\0k"),
            encode(b"\x0112345678C\0o\0a b c"),
            encode(b"\x0112345678C\0o\0a "),
            encode("\u{1}12345678C\0o\0\u{e4}".as_bytes()),
            encode(format!("\u{1}12345678C\0o\0{}", "k".repeat(257)).as_bytes()),
        ] {
            assert!(AsyncInvocationId::from_text(&invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn call_belongs_to_its_caller() {
        let of_key = id(None, "k key:ci");
        assert!(
            of_key.belongs_to("key:ci")
                && !of_key.belongs_to("key:other")
                && !of_key.belongs_to("")
        );
        let anonymous = id(None, "k");
        assert!(anonymous.belongs_to("key:ci") && anonymous.belongs_to(""));
    }
}
