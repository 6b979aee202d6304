//! Runs the `wasi:http/handler` of WASI 0.3 for one request.
//!
//! The handler returns its response first, and writes the body afterwards. So the turn goes on
//! until the body has ended and the guest has no more tasks, like that of a handler of WASI 0.2.

use std::future::poll_fn;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::try_join;
use hyper::Method;
use hyper::body::Body;
use oprc_types::error::{Code, Problem};
use tokio::sync::oneshot;
use wasmtime::Store;
use wasmtime::component::{ComponentExportIndex, Instance, Resource};
use wasmtime_wasi_http::p3::bindings::http::types::ErrorCode;
use wasmtime_wasi_http::p3::{Request, Response};
use wasmtime_wasi_http::{Error, WasiBody, WasiHttpView as _};

use crate::backtrace::truncated;
use crate::instance::{EventLoop, StoreData};

/// The result of the exported function `handle`.
type HandlerResult = Result<Resource<Response>, ErrorCode>;

/// Calls the handler, and lets `read` take its response.
///
/// # Errors
/// That of `read`; `trap` if the handler returns an error.
pub(super) async fn serve<F: Future<Output = Result<(), Problem>>>(
    store: &mut Store<StoreData>,
    instance: Instance,
    handler: &ComponentExportIndex,
    request: hyper::Request<impl Body<Data = Bytes, Error = Error> + Send + 'static>,
    read: impl FnOnce(hyper::Response<WasiBody>) -> F,
) -> wasmtime::Result<()> {
    let func =
        instance.get_typed_func::<(Resource<Request>,), (HandlerResult,)>(&mut *store, handler)?;
    let is_head = request.method() == Method::HEAD;
    let http = store.data_mut().http();
    let (request, _processed) = Request::from_http(http.hooks, request);
    let request = http.table.push(request)?;

    let mut event_loop = EventLoop::new(store);
    let call = event_loop.run(move |accessor| func.call_concurrent(accessor, (request,)).boxed());
    let response = call.await?.0.map_err(|code| returned_error(&code))?;
    let response = event_loop.store.data_mut().table.delete(response)?;

    let (sent, is_sent) = oneshot::channel::<()>();
    let is_sent = is_sent.map(drop).shared();
    let response = into_http(event_loop.store, response, is_head, is_sent.clone())?;
    // outside of the event loop, which stands still while the guest computes or calls another
    // object
    let reading = async move {
        read(response).await?;
        drop(sent);
        Ok(())
    };
    let writing = event_loop.run(move |accessor| {
        Box::pin(async move {
            is_sent.await;
            poll_fn(|cx| accessor.poll_no_interesting_tasks(cx)).await;
            Ok(())
        })
    });
    try_join(writing, reading).await.map(drop)
}

/// Connects the body of a response to the guest's stream. The guest can wait for `is_sent`.
fn into_http(
    store: &mut Store<StoreData>,
    mut response: Response,
    is_head: bool,
    is_sent: impl Future<Output = ()> + Send + 'static,
) -> wasmtime::Result<hyper::Response<WasiBody>> {
    // The response to HEAD has the length of that to GET (RFC 9110, 8.6), which must not be
    // compared with its body.
    let headers = is_head.then(|| std::mem::take(&mut response.headers));
    let mut response =
        response.into_http_with_getter(store, is_sent.map(Ok), StoreData::async_http)?;
    if let Some(headers) = headers {
        *response.headers_mut() = headers.into();
    }
    Ok(response)
}

fn returned_error(code: &ErrorCode) -> Problem {
    let code = truncated(format_args!("{code:?}")); // it can have megabytes of text
    let detail = format!("the HTTP handler returned an error: {code}");
    Problem::new(Code::Trap, detail).hint("return a response, such as one with the status 500")
}
