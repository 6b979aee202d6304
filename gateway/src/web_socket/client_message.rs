//! Parses the messages of clients. Each has an `id` and one request.

use axum::http::HeaderValue;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use oprc_telemetry::trace::TraceParent;
use oprc_types::id::{ClassName, ObjectId};
use serde::Deserialize;

use super::output_request::{OutputDocument, OutputRequest};
use crate::error::{ApiError, Result};
use crate::events::SubscriptionRequest;
use crate::http::Segment as _;
use crate::operations::async_id::AsyncInvocationId;
use crate::operations::call_document::{InvokeDocument, ParsedCall};

/// Maximum length of an id.
pub(super) const ID_BYTES_MAX: usize = 128;

/// The id of a message that is malformed otherwise. Its client waits for a response with it.
#[derive(Deserialize)]
struct OnlyId {
    id: String,
}

/// A message with the id for its response. Without a valid id there is only an error.
#[derive(Debug)]
pub(super) struct ClientMessage {
    pub(super) id: Option<String>,
    pub(super) request: Result<ClientRequest>,
    pub(super) parent: TraceParent,
}

/// What a client wants.
#[derive(Debug)]
pub(super) enum ClientRequest {
    Subscribe(SubscribeRequest),
    Unsubscribe,
    Call(CallRequest),
    Live(LiveRequest),
    /// A wait until the live methods of the socket have all commits so far.
    Sync,
    Describe(DescribeRequest),
    Output(OutputRequest),
    Wait(AsyncInvocationId),
    Cancel(AsyncInvocationId),
    Connect(ConnectRequest),
    Send(SendRequest),
    /// New credentials of the same caller, as the value of `Authorization`.
    Token(HeaderValue),
    /// A sign of life. Browsers hide the pings of the protocol from their pages.
    Ping,
}

/// A request for the types of a class. `object` and `version` choose between it and its canary.
#[derive(Debug)]
pub(super) struct DescribeRequest {
    pub(super) class: ClassName,
    pub(super) object: Option<ObjectId>,
    pub(super) version: Option<u64>,
}

/// A connection to an object.
#[derive(Debug)]
pub(super) struct ConnectRequest {
    pub(super) class: ClassName,
    pub(super) object: ObjectId,
}

/// A message on a connection.
#[derive(Debug)]
pub(super) enum SendRequest {
    Text(String),
    Bytes(Vec<u8>),
}

/// A subscription to events.
#[derive(Debug)]
pub(super) struct SubscribeRequest {
    pub(super) class: ClassName,
    /// `None` for all objects of the class.
    pub(super) object: Option<ObjectId>,
    pub(super) events: SubscriptionRequest,
}

/// A call of a method or function.
#[derive(Debug)]
pub(super) struct CallRequest {
    pub(super) call: ParsedCall,
    pub(super) idempotency_key: Option<String>,
    pub(super) timeout_ms: Option<u64>,
    /// The id of the call that it follows.
    pub(super) after: Option<String>,
    /// The reply follows the results of the socket's live methods that have the call's writes.
    pub(super) is_synced: bool,
}

/// A subscription to a read-only method.
#[derive(Debug)]
pub(super) struct LiveRequest {
    pub(super) call: ParsedCall,
    pub(super) wants_patches: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(
    clippy::struct_excessive_bools,
    reason = "they are members of the JSON"
)]
struct MessageDocument<'a> {
    id: String,
    traceparent: Option<String>,
    tracestate: Option<String>,
    subscribe: Option<SubscribeDocument>,
    #[serde(borrow)]
    live: Option<InvokeDocument<'a>>,
    #[serde(default)]
    unsubscribe: bool,
    #[serde(borrow)]
    call: Option<InvokeDocument<'a>>,
    idempotency_key: Option<String>,
    timeout_ms: Option<u64>,
    after: Option<String>,
    #[serde(default)]
    sync: bool,
    #[serde(default)]
    patches: bool,
    describe: Option<DescribeDocument>,
    output: Option<OutputDocument>,
    wait: Option<String>,
    cancel: Option<String>,
    connect: Option<ConnectDocument>,
    send: Option<SendDocument>,
    token: Option<String>,
    #[serde(default)]
    ping: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DescribeDocument {
    class: String,
    object: Option<String>,
    version: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ConnectDocument {
    class: String,
    object: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum SendDocument {
    Text(String),
    /// In base64.
    Bytes(String),
}

/// The options of event streams in REST.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SubscribeDocument {
    class: String,
    object: Option<String>,
    #[serde(default)]
    prefix: String,
    #[serde(default)]
    keys: String,
    #[serde(default)]
    since: String,
    #[serde(default)]
    values: bool,
}

impl ClientMessage {
    pub(super) fn parse(text: &[u8]) -> Self {
        let is_valid = |id: &String| (1..=ID_BYTES_MAX).contains(&id.len());
        match serde_json::from_slice::<MessageDocument<'_>>(text) {
            Ok(document) if is_valid(&document.id) => Self {
                id: Some(document.id.clone()),
                parent: TraceParent::parse(
                    document.traceparent.iter().map(String::as_bytes),
                    document.tracestate.iter().map(String::as_bytes),
                ),
                request: ClientRequest::parse(document),
            },
            Ok(_) => Self::invalid(
                None,
                &format!("the id of a message must have 1 to {ID_BYTES_MAX} bytes"),
            ),
            Err(error) => {
                let id = serde_json::from_slice(text).ok().map(|OnlyId { id }| id);
                Self::invalid(id.filter(is_valid), &format!("invalid message: {error}"))
            }
        }
    }

    fn invalid(id: Option<String>, detail: &str) -> Self {
        Self {
            id,
            request: Err(malformed(detail)),
            parent: TraceParent::Absent,
        }
    }
}

fn malformed(detail: &str) -> ApiError {
    ApiError::invalid(detail).hint(
        "send an id and one request, such as {\"id\": ..., \"call\": {...}}; see \
         docs/call/websockets.md",
    )
}

impl ClientRequest {
    /// The name of the request in traces. `None` if it only concerns the socket itself.
    pub(super) fn traced_name(&self) -> Option<&'static str> {
        Some(match self {
            Self::Subscribe(_) => "subscribe",
            Self::Call(_) => "call",
            Self::Live(_) => "live",
            Self::Describe(_) => "describe",
            Self::Output(_) => "output",
            Self::Wait(_) => "wait",
            Self::Cancel(_) => "cancel",
            Self::Connect(_) => "connect",
            Self::Send(_) => "send",
            Self::Unsubscribe | Self::Sync | Self::Token(_) | Self::Ping => return None,
        })
    }

    fn parse(document: MessageDocument<'_>) -> Result<Self> {
        let has_options = document.idempotency_key.is_some()
            || document.timeout_ms.is_some()
            || document.after.is_some();
        if has_options && document.call.is_none() {
            return Err(malformed(
                "idempotency_key, timeout_ms and after are only for calls",
            ));
        }
        if document.patches && document.live.is_none() {
            return Err(malformed("patches is only for live methods"));
        }

        let call = |call| {
            Ok(Self::Call(CallRequest {
                call: ParsedCall::new(&call)?,
                idempotency_key: document.idempotency_key,
                timeout_ms: document.timeout_ms,
                after: document.after,
                is_synced: document.sync,
            }))
        };
        let live = |call| {
            Ok(Self::Live(LiveRequest {
                call: ParsedCall::new(&call)?,
                wants_patches: document.patches,
            }))
        };
        let only_syncs = document.sync && document.call.is_none();
        let requests: &mut [Option<Result<Self>>] = &mut [
            document.call.map(call),
            document.live.map(live),
            only_syncs.then_some(Ok(Self::Sync)),
            document
                .subscribe
                .map(|it| SubscribeRequest::parse(it).map(Self::Subscribe)),
            document.unsubscribe.then_some(Ok(Self::Unsubscribe)),
            document
                .describe
                .map(|it| DescribeRequest::parse(&it).map(Self::Describe)),
            document
                .output
                .map(|it| OutputRequest::parse(it).map(Self::Output)),
            document
                .wait
                .map(|it| AsyncInvocationId::from_text(&it).map(Self::Wait)),
            document
                .cancel
                .map(|it| AsyncInvocationId::from_text(&it).map(Self::Cancel)),
            document
                .connect
                .map(|it| ConnectRequest::parse(&it).map(Self::Connect)),
            document
                .send
                .map(|it| SendRequest::parse(it).map(Self::Send)),
            document.token.map(|it| authorization(&it).map(Self::Token)),
            document.ping.then_some(Ok(Self::Ping)),
        ];

        let mut present = requests.iter_mut().filter_map(Option::take);
        match (present.next(), present.next()) {
            (Some(request), None) => request,
            _ => Err(malformed("a message must have exactly one request")),
        }
    }
}

/// The value of the header `Authorization` for a token.
fn authorization(token: &str) -> Result<HeaderValue> {
    let mut value = HeaderValue::from_bytes(format!("Bearer {token}").as_bytes())
        .map_err(|_| ApiError::invalid("the token has control characters"))?;
    value.set_sensitive(true);
    Ok(value)
}

impl ConnectRequest {
    fn parse(document: &ConnectDocument) -> Result<Self> {
        Ok(Self {
            class: ClassName::parse(&document.class)?,
            object: ObjectId::parse(&document.object)?,
        })
    }
}

impl SendRequest {
    fn parse(document: SendDocument) -> Result<Self> {
        match document {
            SendDocument::Text(text) => Ok(Self::Text(text)),
            SendDocument::Bytes(encoded) => STANDARD
                .decode(encoded)
                .map(Self::Bytes)
                .map_err(|error| ApiError::invalid(format!("bytes is not base64: {error}"))),
        }
    }
}

impl DescribeRequest {
    fn parse(document: &DescribeDocument) -> Result<Self> {
        let object = document.object.as_deref();
        Ok(Self {
            class: ClassName::parse(&document.class)?,
            object: object.map(ObjectId::parse).transpose()?,
            version: document.version,
        })
    }
}

impl SubscribeRequest {
    fn parse(document: SubscribeDocument) -> Result<Self> {
        let SubscribeDocument {
            class,
            object,
            prefix,
            keys,
            since,
            values,
        } = document;
        let class = ClassName::parse(&class)?;
        let object = object.as_deref().map(ObjectId::parse).transpose()?;
        if object.is_some() && !prefix.is_empty() {
            return Err(ApiError::invalid(
                "prefix selects objects of a class, not of a single object",
            ));
        }

        let events = SubscriptionRequest::new(prefix, keys, &since)?.with_values(values);
        Ok(Self {
            class,
            object,
            events,
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// The id and the request or error, in short.
    fn parse(text: &str) -> (Option<String>, String) {
        let message = ClientMessage::parse(text.as_bytes());
        let request = match message.request {
            Err(error) => error.problem().detail.clone(),
            Ok(ClientRequest::Unsubscribe) => "unsubscribe".to_owned(),
            Ok(ClientRequest::Call(request)) => {
                let payload = String::from_utf8(request.call.payload.to_vec()).unwrap();
                format!(
                    "{} {payload} {:?}",
                    request.call.address(),
                    request.timeout_ms
                )
            }
            Ok(ClientRequest::Subscribe(SubscribeRequest { class, object, .. })) => {
                format!("{class} {}", object.is_some())
            }
            Ok(other) => format!("{other:?}"),
        };
        (message.id, request)
    }

    #[test]
    fn message_has_an_id_and_one_request() {
        for (text, expected) in [
            (r#"{"id":"1","unsubscribe":true}"#, "unsubscribe"),
            (r#"{"id":"1","ping":true}"#, "Ping"),
            (r#"{"id":"1","token":"secret"}"#, "Token(Sensitive)"),
            (r#"{"id":"1","subscribe":{"class":"A"}}"#, "A false"),
            (
                r#"{"id":"1","subscribe":{"class":"A","object":"b","since":"oldest","values":true}}"#,
                "A true",
            ),
            (
                r#"{"id":"1","call":{"class":"A","object":"b","method":"f","payload":{"x": 1}},"timeout_ms":5}"#,
                r#"A/b.f {"x": 1} Some(5)"#,
            ),
        ] {
            assert_eq!(
                parse(text),
                (Some("1".to_owned()), expected.to_owned()),
                "{text}"
            );
        }
    }

    #[test]
    fn invalid_request_keeps_its_id() {
        for (text, error) in [
            (r#"{"id":"1"}"#, "exactly one request"),
            (
                r#"{"id":"1","call":{"class":"A","name":"f"}}"#,
                "unknown field",
            ),
            (
                r#"{"id":"1","unsubscribe":true,"subscribe":{"class":"A"}}"#,
                "exactly one request",
            ),
            (
                r#"{"id":"1","unsubscribe":true,"timeout_ms":1}"#,
                "only for calls",
            ),
            (r#"{"id":"1","subscribe":{"class":"1"}}"#, "class name"),
            (
                r#"{"id":"1","subscribe":{"class":"A","object":"b","prefix":"c"}}"#,
                "not of a single object",
            ),
        ] {
            let (id, request) = parse(text);
            assert!(id.is_some() && request.contains(error), "{text}: {request}");
        }
    }

    #[test]
    fn message_without_a_valid_id_is_rejected() {
        let with_id =
            |bytes: usize| format!(r#"{{"id":"{}","unsubscribe":true}}"#, "x".repeat(bytes));
        assert!(parse(&with_id(ID_BYTES_MAX)).0.is_some());
        for text in ["{}", "5", &with_id(0), &with_id(ID_BYTES_MAX + 1)] {
            assert_eq!(parse(text).0, None, "{text}");
        }
    }
}
