//! Recognises the usual form of `tools/call`, and writes its response.
//!
//! For each message, `rmcp` parses the text again and starts three tasks, which costs more than the
//! call itself. So the gateway answers a plain call in the task of its request. This module rejects
//! nothing: any other message goes to `rmcp`, which has all errors of the protocol.

use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderName};
use axum::response::{IntoResponse as _, Response};
use rmcp::model::{
    CallToolResponse, JsonObject, MetaObject, ProtocolVersion, RequestId, RequestMetaObject,
    ServerJsonRpcMessage, ServerResult,
};
use serde_json::Value;

use crate::http::{JSON, Json};

const METHOD: &str = "tools/call";
const VERSION_HEADER: HeaderName = HeaderName::from_static("mcp-protocol-version");
const METHOD_HEADER: HeaderName = HeaderName::from_static("mcp-method");
const NAME_HEADER: HeaderName = HeaderName::from_static("mcp-name");
const SESSION_HEADER: HeaderName = HeaderName::from_static("mcp-session-id");
const LAST_EVENT_HEADER: HeaderName = HeaderName::from_static("last-event-id");

/// A request `tools/call` that is valid in its revision of the protocol.
pub(super) struct PlainCall {
    id: RequestId,
    /// The name of the tool, as the client has spelled it.
    pub(super) name: String,
    pub(super) client_has_tasks: bool,
    /// The revision is older than 2026-07-28, so its results have no `resultType`.
    is_legacy: bool,
}

impl PlainCall {
    /// Returns `None` for another method, and for a call with anything unusual in its message or
    /// its headers.
    pub(super) fn recognise(headers: &HeaderMap, message: &Value) -> Option<Self> {
        let params = message["params"].as_object()?;
        let name = params.get("name")?.as_str()?;
        let is_known = |(member, value): (&String, &Value)| {
            member == "name" || (matches!(&**member, "arguments" | "_meta") && value.is_object())
        };
        let is_plain = message["jsonrpc"] == "2.0"
            && message["method"] == METHOD
            && message.as_object()?.len() == 4
            && params.iter().all(is_known)
            && has_plain_transport(headers);
        if !is_plain {
            return None;
        }

        let id = match &message["id"] {
            Value::String(text) => RequestId::String(text.as_str().into()),
            number => RequestId::Number(number.as_i64()?),
        };
        let meta = params.get("_meta").and_then(Value::as_object).cloned();
        let meta = RequestMetaObject(MetaObject(meta.unwrap_or_default()));
        let capabilities = meta.client_capabilities();
        let version = meta.protocol_version();
        let is_valid = match &version {
            None => names_legacy_revision(headers),
            Some(version) => {
                *version == ProtocolVersion::V_2026_07_28
                    && capabilities.is_some()
                    && only_value(headers, &VERSION_HEADER) == Some(version.as_str())
                    && only_value(headers, &METHOD_HEADER) == Some(METHOD)
                    && only_value(headers, &NAME_HEADER) == Some(name)
            }
        };
        is_valid.then(|| Self {
            id,
            name: name.to_owned(),
            client_has_tasks: capabilities.is_some_and(|client| client.supports_tasks()),
            is_legacy: version.is_none(),
        })
    }

    /// The JSON-RPC response with the result of the tool.
    pub(super) fn respond(self, response: CallToolResponse) -> Response {
        let mut result = ServerResult::from(response);
        if self.is_legacy {
            result.strip_result_type_for_legacy_peer();
        }
        Json(ServerJsonRpcMessage::response(result, self.id)).into_response()
    }
}

/// Takes the arguments out of a message `tools/call`.
pub(super) fn take_arguments(mut message: Value) -> JsonObject {
    let params = message.get_mut("params");
    match params
        .and_then(|params| params.get_mut("arguments"))
        .map(Value::take)
    {
        Some(Value::Object(arguments)) => arguments,
        _ => JsonObject::new(),
    }
}

/// Whether the client sends JSON, accepts both forms of a response, and names no session.
fn has_plain_transport(headers: &HeaderMap) -> bool {
    // Only a list without parameters can be split at each comma.
    let accepted = only_value(headers, &ACCEPT).filter(|list| !list.contains([';', '"']));
    let accepts = |wanted: &str| {
        accepted.is_some_and(|list| list.split(',').any(|entry| entry.trim() == wanted))
    };
    let sent = only_value(headers, &CONTENT_TYPE).and_then(|value| value.split(';').next());
    sent == Some(JSON)
        && accepts(JSON)
        && accepts("text/event-stream")
        && !headers.contains_key(SESSION_HEADER)
        && !headers.contains_key(LAST_EVENT_HEADER)
}

/// Whether the headers name a known revision before 2026-07-28. Without the header, the revision is
/// 2025-03-26.
fn names_legacy_revision(headers: &HeaderMap) -> bool {
    let named = only_value(headers, &VERSION_HEADER);
    let is_legacy = |known: &ProtocolVersion| {
        named == Some(known.as_str()) && known.as_str() < ProtocolVersion::V_2026_07_28.as_str()
    };
    !headers.contains_key(VERSION_HEADER) || ProtocolVersion::KNOWN_VERSIONS.iter().any(is_legacy)
}

/// The value of a header that occurs exactly once.
fn only_value<'h>(headers: &'h HeaderMap, name: &HeaderName) -> Option<&'h str> {
    let mut values = headers.get_all(name).iter();
    let first = values.next().filter(|_| values.next().is_none());
    first?.to_str().ok()
}
