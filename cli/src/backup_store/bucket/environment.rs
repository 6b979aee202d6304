//! Creates the client of a bucket from the standard environment variables of its provider.
//! An empty variable is the same as none.

use std::env;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{BackoffConfig, ObjectStore, RetryConfig};
use reqwest::Url;

use super::bucket_url::{BucketUrl, Provider};
use super::store_error::{credentials_hint, failure};
use super::transport::Connector;
use crate::failure::{Failure, Result};

/// The library's retries of one request, which keep the earlier pages of a listing and the received
/// part of a download. They reuse the signature, so `retry_timeout` must end before it expires.
const RETRIES: RetryConfig = RetryConfig {
    backoff: BackoffConfig {
        init_backoff: Duration::from_millis(200),
        max_backoff: Duration::from_secs(2),
        base: 2.0,
    },
    max_retries: 3,
    retry_timeout: Duration::from_mins(3),
};

pub(super) fn client(url: &BucketUrl) -> Result<Arc<dyn ObjectStore>> {
    for name in checked_variables(url.provider) {
        variable(name).map_or(Ok(()), |value| check(name, &value))?;
    }
    let allows_http = names_http_endpoint(url.provider);
    let client = match url.provider {
        Provider::S3 => settings("AWS_", &[])
            .fold(AmazonS3Builder::new(), |builder, (key, value)| {
                builder.with_config(key, value)
            })
            // Files are deleted one by one, and not every store has the request for many.
            .with_disable_bulk_delete(true)
            // A bucket with Object Lock refuses an upload without a checksum.
            .with_checksum_algorithm(Checksum::SHA256)
            .with_allow_http(allows_http)
            .with_bucket_name(&url.bucket)
            .with_http_connector(Connector)
            .with_retry(RETRIES)
            .build()
            .map(shared),
        Provider::Google => settings("GOOGLE_", &["SERVICE_ACCOUNT"])
            .fold(GoogleCloudStorageBuilder::new(), |builder, (key, value)| {
                builder.with_config(key, value)
            })
            // The library does not retry a failed part of a batch.
            .with_disable_bulk_delete(true)
            .with_bucket_name(&url.bucket)
            .with_http_connector(Connector)
            .with_retry(RETRIES)
            .build()
            .map(shared),
        Provider::Azure => settings("AZURE_", &["IDENTITY_ENDPOINT"])
            .fold(MicrosoftAzureBuilder::new(), |builder, (key, value)| {
                builder.with_config(key, value)
            })
            .with_allow_http(allows_http)
            .with_container_name(&url.bucket)
            .with_http_connector(Connector)
            .with_retry(RETRIES)
            .build()
            .map(shared),
    };
    let hint = Some(credentials_hint(url.provider));
    client.map_err(|error| failure(url.provider, &format!("cannot open {url}"), &error, hint))
}

fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

/// The library's settings from the variables that have the `prefix` or one of the `other_names`.
///
/// The library's `from_env` reads the same variables, but also takes empty values. It would sign
/// requests with an empty key instead of using the identity of the machine.
fn settings<Key: FromStr>(
    prefix: &str,
    other_names: &[&str],
) -> impl Iterator<Item = (Key, String)> {
    env::vars_os()
        .filter_map(|(name, _)| name.into_string().ok())
        .filter(move |name| name.starts_with(prefix) || other_names.contains(&name.as_str()))
        .filter_map(|name| Some((name.to_ascii_lowercase().parse().ok()?, variable(&name)?)))
}

fn shared(client: impl ObjectStore) -> Arc<dyn ObjectStore> {
    Arc::new(client)
}

/// Whether the user has chosen an endpoint without encryption. The library allows only HTTPS by
/// default.
fn names_http_endpoint(provider: Provider) -> bool {
    checked_variables(provider)
        .iter()
        .filter(|name| name.contains("ENDPOINT"))
        .any(|name| env::var(name).is_ok_and(|value| value.starts_with("http://")))
}

/// Variables whose values become part of a URL or a header. The library panics if that is not
/// possible.
fn checked_variables(provider: Provider) -> &'static [&'static str] {
    match provider {
        Provider::S3 => &[
            "AWS_ACCESS_KEY_ID",
            "AWS_SESSION_TOKEN",
            "AWS_REGION",
            "AWS_DEFAULT_REGION",
            "AWS_ENDPOINT",
            "AWS_ENDPOINT_URL",
            "AWS_ENDPOINT_URL_S3",
        ],
        Provider::Google => &["GOOGLE_BEARER_TOKEN"],
        Provider::Azure => &[
            "AZURE_STORAGE_ACCOUNT_NAME",
            "AZURE_STORAGE_ENDPOINT",
            "AZURE_STORAGE_TOKEN",
        ],
    }
}

/// The message does not have the value, which can be a secret.
fn check(name: &str, value: &str) -> Result<()> {
    if !value.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(Failure::Usage(format!(
            "{name} must be printable ASCII, without spaces and line breaks"
        )));
    }
    let is_url = ["http://", "https://"]
        .iter()
        .any(|scheme| value.starts_with(scheme))
        && !value.contains(['@', '?', '#'])
        && Url::parse(value).is_ok();
    if name.contains("ENDPOINT") && !is_url {
        return Err(Failure::Usage(format!(
            "{name} must be a URL such as https://HOST:PORT, without a user and a query"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn value_that_fits_no_request_is_rejected_and_not_repeated() {
        check("AWS_ENDPOINT_URL", "http://127.0.0.1:9000/").unwrap();
        check("AWS_SESSION_TOKEN", "a+b/c=").unwrap();
        for (name, value) in [
            ("AWS_SESSION_TOKEN", "hidden\n"),
            ("AWS_ENDPOINT_URL", "hidden:9000"),
            ("AWS_ENDPOINT_URL", "https://hidden:port"),
            ("AWS_ENDPOINT_URL", "https://user:hidden@store"),
        ] {
            let error = check(name, value).unwrap_err().to_string();
            assert!(error.contains(name) && !error.contains("hidden"), "{error}");
        }
    }
}
