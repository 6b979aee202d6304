//! Parses the keys of Zenoh queries into the requests that they name. Segments are
//! percent-decoded, because ids and keys of fields may contain characters that key expressions do
//! not allow: `*`, `$`, `?`, `#`, `/`, and `@` as the first one.
//!
//! The key alone says whether a query reads or writes. Its verb stands before the object's id, so
//! an id or a field key that the client has not encoded cannot turn a read into a write.

use std::fmt;

use oprc_types::access::Action;
use oprc_types::error::Code;
use oprc_types::id::{ClassName, FieldKey, MethodName, ObjectId};
use oprc_types::limits::{FIELD_VALUE_BYTES_MAX, REQUEST_BYTES_MAX};

use crate::error::{ApiError, Result};
use crate::http::path;
use crate::limits::Load;
use crate::operations::async_id::AsyncInvocationId;

/// The prefix of all keys.
const ROOT: &str = "oprc/api/";
/// Segments of the longest key after the class, plus one to detect longer keys.
const SEGMENTS_MAX: usize = 6;
/// The hint for an unknown key.
const SUPPORTED_KEYS: &str = "after oprc/api/CLASS/, use [put/|patch/|delete/]objects/ID, \
     objects/ID/fields, [put/|delete/]objects/ID/fields/KEY, [async/]objects/ID/invokes/METHOD, \
     [async/]invokes/FUNCTION or [cancel/]invocations/CALL";

/// What the key of a query asks for.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) class: ClassName,
    pub(super) operation: Operation,
}

/// An operation within a class. A call without an object is that of a function.
#[derive(Debug)]
pub(super) enum Operation {
    ReadObject(ObjectId),
    ReplaceObject(ObjectId),
    ChangeObject(ObjectId),
    DeleteObject(ObjectId),
    ListFields(ObjectId),
    ReadField(ObjectId, FieldKey),
    WriteField(ObjectId, FieldKey),
    DeleteField(ObjectId, FieldKey),
    Invoke(Option<ObjectId>, MethodName),
    Submit(Option<ObjectId>, MethodName),
    ReadInvocation(AsyncInvocationId),
    CancelInvocation(AsyncInvocationId),
}

/// What an operation needs and accepts. The values are those of its REST route.
pub(super) struct Rules {
    /// Its name in errors and metrics.
    pub(super) name: &'static str,
    /// What the caller must be allowed in the class; `None` if the operation checks that itself.
    pub(super) action: Option<Action>,
    pub(super) load: Load,
    /// 0 if it takes no payload.
    pub(super) payload_bytes_max: usize,
    /// Its options, besides those of all queries.
    pub(super) options: &'static [&'static str],
}

impl Operation {
    pub(super) fn rules(&self) -> Rules {
        let read = |name| Rules {
            name,
            action: Some(Action::Read),
            load: Load::Call,
            payload_bytes_max: 0,
            options: &["consistency"],
        };
        let write = |name, payload_bytes_max| Rules {
            name,
            action: Some(Action::Write),
            load: Load::Call,
            payload_bytes_max,
            options: &["idempotency-key", "if-match", "if-none-match", "force"],
        };
        let call = |options: &'static [&'static str]| Rules {
            name: "invoke",
            action: Some(Action::Call),
            load: Load::Call,
            payload_bytes_max: REQUEST_BYTES_MAX,
            options,
        };

        match self {
            Self::ReadObject(_) => read("read object"),
            Self::ReplaceObject(_) => write("replace object", REQUEST_BYTES_MAX),
            Self::ChangeObject(_) => write("change object", REQUEST_BYTES_MAX),
            Self::DeleteObject(_) => Rules {
                options: &["idempotency-key", "if-match", "if-none-match", "erase"],
                ..write("delete object", 0)
            },
            Self::ListFields(_) => Rules {
                options: &["consistency", "prefix", "limit", "cursor"],
                ..read("list fields")
            },
            Self::ReadField(..) => read("read field"),
            Self::WriteField(..) => write("write field", FIELD_VALUE_BYTES_MAX),
            Self::DeleteField(..) => write("delete field", 0),
            Self::Invoke(..) => call(&["idempotency-key", "accept", "consistency"]),
            Self::Submit(..) => call(&["idempotency-key", "accept"]),
            Self::ReadInvocation(_) => Rules {
                name: "read invocation",
                action: Some(Action::Call),
                load: Load::Stream,
                payload_bytes_max: 0,
                options: &["wait-ms"],
            },
            Self::CancelInvocation(_) => Rules {
                name: "cancel invocation",
                action: None,
                load: Load::Admin,
                payload_bytes_max: 0,
                options: &[],
            },
        }
    }
}

/// The subject of errors.
impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let class = &self.class;
        match &self.operation {
            Operation::ReadObject(object)
            | Operation::ReplaceObject(object)
            | Operation::ChangeObject(object)
            | Operation::DeleteObject(object)
            | Operation::ListFields(object) => write!(f, "{class}/{object}"),
            Operation::ReadField(object, key)
            | Operation::WriteField(object, key)
            | Operation::DeleteField(object, key) => write!(f, "{class}/{object}.{key}"),
            Operation::Invoke(object, method) | Operation::Submit(object, method) => match object {
                Some(object) => write!(f, "{class}/{object}.{method}"),
                None => write!(f, "{class}.{method}"),
            },
            Operation::ReadInvocation(id) | Operation::CancelInvocation(id) => write!(f, "{id}"),
        }
    }
}

/// The request that `key` names.
///
/// # Errors
/// `invalid` for wildcards and invalid names, `not-found` for an unknown key.
pub(super) fn parse(key: &str) -> Result<Request> {
    if key.contains('*') {
        let error = ApiError::invalid("a key with a wildcard names no single resource");
        return Err(error.hint(SUPPORTED_KEYS));
    }

    let unknown_key = || ApiError::new(Code::NotFound, "unknown key").hint(SUPPORTED_KEYS);
    let rest = key.strip_prefix(ROOT).ok_or_else(unknown_key)?;
    let (class, rest) = rest.split_once('/').ok_or_else(unknown_key)?;
    let class = path::parse(class)?;

    let segments: Vec<_> = rest.split('/').take(SEGMENTS_MAX).collect();
    let operation = match segments[..] {
        ["objects", id] => Operation::ReadObject(path::parse(id)?),
        ["put", "objects", id] => Operation::ReplaceObject(path::parse(id)?),
        ["patch", "objects", id] => Operation::ChangeObject(path::parse(id)?),
        ["delete", "objects", id] => Operation::DeleteObject(path::parse(id)?),
        ["objects", id, "fields"] => Operation::ListFields(path::parse(id)?),
        ["objects", id, "fields", key] => Operation::ReadField(path::parse(id)?, path::parse(key)?),
        ["put", "objects", id, "fields", key] => {
            Operation::WriteField(path::parse(id)?, path::parse(key)?)
        }
        ["delete", "objects", id, "fields", key] => {
            Operation::DeleteField(path::parse(id)?, path::parse(key)?)
        }
        ["objects", id, "invokes", method] => {
            Operation::Invoke(Some(path::parse(id)?), path::parse(method)?)
        }
        ["async", "objects", id, "invokes", method] => {
            Operation::Submit(Some(path::parse(id)?), path::parse(method)?)
        }
        ["invokes", function] => Operation::Invoke(None, path::parse(function)?),
        ["async", "invokes", function] => Operation::Submit(None, path::parse(function)?),
        ["invocations", id] => Operation::ReadInvocation(invocation_of(&class, id)?),
        ["cancel", "invocations", id] => Operation::CancelInvocation(invocation_of(&class, id)?),
        _ => return Err(unknown_key()),
    };
    Ok(Request { class, operation })
}

/// Parses the id of an asynchronous call. Permissions are checked for the `class` in the key, so
/// the id must not name another.
fn invocation_of(class: &ClassName, segment: &str) -> Result<AsyncInvocationId> {
    let hint = "use member `id` of the reply to oprc/api/CLASS/async/..., with the same class";
    let id: AsyncInvocationId = path::parse(segment).map_err(|error| error.hint(hint))?;
    if id.class != *class {
        let detail = format!("this is the id of a call of class {}", id.class);
        return Err(ApiError::invalid(detail).hint(hint));
    }
    Ok(id)
}

/// Rejects parameters in the selector, except for Zenoh's own, which begin with `_`.
///
/// # Errors
/// `invalid`.
pub(super) fn expect_no_parameters(parameters: &str) -> Result<()> {
    let mut names = parameters
        .split(';')
        .map(|pair| pair.split('=').next().unwrap_or_default());
    match names.find(|name| !name.is_empty() && !name.starts_with('_')) {
        None => Ok(()),
        Some(name) => {
            let name: String = name.chars().take(64).collect();
            Err(
                ApiError::invalid(format!("unknown parameter {name:?} in the selector"))
                    .hint("send options as a JSON object in the attachment"),
            )
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn keys_correspond_to_rest_operations() {
        for (key, operation, subject) in [
            ("oprc/api/A/objects/b/invokes/m", "invoke", "A/b.m"),
            (
                "oprc/api/A/objects/a:b@c~d+e=f-g.h",
                "read object",
                "A/a:b@c~d+e=f-g.h",
            ),
            ("oprc/api/A/objects/b", "read object", "A/b"),
            ("oprc/api/A/objects/b/fields/k", "read field", "A/b.k"),
            (
                "oprc/api/A/objects/b/fields/%2A%24%3F%23%2F%40",
                "read field",
                "A/b.*$?#/@",
            ),
            ("oprc/api/A/invokes/f", "invoke", "A.f"),
            ("oprc/api/A/async/invokes/f", "invoke", "A.f"),
            ("oprc/api/A/objects/delete", "read object", "A/delete"),
            ("oprc/api/A/put/objects/b", "replace object", "A/b"),
            ("oprc/api/A/patch/objects/b", "change object", "A/b"),
            ("oprc/api/A/delete/objects/b", "delete object", "A/b"),
            ("oprc/api/A/put/objects/b/fields/k", "write field", "A/b.k"),
        ] {
            let request = parse(key).unwrap();
            assert_eq!(request.operation.rules().name, operation, "{key}");
            assert_eq!(request.to_string(), subject, "{key}");
        }
    }

    #[test]
    fn wildcards_and_unknown_keys_are_rejected() {
        for key in [
            "**",
            "oprc/api/**",
            "oprc/api/A/objects/*",
            "oprc/api/A/objects/b$*/invokes/m",
        ] {
            let error = parse(key).unwrap_err();
            assert_eq!(error.problem().kind(), Code::Invalid, "{key}");
            assert!(error.problem().detail.contains("wildcard"), "{key}");
        }
        let long = format!("oprc/api{}", "/A".repeat(1_000));
        for key in [
            "oprc/api",
            "oprc/api/A",
            "oprc/api/A/objects",
            "oprc/api/A/objects/b/invokes",
            "oprc/api/A/objects/b/invokes/m/x",
            "oprc/api/A/objects/b/delete",
            "oprc/api/A/delete/objects/b/fields",
            "oprc/api/A/delete/objects/b/fields/k/x",
            "oprc/n/1/call",
            &long,
        ] {
            assert_eq!(
                parse(key).unwrap_err().problem().kind(),
                Code::NotFound,
                "{key}"
            );
        }
        for key in [
            "oprc/api/1/objects/b",
            "oprc/api/A/objects/..",
            "oprc/api/A/invokes/1",
            "oprc/api/A/objects/b%",
        ] {
            assert_eq!(
                parse(key).unwrap_err().problem().kind(),
                Code::Invalid,
                "{key}"
            );
        }
    }

    #[test]
    fn only_parameters_of_zenoh_are_accepted() {
        for accepted in ["", "_anyke", "_time=[now(-1h)..];_x"] {
            assert!(expect_no_parameters(accepted).is_ok(), "{accepted}");
        }
        for rejected in ["consistency=stale", "_anyke;x"] {
            assert!(expect_no_parameters(rejected).is_err(), "{rejected}");
        }
    }
}
