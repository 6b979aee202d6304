//! Content negotiation: whether a call's body and its result are JSON or raw bytes.

use axum::http::header::{ACCEPT, CONTENT_ENCODING, CONTENT_TYPE};
use axum::http::{HeaderMap, StatusCode};
use bytes::Bytes;
use mime::Mime;
use oprc_types::json::without_byte_order_mark;
use oprc_types::wire::PayloadForm;

use crate::error::{ApiError, Result};

/// The type of HTML forms. `curl -d` sends it by default, also with JSON.
const FORM: &str = "application/x-www-form-urlencoded";
/// The type that `fetch` sends by default with a text, also with JSON.
const TEXT: &str = "text/plain";
/// Characters of a form's first name that an error message shows.
const NAME_CHARS_SHOWN_MAX: usize = 40;

/// Returns the media type of the body, in lower case and without parameters; empty if there is
/// none.
///
/// No parameter matters, so this also accepts malformed ones, such as in `application/json; utf-8`.
/// `headers::ContentType` would reject them.
pub(crate) fn content_type(headers: &HeaderMap) -> String {
    let value = headers
        .get(CONTENT_TYPE)
        .map_or("", |value| value.to_str().unwrap_or("?"));
    value
        .split(';')
        .next()
        .unwrap_or_default()
        .trim()
        .to_ascii_lowercase()
}

/// Returns the form of a call's body. No media type counts as JSON, and so do the types that
/// `curl -d` and `fetch` send by default.
///
/// # Errors
/// 415 for any other type.
pub(crate) fn body_form(headers: &HeaderMap) -> Result<PayloadForm> {
    // common spellings, without an allocation
    match headers
        .get(CONTENT_TYPE)
        .map(axum::http::header::HeaderValue::as_bytes)
    {
        None | Some(b"application/json" | b"application/x-www-form-urlencoded") => {
            return Ok(PayloadForm::Json);
        }
        Some(b"application/octet-stream") => return Ok(PayloadForm::Raw),
        Some(_) => {}
    }
    let media_type = content_type(headers);
    match media_type.as_str() {
        "application/octet-stream" => Ok(PayloadForm::Raw),
        _ if is_json(&media_type) => Ok(PayloadForm::Json),
        _ => Err(ApiError::unsupported_media_type(
            &media_type,
            "application/json, application/octet-stream",
        )),
    }
}

/// Checks that the media type of the body is JSON.
///
/// # Errors
/// 415 for any other type.
pub(crate) fn expect_json(headers: &HeaderMap) -> Result<()> {
    let media_type = content_type(headers);
    // a merge patch deletes members with null, but our PATCH stores null
    if is_json(&media_type)
        && media_type != "application/merge-patch+json"
        && media_type != "application/json-patch+json"
    {
        return Ok(());
    }
    Err(ApiError::unsupported_media_type(
        &media_type,
        "application/json",
    ))
}

/// Returns the JSON text of a body without its byte order mark.
///
/// # Errors
/// `invalid` if the body is an HTML form.
pub(crate) fn json_text(headers: &HeaderMap, body: &Bytes) -> Result<Bytes> {
    let text = without_byte_order_mark(body);
    match form_name(headers, text) {
        None => Ok(body.slice_ref(text)),
        Some(name) => Err(ApiError::invalid(format!(
            "the body is a form, which begins with \"{name}=\""
        ))
        .hint("send JSON, such as {\"name\": \"value\"}")),
    }
}

/// Returns the first name in a body that is an HTML form. Its values may be secrets, so no error
/// shows them.
fn form_name(headers: &HeaderMap, body: &[u8]) -> Option<String> {
    let begins_as_json = matches!(
        body.trim_ascii_start().first(),
        None | Some(b'{' | b'[' | b'"')
    );
    if begins_as_json || content_type(headers) != FORM {
        return None;
    }
    let end = body.iter().position(|byte| *byte == b'=')?;
    Some(
        String::from_utf8_lossy(&body[..end])
            .chars()
            .take(NAME_CHARS_SHOWN_MAX)
            .collect(),
    )
}

/// Checks that the body is not compressed.
///
/// # Errors
/// 415 for any encoding (RFC 9110, 15.5.16).
pub(crate) fn expect_no_encoding(headers: &HeaderMap) -> Result<()> {
    let Some(encoding) = headers.get(CONTENT_ENCODING) else {
        return Ok(());
    };
    if encoding.as_bytes().eq_ignore_ascii_case(b"identity") {
        return Ok(());
    }
    Err(ApiError::invalid(format!(
        "this resource does not accept a body with Content-Encoding: {encoding:?}"
    ))
    .hint("send the body without compression, and without the header Content-Encoding")
    .status(StatusCode::UNSUPPORTED_MEDIA_TYPE))
}

fn is_json(media_type: &str) -> bool {
    matches!(media_type, "" | "application/json" | FORM | TEXT)
        || media_type.parse().is_ok_and(|parsed: Mime| {
            parsed.type_() == mime::APPLICATION && parsed.suffix() == Some(mime::JSON)
        })
}

/// Returns the form that the client prefers for the result (RFC 9110, 12.5.1). It is raw if the
/// client prefers `application/octet-stream`, or accepts it and not JSON; otherwise JSON.
pub(crate) fn accepted_form(headers: &HeaderMap) -> PayloadForm {
    let mut json = AcceptPreference::default();
    let mut raw = AcceptPreference::default();
    for range in accepted_ranges(headers) {
        json.consider(&range, &mime::APPLICATION_JSON);
        raw.consider(&range, &mime::APPLICATION_OCTET_STREAM);
    }
    if raw > json && raw.quality > 0.0 {
        PayloadForm::Raw
    } else {
        PayloadForm::Json
    }
}

/// Whether `Accept` names server-sent events.
pub(crate) fn accepts_event_stream(headers: &HeaderMap) -> bool {
    accepted_ranges(headers).any(|range| range.essence_str() == "text/event-stream")
}

/// Returns the well-formed media ranges of `Accept`.
fn accepted_ranges(headers: &HeaderMap) -> impl Iterator<Item = Mime> {
    headers
        .get_all(ACCEPT)
        .into_iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|list| list.split(','))
        // RFC 9110 allows white space around a range and before a semicolon, but `mime` does not.
        .filter_map(|range| range.replace([' ', '\t'], "").parse().ok())
}

/// The preference that the most specific matching media range gives a type. Preferences compare by
/// their quality first.
#[derive(Default, PartialEq, PartialOrd)]
struct AcceptPreference {
    quality: f32,
    specificity: u8,
}

impl AcceptPreference {
    fn consider(&mut self, range: &Mime, media_type: &Mime) {
        let specificity = match range.essence_str() {
            essence if essence == media_type.essence_str() => 3,
            "application/*" => 2,
            "*/*" => 1,
            _ => return,
        };
        if specificity >= self.specificity {
            *self = Self {
                quality: quality(range),
                specificity,
            };
        }
    }
}

/// Returns the parameter `q` of a range; 1 if it has no valid one.
fn quality(range: &Mime) -> f32 {
    range
        .get_param("q")
        .and_then(|value| value.as_str().parse().ok())
        .filter(|quality| (0.0..=1.0).contains(quality))
        .unwrap_or(1.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::header::{HeaderName, HeaderValue};

    fn headers(name: &HeaderName, value: &'static str) -> HeaderMap {
        HeaderMap::from_iter([(name.clone(), HeaderValue::from_static(value))])
    }

    #[test]
    fn body_form_follows_the_media_type() {
        assert!(matches!(
            body_form(&HeaderMap::new()),
            Ok(PayloadForm::Json)
        ));
        for value in [
            "application/json",
            "Application/JSON; charset=utf-8",
            "application/x-www-form-urlencoded",
            "application/json; utf-8",
            "text/plain;charset=UTF-8",
            "application/cloudevents+json",
            " application/json ",
        ] {
            assert!(
                matches!(
                    body_form(&headers(&CONTENT_TYPE, value)),
                    Ok(PayloadForm::Json)
                ),
                "{value}"
            );
        }
        for value in ["application/octet-stream", "application/octet-stream; x=y"] {
            assert!(
                matches!(
                    body_form(&headers(&CONTENT_TYPE, value)),
                    Ok(PayloadForm::Raw)
                ),
                "{value}"
            );
        }
        for value in ["text/html", "application/jsonx", "json", "image/png"] {
            let error = body_form(&headers(&CONTENT_TYPE, value)).err();
            assert_eq!(
                error.map(|error| error.into_problem_response().status().as_u16()),
                Some(415),
                "{value}"
            );
        }
    }

    #[test]
    fn form_is_rejected_without_its_values() {
        let form = headers(&CONTENT_TYPE, "application/x-www-form-urlencoded");
        let text = |body: &'static str| json_text(&form, &Bytes::from_static(body.as_bytes()));
        let error = text("text=s3cret&a=b").unwrap_err();
        assert!(
            error.problem().detail.contains("\"text=\"")
                && !error.problem().detail.contains("s3cret")
        );
        for json in ["{\"a\":\"b=c\"}", " [1]", "\"a=b\"", "", "5", "nonsense"] {
            assert_eq!(text(json).unwrap(), json);
        }
        let without_type = json_text(&HeaderMap::new(), &Bytes::from_static(b"a=b"));
        assert_eq!(without_type.unwrap(), "a=b", "the parser rejects it");
    }

    #[test]
    fn byte_order_mark_is_removed() {
        let text = json_text(
            &HeaderMap::new(),
            &Bytes::from_static("\u{feff}{}".as_bytes()),
        );
        assert_eq!(text.unwrap(), "{}");
    }

    #[test]
    fn compressed_body_is_rejected() {
        assert!(expect_no_encoding(&HeaderMap::new()).is_ok());
        assert!(expect_no_encoding(&headers(&CONTENT_ENCODING, "Identity")).is_ok());
        let error = expect_no_encoding(&headers(&CONTENT_ENCODING, "gzip")).unwrap_err();
        assert!(
            error
                .problem()
                .detail
                .contains("Content-Encoding: \"gzip\""),
            "{}",
            error.problem()
        );
        assert_eq!(
            error.into_problem_response().status(),
            StatusCode::UNSUPPORTED_MEDIA_TYPE
        );
    }

    #[test]
    fn merge_patch_is_rejected() {
        assert!(expect_json(&HeaderMap::new()).is_ok());
        assert!(expect_json(&headers(&CONTENT_TYPE, "application/json")).is_ok());
        assert!(expect_json(&headers(&CONTENT_TYPE, "application/merge-patch+json")).is_err());
        assert!(expect_json(&headers(&CONTENT_TYPE, "application/octet-stream")).is_err());
    }

    #[test]
    fn result_is_raw_only_if_the_client_prefers_it() {
        for (accept, form) in [
            ("*/*", PayloadForm::Json),
            ("application/json", PayloadForm::Json),
            ("application/octet-stream", PayloadForm::Raw),
            ("application/octet-stream, */*", PayloadForm::Raw),
            (
                "application/json, application/octet-stream",
                PayloadForm::Json,
            ),
            (
                "application/octet-stream;q=0.5, application/json;q=0.4",
                PayloadForm::Raw,
            ),
            (
                "application/octet-stream;q=0.5, */*;q=0.9",
                PayloadForm::Json,
            ),
            (
                "application/octet-stream; q=0, text/html",
                PayloadForm::Json,
            ),
            (
                "application/*;q=0.1, application/octet-stream;q=0.2",
                PayloadForm::Raw,
            ),
            ("Application/Octet-Stream ; Q=0.5", PayloadForm::Raw),
            ("application/octet-stream ; Q=0", PayloadForm::Json),
            ("text/html", PayloadForm::Json),
            ("nonsense;;;q=", PayloadForm::Json),
            ("", PayloadForm::Json),
        ] {
            assert_eq!(accepted_form(&headers(&ACCEPT, accept)), form, "{accept}");
        }
        assert_eq!(accepted_form(&HeaderMap::new()), PayloadForm::Json);
    }
}
