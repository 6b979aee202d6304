//! Sends requests and reads their responses: JSON, bytes or an event stream.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use oprc_types::limits::DEPLOY_MS_MAX;
use oprc_types::path_segment;
use reqwest::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderMap};
use reqwest::{Method, RequestBuilder, StatusCode, Url};
use serde::de::{Deserialize, DeserializeOwned};

use super::credentials::{credentials, with_certificates};
use super::server_wait;
use super::sse::{Event, Parser};
use super::upload::Upload;
use crate::args::{ClientArgs, Servers};
use crate::failure::{Failure, innermost};
use crate::problem::Problem;

pub(crate) const JSON: &str = "application/json";
pub(crate) const OCTETS: &str = "application/octet-stream";
/// The response header of a host that does not lead the called object.
pub(crate) const LEADER: &str = "oprc-leader";
const EVENT_STREAM: &str = "text/event-stream";

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer than the longest deadline of a call, which the server enforces. It only ends a wait for a server
/// that vanished.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(150);
/// The server sends a sign of life every 15 s on an event stream.
const STREAM_READ_TIMEOUT: Duration = Duration::from_secs(50);
/// The server compiles the component before it responds: longer than that can take.
const DEPLOY_TIMEOUT: Duration =
    Duration::from_millis(DEPLOY_MS_MAX).saturating_add(Duration::from_mins(1));
/// The time for the upload, which the server limits to ten minutes, and for the deployment.
const UPLOAD_TIMEOUT: Duration = DEPLOY_TIMEOUT.saturating_add(Duration::from_mins(10));

/// A successful response.
#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl Response {
    /// Whether the body is JSON.
    pub(crate) fn is_json(&self) -> bool {
        self.headers
            .get(CONTENT_TYPE)
            .and_then(|value| value.to_str().ok())
            .is_some_and(|media_type| media_type.starts_with(JSON))
    }
}

/// How an event stream ended.
pub(crate) enum StreamEnd {
    /// The receiver has all that it wants.
    Complete,
    /// The connection or the server ended the stream, for this reason.
    Interrupted(String),
}

/// The last event of a stream that the server ends.
#[derive(serde::Deserialize)]
struct EndEvent {
    detail: String,
}

/// A client of one cluster. It stays with a server until that fails or says that another host leads, and then takes the next one.
#[derive(Clone)]
pub(crate) struct Client {
    http: reqwest::Client,
    servers: Servers,
    /// The index of the server that gets the next request.
    current: Arc<AtomicUsize>,
}

impl Client {
    /// Creates a client from the flags. It sends no request yet.
    ///
    /// # Errors
    /// A file with a certificate or a token cannot be read, or is not valid.
    pub(crate) fn new(args: &ClientArgs) -> Result<Self, Failure> {
        Self::build(args, reqwest::Client::builder().timeout(RESPONSE_TIMEOUT))
    }

    /// Creates a client for event streams, whose responses have no time limit.
    ///
    /// # Errors
    /// See [`Self::new`].
    pub(crate) fn for_streams(args: &ClientArgs) -> Result<Self, Failure> {
        Self::build(
            args,
            reqwest::Client::builder().read_timeout(STREAM_READ_TIMEOUT),
        )
    }

    fn build(args: &ClientArgs, builder: reqwest::ClientBuilder) -> Result<Self, Failure> {
        #[cfg(test)]
        crate::crypto_provider::install();
        let server = args.server.first();
        let builder = with_certificates(builder, args)?;
        let credentials = credentials(args)?.map(|value| (AUTHORIZATION, value));
        let http = builder
            .default_headers(credentials.into_iter().collect())
            .no_proxy() // servers run on this machine or in its network
            .connect_timeout(CONNECT_TIMEOUT)
            .user_agent(concat!("oprc/", env!("CARGO_PKG_VERSION")))
            .build()
            .map_err(|source| Failure::Transport {
                server: server.clone(),
                source,
            })?;
        Ok(Self {
            http,
            servers: args.server.clone(),
            current: Arc::default(),
        })
    }

    fn server(&self) -> &Url {
        &self.servers.all()[self.current.load(Ordering::Relaxed)]
    }

    /// A request to `/api/v1/` and `path`, whose segments are percent-encoded here. It accepts JSON.
    pub(crate) fn request(&self, method: Method, path: &[&str]) -> RequestBuilder {
        self.request_as(method, path, JSON)
    }

    /// The same with another accepted media type.
    pub(crate) fn request_as(&self, method: Method, path: &[&str], accept: &str) -> RequestBuilder {
        self.http
            .request(method, api_url(self.server(), path))
            .header(ACCEPT, accept)
    }

    /// Asks the server whether it can serve calls.
    ///
    /// # Errors
    /// It cannot, or there is no connection.
    pub(crate) async fn check_ready(&self) -> Result<(), Failure> {
        self.send(self.http.get(url_below(self.server(), &["readyz"])))
            .await
            .map(drop)
    }

    /// Sends a GET.
    pub(crate) async fn get(
        &self,
        path: &[&str],
        query: &[(&str, &str)],
    ) -> Result<Response, Failure> {
        self.send(self.request(Method::GET, path).query(query))
            .await
    }

    /// Sends a request and reads the whole response.
    ///
    /// # Errors
    /// There is no connection, or the server answers with a problem.
    pub(crate) async fn send(&self, request: RequestBuilder) -> Result<Response, Failure> {
        self.read(self.connect(|| copy(&request)).await?).await
    }

    /// Sends a request that deploys a component which the server has.
    ///
    /// # Errors
    /// See [`Self::send`].
    pub(crate) async fn send_deployment(
        &self,
        request: RequestBuilder,
    ) -> Result<Response, Failure> {
        self.send(request.timeout(DEPLOY_TIMEOUT)).await
    }

    /// Uploads a component. The response can be 202, with the state of the deployment.
    ///
    /// # Errors
    /// See [`Self::send`].
    pub(crate) async fn upload(
        &self,
        path: &[&str],
        query: &[(&str, &str)],
        upload: Upload,
    ) -> Result<Response, Failure> {
        let request = || {
            self.request(Method::PUT, path)
                .query(query)
                .header("prefer", "respond-async")
                .timeout(UPLOAD_TIMEOUT)
        };
        self.read(self.connect(|| upload.attach_to(request())).await?)
            .await
    }

    /// Sends a GET for an event stream, and passes each event to `receive` until that returns true. `on_open`
    /// is called when the server has accepted the request.
    ///
    /// # Errors
    /// The server answers with a problem, the response is not an event stream, or `receive` fails.
    pub(crate) async fn follow(
        &self,
        path: &[&str],
        query: &[(&str, &str)],
        mut on_open: impl FnMut(),
        mut receive: impl FnMut(Event) -> Result<bool, Failure>,
    ) -> Result<StreamEnd, Failure> {
        let mut stream = self.open_stream(path, query).await?;
        on_open();
        let mut parser = Parser::default();
        loop {
            let chunk = match stream.next().await {
                None => return Ok(StreamEnd::Interrupted("the stream ended".into())),
                Some(Err(error)) => {
                    return Ok(StreamEnd::Interrupted(format!(
                        "the connection broke ({error})"
                    )));
                }
                Some(Ok(chunk)) => chunk,
            };
            let events = parser
                .push(&chunk)
                .map_err(|_| self.unexpected_response("an event is too large"))?;
            for event in events {
                if event.name == "end" {
                    let end: EndEvent = self.parse(event.data.as_bytes())?;
                    let reason = format!("the server ended the stream: {}", end.detail);
                    return Ok(StreamEnd::Interrupted(reason));
                }
                if receive(event)? {
                    return Ok(StreamEnd::Complete);
                }
            }
        }
    }

    async fn open_stream(
        &self,
        path: &[&str],
        query: &[(&str, &str)],
    ) -> Result<impl Stream<Item = Result<Bytes, String>> + Unpin + use<>, Failure> {
        let request = self
            .request_as(Method::GET, path, EVENT_STREAM)
            .query(query);
        let response = self.connect(|| copy(&request)).await?;
        if !response.status().is_success() {
            return Err(self.problem(response).await);
        }
        Ok(response
            .bytes_stream()
            .map_err(|error| innermost(&error).to_string()))
    }

    /// Opens a connection and sends the request that `build` returns. A server on this machine that refuses
    /// connections may still be starting, so these are tried again for a short time.
    async fn connect(
        &self,
        build: impl Fn() -> RequestBuilder,
    ) -> Result<reqwest::Response, Failure> {
        let retry = server_wait::Retry::new(self.server());
        let servers = self.servers.all();
        let mut failures = 0;
        // The error of an attempt that may have taken effect. Later refusals must not hide it.
        let mut uncertain = None;
        loop {
            let index = self.current.load(Ordering::Relaxed);
            let pass_over = || {
                self.current
                    .store((index + 1) % servers.len(), Ordering::Relaxed);
            };
            let mut request = build()
                .build()
                .map_err(|error| self.connection_failure(error))?;
            let mut url = servers[index].clone();
            url.set_path(request.url().path());
            url.set_query(request.url().query());
            *request.url_mut() = url;
            let is_repeatable = is_repeatable(&request);
            let error = match self.http.execute(request).await {
                Ok(response) => {
                    if response.headers().contains_key(LEADER) {
                        pass_over();
                    }
                    let status = response.status();
                    let is_refusal = status.is_server_error()
                        || status == reqwest::StatusCode::TOO_MANY_REQUESTS;
                    return uncertain.filter(|_| is_refusal).map_or(Ok(response), Err);
                }
                Err(error) => error,
            };
            failures += 1;
            let may_try_next = failures < servers.len() && (error.is_connect() || is_repeatable);
            if !may_try_next {
                if !retry.applies_to(&error) {
                    return Err(uncertain.unwrap_or_else(|| self.connection_failure(error)));
                }
                retry.pause().await;
            } else if !error.is_connect() {
                uncertain = Some(self.connection_failure(error));
            }
            pass_over();
        }
    }

    async fn read(&self, response: reqwest::Response) -> Result<Response, Failure> {
        if !response.status().is_success() {
            return Err(self.problem(response).await);
        }
        let status = response.status();
        let headers = response.headers().clone();
        let body = response
            .bytes()
            .await
            .map_err(|source| self.connection_failure(source))?;
        Ok(Response {
            status,
            headers,
            body,
        })
    }

    /// The failure that an unsuccessful response describes.
    async fn problem(&self, response: reqwest::Response) -> Failure {
        let status = response.status();
        let invocation = response.headers().get("oprc-invocation-id");
        let invocation = invocation.and_then(|id| Some(id.to_str().ok()?.to_owned()));
        let body = match response.bytes().await {
            Ok(body) => body,
            Err(source) => return self.connection_failure(source),
        };
        match Problem::parse(&body) {
            Some(mut problem) => {
                problem.invocation = invocation;
                Failure::Problem(Box::new(problem))
            }
            None => {
                self.unexpected_response(&format!("status {status} without a problem document"))
            }
        }
    }

    fn connection_failure(&self, source: reqwest::Error) -> Failure {
        let server = self.server().clone();
        let source = source.without_url();
        if source.is_connect() {
            Failure::Unreachable { server, source }
        } else {
            Failure::Transport { server, source }
        }
    }

    /// Parses the JSON of a response.
    pub(crate) fn parse<T: DeserializeOwned>(&self, json: &[u8]) -> Result<T, Failure> {
        serde_json::from_slice(json).map_err(|error| self.unexpected_response(&error.to_string()))
    }

    /// Parses the JSON of a response without copying its texts.
    pub(crate) fn parse_borrowed<'t, T: Deserialize<'t>>(
        &self,
        json: &'t str,
    ) -> Result<T, Failure> {
        serde_json::from_str(json).map_err(|error| self.unexpected_response(&error.to_string()))
    }

    /// The failure for a response that an oprc gateway does not send.
    pub(crate) fn unexpected_response(&self, detail: &str) -> Failure {
        Failure::Protocol {
            server: self.server().clone(),
            detail: detail.to_owned(),
        }
    }
}

/// Whether a request takes effect only once if it arrives twice. Only objects store outcomes; functions do not.
fn is_repeatable(request: &reqwest::Request) -> bool {
    let is_method_call = request.url().path().rsplit('/').nth(1) == Some("invoke");
    let has_key = request.headers().contains_key("idempotency-key");
    request.method() == Method::GET || (is_method_call && has_key)
}

/// The URL of an API path.
pub(crate) fn api_url(server: &Url, path: &[&str]) -> Url {
    url_below(server, &[&["api", "v1"][..], path].concat())
}

/// The URL of a path. `server` can have a path of its own, for a gateway behind a proxy.
fn url_below(server: &Url, path: &[&str]) -> Url {
    let mut url = server.clone();
    if let Ok(mut segments) = url.path_segments_mut() {
        let escaped = path.iter().map(|name| path_segment::escape(name));
        segments.pop_if_empty().extend(escaped);
    }
    url
}

fn copy(request: &RequestBuilder) -> RequestBuilder {
    request.try_clone().unwrap_or_else(|| {
        unreachable!("only a streamed body cannot be copied, and uploads build their own")
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn path_segments_are_percent_encoded() {
        let server: Url = "http://127.0.0.1:8080".parse().unwrap();
        let url = api_url(
            &server,
            &["classes", "A", "objects", "a:b@c", "fields", "größe/1 ?#%"],
        );
        let path = "/api/v1/classes/A/objects/a:b@c/fields/gr%C3%B6%C3%9Fe%2F1%20%3F%23%25";
        assert_eq!(url.path(), path);
        assert_eq!((url.query(), url.fragment()), (None, None));
    }

    #[test]
    fn path_of_the_server_is_kept() {
        for server in ["http://h/grid", "http://h/grid/"] {
            assert_eq!(
                api_url(&server.parse().unwrap(), &["classes"]).path(),
                "/grid/api/v1/classes"
            );
        }
    }
}
