//! Helpers for the unit tests of this crate.

#![allow(clippy::unwrap_used)]

use axum::http::header::{HeaderMap, HeaderValue};
use axum_extra::extract::Query;
use serde::de::DeserializeOwned;

use crate::error::ApiError;

/// Builds headers from pairs; a name may occur more than once.
pub(crate) fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (name, value) in pairs {
        headers.append(*name, HeaderValue::from_bytes(value.as_bytes()).unwrap());
    }
    headers
}

/// Parses the query parameters of a handler.
pub(crate) fn query<T: DeserializeOwned>(text: &str) -> Result<T, ApiError> {
    let parsed = Query::try_from_uri(&format!("/?{text}").parse().unwrap());
    let Query(params) = parsed.map_err(|error| ApiError::invalid(error.body_text()))?;
    Ok(params)
}
