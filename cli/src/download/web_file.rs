//! Downloads a component from a web server.

use bytes::Bytes;
use futures::TryStreamExt as _;
use indicatif::ProgressBar;
use oprc_types::id::Digest;
use reqwest::redirect::Policy;
use reqwest::{Client, Url};

use super::download_error::DownloadError;
use super::transfer::{self, CONNECT_TIMEOUT, READ_TIMEOUT, USER_AGENT};

/// Returns the file and its digest.
///
/// # Errors
/// It cannot be read, is too large, has not the `expected` digest, or a URL is [not
/// allowed](check_next).
pub(super) async fn download(
    url: &Url,
    expected: Option<Digest>,
    plain_http: bool,
    progress: &ProgressBar,
) -> Result<(Bytes, Digest), DownloadError> {
    check_next(url, url, plain_http)?;
    let redirects = Policy::custom(move |attempt| {
        let previous = attempt.previous().last().unwrap_or(attempt.url());
        match check_next(previous, attempt.url(), plain_http) {
            Ok(()) => Policy::default().redirect(attempt),
            Err(error) => attempt.error(error),
        }
    });
    let client = Client::builder()
        .redirect(redirects)
        .referer(false) // The query of a URL can be a secret.
        .connect_timeout(CONNECT_TIMEOUT)
        .read_timeout(READ_TIMEOUT)
        .user_agent(USER_AGENT)
        .build()?;
    let response = client.get(url.clone()).send().await?;
    if !response.status().is_success() {
        return Err(DownloadError::Status(response.status().as_u16()));
    }
    let announced = response.content_length();
    let chunks = response.bytes_stream().map_err(DownloadError::from);
    let component = transfer::read_component(chunks, announced, progress).await?;
    let actual = Digest::of(&component);
    match expected {
        Some(expected) if expected != actual => Err(DownloadError::Digest { expected, actual }),
        _ => Ok((component, actual)),
    }
}

/// Checks a URL that the server at `previous` has named: HTTPS never leads to HTTP, and HTTP to
/// another machine needs the flag.
pub(super) fn check_next(
    previous: &Url,
    next: &Url,
    plain_http: bool,
) -> Result<(), DownloadError> {
    let host = |url: &Url| url.host_str().unwrap_or_default().to_owned();
    match (previous.scheme(), next.scheme()) {
        (_, "https") => Ok(()),
        ("http", "http") if plain_http || transfer::is_local(next) => Ok(()),
        ("http", "http") => Err(DownloadError::PlainHttp { host: host(next) }),
        _ => Err(DownloadError::Downgrade {
            host: host(previous),
        }),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// Whether a server at the first URL can refer to the second one.
    fn is_allowed(plain_http: bool, previous: &str, next: &str) -> bool {
        check_next(
            &previous.parse().unwrap(),
            &next.parse().unwrap(),
            plain_http,
        )
        .is_ok()
    }

    #[test]
    fn encryption_never_ends() {
        for flag in [false, true] {
            assert!(is_allowed(flag, "https://a.example", "https://b.example"));
            assert!(is_allowed(flag, "http://localhost", "https://b.example"));
            assert!(is_allowed(flag, "http://localhost", "http://127.0.0.1"));
            assert!(!is_allowed(flag, "https://a.example", "http://a.example"));
            assert!(!is_allowed(flag, "https://a.example", "http://localhost"));
            assert!(!is_allowed(flag, "http://localhost", "ftp://localhost"));
        }
    }

    #[test]
    fn plain_http_to_another_machine_needs_the_flag() {
        assert!(!is_allowed(false, "http://localhost", "http://a.example"));
        assert!(is_allowed(true, "http://localhost", "http://a.example"));
    }
}
