//! Converts gRPC messages and metadata to the types of the handlers.

use std::time::Duration;

use axum::http::header::{CONTENT_TYPE, HeaderName, HeaderValue, IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, Method, Version};
use bytes::Bytes;
use oprc_types::access::Action;
use oprc_types::id::ClassName;
use oprc_types::limits::{DEADLINE_MS_MAX, PAGE_ITEMS_DEFAULT, PAGE_ITEMS_MAX};
use oprc_types::wire::{Consistency, PayloadForm};
use tokio::time::Instant;
use tonic::Extensions;

use super::pb;
use crate::auth::{Caller, Permission};
use crate::context::Context;
use crate::deadline::Deadline;
use crate::error::{ApiError, Result};
use crate::http::{IdempotencyKey, Page};

const TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

/// Whether the request uses gRPC. The gateway does not support gRPC-Web, whose media types begin in
/// the same way.
pub(crate) fn is_grpc<B>(request: &axum::http::Request<B>) -> bool {
    let media_type = request
        .headers()
        .get(CONTENT_TYPE)
        .map(HeaderValue::as_bytes);
    let suffix = media_type.and_then(|media_type| media_type.strip_prefix(b"application/grpc"));
    request.version() == Version::HTTP_2
        && request.method() == Method::POST
        && suffix.is_some_and(|suffix| matches!(suffix.first(), None | Some(b'+' | b';')))
}

/// Checks that the caller of a request may do `action` in the class that its message names. Returns
/// the context and the class.
///
/// # Errors
/// `invalid` for a malformed name; `unauthenticated`, `denied`.
pub(super) fn authorize<'a>(
    extensions: &'a Extensions,
    action: Action,
    class: &str,
) -> Result<(&'a Context, ClassName)> {
    let context = Context::of(extensions)?;
    let class = ClassName::parse(class)?;
    context.check(Permission::InClass(action, &class))?;
    Ok((context, class))
}

/// The deadline from the header `grpc-timeout`. A timeout past the maximum is shortened, not
/// rejected, because gRPC clients often send the remainder of a longer deadline.
///
/// # Errors
/// `invalid` for a malformed timeout.
pub(crate) fn deadline(headers: &HeaderMap) -> Result<Deadline> {
    let now = Instant::now();
    let Some(value) = headers.get(TIMEOUT) else {
        return Ok(Deadline::default_from(now));
    };
    let timeout = value.to_str().ok().and_then(parse_timeout).ok_or_else(|| {
        ApiError::invalid("invalid grpc-timeout")
            .hint("send up to 8 digits and one of the units H, M, S, m, u, n")
    })?;
    Ok(Deadline {
        at: now + timeout.min(Duration::from_millis(DEADLINE_MS_MAX)),
        is_explicit: true,
    })
}

/// Parses a timeout: one to eight digits and a unit (gRPC over HTTP/2, "Requests").
fn parse_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let is_number =
        (1..=8).contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_digit());
    let number: u64 = is_number.then(|| digits.parse().ok()).flatten()?;
    Some(match unit {
        "H" => Duration::from_secs(number * 3_600),
        "M" => Duration::from_secs(number * 60),
        "S" => Duration::from_secs(number),
        "m" => Duration::from_millis(number),
        "u" => Duration::from_micros(number),
        "n" => Duration::from_nanos(number),
        _ => return None,
    })
}

/// The consistency of a read; `None` for the gateway's default.
///
/// # Errors
/// `invalid` for an unknown value.
pub(super) fn consistency(number: i32) -> Result<Option<Consistency>> {
    match pb::Consistency::try_from(number) {
        Ok(pb::Consistency::Unspecified) => Ok(None),
        Ok(pb::Consistency::Lease) => Ok(Some(Consistency::Lease)),
        Ok(pb::Consistency::Linearizable) => Ok(Some(Consistency::Linearizable)),
        Ok(pb::Consistency::Stale) => Ok(Some(Consistency::Stale)),
        Err(_) => Err(ApiError::invalid(format!("unknown consistency {number}"))),
    }
}

/// The form that a result should have.
///
/// # Errors
/// `invalid` for an unknown value.
pub(super) fn result_form(number: i32) -> Result<PayloadForm> {
    match pb::ResultForm::try_from(number) {
        Ok(pb::ResultForm::Unspecified | pb::ResultForm::Json) => Ok(PayloadForm::Json),
        Ok(pb::ResultForm::Raw) => Ok(PayloadForm::Raw),
        Err(_) => Err(ApiError::invalid(format!("unknown result form {number}"))),
    }
}

/// The arguments of a call and their form.
pub(super) fn payload(payload: Option<pb::call::Payload>) -> (Bytes, PayloadForm) {
    match payload {
        None => (Bytes::new(), PayloadForm::Json),
        Some(pb::call::Payload::Json(text)) => (text.into(), PayloadForm::Json),
        Some(pb::call::Payload::Raw(bytes)) => (bytes, PayloadForm::Raw),
    }
}

/// The caller's idempotency key from the message's `field` or from the metadata, or a generated id.
///
/// # Errors
/// `invalid` for a malformed key, and if message and metadata contain different keys.
pub(super) fn idempotency_key(
    field: &str,
    headers: &HeaderMap,
    caller: &Caller,
) -> Result<IdempotencyKey> {
    let in_metadata = IdempotencyKey::from_headers(headers, caller.name())?;
    if field.is_empty() {
        return Ok(in_metadata);
    }
    let in_message = IdempotencyKey::parse(field, caller.name())?;
    if in_metadata.from_client && in_metadata.invocation != in_message.invocation {
        return Err(ApiError::invalid(
            "message and metadata contain different idempotency keys",
        ));
    }
    Ok(in_message)
}

/// The precondition as HTTP headers, so that the same code parses both.
///
/// # Errors
/// `invalid` for a text that cannot be a header value.
pub(super) fn precondition_headers(precondition: Option<&pb::Precondition>) -> Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    let Some(pb::Precondition {
        if_match,
        if_none_match,
    }) = precondition
    else {
        return Ok(headers);
    };
    for (name, text) in [(IF_MATCH, if_match), (IF_NONE_MATCH, if_none_match)] {
        if !text.is_empty() {
            let value = HeaderValue::try_from(text).map_err(|_| {
                ApiError::invalid(format!("{name} of the precondition is not a list of etags"))
            })?;
            headers.insert(name, value);
        }
    }
    Ok(headers)
}

/// The first page of a listing. `size` is the number of items per page; 0 stands for the default.
///
/// # Errors
/// `invalid` for a size past the maximum, and for an unknown consistency.
pub(super) fn first_page(
    prefix: String,
    after: String,
    size: u32,
    consistency: i32,
) -> Result<Page> {
    let limit = if size == 0 {
        PAGE_ITEMS_DEFAULT
    } else {
        size as usize
    };
    if limit > PAGE_ITEMS_MAX {
        return Err(ApiError::invalid(format!(
            "page_size = {size} is not allowed; it may be 1 to {PAGE_ITEMS_MAX}"
        )));
    }
    Ok(Page {
        prefix,
        limit,
        after,
        consistency: self::consistency(consistency)?,
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::headers;

    #[test]
    fn timeout_is_up_to_eight_digits_and_a_unit() {
        for (text, ms) in [
            ("1H", 3_600_000),
            ("2M", 120_000),
            ("3S", 3_000),
            ("99999999m", 99_999_999),
        ] {
            assert_eq!(
                parse_timeout(text),
                Some(Duration::from_millis(ms)),
                "{text}"
            );
        }
        assert_eq!(parse_timeout("5u"), Some(Duration::from_micros(5)));
        assert_eq!(parse_timeout("0n"), Some(Duration::ZERO));
        for invalid in [
            "",
            "S",
            "5",
            "5s",
            "-1S",
            "+1S",
            "1.5S",
            "100000000S",
            "5 S",
            "5ä",
        ] {
            assert_eq!(parse_timeout(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn timeout_past_the_maximum_is_shortened() {
        let parse = |text: &str| {
            let deadline = deadline(&headers(&[("grpc-timeout", text)])).unwrap();
            (
                deadline.at.saturating_duration_since(Instant::now()),
                deadline.is_explicit,
            )
        };
        let maximum = Duration::from_millis(DEADLINE_MS_MAX);
        assert!(parse("99999999H").0 <= maximum && parse("99999999H").1);
        assert!(parse("99999999H").0 + Duration::from_secs(5) > maximum);
        assert!(!deadline(&HeaderMap::new()).unwrap().is_explicit);
        assert!(deadline(&headers(&[("grpc-timeout", "soon")])).is_err());
    }

    #[test]
    fn different_idempotency_keys_are_rejected() {
        let none = HeaderMap::new();
        let given = headers(&[("idempotency-key", "k")]);
        let idempotency_key = |field: &str, headers: &HeaderMap| {
            super::idempotency_key(field, headers, &Caller::default())
        };
        assert!(!idempotency_key("", &none).unwrap().from_client);
        assert_eq!(idempotency_key("f", &none).unwrap().invocation, "f");
        assert_eq!(idempotency_key("", &given).unwrap().invocation, "k");
        assert_eq!(idempotency_key("k", &given).unwrap().invocation, "k");
        assert!(idempotency_key("f", &given).is_err());
        assert!(idempotency_key("a b", &none).is_err());
    }

    #[test]
    fn unknown_enum_values_are_rejected_and_zero_is_the_default() {
        assert_eq!(consistency(0).unwrap(), None);
        assert_eq!(consistency(3).unwrap(), Some(Consistency::Stale));
        assert!(consistency(9).is_err() && result_form(9).is_err());
        assert_eq!(
            first_page(String::new(), String::new(), 0, 0)
                .unwrap()
                .limit,
            PAGE_ITEMS_DEFAULT
        );
        assert!(first_page(String::new(), String::new(), PAGE_ITEMS_MAX as u32 + 1, 0).is_err());
    }

    #[test]
    fn grpc_is_a_post_over_http2_with_its_media_type() {
        let request = |media_type: &str, version, method: &Method| {
            let request = axum::http::Request::builder()
                .method(method)
                .version(version)
                .header(CONTENT_TYPE, media_type);
            is_grpc(&request.body(()).unwrap())
        };
        for media_type in [
            "application/grpc",
            "application/grpc+proto",
            "application/grpc;x=y",
        ] {
            assert!(
                request(media_type, Version::HTTP_2, &Method::POST),
                "{media_type}"
            );
            assert!(
                !request(media_type, Version::HTTP_11, &Method::POST),
                "{media_type}"
            );
            assert!(
                !request(media_type, Version::HTTP_2, &Method::GET),
                "{media_type}"
            );
        }
        for media_type in [
            "application/grpc-web",
            "application/grpcx",
            "application/json",
            "",
        ] {
            assert!(
                !request(media_type, Version::HTTP_2, &Method::POST),
                "{media_type}"
            );
        }
    }
}
