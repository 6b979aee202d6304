//! The problem document.

use std::fmt;

use oprc_types::plain_json::PlainJson;
use serde_json::{Map, Value};

/// A problem document, with what this client found out about it.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Problem {
    document: Map<String, Value>,
    /// Id of the object that the request was for. The subject's text does not say where an id ends,
    /// because both ids and names of methods can contain dots.
    pub(crate) object: Option<String>,
    /// Id of the call, from the header of the response.
    pub(crate) invocation: Option<String>,
    /// The deployed class with the most similar name, if the class does not exist.
    pub(crate) similar_class: Option<String>,
}

impl Problem {
    /// Parses a problem document. Returns `None` if there is no member `code`: then the document is
    /// not from oprc.
    pub(crate) fn parse(body: &[u8]) -> Option<Self> {
        let Ok(PlainJson(Value::Object(document))) = serde_json::from_slice(body) else {
            return None;
        };
        document.get("code")?.as_str()?;
        Some(Self {
            document,
            ..Self::default()
        })
    }

    /// The member `error`: what the method itself returned.
    pub(crate) fn function_error(&self) -> Option<&Value> {
        self.document.get("error")
    }

    /// The last lines that the method printed on standard error before it trapped.
    pub(crate) fn output(&self) -> Vec<&str> {
        let lines = self.document.get("output").and_then(Value::as_array);
        lines
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .collect()
    }

    /// The server's document, unchanged.
    pub(crate) fn document(&self) -> Value {
        Value::Object(self.document.clone())
    }

    /// Whether the same request may succeed later.
    pub(crate) fn is_transient(&self) -> bool {
        self.document
            .get("status")
            .and_then(Value::as_u64)
            .is_some_and(|status| status >= 429)
    }

    /// A text member of the document; empty if it is absent.
    pub(crate) fn member(&self, name: &str) -> &str {
        self.document
            .get(name)
            .and_then(Value::as_str)
            .unwrap_or_default()
    }

    /// Adds or replaces a text member of the document.
    pub(crate) fn set_member(&mut self, name: &str, text: &str) {
        self.document.insert(name.to_owned(), text.into());
    }

    /// The subject of the operation.
    pub(crate) fn subject(&self) -> Subject<'_> {
        Subject::parse(self.member("subject"), self.object.as_deref())
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.member("operation").is_empty() {
            write!(
                f,
                "{} {}: ",
                self.member("operation"),
                self.member("subject")
            )?;
        }
        write!(f, "{} ({})", self.member("detail"), self.member("code"))
    }
}

/// What an operation was applied to: `Counter`, `Counter.total`, `Counter/alice` or
/// `Counter/alice.increment`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Subject<'a> {
    pub(crate) class: &'a str,
    pub(crate) object: Option<&'a str>,
}

impl<'a> Subject<'a> {
    /// Parses a text. Without the `requested` object, the id ends at the last dot.
    fn parse(text: &'a str, requested: Option<&'a str>) -> Self {
        match text.split_once('/') {
            Some((class, rest)) => {
                let is_subject = |id: &&str| {
                    rest.strip_prefix(*id)
                        .is_some_and(|method| method.is_empty() || method.starts_with('.'))
                };
                let object = requested.filter(is_subject);
                let object = object
                    .unwrap_or_else(|| rest.rsplit_once('.').map_or(rest, |(object, _)| object));
                Self {
                    class,
                    object: Some(object),
                }
            }
            None => Self {
                class: text.split('.').next().unwrap_or(text),
                object: None,
            },
        }
    }
}

impl From<oprc_types::error::Problem> for Problem {
    /// A problem that this client finds by the server's own rules before it sends a request.
    fn from(problem: oprc_types::error::Problem) -> Self {
        let mut document = Map::new();
        let mut add = |name: &str, text: &str| {
            if !text.is_empty() {
                document.insert(name.to_owned(), text.into());
            }
        };
        add("code", problem.kind().as_str());
        add("title", problem.kind().title());
        add("detail", &problem.detail);
        add("operation", &problem.operation);
        add("subject", &problem.subject);
        add("hint", &problem.hint);
        Self {
            document,
            ..Self::default()
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn other_documents_are_rejected() {
        for body in [&b""[..], b"<html>", b"{}", b"[]", br#"{"code":5}"#] {
            assert_eq!(Problem::parse(body), None);
        }
    }

    #[test]
    fn no_string_is_parsed_as_further_json() {
        let error = serde_json::json!({ "$serde_json::private::RawValue": "[1]" });
        let body = format!(r#"{{"code":"function-error","error":{error}}}"#);
        let problem = Problem::parse(body.as_bytes()).unwrap();
        assert_eq!(problem.function_error(), Some(&error));
    }

    #[test]
    fn subject_has_a_class_and_an_object() {
        for (text, class, object) in [
            ("Counter", "Counter", None),
            ("Counter.total", "Counter", None),
            ("Counter/alice", "Counter", Some("alice")),
            ("Counter/a.b.increment", "Counter", Some("a.b")),
        ] {
            assert_eq!(Subject::parse(text, None), Subject { class, object });
        }
    }

    #[test]
    fn method_of_a_subject_can_contain_a_dot() {
        let object = |text, requested| Subject::parse(text, Some(requested)).object.unwrap();
        assert_eq!(object("Shop/main.stock.get", "main"), "main");
        assert_eq!(object("Shop/main.stock.get", "main.stock"), "main.stock");
        assert_eq!(object("Shop/main", "main"), "main");
        assert_eq!(
            object("Audit/maintenance.add", "main"),
            "maintenance",
            "of another call"
        );
    }
}
