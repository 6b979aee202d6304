//! The options of a Zenoh query: a JSON object in the attachment, and the encoding of the payload.
//! They are converted to the headers that a REST request would have, so that the same code parses
//! both.

use std::time::Duration;

use axum::http::header::{
    ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, IF_MATCH,
    IF_NONE_MATCH,
};
use oprc_types::limits::INVOCATION_WAIT_MS_MAX;
use oprc_types::wire::Consistency;
use serde::Deserialize;

use crate::deadline::TIMEOUT_HEADER;
use crate::error::{ApiError, Result};
use crate::http::PageParams;

/// The options that apply to every query.
const COMMON_OPTIONS: &[&str] = &["key", "timeout-ms", "traceparent"];

/// The attachment. Unknown members are rejected, so that a misspelled option is not ignored.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
struct AttachmentDocument {
    /// An API key.
    key: Option<String>,
    idempotency_key: Option<String>,
    timeout_ms: Option<u64>,
    traceparent: Option<String>,
    consistency: Option<String>,
    /// The media type of the result.
    accept: Option<String>,
    if_match: Option<String>,
    if_none_match: Option<String>,
    erase: Option<bool>,
    force: Option<bool>,
    wait_ms: Option<u64>,
    prefix: Option<String>,
    limit: Option<usize>,
    cursor: Option<String>,
}

/// The parsed options.
#[derive(Debug)]
pub(super) struct QueryAttachment {
    pub(super) headers: HeaderMap,
    /// `None` for the gateway's default.
    pub(super) consistency: Option<Consistency>,
    /// A deletion also makes the history of its object unreadable.
    pub(super) erase: bool,
    /// A write is not checked against the declared state.
    pub(super) force: bool,
    /// How long to wait for the end of an asynchronous call.
    pub(super) wait: Duration,
    /// A listing has only the keys that begin with this text.
    pub(super) prefix: String,
    pub(super) page: PageParams,
    /// The names of the options that the client has set.
    given: Vec<&'static str>,
}

impl QueryAttachment {
    /// Parses the attachment and the encoding of a query.
    ///
    /// # Errors
    /// `invalid` for a malformed attachment. The message never contains values of the attachment,
    /// because they may be secret.
    pub(super) fn parse(attachment: &[u8], encoding: &str) -> Result<Self> {
        let attachment = AttachmentDocument::parse(attachment)?;
        let mut given = Vec::new();
        given.extend(attachment.consistency.is_some().then_some("consistency"));
        given.extend(attachment.erase.is_some().then_some("erase"));
        given.extend(attachment.force.is_some().then_some("force"));
        given.extend(attachment.wait_ms.is_some().then_some("wait-ms"));
        given.extend(attachment.prefix.is_some().then_some("prefix"));
        given.extend(attachment.limit.is_some().then_some("limit"));
        given.extend(attachment.cursor.is_some().then_some("cursor"));

        let mut headers = HeaderMap::new();
        let authorization = attachment.key.map(|key| format!("Bearer {key}"));
        let timeout = attachment.timeout_ms.map(|ms| ms.to_string());
        for (member, name, value) in [
            ("key", AUTHORIZATION, authorization),
            (
                "idempotency-key",
                HeaderName::from_static("idempotency-key"),
                attachment.idempotency_key,
            ),
            (
                "timeout-ms",
                HeaderName::from_static(TIMEOUT_HEADER),
                timeout,
            ),
            (
                "traceparent",
                HeaderName::from_static("traceparent"),
                attachment.traceparent,
            ),
            ("accept", ACCEPT, attachment.accept),
            ("if-match", IF_MATCH, attachment.if_match),
            ("if-none-match", IF_NONE_MATCH, attachment.if_none_match),
        ] {
            let Some(value) = value else { continue };
            let value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| {
                ApiError::invalid(format!(
                    "member {member} of the attachment contains control characters"
                ))
            })?;
            headers.insert(name, value);
            given.push(member);
        }
        if let Some(media_type) = media_type(encoding) {
            // an encoding that cannot be a header value is rejected as an unknown media type
            let value = HeaderValue::from_bytes(media_type.as_bytes())
                .unwrap_or(HeaderValue::from_static("?"));
            headers.insert(CONTENT_TYPE, value);
        }

        let consistency = match attachment.consistency.as_deref() {
            None => None,
            Some("lease") => Some(Consistency::Lease),
            Some("linearizable") => Some(Consistency::Linearizable),
            Some("stale") => Some(Consistency::Stale),
            Some(_) => {
                return Err(malformed(
                    "consistency must be lease, linearizable or stale",
                ));
            }
        };

        let wait_ms = attachment.wait_ms.unwrap_or(0);
        if wait_ms > INVOCATION_WAIT_MS_MAX {
            let detail = format!("wait-ms exceeds the limit of {INVOCATION_WAIT_MS_MAX}");
            return Err(ApiError::invalid(detail).hint("repeat the query to wait longer"));
        }

        Ok(Self {
            headers,
            consistency,
            erase: attachment.erase.unwrap_or(false),
            force: attachment.force.unwrap_or(false),
            wait: Duration::from_millis(wait_ms),
            prefix: attachment.prefix.unwrap_or_default(),
            page: PageParams::new(attachment.limit, attachment.cursor),
            given,
        })
    }

    /// Rejects all but the common options and the `accepted` ones. A client relies on an option
    /// such as a condition, so an operation must not ignore it.
    ///
    /// # Errors
    /// `invalid`.
    pub(super) fn expect_only(&self, accepted: &[&'static str]) -> Result<()> {
        let applies =
            |name: &&'static str| COMMON_OPTIONS.contains(name) || accepted.contains(name);
        let Some(name) = self.given.iter().find(|name| !applies(name)) else {
            return Ok(());
        };

        let options = [COMMON_OPTIONS, accepted].concat().join(", ");
        let error = ApiError::invalid(format!("option {name} does not apply to this operation"));
        Err(error.hint(format!(
            "check the key of the query; its options are {options}"
        )))
    }
}

impl AttachmentDocument {
    fn parse(text: &[u8]) -> Result<Self> {
        match text.trim_ascii_start() {
            [] => Ok(Self::default()),
            // serde would also accept an array with the members in order
            [b'{', ..] => serde_json::from_slice(text).map_err(|error| malformed(&reason(&error))),
            _ => Err(malformed("it is not a JSON object")),
        }
    }
}

/// The reason for an error, without the value: serde repeats values of a wrong type, and they may
/// be tokens.
fn reason(error: &serde_json::Error) -> String {
    match error.classify() {
        serde_json::error::Category::Data if !error.to_string().starts_with("invalid") => {
            error.to_string()
        }
        _ => format!("error at line {}, column {}", error.line(), error.column()),
    }
}

fn malformed(reason: &str) -> ApiError {
    ApiError::invalid(format!("invalid attachment: {reason}")).hint(
        "send a JSON object with any of the strings key, idempotency-key, traceparent, consistency, \
         accept, if-match (the etag of a reply), if-none-match, prefix and cursor, the numbers \
         timeout-ms, wait-ms and limit, and the booleans erase and force",
    )
}

/// The media type of an encoding; `None` for the defaults of Zenoh clients.
fn media_type(encoding: &str) -> Option<&str> {
    match encoding {
        "" | "zenoh/bytes" | "zenoh/string" => None,
        "text/json" | "text/json5" => Some("application/json"),
        other => Some(other),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::http::media_type::body_form;
    use oprc_types::error::Code;
    use oprc_types::wire::PayloadForm;

    #[test]
    fn options_become_headers() {
        let text = br#"{"key":"oprc_1","idempotency-key":"k","timeout-ms":5,"traceparent":"t","consistency":"stale","accept":"a/b"}"#;
        let attachment = QueryAttachment::parse(text, "application/octet-stream").unwrap();
        for (name, value) in [
            ("authorization", "Bearer oprc_1"),
            ("idempotency-key", "k"),
            (TIMEOUT_HEADER, "5"),
            ("traceparent", "t"),
            ("accept", "a/b"),
            ("content-type", "application/octet-stream"),
        ] {
            assert_eq!(attachment.headers[name], value);
        }
        assert_eq!(attachment.consistency, Some(Consistency::Stale));
        let empty = QueryAttachment::parse(b"", "").unwrap();
        assert!(empty.headers.is_empty() && empty.consistency.is_none());
        assert!(
            QueryAttachment::parse(b"{}", "zenoh/string")
                .unwrap()
                .headers
                .is_empty()
        );
    }

    #[test]
    fn malformed_attachment_is_rejected_without_repeating_tokens() {
        for text in [
            "[]",
            "[\"oprc_1\"]",
            "x",
            "\u{0}",
            "{\"keys\":\"k\"}",
            "{\"key\":1}",
            "{\"timeout-ms\":\"oprc_secret\"}",
            "{\"timeout-ms\":-1}",
            "{\"key\":\"a\",\"key\":\"b\"}",
            "{\"key\":\"a\\nb\"}",
            "{\"consistency\":\"strict\"}",
            "{\"consistency\":\"stale&consistency=lease\"}",
        ] {
            let error = QueryAttachment::parse(text.as_bytes(), "").unwrap_err();
            assert_eq!(error.problem().kind(), Code::Invalid, "{text}");
            assert!(
                !error.problem().detail.contains("oprc_secret"),
                "{}",
                error.problem().detail
            );
        }
        let misspelled = QueryAttachment::parse(b"{\"keys\":\"k\"}", "").unwrap_err();
        assert!(
            misspelled.problem().detail.contains("keys"),
            "{}",
            misspelled.problem().detail
        );
    }

    #[test]
    fn payload_is_json_by_default() {
        let form = |encoding| body_form(&QueryAttachment::parse(b"", encoding).unwrap().headers);
        for json in [
            "",
            "zenoh/bytes",
            "zenoh/string",
            "application/json",
            "text/json",
            "application/json;utf-8",
        ] {
            assert!(matches!(form(json), Ok(PayloadForm::Json)), "{json}");
        }
        assert!(matches!(
            form("application/octet-stream"),
            Ok(PayloadForm::Raw)
        ));
        for unsupported in ["image/png", "zenoh/serialized", "unknown(7)", "a\nb"] {
            assert!(form(unsupported).is_err(), "{unsupported}");
        }
    }
}
