//! Serves HTTP requests with the `wasi:http/incoming-handler` of a component, or with its
//! `wasi:http/handler` of WASI 0.3.
//!
//! The body of the request may still arrive. The response goes to a [`ReceivedResponse`] as the
//! handler sends it.

use std::mem;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{Either, select};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt as _, Full};
use hyper::header::{CONTENT_LENGTH, HeaderMap, HeaderName, HeaderValue, TE, TRAILER};
use hyper::{Request, Response, Uri};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::limits::{CLASS_HTTP_HEADERS_BYTES_MAX, CLASS_HTTP_HEADERS_MAX, MIB};
use oprc_types::wire::{HandleHttp, HttpHeader, HttpResponse};
use tokio::sync::oneshot;
use tokio::time::sleep;
use wasmtime::Store;
use wasmtime::component::{Resource, ResourceTable};
use wasmtime_wasi::I32Exit;
use wasmtime_wasi_http::p2::bindings::http::types::{ErrorCode, Scheme};
use wasmtime_wasi_http::p2::body::{HostOutgoingBody, StreamContext};
use wasmtime_wasi_http::p2::types::{HostIncomingRequest, HostResponseOutparam};
use wasmtime_wasi_http::{DEFAULT_FORBIDDEN_HEADERS, WasiBody, WasiHttpView as _};

use super::async_handler;
use super::handler_streams::{ReceivedResponse, UploadBody};
use crate::backtrace::truncated;
use crate::call::{CallContext, ObjectAccess};
use crate::exports::HttpHandler;
use crate::http::headers_bytes;
use crate::instance::{InstanceRun, StoreData, check_request, payload_bytes_max};
use crate::limits::run_metered;
use crate::runtime::{LoadedComponent, admit, compute, finish_call};
use crate::value::too_large;

/// How long the body of a response stays open after its client has left.
const ABANDONED_BODY_TIME: Duration = Duration::from_millis(250);

/// A request for the handler of a class.
#[derive(Debug)]
pub struct HttpRequest {
    request: Request<BoxBody<Bytes, wasmtime_wasi_http::Error>>,
    scheme: Scheme,
    body_bytes: usize,
    /// Receives the response.
    response: Arc<ReceivedResponse>,
}

/// The parameters of the exported function `handle`.
type HandlerParams = (
    Resource<HostIncomingRequest>,
    Resource<HostResponseOutparam>,
);

impl HttpRequest {
    /// Converts a request from its wire format. Its response goes to `response`.
    ///
    /// # Errors
    /// `invalid` if its method, URI or headers are not valid HTTP.
    pub fn from_wire(wire: HandleHttp, response: Arc<ReceivedResponse>) -> Result<Self, Problem> {
        let invalid = |part: &str| {
            Problem::new(Code::Invalid, format!("the request's {part} is invalid")).public()
        };
        let (scheme, scheme_name) = if wire.secure {
            (Scheme::Https, "https")
        } else {
            (Scheme::Http, "http")
        };
        let uri = Uri::builder()
            .scheme(scheme_name)
            .authority(wire.authority)
            .path_and_query(wire.path);
        let uri = uri.build().map_err(|_| invalid("host or path"))?;
        let body_bytes = wire.body.len();
        let request = Request::builder()
            .method(wire.method.as_str())
            .uri(uri)
            .body(Full::new(wire.body).map_err(|never| match never {}).boxed());
        let mut request = request.map_err(|_| invalid("method"))?;
        for HttpHeader { name, value } in wire.headers {
            let name = HeaderName::try_from(name).map_err(|_| invalid("header"))?;
            let value = HeaderValue::from_maybe_shared(value).map_err(|_| invalid("header"))?;
            request
                .headers_mut()
                .try_append(name, value)
                .map_err(|_| invalid("number of headers"))?;
        }
        // The gateway withholds the client's framing. Frameworks need the length for their limits.
        if body_bytes > 0 {
            request
                .headers_mut()
                .try_insert(CONTENT_LENGTH, HeaderValue::from(body_bytes))
                .map_err(|_| invalid("number of headers"))?;
        }
        add_route_headers(&mut request, &wire.class).map_err(|_| invalid("number of headers"))?;
        Ok(Self {
            request,
            scheme,
            body_bytes,
            response,
        })
    }

    /// Replaces the body by one that arrives in pieces. The gateway limits its size.
    pub fn set_upload(&mut self, body: UploadBody) {
        *self.request.body_mut() = body.boxed();
    }
}

/// Returns the limit on the body of a response, which is that of an upload.
fn response_bytes_max(call: &CallContext) -> usize {
    let upload_mib = usize::try_from(call.limits.upload_mib).unwrap_or(usize::MAX);
    payload_bytes_max(call).max(upload_mib.saturating_mul(MIB))
}

impl LoadedComponent {
    /// Serves a request with the component's handler, in a fresh instance. Also returns `access`.
    ///
    /// # Errors
    /// `not-found` if the component has no handler, `trap` if the handler fails or sets no
    /// response, and the errors of [`LoadedComponent::call`] for limits.
    pub async fn serve<A: ObjectAccess>(
        &self,
        call: Arc<CallContext>,
        access: Box<A>,
        request: HttpRequest,
    ) -> (Result<(), Problem>, Box<A>) {
        let access: Box<dyn ObjectAccess> = access;
        let choice = call.exports.as_deref();
        let handler = self.exports.http_handler(&call.class, choice);
        let body_bytes = request.body_bytes;
        let admitted = async {
            check_request(&call, body_bytes)?;
            let handler = handler.ok_or_else(|| no_handler(&call))?;
            Ok::<_, Problem>((handler, admit(&self.limits, &call, self.slots).await?))
        };
        let (handler, (permit, computing)) = match admitted.await {
            Ok(admitted) => admitted,
            Err(problem) => {
                let problem = problem.with_execution(Execution::NotRun);
                return finish_call("serve", &call, (Err(problem), access));
            }
        };
        let bytes_max = response_bytes_max(&call);
        request.response.start(payload_bytes_max(&call));
        let mut run = InstanceRun::begin(&self.limits, permit, &self.engine, None, &call, access);
        let response = {
            let target = Arc::clone(&request.response);
            let work = self.handle(&mut run.store, handler, request, bytes_max);
            let work = pin!(work.map(|result| accept_exit(result, &target)));
            let work = pin!(compute(computing, &run.execution_time, work));
            run_metered(work, &run.execution_time, run.deadline).await
        };
        finish_call("serve", &call, run.end(response))
    }

    async fn handle(
        &self,
        store: &mut Store<StoreData>,
        handler: &HttpHandler,
        request: HttpRequest,
        bytes_max: usize,
    ) -> wasmtime::Result<()> {
        store.data_mut().http_method = Some(request.request.method().clone());
        store.data_mut().client_left = Some(request.response.abandoned.clone());
        store.data_mut().memory.count_input(request.body_bytes)?;
        let instance = self.pre.instantiate_async(&mut *store).await?;
        let HttpRequest {
            request,
            scheme,
            response: target,
            ..
        } = request;
        if handler.is_async {
            let read =
                move |response| async move { copy_response(response, bytes_max, &target).await };
            let serve = async_handler::serve(store, instance, &handler.index, request, read);
            return Box::pin(serve).await;
        }
        let (sender, receiver) = oneshot::channel();
        let func = instance.get_typed_func::<HandlerParams, ()>(&mut *store, &handler.index)?;
        let request = store
            .data_mut()
            .http()
            .new_incoming_request(scheme, request)?;
        let outparam = store.data_mut().http().new_response_outparam(sender)?;
        // the handler blocks while it writes its response, so the host reads the response meanwhile
        let response = Box::pin(async {
            let no_response = |_| handler_failed("the HTTP handler returned without a response");
            let response = receiver.await.map_err(no_response)?;
            copy_response(
                response.map_err(|code| set_error(&code))?,
                bytes_max,
                &target,
            )
            .await
        });
        let call = Box::pin(func.call_async(&mut *store, (request, outparam)));
        let response = match select(response, call).await {
            Either::Left((response, call)) => {
                response?;
                return call.await;
            }
            Either::Right((returned, response)) => {
                returned?;
                response
            }
        };
        end_bodies(mem::take(&mut store.data_mut().table));
        response.await?;
        Ok(())
    }
}

/// Finishes the bodies that a handler has neither finished nor dropped when it returns, and drops
/// their streams. `wasmtime_wasi_http` would take such a body for an aborted one, but deployed
/// components can depend on its regular end. It still fails if it is shorter than its
/// `Content-Length`.
fn end_bodies(mut resources: ResourceTable) {
    for (_, entry) in resources.iter_mut() {
        if let Some(body) = entry.into_entry_mut().downcast_mut::<HostOutgoingBody>() {
            // The table does not give up a body whose stream is still open.
            let (placeholder, _) = HostOutgoingBody::new(StreamContext::Response, None, 1, 1);
            let _ = mem::replace(body, placeholder).finish(None); // its reader gets the error
        }
    }
}

/// Takes a successful `exit` after a complete response as the end of the run. With it, a handler
/// gives up the timers and connections that would otherwise delay its response.
fn accept_exit(result: wasmtime::Result<()>, response: &ReceivedResponse) -> wasmtime::Result<()> {
    result.or_else(|error| match error.downcast_ref::<I32Exit>() {
        Some(I32Exit(0)) if response.is_complete() => Ok(()),
        _ => Err(error),
    })
}

/// Sets the headers from which a component learns its route: `oprc-class`, because its classes
/// share one handler, and those that Spin sets for the route `/...`. Components trust them, so they
/// replace those of the client.
///
/// Every handler gets them: a component that only serves HTTP has no import or export that tells
/// which host it was built for.
fn add_route_headers<B>(request: &mut Request<B>, class: &str) -> Result<(), hyper::http::Error> {
    // A path can have UTF-8, which a header value accepts only as bytes.
    let full_url = HeaderValue::from_bytes(request.uri().to_string().as_bytes())?;
    let path = HeaderValue::from_bytes(request.uri().path().as_bytes())?;
    let headers = request.headers_mut();
    headers.try_insert("oprc-class", HeaderValue::try_from(class)?)?;
    headers.try_insert("spin-full-url", full_url)?;
    headers.try_insert("spin-path-info", path)?;
    headers.try_insert("spin-component-route", HeaderValue::from_static(""))?;
    headers.remove("spin-client-addr"); // hosts do not know the port
    Ok(())
}

/// Reads the whole response of a handler into `target`. The handler may go on for long after it.
async fn copy_response(
    response: Response<WasiBody>,
    bytes_max: usize,
    target: &ReceivedResponse,
) -> Result<(), Problem> {
    let (parts, body) = response.into_parts();
    let status = parts.status.as_u16();
    if !(200..600).contains(&status) {
        return Err(handler_failed(&format!(
            "the HTTP handler set the invalid status {status}"
        )));
    }
    let headers = end_to_end_headers(&parts.headers)?;
    target.begin(HttpResponse {
        status: status.into(),
        headers,
        ..HttpResponse::default()
    });

    // A short body completes as usual without a client, so that the code after it runs. The handler
    // of a long one learns from its closed stream that it can stop.
    let closed = async {
        target.abandoned.cancelled().await;
        sleep(ABANDONED_BODY_TIME).await;
    };
    tokio::select! {
        biased;
        copied = copy_body(body, bytes_max, target) => copied?,
        () = closed => {}
    }
    target.complete();
    Ok(())
}

async fn copy_body(
    mut body: WasiBody,
    bytes_max: usize,
    target: &ReceivedResponse,
) -> Result<(), Problem> {
    let mut bytes = 0;
    while let Some(frame) = body.frame().await {
        let data = match frame {
            Ok(frame) => frame.into_data().unwrap_or_default(),
            // The response to HEAD has the `Content-Length` of that to GET (RFC 9110, 8.6), so
            // WASI takes its empty body for an unfinished one.
            Err(_) if target.drops_body || target.abandoned.is_cancelled() => break,
            Err(error) => {
                let detail = format!("the HTTP handler did not finish the response body: {error}");
                return Err(handler_failed(&detail));
            }
        };
        bytes += data.len();
        if bytes > bytes_max && target.abandoned.is_cancelled() {
            break;
        }
        if bytes > bytes_max {
            let problem = too_large("the response of the HTTP handler is too large", bytes_max);
            return Err(problem.hint("raise upload_mib in the manifest, or return less"));
        }
        target.append(&data).await;
    }
    Ok(())
}

/// Returns the headers of the response, without those that the gateway sets for its connection to
/// the client. It needs `Content-Length` for the response to HEAD.
fn end_to_end_headers(headers: &HeaderMap) -> Result<Vec<HttpHeader>, Problem> {
    if headers.len() > CLASS_HTTP_HEADERS_MAX
        || headers_bytes(headers) > CLASS_HTTP_HEADERS_BYTES_MAX
    {
        let detail = format!(
            "the response of the HTTP handler has too many or too large headers; the limit is \
             {CLASS_HTTP_HEADERS_MAX} headers and {CLASS_HTTP_HEADERS_BYTES_MAX} bytes together"
        );
        return Err(Problem::new(Code::PayloadTooLarge, detail)
            .hint("send fewer headers, or put the data in the body"));
    }
    let end_to_end = headers.iter().filter(|(name, _)| {
        !DEFAULT_FORBIDDEN_HEADERS.contains(name) && ![TE, TRAILER].contains(name)
    });
    let to_wire = |(name, value): (&HeaderName, &HeaderValue)| HttpHeader {
        name: name.as_str().to_owned(),
        value: Bytes::copy_from_slice(value.as_bytes()),
    };
    Ok(end_to_end.map(to_wire).collect())
}

fn set_error(code: &ErrorCode) -> Problem {
    let code = truncated(format_args!("{code:?}"));
    handler_failed(&format!(
        "the HTTP handler set an error as its response: {code}"
    ))
}

fn handler_failed(detail: &str) -> Problem {
    Problem::new(Code::Trap, detail).hint(
        "the handler must return a response, or set its response-outparam to one, and finish the response's body",
    )
}

fn no_handler(call: &CallContext) -> Problem {
    Problem::new(
        Code::NotFound,
        format!("class {} has no HTTP handler", call.class),
    )
    .public()
    .hint(
        "give it one (`static fetch` in TypeScript, an ASGI application in Python, or the export \
         wasi:http/incoming-handler@0.2.0, which a class with `interface` uses only with \
         `http_handler = true`), or call a method with POST",
    )
}

#[cfg(test)]
mod fuzz_tests;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {

    use super::*;

    #[test]
    fn only_a_successful_exit_after_the_response_is_accepted() {
        let response = ReceivedResponse::default();
        let exit = |status| accept_exit(Err(I32Exit(status).into()), &response);
        assert!(exit(0).is_err());
        response.complete();
        assert!(exit(0).is_ok());
        assert!(exit(1).is_err());
    }

    #[test]
    fn text_of_an_error_response_is_truncated() {
        let error = ErrorCode::InternalError(Some("x".repeat(100_000)));
        let detail = set_error(&error).detail;
        assert!(detail.len() < 400 && detail.ends_with("xx..."), "{detail}");
    }

    #[test]
    fn path_with_unencoded_utf_8_reaches_the_route_headers() {
        let mut request = Request::get("http://localhost/\u{e9}").body(()).unwrap();
        add_route_headers(&mut request, "Web").unwrap();
        assert_eq!(request.headers()["spin-path-info"].as_bytes(), b"/\xc3\xa9");
    }

    #[test]
    fn request_with_more_headers_than_a_map_can_hold_is_rejected() {
        let convert = |count| {
            let header = |number| HttpHeader {
                name: format!("x-{number}"),
                value: Bytes::new(),
            };
            let headers = (0..count).map(header).collect();
            let method = "GET".into();
            let authority = "localhost".into();
            let path = "/".into();
            let wire = HandleHttp {
                method,
                authority,
                path,
                headers,
                ..HandleHttp::default()
            };
            HttpRequest::from_wire(wire, Arc::default())
        };
        assert!(convert(CLASS_HTTP_HEADERS_MAX).is_ok());
        assert_eq!(
            convert(40_000)
                .map(|_| ())
                .map_err(|problem| problem.kind()),
            Err(Code::Invalid)
        );
    }
}
