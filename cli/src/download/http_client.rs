//! GET requests to servers that this program does not trust: limits for redirects, sizes and times.

use std::time::Duration;

use bytes::Bytes;
use indicatif::ProgressBar;
use oprc_types::id::Digest;
use oprc_types::loopback::is_loopback;
use reqwest::header::{ACCEPT, AUTHORIZATION, HeaderValue, LOCATION};
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Response, Url};

use super::download_error::DownloadError;
use crate::failure::innermost;
use crate::https_client;

/// Most redirects that one request follows.
const REDIRECTS_MAX: usize = 5;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest pause in a response.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The same as for an upload to the server.
const TOTAL_TIMEOUT: Duration = Duration::from_mins(10);

pub(super) struct HttpClient {
    /// Uses the proxy that the environment names, such as `https_proxy`.
    remote: Client,
    /// For servers on this machine.
    local: Client,
    allows_plain_http: bool,
    progress: ProgressBar,
}

impl HttpClient {
    /// Creates a client that shows the progress of responses. `allows_plain_http` also permits HTTP to other machines.
    pub(super) fn new(
        allows_plain_http: bool,
        progress: ProgressBar,
    ) -> Result<Self, DownloadError> {
        let build = |builder: ClientBuilder| {
            let builder = builder
                .redirect(Policy::none()) // `get` follows redirects
                .connect_timeout(CONNECT_TIMEOUT)
                .read_timeout(READ_TIMEOUT)
                .timeout(TOTAL_TIMEOUT)
                .user_agent(concat!("oprc/", env!("CARGO_PKG_VERSION")));
            builder.build().map_err(DownloadError::Client)
        };
        let remote = build(https_client::builder())?;
        let local = build(https_client::builder().no_proxy())?;
        Ok(Self {
            remote,
            local,
            allows_plain_http,
            progress,
        })
    }

    /// Whether the host of the URL may be addressed over HTTP.
    pub(super) fn allows_plain_http(&self, url: &Url) -> bool {
        self.allows_plain_http || is_local(url)
    }

    /// Sends a GET and follows redirects. `authorization` is only sent to the origin of `url`.
    ///
    /// # Errors
    /// There is no connection, or a URL is [not allowed](Self::check_next).
    pub(super) async fn get(
        &self,
        url: &Url,
        accept: &str,
        mut authorization: Option<&HeaderValue>,
    ) -> Result<Response, DownloadError> {
        let mut url = url.clone();
        self.check_next(&url, &url)?;
        for _ in 0..=REDIRECTS_MAX {
            let response = self.send(&url, accept, authorization).await?;
            let Some(next) = redirect_target(&response) else {
                return Ok(response);
            };
            self.check_next(&url, &next)?;
            if next.origin() != url.origin() {
                authorization = None;
            }
            url = next;
        }
        Err(DownloadError::TooManyRedirects { max: REDIRECTS_MAX })
    }

    /// Checks a URL that the server at `previous` has named: HTTPS never leads to HTTP, and HTTP to another machine needs the
    /// flag.
    pub(super) fn check_next(&self, previous: &Url, next: &Url) -> Result<(), DownloadError> {
        match next.scheme() {
            "https" => Ok(()),
            "http" if previous.scheme() == "http" && self.allows_plain_http(next) => Ok(()),
            "http" if previous.scheme() == "http" => {
                Err(DownloadError::PlainHttp { host: host(next) })
            }
            _ => Err(DownloadError::Downgrade {
                host: host(previous),
            }),
        }
    }

    async fn send(
        &self,
        url: &Url,
        accept: &str,
        authorization: Option<&HeaderValue>,
    ) -> Result<Response, DownloadError> {
        let client = if is_local(url) {
            &self.local
        } else {
            &self.remote
        };
        let mut request = client.get(url.clone()).header(ACCEPT, accept);
        if let Some(authorization) = authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        request
            .send()
            .await
            .map_err(|error| connection_error(url, &error))
    }

    /// Reads the body of a successful response. Returns it with its digest.
    ///
    /// # Errors
    /// The response is not successful, breaks off, has more than `bytes_max` bytes, or not the `expected` digest.
    pub(super) async fn read(
        &self,
        mut response: Response,
        bytes_max: usize,
        expected: Option<Digest>,
    ) -> Result<(Bytes, Digest), DownloadError> {
        let url = response.url().clone();
        let status = response.status();
        if !status.is_success() {
            return Err(DownloadError::Status {
                host: host(&url),
                status,
            });
        }
        if let Some(bytes) = response.content_length() {
            if bytes > bytes_max as u64 {
                return Err(DownloadError::TooLarge { bytes_max });
            }
            self.progress.set_length(bytes);
        }
        let mut body = Vec::new();
        while let Some(chunk) = response
            .chunk()
            .await
            .map_err(|error| connection_error(&url, &error))?
        {
            if body.len() + chunk.len() > bytes_max {
                return Err(DownloadError::TooLarge { bytes_max });
            }
            body.extend_from_slice(&chunk);
            self.progress.set_position(body.len() as u64);
        }
        let actual = Digest::of(&body);
        match expected {
            Some(expected) if expected != actual => Err(DownloadError::Digest { expected, actual }),
            _ => Ok((body.into(), actual)),
        }
    }
}

fn is_local(url: &Url) -> bool {
    url.host_str().is_some_and(is_loopback)
}

/// The URL that a redirect names.
fn redirect_target(response: &Response) -> Option<Url> {
    let location = response
        .headers()
        .get(LOCATION)
        .filter(|_| response.status().is_redirection())?;
    response.url().join(location.to_str().ok()?).ok()
}

/// The host of a URL for errors. The rest can contain secrets, such as the signature of a storage service.
pub(super) fn host(url: &Url) -> String {
    url.host_str().unwrap_or_default().to_owned()
}

fn connection_error(url: &Url, error: &reqwest::Error) -> DownloadError {
    DownloadError::Connection {
        host: host(url),
        cause: innermost(error).to_string(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn client(allows_plain_http: bool) -> HttpClient {
        HttpClient::new(allows_plain_http, ProgressBar::hidden()).unwrap()
    }

    /// Whether a server at the first URL can refer to the second one.
    fn is_allowed(http: &HttpClient, previous: &str, next: &str) -> bool {
        http.check_next(&previous.parse().unwrap(), &next.parse().unwrap())
            .is_ok()
    }

    #[test]
    fn encryption_never_ends() {
        for http in [client(false), client(true)] {
            assert!(is_allowed(&http, "https://a.example", "https://b.example"));
            assert!(is_allowed(&http, "http://localhost", "https://b.example"));
            assert!(is_allowed(&http, "http://localhost", "http://127.0.0.1"));
            assert!(!is_allowed(&http, "https://a.example", "http://a.example"));
            assert!(!is_allowed(&http, "https://a.example", "http://localhost"));
            assert!(!is_allowed(&http, "http://localhost", "ftp://localhost"));
        }
    }

    #[test]
    fn plain_http_to_another_machine_needs_the_flag() {
        assert!(!is_allowed(
            &client(false),
            "http://localhost",
            "http://a.example"
        ));
        assert!(is_allowed(
            &client(true),
            "http://localhost",
            "http://a.example"
        ));
    }
}
