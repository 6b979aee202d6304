//! Parses the keys of Zenoh queries into the resources that they name. Segments are
//! percent-decoded, because ids and keys of fields may contain characters that key expressions do
//! not allow: `*`, `$`, `?`, `#`, `/`, and `@` as the first one.

use std::fmt;

use oprc_types::access::Action;
use oprc_types::error::Code;
use oprc_types::id::{ClassName, FieldKey, MethodName, ObjectId};

use crate::auth::Permission;
use crate::error::{ApiError, Result};
use crate::http::path;

/// The prefix of all keys.
const ROOT: &str = "oprc/api/";
/// Segments of the longest key after the prefix, plus one to detect longer keys.
const SEGMENTS_MAX: usize = 6;
/// The hint for an unknown key.
const SUPPORTED_KEYS: &str = "use oprc/api/CLASS/objects/ID, oprc/api/CLASS/objects/ID/fields/KEY, \
     oprc/api/CLASS/objects/ID/invokes/METHOD or oprc/api/CLASS/invokes/FUNCTION";

/// What a query reads or calls.
#[derive(Debug)]
pub(super) enum Resource {
    Object(ClassName, ObjectId),
    Field(ClassName, ObjectId, FieldKey),
    /// A method of an object, or a function.
    Method(ClassName, Option<ObjectId>, MethodName),
}

impl Resource {
    /// The name of the same operation in REST, and the permission that it needs.
    pub(super) const fn operation(&self) -> (&'static str, Permission<'_>) {
        match self {
            Self::Object(class, _) => ("read object", Permission::InClass(Action::Read, class)),
            Self::Field(class, ..) => ("read field", Permission::InClass(Action::Read, class)),
            Self::Method(class, ..) => ("invoke", Permission::InClass(Action::Call, class)),
        }
    }
}

/// The subject of errors.
impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Object(class, object) => write!(f, "{class}/{object}"),
            Self::Field(class, object, key) => write!(f, "{class}/{object}.{key}"),
            Self::Method(class, Some(object), method) => write!(f, "{class}/{object}.{method}"),
            Self::Method(class, None, function) => write!(f, "{class}.{function}"),
        }
    }
}

/// The resource that `key` names.
///
/// # Errors
/// `invalid` for wildcards and invalid names, `not-found` for an unknown key.
pub(super) fn parse(key: &str) -> Result<Resource> {
    if key.contains('*') {
        let error = ApiError::invalid("a key with a wildcard names no single resource");
        return Err(error.hint(SUPPORTED_KEYS));
    }
    let unknown_key = || ApiError::new(Code::NotFound, "unknown key").hint(SUPPORTED_KEYS);
    let rest = key.strip_prefix(ROOT).ok_or_else(unknown_key)?;
    let segments: Vec<_> = rest.split('/').take(SEGMENTS_MAX).collect();
    Ok(match segments[..] {
        [class, "objects", id] => Resource::Object(path::parse(class)?, path::parse(id)?),
        [class, "objects", id, "fields", key] => {
            Resource::Field(path::parse(class)?, path::parse(id)?, path::parse(key)?)
        }
        [class, "objects", id, "invokes", method] => Resource::Method(
            path::parse(class)?,
            Some(path::parse(id)?),
            path::parse(method)?,
        ),
        [class, "invokes", function] => {
            Resource::Method(path::parse(class)?, None, path::parse(function)?)
        }
        _ => return Err(unknown_key()),
    })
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
        ] {
            let resource = parse(key).unwrap();
            assert_eq!(resource.operation().0, operation, "{key}");
            assert_eq!(resource.to_string(), subject, "{key}");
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
            "oprc/api/A/objects/b/fields",
            "oprc/api/A/objects/b/invokes/m/x",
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
