//! The preference `respond-async` (RFC 7240): the response comes before the work is done, with the
//! URL of its state.

use axum::http::header::LOCATION;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use utoipa::IntoParams;
use utoipa::openapi::path::{Parameter, ParameterIn};

use super::header_parameter::header;
use super::response::header_value;
use crate::error::Result;

const PREFER: HeaderName = HeaderName::from_static("prefer");
const PREFERENCE_APPLIED: HeaderName = HeaderName::from_static("preference-applied");
const RESPOND_ASYNC: &str = "respond-async";

/// The header `Prefer`, for the OpenAPI document.
pub(crate) struct Prefer;

impl IntoParams for Prefer {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let text = "With `respond-async` (RFC 7240), the gateway responds with 202 as soon as the call is stored durably, or the \
            deployment has begun.";
        vec![header("Prefer", ".*", text)]
    }
}

/// Whether the request has the preference `respond-async`. Other preferences are ignored.
pub(crate) fn prefers_async(headers: &HeaderMap) -> bool {
    headers.get_all(PREFER).iter().any(|value| {
        let preferences = value.to_str().unwrap_or_default().split(',');
        let mut names =
            preferences.map(|preference| preference.split([';', '=']).next().unwrap_or_default());
        names.any(|name| name.trim().eq_ignore_ascii_case(RESPOND_ASYNC))
    })
}

/// The header `Prefer` of the write of an object, for the OpenAPI document.
pub(crate) struct PreferLenient;

impl IntoParams for PreferLenient {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let text = "Send `handling=lenient` (RFC 7240) for values from a backup or an export. The check against the \
            declared state then accepts all that a method can store, such as undeclared members.";
        vec![header("Prefer", ".*", text)]
    }
}

/// Whether the request has the preference `handling=lenient`.
pub(crate) fn prefers_lenient(headers: &HeaderMap) -> bool {
    headers.get_all(PREFER).iter().any(|value| {
        let mut preferences = value.to_str().unwrap_or_default().split(',');
        preferences.any(|preference| {
            let preference = preference.split(';').next().unwrap_or_default();
            let (name, value) = preference.split_once('=').unwrap_or_default();
            name.trim().eq_ignore_ascii_case("handling")
                && value.trim().trim_matches('"') == "lenient"
        })
    })
}

/// The answer to the preference: 202 with the present `state`, whose path is `location`.
pub(crate) fn accepted(state: impl IntoResponse, location: String) -> Result<Response> {
    let headers = [
        (LOCATION, header_value(location)?),
        (PREFERENCE_APPLIED, HeaderValue::from_static(RESPOND_ASYNC)),
    ];
    Ok((StatusCode::ACCEPTED, headers, state).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::headers;

    #[test]
    fn respond_async_is_found_among_other_preferences() {
        for value in [
            "respond-async",
            "Respond-Async",
            "wait=10, respond-async",
            "respond-async; x=y",
            "a;b=c,respond-async",
        ] {
            assert!(prefers_async(&headers(&[("prefer", value)])), "{value}");
        }
        assert!(prefers_async(&headers(&[
            ("prefer", "return=minimal"),
            ("prefer", "respond-async")
        ])));
        for value in [
            "",
            "respond",
            "respond-async-2",
            "return=respond-async",
            "wait=10",
        ] {
            assert!(!prefers_async(&headers(&[("prefer", value)])), "{value}");
        }
        assert!(!prefers_async(&HeaderMap::new()));
    }
}
