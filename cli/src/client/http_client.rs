//! Sends a request to one of the servers of a cluster, and turns an unsuccessful response into a
//! failure.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use oprc_types::path_segment;
use reqwest::header::{AUTHORIZATION, HeaderMap};
use reqwest::{Method, RequestBuilder, StatusCode, Url};
use serde::de::Deserialize;
use tokio::sync::OnceCell;

use super::credentials::{credentials, with_certificates};
use super::flags::ClientArgs;
use super::server_health::ServerHealth;
use super::server_wait;
use crate::failure::{Failure, Result, during};
use crate::problem::Problem;
use crate::terminal::output::Format;

/// The response header of a host that does not lead the called object.
const LEADER: &str = "oprc-leader";

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer than the longest deadline of a call, which the server enforces. It only ends a wait for a
/// server that vanished.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(150);

/// The server sends a sign of life every 15 s on an event stream.
const STREAM_READ_TIMEOUT: Duration = Duration::from_secs(50);

/// A successful response.
#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl Response {
    /// The value of a header, if it is text.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The `ETag` of the object that was read or written.
    pub(crate) fn etag(&self) -> Result<String> {
        let etag = self.header("etag").map(str::to_owned);
        etag.ok_or_else(|| Failure::unexpected("an object has no ETag"))
    }
}

/// A client of one cluster. It stays with a server until that fails, falls sick or says that
/// another host leads, and then takes the next one.
#[derive(Clone)]
pub(crate) struct Client {
    http: reqwest::Client,
    args: Arc<ClientArgs>,
    /// The index of the server that gets the next request.
    current: Arc<AtomicUsize>,
    /// Set once the server for the first request is chosen.
    has_chosen: Arc<OnceCell<()>>,
    /// Whether results and errors are printed as JSON.
    pub(crate) prints_json: bool,
}

impl Client {
    /// Creates a client from the flags. It sends no request yet.
    ///
    /// # Errors
    /// A file with a certificate or a token cannot be read, or is not valid.
    pub(crate) fn new(args: &ClientArgs) -> Result<Self> {
        Ok(Self {
            http: Self::http(args, reqwest::Client::builder())?,
            args: Arc::new(args.clone()),
            current: Arc::default(),
            has_chosen: Arc::default(),
            prints_json: args.output == Format::Json,
        })
    }

    /// A client of the same servers that sends another token.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub(crate) fn with_key(&self, token: String) -> Result<Self> {
        Self::new(&ClientArgs {
            key: Some(token.into()),
            key_file: None,
            ..ClientArgs::clone(&self.args)
        })
    }

    /// The client for an event stream, which has no time limit as long as data arrives.
    pub(super) fn for_streams(&self) -> Result<Self> {
        let builder = reqwest::Client::builder().read_timeout(STREAM_READ_TIMEOUT);
        Ok(Self {
            http: Self::http(&self.args, builder)?,
            ..self.clone()
        })
    }

    fn http(args: &ClientArgs, builder: reqwest::ClientBuilder) -> Result<reqwest::Client> {
        #[cfg(test)]
        super::crypto_provider::install();
        let credentials = credentials(args)?.map(|value| (AUTHORIZATION, value));
        with_certificates(builder, args)?
            .default_headers(credentials.into_iter().collect())
            .no_proxy() // servers run on this machine or in its network
            .connect_timeout(CONNECT_TIMEOUT)
            .user_agent(concat!("oprc/", env!("CARGO_PKG_VERSION")))
            .build()
            .map_err(during("creating the HTTP client"))
    }

    /// The server that gets the next request.
    pub(crate) fn server(&self) -> &Url {
        &self.args.server.all()[self.current.load(Ordering::Relaxed)]
    }

    /// A request to `/api/v1/` and `path`, whose segments are percent-encoded here.
    pub(super) fn builder(&self, method: Method, path: &[&str]) -> RequestBuilder {
        self.http.request(method, api_url(self.server(), path))
    }

    /// Whether a request that fails can be repeated at another server.
    pub(crate) fn has_several_servers(&self) -> bool {
        self.args.server.all().len() > 1
    }

    /// Asks the server whether it can serve calls.
    ///
    /// # Errors
    /// It cannot, or there is no connection.
    pub(crate) async fn check_ready(&self) -> Result<()> {
        self.read_readiness().await.map(drop)
    }

    /// Asks the server whether `oprc dev` or `oprc test-server` has started it. Its address cannot
    /// tell: a port of this machine may be a tunnel to production.
    ///
    /// # Errors
    /// Those of [`Self::check_ready`].
    pub(crate) async fn is_development_server(&self) -> Result<bool> {
        let response = self.read(self.read_readiness().await?).await?;
        let document = serde_json::from_slice::<serde_json::Value>(&response.body);
        Ok(document.is_ok_and(|document| document["development"] == true))
    }

    async fn read_readiness(&self) -> Result<reqwest::Response> {
        let url = url_below(self.server(), &["readyz"]);
        let request = || Ok(self.http.get(url.clone()).timeout(RESPONSE_TIMEOUT));
        self.open(request).await
    }

    /// Sends the request that `build` returns, and waits for the head of a successful response.
    pub(super) async fn open(
        &self,
        build: impl Fn() -> Result<RequestBuilder>,
    ) -> Result<reqwest::Response> {
        let response = self.connect(build).await?;
        if response.status().is_success() {
            return Ok(response);
        }
        let response = self.read(response).await?;
        let Some(mut problem) = Problem::parse(&response.body) else {
            let status = response.status;
            let server = self.server();
            let detail = format!("status {status} from {server} without a problem document");
            return Err(Failure::unexpected(detail));
        };
        problem.invocation = response.header("oprc-invocation-id").map(str::to_owned);
        Err(Failure::Problem(Box::new(problem)))
    }

    /// Opens a connection and sends the request that `build` returns. A server on this machine that
    /// refuses connections may still be starting, so these are tried again for a short time.
    async fn connect(
        &self,
        build: impl Fn() -> Result<RequestBuilder>,
    ) -> Result<reqwest::Response> {
        let servers = self.args.server.all();
        let probes = servers.iter().map(|server| url_below(server, &["readyz"]));
        let health = ServerHealth::new(&self.http, probes.collect());
        let choose = || async {
            let first = health.first_ready().await;
            self.current.store(first, Ordering::Relaxed);
        };
        Box::pin(self.has_chosen.get_or_init(choose)).await;

        let retry = server_wait::Retry::new(self.server());
        let mut failures = 0;
        // The error of an attempt that may have taken effect. Later refusals must not hide it.
        let mut uncertain = None;
        loop {
            let index = self.current.load(Ordering::Relaxed);
            let pass_over = || {
                self.current
                    .store((index + 1) % servers.len(), Ordering::Relaxed);
            };
            let mut request = build()?
                .build()
                .map_err(|error| self.connection_failure(error))?;
            let mut url = servers[index].clone();
            url.set_path(request.url().path());
            url.set_query(request.url().query());
            *request.url_mut() = url;
            let is_repeatable = is_repeatable(&request);
            let can_move = is_repeatable && failures + 1 < servers.len();
            let result = tokio::select! {
                result = self.http.execute(request) => result,
                error = Box::pin(health.wait_until_sick(index)), if can_move => Err(error),
            };
            let error = match result {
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

    /// Reads the whole body.
    pub(super) async fn read(&self, response: reqwest::Response) -> Result<Response> {
        let failed = |source| self.connection_failure(source);
        Ok(Response {
            status: response.status(),
            headers: response.headers().clone(),
            body: response.bytes().await.map_err(failed)?,
        })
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
}

/// Parses the JSON of a response or an event.
pub(crate) fn parse_json<'t, T: Deserialize<'t>>(json: &'t [u8]) -> Result<T> {
    serde_json::from_slice(json).map_err(Failure::unexpected)
}

/// Whether a request takes effect only once if it arrives twice. Only objects store outcomes;
/// functions do not.
fn is_repeatable(request: &reqwest::Request) -> bool {
    let is_method_call = request.url().path().rsplit('/').nth(1) == Some("invoke");
    let has_key = request.headers().contains_key("idempotency-key");
    request.method() == Method::GET || (is_method_call && has_key)
}

/// The URL of an API path.
fn api_url(server: &Url, path: &[&str]) -> Url {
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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// A server that is ready, or one that hangs after its first answer.
    async fn server(hangs: bool) -> String {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::new(AtomicUsize::new(0));
        let app = axum::Router::new().fallback(move || async move {
            if requests.fetch_add(1, Ordering::Relaxed) > 0 && hangs {
                std::future::pending::<()>().await;
            }
        });
        tokio::spawn(axum::serve(listener, app).into_future());
        url
    }

    #[tokio::test]
    async fn read_leaves_a_server_that_hangs_and_a_change_avoids_it() {
        use clap::{Args as _, FromArgMatches as _};

        let servers = [server(true).await, server(false).await].join(",");
        let command = ClientArgs::augment_args(clap::Command::new("oprc"));
        let matches = command.get_matches_from(["oprc", "--server", &servers]);
        let args = ClientArgs::from_arg_matches(&matches).unwrap();
        for method in [Method::GET, Method::POST] {
            let client = Client::new(&args).unwrap();
            let response = client.open(|| Ok(client.builder(method.clone(), &["classes"])));
            let result = tokio::time::timeout(Duration::from_mins(1), response).await;
            assert!(result.unwrap().is_ok(), "{method}");
        }
    }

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
