//! Sends the requests of `object_store` with our HTTP client.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use http_body_util::BodyExt as _;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use reqwest::Url;
use reqwest::redirect::Policy;
use tokio::time::timeout;

use super::store_error::StoreError;
use crate::failure::innermost;
use crate::https_client;

/// A request fails if its response does not begin or continue for this time.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// A request has more time if it has a body.
const UPLOAD_BYTES_PER_SECOND_MIN: u64 = 32 * 1024;

#[derive(Debug)]
pub(super) struct Connector;

#[derive(Debug)]
struct Transport(reqwest::Client);

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        // The library chooses five seconds for a store, and one for a metadata server, which may not exist.
        let connect_timeout = options
            .get_config_value(&ClientConfigKey::ConnectTimeout)
            .and_then(|text| humantime::parse_duration(&text).ok());
        let client = https_client::builder()
            .connect_timeout(connect_timeout.unwrap_or(SILENCE_MAX))
            // A signature is valid only for its own URL.
            .redirect(Policy::none())
            .build()
            .map_err(|source| object_store::Error::Generic {
                store: "HTTP",
                source: source.into(),
            })?;
        Ok(HttpClient::new(Transport(client)))
    }
}

impl HttpService for Transport {
    // the signature that the macro `async_trait` generates
    fn call<'s, 'f>(
        &'s self,
        request: HttpRequest,
    ) -> BoxFuture<'f, Result<HttpResponse, HttpError>>
    where
        's: 'f,
    {
        Box::pin(self.send(request))
    }
}

impl Transport {
    /// Reads the whole response, so that a connection that breaks meanwhile is retried too.
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let url = Url::parse(&head.uri.to_string())
            .map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))?;
        let origin = url.origin().ascii_serialization();
        let upload_time = Duration::from_secs(body.len() as u64 / UPLOAD_BYTES_PER_SECOND_MIN);
        let request = self.0.request(head.method, url).headers(head.headers);
        let sent = request.body(body).send();
        let mut response = wait(&origin, SILENCE_MAX + upload_time, sent).await?;
        let mut body = BytesMut::new();
        while let Some(chunk) = wait(&origin, SILENCE_MAX, response.chunk()).await? {
            body.extend_from_slice(&chunk);
        }
        let status = response.status();
        if let Some(error) = StoreError::of_response(&origin, status, &body) {
            return Err(http_error(error));
        }
        // The library would put the body of "not found" into its messages.
        let body = if status.is_success() {
            body.freeze()
        } else {
            Bytes::new()
        };
        let mut complete = HttpResponse::new(body.into());
        *complete.status_mut() = status;
        *complete.headers_mut() = response.headers().clone();
        Ok(complete)
    }
}

/// Waits for one step of a request, for at most `limit`.
async fn wait<T>(
    origin: &str,
    limit: Duration,
    step: impl Future<Output = reqwest::Result<T>>,
) -> Result<T, HttpError> {
    let cause = match timeout(limit, step).await {
        Ok(Ok(value)) => return Ok(value),
        Ok(Err(error)) if error.is_timeout() => "connecting timed out".to_owned(),
        Ok(Err(error)) => innermost(&error.without_url()).to_string(),
        Err(_) => format!("timed out after {} s", limit.as_secs()),
    };
    let origin = origin.to_owned();
    Err(http_error(StoreError::NoResponse { origin, cause }))
}

/// The library retries errors of the kind `Request`. That is safe, because all our requests are idempotent.
fn http_error(error: StoreError) -> HttpError {
    let kind = if error.is_transient() {
        HttpErrorKind::Request
    } else {
        HttpErrorKind::Unknown
    };
    HttpError::new(kind, error)
}
