//! Implements `wasi:http/outgoing-handler`: checks a turn's requests, adds headers, and sends them
//! after the output gate.
//!
//! A turn may run again after a crash or a rejected commit. Then its journal answers the requests
//! whose responses are stored, and the others are sent again. The host gives each request the same
//! `Idempotency-Key` in every run, so that the server can detect the repetition. If such a request
//! fails, the guest must not conclude that the server has not got it.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::{BoxFuture, OptionFuture};
use futures::{FutureExt as _, TryFutureExt as _};
use hyper::header::{CONTENT_LENGTH, HeaderMap, HeaderName, HeaderValue};
use hyper::http::uri::{PathAndQuery, Scheme as UriScheme};
use hyper::{Method, Request, StatusCode, Uri};
use oprc_telemetry::failpoint::failpoint;
use oprc_telemetry::trace::TRACEPARENT;
use oprc_types::catalog::MethodKind;
use oprc_types::egress::{Destination, Scheme};
use oprc_types::error::{Code, Problem};
use oprc_types::limits::{
    HTTP_BODY_BYTES_MAX, HTTP_HEADERS_BYTES_MAX, HTTP_PATH_BYTES_MAX, HTTP_REQUESTS_PER_TURN_MAX,
};
use oprc_types::wire::EffectState;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use wasmtime_wasi_http::{Error, RequestOptions, WasiBody, WasiHttpHooks};

use super::client::{HttpClient, PreparedRequest};
use super::exchange::{REQUEST_TOO_LARGE, ResponseHead, Timeouts};
use super::open_requests::OpenRequests;
use super::recording::{BodySink, Recording, fail_run, replay};
use super::request_keys::{BufferedRequest, RequestKeys};
use crate::call::{
    CallContext, EffectPermission, KeyBasis, ObjectAccess, OutgoingContext, RequestEffect,
};
use crate::error::busy;
use crate::journal::GeneratedUuids;
use crate::journal::{ClockReadings, EffectList, Journal, NextRequest, PendingEffect};

/// The header that identifies a repeated request.
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
/// Bytes that a guest can write into the stream of a body at once.
pub(super) const BODY_CHUNK_BYTES: usize = 64 * 1024;
/// Length of a method's name.
const METHOD_BYTES_MAX: usize = 64;
/// A request times out this long after its run. So the run ends with an error that names the limit,
/// and the guest sees none.
const TIMEOUT_DELAY: Duration = Duration::from_millis(500);

/// The HTTP requests of one turn.
pub(crate) struct OutgoingRequests {
    client: HttpClient,
    call: Arc<CallContext>,
    /// The id of the turn's object; empty for a function.
    object: String,
    context: OutgoingContext,
    /// Records the responses. `None` if the run is never repeated.
    journal: Option<Arc<Journal>>,
    /// The bodies of requests that the journal answers.
    unsent_bodies: BodySink,
    /// The latest end of the turn.
    turn_end: Instant,
    /// One permit for each request in flight.
    permits: Arc<Semaphore>,
    /// The problem of the first request that is forbidden or can get no key. It ends the turn.
    misuse: Arc<OnceLock<Problem>>,
    uuids: GeneratedUuids,
    readings: Option<ClockReadings>,
    /// Created at the first use, because that hashes the arguments of the call.
    keys: Option<RequestKeys>,
    pub(crate) open: OpenRequests,
}

/// The future that [`WasiHttpHooks::send_request`] returns.
pub(super) type PendingResponse = Box<dyn Future<Output = Result<ResponseHead, Error>> + Send>;

/// A request that waits for the end of its body.
type Buffering = BoxFuture<'static, Result<BufferedRequest, Error>>;

impl OutgoingRequests {
    /// Creates the state of a turn without requests.
    pub(crate) fn new(
        client: HttpClient,
        call: Arc<CallContext>,
        access: &dyn ObjectAccess,
        uuids: GeneratedUuids,
        turn_end: Instant,
    ) -> Self {
        Self {
            client,
            object: access
                .object()
                .map(|(_, id)| id.to_string())
                .unwrap_or_default(),
            context: access.outgoing_http(&call),
            journal: access.journal(),
            unsent_bodies: BodySink::default(),
            call,
            turn_end,
            permits: Arc::new(Semaphore::new(HTTP_REQUESTS_PER_TURN_MAX)),
            misuse: Arc::default(),
            uuids,
            readings: access.clock_readings().cloned(),
            keys: None,
            open: OpenRequests::default(),
        }
    }

    /// Takes the problem of a forbidden request, or of a run that is not the same turn as an
    /// earlier one.
    pub(crate) fn take_misuse(&mut self) -> Option<Problem> {
        std::mem::take(&mut self.misuse)
            .get()
            .cloned()
            .or_else(|| self.journal.as_ref()?.responses().failure())
    }

    /// Checks a request, and adds the host's headers.
    fn prepare(
        &mut self,
        mut request: Request<WasiBody>,
        options: Option<RequestOptions>,
    ) -> Result<PreparedRequest, Error> {
        let destination = parse_destination(request.uri())?;
        if !self.call.egress.allows(&destination) {
            let CallContext {
                class, invocation, ..
            } = &*self.call;
            let Destination { host, port, .. } = &destination;
            let bytes = host.to_string().len() + invocation.len();
            let log = &self.call.log;
            if log.admit_to_process_log(class.as_str(), bytes) {
                tracing::warn!(%class, %host, port, invocation = &**invocation, "rejected a request to an origin that the manifest does not allow");
            }
            return Err(Error::HttpRequestDenied);
        }
        self.check_method(request.method())?;
        check_size(&request)?;
        let number = self.context.requests_sent.fetch_add(1, Ordering::Relaxed);
        let is_task = self.call.kind == MethodKind::Task;
        self.add_headers(&mut request, number);
        // A request with a locked key outlives its run, but a cancelled task must close its
        // connections.
        let may_run_again = self.journal.is_some() || (self.context.may_be_replayed && !is_task);
        let repeatable_key =
            (may_run_again && !request.method().is_safe()).then(|| self.keys().by_position(number));
        *request.uri_mut() = origin_form(request.uri())?;
        Ok(PreparedRequest {
            request,
            class: self.call.class.clone(),
            is_task,
            destination,
            egress: self.call.egress.clone(),
            timeouts: Timeouts::from_options(options, self.turn_end + TIMEOUT_DELAY),
            repeatable_key,
        })
    }

    /// Begins to buffer the body of a request to `url`, if the request still needs a key.
    fn buffer(&mut self, url: &str, request: &mut Request<WasiBody>) -> Option<Buffering> {
        if !needs_key(request) {
            return None;
        }
        let journal = self.journal.clone();
        let misuse = self.misuse.clone();
        let end_run = move |problem| match journal {
            Some(journal) => fail_run(journal.responses(), problem),
            None => Error::InternalError(Some(misuse.get_or_init(|| problem).detail.clone())),
        };
        Some(
            self.keys()
                .by_content(url, request)
                .map_err(end_run)
                .boxed(),
        )
    }

    /// Takes the permit of the next request.
    fn permit(&self) -> Result<OwnedSemaphorePermit, Error> {
        self.permits
            .clone()
            .try_acquire_owned()
            .map_err(|_| Error::ConnectionLimitReached)
    }

    /// Sends a request to `url` once it has its key, and passes the output gate.
    fn send(
        &mut self,
        url: &str,
        mut prepared: PreparedRequest,
    ) -> impl Future<Output = Result<ResponseHead, Error>> + Send + use<> {
        let effect = if prepared.request.method().is_safe() {
            RequestEffect::Reads
        } else {
            RequestEffect::Changes
        };
        let permit = self.permit();
        let may_change = effect == RequestEffect::Changes && permit.is_ok();
        let target = target(&prepared.destination, &prepared.request);
        let buffering = self.buffer(url, &mut prepared.request);
        let effects = self.context.effects.clone();
        let open = self.open.clone();
        let gate = (self.context.gate)(effect, self.turn_end);
        let client = self.client.clone();
        let may_be_resent = effect == RequestEffect::Changes && self.context.may_be_replayed;
        let replay_journal = self.journal.clone().filter(|_| may_be_resent);
        let is_replay = self.call.is_replay;
        let response = async move {
            let permit = permit?;
            let mut key = prepared.repeatable_key.take();
            if let Some(buffering) = buffering {
                let buffered = buffering.await?;
                let content_key = buffered.key?;
                key = key.map(|_| content_key.clone());
                prepared
                    .request
                    .headers_mut()
                    .insert(IDEMPOTENCY_KEY, content_key);
                *prepared.request.body_mut() = buffered.body;
            }

            let listed = may_change.then(|| list_effect(&target, &prepared, &effects));
            let lock = OptionFuture::from(key.map(|key| client.lock_key(key))).await;
            // If the gate fails, the state that the turn read was not committed. The turn then runs
            // again, whatever the guest does with this error.
            gate.await
                .map_err(|problem| Error::InternalError(Some(problem.detail)))?;
            let open = open.add(target, may_change);
            let response = match lock {
                Some(lock) => lock.send(prepared, permit).await,
                None => client.send(prepared, permit).await,
            };
            failpoint("after-request");
            // An earlier run may have sent this request, so the guest must not treat it as failed
            // just because the host is busy. The turn is retried instead.
            if let (Some(journal), Err(Error::ConnectionLimitReached)) = (replay_journal, &response)
            {
                let detail =
                    "the class uses its quota of the HTTP requests or DNS lookups on this host";
                journal.responses().fail_run(busy(detail));
            }
            if let (Some(listed), Some(state)) = (listed, known_effect(&response, is_replay)) {
                listed.set_state(state);
            }
            let (head, connection) = response?;
            let connection = Box::into_pin(connection).inspect(move |_| drop(open));
            Ok::<ResponseHead, Error>((head, Box::new(connection)))
        };
        response.map_err(move |error| {
            if may_be_resent {
                as_possibly_sent(error)
            } else {
                error
            }
        })
    }

    fn check_method(&self, method: &Method) -> Result<(), Error> {
        // CONNECT opens a tunnel, and TRACE returns the headers that proxies added
        if matches!(*method, Method::CONNECT | Method::TRACE)
            || method.as_str().len() > METHOD_BYTES_MAX
        {
            return Err(Error::HttpRequestMethodInvalid);
        }
        let key = match self.context.permission {
            EffectPermission::Workflow => {
                let detail =
                    "the workflow sent an HTTP request, which each of its turns would repeat";
                self.misuse
                    .get_or_init(|| Problem::new(Code::Invalid, detail).hint("send it in a task"));
                return Err(Error::HttpRequestDenied);
            }
            EffectPermission::LiveMethod => {
                let detail = "a live method sent an HTTP request, whose response cannot be watched";
                let hint = "let a task store the response, or call the method without subscribing";
                self.misuse
                    .get_or_init(|| Problem::new(Code::Invalid, detail).hint(hint));
                return Err(Error::HttpRequestDenied);
            }
            _ if method.is_safe() => return Ok(()),
            EffectPermission::All => return Ok(()),
            EffectPermission::ReadOnlyMethod | EffectPermission::ReadOnlyFunction => "readonly",
            EffectPermission::AtomicMethod => "atomic",
        };
        let detail = format!(
            "a method or function listed as {key}, or one that it called, sent a {method} request, which may change something"
        );
        let hint = format!(
            "remove the method from `{key}` in the manifest, or send only GET, HEAD and OPTIONS"
        );
        self.misuse
            .get_or_init(|| Problem::new(Code::Invalid, detail).hint(hint));
        Err(Error::HttpRequestMethodInvalid)
    }

    /// Adds `traceparent`, and a key that depends on the position, unless the guest set them.
    fn add_headers(&mut self, request: &mut Request<WasiBody>, number: u64) {
        if self.context.key_basis == KeyBasis::Position && needs_key(request) {
            let key = self.keys().by_position(number);
            request.headers_mut().insert(IDEMPOTENCY_KEY, key);
        }
        let headers = request.headers_mut();
        let traceparent = self.call.log.span.traceparent();
        let traceparent = traceparent.and_then(|value| HeaderValue::try_from(value).ok());
        if let Some(value) = traceparent.filter(|_| !headers.contains_key(TRACEPARENT)) {
            headers.insert(TRACEPARENT, value);
        }
    }

    fn keys(&mut self) -> &mut RequestKeys {
        self.keys.get_or_insert_with(|| {
            let salt = &self.context.key_salt;
            let memory = self.client.buffer_memory();
            RequestKeys::new(&self.call, &self.object, salt, self.uuids.clone(), memory)
                .without(self.readings.clone())
        })
    }
}

impl WasiHttpHooks for OutgoingRequests {
    fn send_request(
        &mut self,
        request: Request<WasiBody>,
        options: Option<RequestOptions>,
        _: Box<dyn Future<Output = Result<(), Error>> + Send>,
    ) -> PendingResponse {
        let method = request.method().clone();
        let uri = request.uri().to_string();
        let mut prepared = match self.prepare(request, options) {
            Ok(prepared) => prepared,
            Err(error) => return Box::new(std::future::ready(Err(error))),
        };
        let Some(journal) = self.journal.clone() else {
            return Box::new(self.send(&uri, prepared));
        };
        let responses = journal.responses().clone();
        match journal.request(&[method.as_str().as_bytes(), uri.as_bytes()]) {
            Ok(NextRequest::New(recorder, earlier)) => {
                let recording = Recording::new(recorder, earlier);
                prepared.request = prepared.request.map(|body| recording.request_body(body));
                let response = self.send(&uri, prepared);
                Box::new(async move { recording.response(response.await) })
            }
            Ok(NextRequest::Recorded(record)) => {
                // The request is not sent, but it counts for the keys of equal ones.
                let buffering = self.buffer(&uri, &mut prepared.request);
                let sink = self.unsent_bodies.clone();
                Box::new(async move {
                    let body = match buffering {
                        Some(buffering) => buffering.await?.body,
                        None => prepared.request.into_body(),
                    };
                    replay(body, record, responses, sink).await
                })
            }
            Err(problem) => Box::new(std::future::ready(Err(fail_run(&responses, problem)))),
        }
    }

    fn p2_outgoing_body_chunk_size(&mut self) -> usize {
        BODY_CHUNK_BYTES
    }
}

impl Drop for OutgoingRequests {
    fn drop(&mut self) {
        // The requests themselves are dropped later.
        if let Some(journal) = &self.journal {
            journal.responses().end_run();
        }
    }
}

/// Names a request. The query is left out, because it may contain credentials.
fn target(destination: &Destination, request: &Request<WasiBody>) -> String {
    let Destination { scheme, host, port } = destination;
    let method = request.method();
    let path = request.uri().path();
    format!("{method} {}://{host}:{port}{path}", scheme.as_str())
}

/// Lists a request as an effect of its run.
fn list_effect(
    target: &str,
    prepared: &PreparedRequest,
    effects: &Arc<EffectList>,
) -> PendingEffect {
    let key = prepared.request.headers().get(IDEMPOTENCY_KEY);
    let key = String::from_utf8_lossy(key.map_or(&[], HeaderValue::as_bytes));
    effects.begin(target, &key)
}

/// What a response tells about the effect of its request. In a replay, a failure says nothing about
/// the request of the earlier run.
fn known_effect(response: &Result<ResponseHead, Error>, is_replay: bool) -> Option<EffectState> {
    let has_failed = match response {
        Ok((head, _)) if head.status().is_success() => return Some(EffectState::Done),
        Ok((head, _)) => is_rejection(head.status()),
        Err(error) => matches!(
            error,
            Error::DnsTimeout
                | Error::DnsError { .. }
                | Error::DestinationUnavailable
                | Error::ConnectionRefused
                | Error::ConnectionTimeout
                | Error::ConnectionLimitReached
        ),
    };
    (has_failed && !is_replay).then_some(EffectState::Failed)
}

/// Whether a status says that the server has not carried out the request.
///
/// A proxy sends 502 or 504 when it has lost the response of the server behind it (RFC 9110,
/// section 15.6), and proxies use the unregistered codes from 520 on in the same way.
fn is_rejection(status: StatusCode) -> bool {
    matches!(status.as_u16(), 400..=501 | 503 | 505..=511)
}

/// Replaces an error that implies an unsent request, for a request that an earlier run may have
/// sent.
fn as_possibly_sent(error: Error) -> Error {
    match error {
        Error::ConnectionReadTimeout
        | Error::HttpRequestBodySize(_)
        | Error::HttpResponseIncomplete
        | Error::HttpResponseHeaderSectionSize(_)
        | Error::HttpResponseBodySize(_)
        | Error::HttpUpgradeFailed
        | Error::HttpProtocolError => error,
        _ => Error::ConnectionTerminated,
    }
}

/// Whether a request may change something, and has no `Idempotency-Key` yet.
fn needs_key(request: &Request<WasiBody>) -> bool {
    !request.method().is_safe() && !request.headers().contains_key(IDEMPOTENCY_KEY)
}

fn parse_destination(uri: &Uri) -> Result<Destination, Error> {
    let scheme = match uri.scheme() {
        Some(scheme) if *scheme == UriScheme::HTTP => Scheme::Http,
        Some(scheme) if *scheme == UriScheme::HTTPS => Scheme::Https,
        _ => return Err(Error::HttpRequestUriInvalid),
    };
    let authority = uri.authority().ok_or(Error::HttpRequestUriInvalid)?;
    Destination::parse(scheme, authority.as_str()).map_err(|_| Error::HttpRequestUriInvalid)
}

/// Returns the request target in origin form (RFC 9112, section 3.2.1): the path and the query.
fn origin_form(uri: &Uri) -> Result<Uri, Error> {
    let path = uri.path_and_query().map_or("/", PathAndQuery::as_str);
    let path = if path.starts_with('/') {
        path.to_owned()
    } else {
        format!("/{path}")
    };
    if path.len() > HTTP_PATH_BYTES_MAX {
        return Err(Error::HttpRequestUriTooLong);
    }
    Uri::try_from(path).map_err(|_| Error::HttpRequestUriInvalid)
}

fn check_size(request: &Request<WasiBody>) -> Result<(), Error> {
    let headers = request.headers();
    if headers_bytes(headers) > HTTP_HEADERS_BYTES_MAX {
        return Err(Error::HttpRequestHeaderSectionSize(
            u32::try_from(HTTP_HEADERS_BYTES_MAX).ok(),
        ));
    }
    let content_length = headers
        .get(CONTENT_LENGTH)
        .and_then(|length| length.to_str().ok()?.parse::<u64>().ok());
    if content_length.is_some_and(|bytes| bytes > HTTP_BODY_BYTES_MAX) {
        return Err(REQUEST_TOO_LARGE);
    }
    Ok(())
}

/// Returns the size of all names and values.
pub(crate) fn headers_bytes(headers: &HeaderMap) -> usize {
    headers
        .iter()
        .map(|(name, value)| name.as_str().len() + value.len())
        .sum()
}

#[cfg(test)]
#[path = "outgoing_handler_tests.rs"]
mod tests;
