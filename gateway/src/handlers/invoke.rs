//! Calls of methods and functions over REST. The gateway forwards arguments and results as bytes; the host
//! converts them from and to JSON.

use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use oprc_types::access::Action;
use oprc_types::id::{
    ClassName, METHOD_NAME_PATTERN, MethodName, NAME_PATTERN, OBJECT_ID_PATTERN, ObjectId,
};
use oprc_types::json::parse_document;
use oprc_types::limits::REQUEST_BYTES_MAX;
use oprc_types::wire::{Consistency, Header, Invoked, PayloadForm};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::auth::Permission;
use crate::handlers::async_invocations;
use crate::handlers::invocation_request::{InvocationRequest, MethodAddress};
use crate::handlers::logs;
use crate::handlers::proxy_tokens::is_withheld_from_methods;
use crate::http::api_error::ApiError;
use crate::http::request::body::{RequestBody, UNCOUNTED_BYTES, detached};
use crate::http::request::idempotency_key::IdempotencyKey;
use crate::http::request::media_type::{accepted_form, body_form, json_text};
use crate::http::request::query_params::{CONSISTENCY, Query};
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, JSON, OCTETS, bytes, empty, with_staleness};
use crate::metrics::Protocol;

/// Response header with the object's version after the call.
const VERSION: HeaderName = HeaderName::from_static("oprc-version");
/// Response header with the version of the class that ran.
const CLASS_VERSION: HeaderName = HeaderName::from_static("oprc-class-version");

/// Headers that guests receive in addition to those that begin with `x-`.
const TRACE_HEADERS: [&str; 3] = ["traceparent", "tracestate", "baggage"];
/// Maximum number of headers for the guest. Requests with more are rejected with 431.
const GUEST_HEADERS_MAX: usize = 64;
/// Maximum size of their names and values together.
const GUEST_HEADERS_BYTES_MAX: usize = 8 * 1024;

/// `POST .../invoke/{method}` and `POST .../functions/{function}`.
pub(crate) async fn invoke(
    context: &RequestContext<'_>,
    address: MethodAddress<'_>,
    body: RequestBody,
) -> Result<ApiResponse, ApiError> {
    let parameters = if address.object.is_some() {
        &[CONSISTENCY][..]
    } else {
        &[]
    };
    let consistency = Query::parse(context.query(), parameters)?.consistency()?;
    let form = body_form(context.headers())?;
    let body = context.read(body, REQUEST_BYTES_MAX).await?;
    let payload = match form {
        PayloadForm::Json => json_text(context.headers(), &body.bytes)?,
        PayloadForm::Raw => body.bytes.clone(),
    };
    run(context, address, &payload, form, consistency).await
}

/// `POST /invoke`: a call that names its method or function in the body.
pub(crate) async fn invoke_from_body(
    context: &RequestContext<'_>,
    body: RequestBody,
) -> Result<ApiResponse, ApiError> {
    let consistency = Query::parse(context.query(), &[CONSISTENCY])?.consistency()?;
    let body = context.read_json(body, REQUEST_BYTES_MAX).await?;
    let document: InvokeDocument<'_> = parse_document(&body.bytes, "payload").map_err(|error| {
        ApiError::invalid(format!("invalid request body: {error}")).hint(
            "send {\"class\": ..., \"object\": ..., \"function\": ..., \"payload\": ...}; object and \
                payload are optional",
        )
    })?;
    let call = ParsedCall::new(&document, &body.bytes)?;
    let address = call.address();
    address.check_consistency(consistency)?;
    context
        .recheck_permission(Permission::InClass(Action::Call, &call.class))
        .map_err(|error| error.on("invoke", address))?;
    run(
        context,
        address,
        &call.payload,
        PayloadForm::Json,
        consistency,
    )
    .await
    .map_err(|error| error.on("invoke", address))
}

/// A call of a method or function.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "InvokeRequest")]
pub(crate) struct InvokeDocument<'a> {
    /// The class's name.
    #[schemars(extend("pattern" = NAME_PATTERN))]
    class: String,
    /// The object's id; null or absent for a function.
    #[schemars(extend("pattern" = OBJECT_ID_PATTERN))]
    object: Option<String>,
    /// The name of the method or function.
    #[schemars(extend("pattern" = METHOD_NAME_PATTERN))]
    function: String,
    /// The arguments: an object by parameter name, or an array by position. Absent if there are none.
    #[serde(default, borrow, deserialize_with = "deserialize_present")]
    #[schemars(with = "serde_json::Value")]
    payload: Option<&'a RawValue>,
}

/// A call that names its method or function in a document.
#[derive(Debug)]
pub(crate) struct ParsedCall {
    pub(crate) class: ClassName,
    object: Option<ObjectId>,
    method: MethodName,
    /// JSON; empty without arguments.
    pub(crate) payload: Bytes,
}

impl ParsedCall {
    /// Parses the names in a document, which is a part of `text`.
    ///
    /// # Errors
    /// `invalid` for a malformed name.
    pub(crate) fn new(document: &InvokeDocument<'_>, text: &Bytes) -> Result<Self, ApiError> {
        let mut payload = document
            .payload
            .map_or_else(Bytes::new, |json| text.slice_ref(json.get().as_bytes()));
        if text.len() > UNCOUNTED_BYTES {
            payload = detached(payload);
        }
        Ok(Self {
            class: ClassName::parse(&document.class)?,
            object: document
                .object
                .as_deref()
                .map(ObjectId::parse)
                .transpose()?,
            method: MethodName::parse(&document.function)?,
            payload,
        })
    }

    pub(crate) fn address(&self) -> MethodAddress<'_> {
        MethodAddress {
            class: &self.class,
            object: self.object.as_ref(),
            method: &self.method,
        }
    }
}

/// Distinguishes the payload `null` from an absent one.
fn deserialize_present<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<&'de RawValue>, D::Error> {
    <&RawValue>::deserialize(deserializer).map(Some)
}

async fn run(
    context: &RequestContext<'_>,
    address: MethodAddress<'_>,
    payload: &Bytes,
    form: PayloadForm,
    consistency: Option<Consistency>,
) -> Result<ApiResponse, ApiError> {
    let request = InvocationRequest {
        address,
        payload: payload.clone(),
        form,
        accept: accepted_form(context.headers()),
        id: IdempotencyKey::from_headers(context.headers(), context.caller.name())?,
        caller: context.caller,
        headers: guest_headers(context.headers())?,
        protocol: Protocol::Rest,
    };
    if async_invocations::prefers_async(context.headers()) {
        if consistency.is_some_and(|consistency| consistency != Consistency::Lease) {
            return Err(ApiError::invalid("an asynchronous call has no consistency")
                .hint("omit the parameter consistency, or the header Prefer: respond-async"));
        }
        return Box::pin(async_invocations::respond_accepted(context, request)).await;
    }
    match request
        .run(context.state, context.deadline, consistency)
        .await
    {
        Ok(invoked) => respond(invoked, request.id),
        Err(error) => Err(Box::pin(logs::add_output(context, address, error)).await),
    }
}

/// 200 with the result as the body, or 204 for a method without a result.
pub(crate) fn respond(invoked: Invoked, id: IdempotencyKey) -> Result<ApiResponse, ApiError> {
    let content_type = if invoked.form() == PayloadForm::Raw {
        OCTETS
    } else {
        JSON
    };
    let mut response = match invoked.payload {
        Some(payload) => bytes(StatusCode::OK, content_type, payload),
        None => empty(StatusCode::NO_CONTENT),
    };
    if let Some(version) = invoked.version {
        response
            .headers_mut()
            .insert(VERSION, HeaderValue::from(version));
    }
    if let Some(version) = invoked.class_version {
        response
            .headers_mut()
            .insert(CLASS_VERSION, HeaderValue::from(version));
    }
    id.add_headers(with_staleness(response, invoked.stale_ms), invoked.replayed)
}

/// The request headers that the guest receives.
///
/// # Errors
/// `invalid` for a value that is not UTF-8, and with status 431 if they exceed their limits.
pub(crate) fn guest_headers(headers: &HeaderMap) -> Result<Vec<Header>, ApiError> {
    let mut guest_headers = Vec::new();
    let mut total_bytes = 0;
    for (name, value) in headers {
        let name = name.as_str();
        let is_visible = TRACE_HEADERS.contains(&name)
            || (name.starts_with("x-") && !is_withheld_from_methods(name));
        if !is_visible {
            continue;
        }
        let value = std::str::from_utf8(value.as_bytes())
            .map_err(|_| ApiError::invalid(format!("header {name} is not UTF-8")))?;
        total_bytes += name.len() + value.len();
        if guest_headers.len() == GUEST_HEADERS_MAX || total_bytes > GUEST_HEADERS_BYTES_MAX {
            return Err(ApiError::invalid("the headers for the function exceed their limits")
                .hint(format!(
                    "send up to {GUEST_HEADERS_MAX} x-* headers with {GUEST_HEADERS_BYTES_MAX} bytes in total"
                ))
                .status(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE));
        }
        guest_headers.push(Header {
            name: name.to_owned(),
            value: value.to_owned(),
        });
    }
    Ok(guest_headers)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::handlers::proxy_tokens::PROXY_TOKEN_PREFIXES;
    use crate::http::request::deadline::TIMEOUT_HEADER;
    use crate::testing::headers;

    #[test]
    fn guest_receives_custom_headers_without_credentials() {
        let given = headers(&[
            (
                "traceparent",
                "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
            ),
            ("x-tenant", "blå"),
            ("x-tenant", "two"),
            ("authorization", "Bearer s"),
            ("cookie", "s"),
            ("x-api-key", "s"),
            ("x-auth-token", "s"),
            ("x-forwarded-for", "10.0.0.1"),
            (TIMEOUT_HEADER, "5"),
        ]);
        let visible = guest_headers(&given).unwrap();
        let visible: Vec<_> = visible
            .iter()
            .map(|header| (header.name.as_str(), header.value.as_str()))
            .collect();
        assert_eq!(
            visible,
            [
                (
                    "traceparent",
                    "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
                ),
                ("x-tenant", "blå"),
                ("x-tenant", "two")
            ]
        );
    }

    #[test]
    fn guest_receives_no_token_of_a_proxy() {
        let given = headers(&PROXY_TOKEN_PREFIXES.map(|name| (name, "s")));
        assert_eq!(guest_headers(&given).unwrap(), []);
    }

    #[test]
    fn guest_headers_are_limited() {
        let value = "v".repeat(GUEST_HEADERS_BYTES_MAX - "x-a".len());
        assert!(guest_headers(&headers(&[("x-a", &value)])).is_ok());
        let error = guest_headers(&headers(&[("x-a", &value), ("x-b", "")])).unwrap_err();
        assert_eq!(error.into_response().status().as_u16(), 431);
        assert!(guest_headers(&headers(&[("x-a", ""); GUEST_HEADERS_MAX])).is_ok());
        assert!(guest_headers(&headers(&[("x-a", ""); GUEST_HEADERS_MAX + 1])).is_err());
    }

    #[test]
    fn null_payload_differs_from_an_absent_one() {
        let parse = |body: &'static str| serde_json::from_str::<InvokeDocument<'_>>(body).unwrap();
        assert_eq!(
            parse(r#"{"class":"A","function":"f","payload": null}"#)
                .payload
                .unwrap()
                .get(),
            "null"
        );
        assert!(parse(r#"{"class":"A","function":"f"}"#).payload.is_none());
    }

    #[test]
    fn arguments_do_not_keep_a_padded_body() {
        let call = r#"{"class":"A","function":"f","payload":[1]}"#;
        let body = Bytes::from(call.to_owned() + &" ".repeat(UNCOUNTED_BYTES));
        let call = ParsedCall::new(&serde_json::from_slice(&body).unwrap(), &body).unwrap();
        assert!(call.payload == "[1]" && body.is_unique());
    }
}
