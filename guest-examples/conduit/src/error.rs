//! The errors of the API, and the checks of input.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a request has failed. The first string names the field or the resource.
#[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub enum Error {
    Unauthorized(String),
    Forbidden(String),
    NotFound(String),
    Taken(String),
    Invalid(String, String),
}

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        let (status, field, message) = match &self {
            Self::Unauthorized(field) => (StatusCode::UNAUTHORIZED, field, "is missing or invalid"),
            Self::Forbidden(field) => (StatusCode::FORBIDDEN, field, "belongs to another user"),
            Self::NotFound(field) => (StatusCode::NOT_FOUND, field, "not found"),
            Self::Taken(field) => (StatusCode::CONFLICT, field, "has already been taken"),
            Self::Invalid(field, message) => (StatusCode::UNPROCESSABLE_ENTITY, field, &**message),
        };
        (status, Json(json!({ "errors": { field: [message] } }))).into_response()
    }
}

/// Fails with `message` about `field` unless `is_valid`.
pub fn ensure(is_valid: bool, field: &str, message: &str) -> Result<()> {
    if is_valid {
        Ok(())
    } else {
        Err(Error::Invalid(field.into(), message.into()))
    }
}

/// Returns `text` if it is not blank, and has at most `max` characters. The limits keep a page of
/// many users' texts within the size of a response, and a condition within the size of a query.
pub fn checked(field: &str, text: String, max: usize) -> Result<String> {
    ensure(!text.trim().is_empty(), field, "can't be blank")?;
    let too_long = format!("can have at most {max} characters");
    ensure(text.chars().count() <= max, field, &too_long)?;
    let is_control = |c: char| c.is_control() && !"\t\r\n".contains(c);
    ensure(!text.contains(is_control), field, "has a control character")?;
    Ok(text)
}
