//! Downloads the key set of a JWT issuer, and decides how long it stays fresh.

use std::error::Error as _;
use std::time::Duration;

use oprc_tls::https_client_config;
use oprc_types::error::excerpt;
use oprc_types::loopback::is_loopback;
use reqwest::header::{ACCEPT, CACHE_CONTROL};
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode, Url};
use serde::Deserialize;

use super::jwks::{KEY_SET_BYTES_MAX, KeySet};
use super::key_source::secure_url;
use super::load_error::IssuerKeysError;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// Limits of the time for which keys are fresh, whatever the issuer's `Cache-Control` says.
const FRESH_MIN: Duration = Duration::from_mins(1);
const FRESH_MAX: Duration = Duration::from_hours(24);
/// The same without `Cache-Control`.
const FRESH_DEFAULT: Duration = Duration::from_mins(10);

/// Downloads keys from one URL, or from the one that the metadata at this URL names.
pub(super) struct JwksFetcher {
    client: Client,
    url: Url,
    /// `Some` if `url` has the metadata of this issuer.
    issuer: Option<String>,
}

/// What the gateway reads of an issuer's metadata.
#[derive(Deserialize)]
struct IssuerMetadata {
    issuer: String,
    jwks_uri: String,
}

/// Downloaded keys, and how long they need no refresh.
pub(super) struct FetchedKeys {
    pub(super) keys: KeySet,
    pub(super) fresh_for: Duration,
}

impl JwksFetcher {
    pub(super) fn new(url: Url, issuer: Option<String>) -> Result<Self, IssuerKeysError> {
        let tls =
            https_client_config().map_err(|error| IssuerKeysError::Client(error.to_string()))?;
        let builder = Client::builder()
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(FETCH_TIMEOUT)
            .redirect(Policy::none())
            .use_preconfigured_tls(tls);
        // a proxy could not reach servers on this machine
        let is_local = url.host_str().is_some_and(is_loopback);
        let builder = if is_local {
            builder.no_proxy()
        } else {
            builder.https_only(true)
        };
        let builder = builder.user_agent(concat!("oprc/", env!("CARGO_PKG_VERSION")));
        let client = builder
            .build()
            .map_err(|error| IssuerKeysError::Client(with_causes(&error)))?;
        Ok(Self {
            client,
            url,
            issuer,
        })
    }

    /// Downloads the keys. The metadata is read each time, because an issuer can move its keys.
    pub(super) async fn fetch(&self) -> Result<FetchedKeys, IssuerKeysError> {
        let url = match &self.issuer {
            None => self.url.clone(),
            Some(issuer) => {
                let (metadata, _) = self.download(&self.url).await?;
                keys_url(&metadata, issuer).map_err(|reason| IssuerKeysError::Fetch {
                    url: self.url.clone(),
                    reason,
                })?
            }
        };

        let (text, fresh_for) = self.download(&url).await?;
        let keys = KeySet::parse(&text).map_err(|source| IssuerKeysError::Form {
            location: url.to_string(),
            source,
        })?;
        Ok(FetchedKeys { keys, fresh_for })
    }

    /// Returns a JSON document, and how long it is fresh.
    async fn download(&self, url: &Url) -> Result<(Vec<u8>, Duration), IssuerKeysError> {
        let fetch_error = |reason: String| IssuerKeysError::Fetch {
            url: url.clone(),
            reason,
        };
        let http_error = |error: reqwest::Error| fetch_error(with_causes(&error.without_url()));
        let request = self
            .client
            .get(url.clone())
            .header(ACCEPT, "application/jwk-set+json, application/json");
        let mut response = request.send().await.map_err(http_error)?;
        if response.status() != StatusCode::OK {
            return Err(fetch_error(format!("the status is {}", response.status())));
        }
        let cache_control = response
            .headers()
            .get(CACHE_CONTROL)
            .and_then(|value| value.to_str().ok());
        let fresh_for = freshness(cache_control);
        let mut text = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(http_error)? {
            if text.len() + chunk.len() > KEY_SET_BYTES_MAX {
                return Err(IssuerKeysError::TooLarge {
                    location: url.to_string(),
                });
            }
            text.extend_from_slice(&chunk);
        }
        Ok((text, fresh_for))
    }
}

/// Returns the URL of the keys in the metadata of `expected_issuer`, or why there is none.
pub(super) fn keys_url(metadata: &[u8], expected_issuer: &str) -> Result<Url, String> {
    let IssuerMetadata { issuer, jwks_uri } =
        serde_json::from_slice(metadata).map_err(|error| {
            format!("it is no metadata of an issuer ({error}); name the keys with --jwt-jwks")
        })?;
    if issuer != expected_issuer {
        return Err(format!(
            "the issuer calls itself {:?}; --jwt-issuer must be exactly that",
            excerpt(&issuer)
        ));
    }
    secure_url(&jwks_uri)
        .ok_or_else(|| format!("its jwks_uri {:?} is no https URL", excerpt(&jwks_uri)))
}

/// Returns how long keys are fresh that came with this `Cache-Control` (RFC 9111, 5.2.2).
fn freshness(cache_control: Option<&str>) -> Duration {
    let directives = || cache_control.unwrap_or_default().split(',').map(str::trim);
    if directives()
        .any(|name| name.eq_ignore_ascii_case("no-store") || name.eq_ignore_ascii_case("no-cache"))
    {
        return FRESH_MIN;
    }
    let seconds = directives().find_map(|directive| {
        let (name, value) = directive.split_once('=')?;
        let value = value.trim().trim_matches('"');
        name.trim()
            .eq_ignore_ascii_case("max-age")
            .then(|| value.parse().ok())
            .flatten()
    });
    seconds
        .map_or(FRESH_DEFAULT, Duration::from_secs)
        .clamp(FRESH_MIN, FRESH_MAX)
}

/// Formats an error with all its causes; the outermost error of `reqwest` alone says little.
fn with_causes(error: &reqwest::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_fresh_as_long_as_cache_control_says_within_limits() {
        for (cache_control, expected) in [
            (None, FRESH_DEFAULT),
            (Some(""), FRESH_DEFAULT),
            (Some("public"), FRESH_DEFAULT),
            (
                Some("public, max-age=301, must-revalidate"),
                Duration::from_secs(301),
            ),
            (Some("Max-Age = \"301\""), Duration::from_secs(301)),
            (Some("max-age=0"), FRESH_MIN),
            (Some("max-age=999999999999"), FRESH_MAX),
            (Some("max-age=99999999999999999999999"), FRESH_DEFAULT),
            (Some("max-age=-1"), FRESH_DEFAULT),
            (Some("s-maxage=5"), FRESH_DEFAULT),
            (Some("no-store, max-age=300"), FRESH_MIN),
        ] {
            assert_eq!(freshness(cache_control), expected, "{cache_control:?}");
        }
    }
}
