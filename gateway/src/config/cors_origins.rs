//! The web origins whose pages may use the gateway. No origin is allowed unless the operator
//! configures it.

use axum::http::HeaderValue;
use url::{Position, Url};

/// Maximum of configured origins.
const ORIGINS_MAX: usize = 64;

/// Web origins whose pages may use the gateway.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum CorsOrigins {
    /// No origin.
    #[default]
    None,
    /// Every origin, but without credentials of the browser (cookies, client certificates). API
    /// keys are sent as headers and work.
    Any,
    /// These origins, with credentials.
    Only(Vec<HeaderValue>),
}

/// Why a list of origins is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OriginError {
    /// A text is not an origin in the form that browsers send.
    #[error(
        "{0:?} is not an origin: use SCHEME://HOST or SCHEME://HOST:PORT without a path, or * for all"
    )]
    Form(String),
    /// `*` is combined with other origins.
    #[error("* allows all origins and cannot be combined with others")]
    Mixed,
    /// There are more than [`ORIGINS_MAX`].
    #[error("{0} origins exceed the limit of {ORIGINS_MAX}")]
    Many(usize),
}

impl CorsOrigins {
    /// Parses configured origins; an empty list allows none.
    ///
    /// # Errors
    /// [`OriginError`].
    pub fn parse(texts: &[String]) -> Result<Self, OriginError> {
        match texts {
            [] => Ok(Self::None),
            [any] if any == "*" => Ok(Self::Any),
            _ if texts.iter().any(|text| text == "*") => Err(OriginError::Mixed),
            _ if texts.len() > ORIGINS_MAX => Err(OriginError::Many(texts.len())),
            _ => texts
                .iter()
                .map(|text| parse_origin(text))
                .collect::<Result<_, _>>()
                .map(Self::Only),
        }
    }

    /// Whether the operator named this origin. False for [`Self::Any`], which names none.
    pub(crate) fn contains(&self, origin: &HeaderValue) -> bool {
        matches!(self, Self::Only(origins) if origins.contains(origin))
    }
}

/// Parses an origin in the form that browsers send: lower case, without a path and without the
/// scheme's default port.
fn parse_origin(text: &str) -> Result<HeaderValue, OriginError> {
    let form_error = || OriginError::Form(text.chars().take(80).collect());
    let url = Url::parse(text).map_err(|_| form_error())?;
    // `Url::origin` has no text for the schemes of extensions and apps, such as
    // `tauri://localhost`.
    let host_and_port = &url[Position::BeforeHost..Position::AfterPort];
    if !url.has_host() || text != format!("{}://{host_and_port}", url.scheme()).to_lowercase() {
        return Err(form_error());
    }
    HeaderValue::from_str(text).map_err(|_| form_error())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn parse(texts: &[&str]) -> Result<CorsOrigins, OriginError> {
        CorsOrigins::parse(
            &texts
                .iter()
                .map(|&text| text.to_owned())
                .collect::<Vec<_>>(),
        )
    }

    #[test]
    fn only_origins_in_the_form_of_browsers_are_accepted() {
        assert_eq!(parse(&[]), Ok(CorsOrigins::None));
        assert_eq!(parse(&["*"]), Ok(CorsOrigins::Any));
        for valid in [
            "https://app.example",
            "http://localhost:3000",
            "http://[::1]:8000",
            "https://a.example:80",
            "tauri://localhost",
        ] {
            assert_eq!(
                parse(&[valid]),
                Ok(CorsOrigins::Only(vec![
                    HeaderValue::from_str(valid).unwrap()
                ])),
                "{valid}"
            );
        }
        for invalid in [
            "",
            "app.example",
            "https://",
            "https://app.example/",
            "https://app.example/path",
            "https://App.example",
            "https://app.example:443",
            "http://app.example:80",
            "https://user@app.example",
            "https://a.example,https://b.example",
            "null",
            "tauri://",
            "tauri://Localhost",
            "https://app.example:65536",
            "https://*.example/",
        ] {
            let error = parse(&[invalid]).unwrap_err().to_string();
            assert!(error.contains(&format!("{invalid:?}")), "{error}");
        }
        assert_eq!(parse(&["*", "https://a.example"]), Err(OriginError::Mixed));
        let many = vec!["https://a.example"; ORIGINS_MAX + 1];
        assert!(parse(&many[1..]).is_ok());
        assert_eq!(parse(&many), Err(OriginError::Many(ORIGINS_MAX + 1)));
    }
}
