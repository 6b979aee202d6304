//! The arguments `CLASS/ID METHOD [JSON]` and `PATH [JSON]`: a call or a request whose objects are
//! chosen anew each time. `$1` and `$2` stand for their numbers.

use std::str::FromStr;

use oprc_types::id::{ClassName, MethodName, ObjectId};

/// A call such as `Account/$1 transfer {"to": "$2", "amount": 5}`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CallTemplate {
    pub(crate) class: ClassName,
    pub(crate) object: String,
    pub(crate) method: MethodName,
    pub(crate) payload: String,
}

impl FromStr for CallTemplate {
    type Err = Box<dyn std::error::Error + Send + Sync>;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (address, call) = text
            .split_once(' ')
            .ok_or_else(|| format!("{text:?} has no method; a call is CLASS/ID METHOD [JSON]"))?;
        let (method, payload) = call.split_once(' ').unwrap_or((call, "{}"));
        let (class, object) = address.split_once('/').ok_or("an object is CLASS/ID")?;
        // The placeholders themselves are not valid in an id.
        ObjectId::parse(&fill(object, [0, 0]))?;
        Ok(Self {
            class: ClassName::parse(class)?,
            object: object.to_owned(),
            method: MethodName::parse(method)?,
            payload: payload.to_owned(),
        })
    }
}

/// A request such as `POST /counters/$1 {"by": 5}`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RequestTemplate {
    pub(crate) method: &'static str,
    pub(crate) path: String,
    pub(crate) body: String,
}

impl RequestTemplate {
    pub(crate) fn post(path: String, body: String) -> Self {
        Self {
            method: "POST",
            path,
            body,
        }
    }

    /// Reads the path and the body of a POST request.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let (path, body) = text.split_once(' ').unwrap_or((text, "{}"));
        if !is_path(path) {
            return Err("expected PATH [JSON], such as /counters/$1 {\"by\": 5}".to_owned());
        }
        Ok(Self::post(path.to_owned(), body.to_owned()))
    }

    /// Reads the path of a GET request.
    pub(crate) fn parse_get(path: &str) -> Result<Self, String> {
        if !is_path(path) {
            return Err("expected a path, such as /counters/$1".to_owned());
        }
        Ok(Self {
            method: "GET",
            path: path.to_owned(),
            body: String::new(),
        })
    }
}

fn is_path(text: &str) -> bool {
    text.starts_with('/') && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Replaces `$1` and `$2` by the numbers of two objects.
pub(crate) fn fill(text: &str, [first, second]: [u32; 2]) -> String {
    text.replace("$1", &first.to_string())
        .replace("$2", &second.to_string())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn call_has_an_object_a_method_and_a_payload() {
        let call: CallTemplate = r#"Account/a$1 transfer {"to": "a$2", "amount": 5}"#
            .parse()
            .unwrap();
        assert_eq!(
            (call.class.as_str(), call.object.as_str()),
            ("Account", "a$1")
        );
        assert_eq!(
            (call.method.as_str(), fill(&call.payload, [7, 8])),
            ("transfer", r#"{"to": "a8", "amount": 5}"#.to_owned())
        );
        let without_payload: CallTemplate = "Counter/x value".parse().unwrap();
        assert_eq!(without_payload.payload, "{}");
    }

    #[test]
    fn request_has_a_path_and_a_body() {
        let request = RequestTemplate::parse(r#"/counters/$1 {"by": 5}"#).unwrap();
        assert_eq!(
            (request.path.as_str(), request.body.as_str()),
            ("/counters/$1", r#"{"by": 5}"#)
        );
        assert_eq!(RequestTemplate::parse("/").unwrap().body, "{}");
        for text in ["", "counters/$1", "/a\r\nx:y", "/ä"] {
            assert!(RequestTemplate::parse(text).is_err(), "{text:?}");
            assert!(RequestTemplate::parse_get(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn error_names_the_invalid_part() {
        for (text, part) in [
            ("Account/$1", "METHOD"),
            ("Account transfer", "CLASS/ID"),
            ("Account/a b/c", "method name"),
            ("9/a b", "class name"),
            ("Account/a\u{7}$1 b", "object id"),
        ] {
            let error = text.parse::<CallTemplate>().unwrap_err().to_string();
            assert!(error.contains(part), "{text:?}: {error}");
        }
    }
}
