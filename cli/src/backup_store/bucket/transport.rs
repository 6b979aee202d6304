//! Sends the requests of `object_store` under a [`Watchdog`].
//!
//! The library's own transport has only timeouts that include the whole upload, so it cannot tell a
//! slow upload from a stalled one.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use async_trait::async_trait;
use axum::http::Response;
use bytes::Bytes;
use futures::stream;
use http_body_util::BodyExt as _;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use reqwest::header::{CONTENT_LENGTH, ETAG};
use reqwest::{Body, Client};

use super::watchdog::{CHUNK_BYTES, Watchdog};

/// Creates the transports to a bucket and to the servers that issue its credentials.
#[derive(Debug)]
pub(super) struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        // The library chooses both options for each kind of server.
        let option = |key| options.get_config_value(&key).unwrap_or_default();
        let mut builder = Client::builder()
            .user_agent(concat!("oprc/", env!("CARGO_PKG_VERSION")))
            .http1_only()
            .https_only(option(ClientConfigKey::AllowHttp) != "true");
        if let Ok(timeout) = humantime::parse_duration(&option(ClientConfigKey::ConnectTimeout)) {
            builder = builder.connect_timeout(timeout);
        }
        let client = builder
            .build()
            .map_err(|error| object_store::Error::Generic {
                store: "HTTP client",
                source: error.into(),
            })?;
        let watchdog = Arc::default();
        Ok(HttpClient::new(Transport { client, watchdog }))
    }
}

#[derive(Debug)]
struct Transport {
    client: Client,
    watchdog: Arc<Watchdog>,
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (mut head, body) = request.into_parts();
        let content = body.collect().await?.to_bytes();
        let sent = Arc::new(AtomicUsize::new(0));
        let body = if content.is_empty() {
            Body::from(content)
        } else {
            head.headers.insert(CONTENT_LENGTH, content.len().into());
            counted_body(content, Arc::clone(&sent))
        };
        let request = self.client.request(head.method, head.uri.to_string());
        let request = request.headers(head.headers).body(body);
        let response = async { request.send().await.map_err(http_error) };
        let response = self.watchdog.watch(&sent, response).await?;

        let (head, body) = Response::<Body>::from(response).into_parts();
        let body = watched_body(body, Arc::clone(&self.watchdog));
        // The library resumes an interrupted download if the file has an ETag. It does not retry
        // after an error in another body, such as a page of a listing, unless this call fails.
        let body = if head.headers.contains_key(ETAG) {
            body
        } else {
            body.bytes().await?.into()
        };
        Ok(HttpResponse::from_parts(head, body))
    }
}

/// A request body that adds the size of each chunk to `sent` when the connection takes the chunk.
fn counted_body(content: Bytes, sent: Arc<AtomicUsize>) -> Body {
    let chunks = (0..content.len()).step_by(CHUNK_BYTES).map(move |start| {
        let chunk = content.slice(start..content.len().min(start + CHUNK_BYTES));
        sent.fetch_add(chunk.len(), Ordering::Relaxed);
        Ok::<_, Infallible>(chunk)
    });
    Body::wrap_stream(stream::iter(chunks))
}

/// A response body that fails if the wait for a chunk stalls. The time during which the reader
/// asks for no chunk does not count.
fn watched_body(body: Body, watchdog: Arc<Watchdog>) -> HttpResponseBody {
    let chunks = stream::try_unfold((body, watchdog), |(mut body, watchdog)| async move {
        let frame = async { body.frame().await.transpose().map_err(http_error) };
        let frame = watchdog.watch(&AtomicUsize::new(0), frame).await?;
        let chunk = frame.and_then(|frame| frame.into_data().ok());
        Ok::<_, HttpError>(chunk.map(|chunk| (chunk, (body, watchdog))))
    });
    HttpResponseBody::new(Body::wrap_stream(chunks).map_err(http_error))
}

/// The library retries errors of the kind `Request` for every method, which is safe because all
/// requests to a bucket are idempotent. The URL is left out, because it can have a token.
fn http_error(error: reqwest::Error) -> HttpError {
    let kind = if error.is_builder() {
        HttpErrorKind::InvalidRequest
    } else {
        HttpErrorKind::Request
    };
    HttpError::new(kind, error.without_url())
}
