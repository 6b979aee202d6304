//! Limits the size of the errors that a guest passes to `wasi:http` of WASI 0.3 through futures.
//!
//! The implementation of `wasmtime_wasi_http` keeps such an error until it is read, and no limit counts it. A guest could store the
//! same megabytes of text hundreds of times. So the host reads each of these futures itself, and passes on a short error.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::sync::oneshot;
use wasmtime::StoreContextMut;
use wasmtime::component::{
    Access, FutureConsumer, FutureReader, Lift, Linker, Lower, Resource, Source, StreamReader,
};
use wasmtime::error::Context as _;
use wasmtime_wasi_http::p3::bindings::http::types::{
    ErrorCode, Fields, HostRequestWithStore, HostResponseWithStore, Request, RequestOptions,
    Response,
};
use wasmtime_wasi_http::{WasiHttp, WasiHttpView as _};

use crate::wasm::backtrace::truncated;
use crate::wasm::loop_budget::BUDGET_BYTES;
use crate::wasm::store_data::StoreData;

/// The interface in the version that `wasmtime_wasi_http` implements.
const TYPES: &str = "wasi:http/types@0.3.0";

/// A future that can have an error.
type Outcome<T> = FutureReader<Result<T, ErrorCode>>;
type Trailers = Outcome<Option<Resource<Fields>>>;
/// The parameters of `request.new`.
type RequestParts = (
    Resource<Fields>,
    Option<StreamReader<u8>>,
    Trailers,
    Option<Resource<RequestOptions>>,
);
/// The parameters of `response.new`.
type ResponseParts = (Resource<Fields>, Option<StreamReader<u8>>, Trailers);

/// Replaces the functions that take a future. The linker must allow it.
///
/// # Errors
/// The linker has other definitions of these names.
pub(in crate::wasm) fn add_to_linker(linker: &mut Linker<StoreData>) -> wasmtime::Result<()> {
    let mut types = linker.instance(TYPES)?;
    types.func_wrap("[static]request.new", |mut store, parts: RequestParts| {
        let (headers, contents, trailers, options) = parts;
        let trailers = bounded(&mut store, trailers)?;
        let new = <WasiHttp as HostRequestWithStore<_>>::new;
        Ok((new(http(store), headers, contents, trailers, options)?,))
    })?;
    types.func_wrap("[static]response.new", |mut store, parts: ResponseParts| {
        let (headers, contents, trailers) = parts;
        let trailers = bounded(&mut store, trailers)?;
        let new = <WasiHttp as HostResponseWithStore<_>>::new;
        Ok((new(http(store), headers, contents, trailers)?,))
    })?;
    types.func_wrap(
        "[static]request.consume-body",
        |mut store, (request, outcome): (Resource<Request>, Outcome<()>)| {
            let outcome = bounded(&mut store, outcome)?;
            let consume = <WasiHttp as HostRequestWithStore<_>>::consume_body;
            Ok((consume(http(store), request, outcome)?,))
        },
    )?;
    types.func_wrap(
        "[static]response.consume-body",
        |mut store, (response, outcome): (Resource<Response>, Outcome<()>)| {
            let outcome = bounded(&mut store, outcome)?;
            let consume = <WasiHttp as HostResponseWithStore<_>>::consume_body;
            Ok((consume(http(store), response, outcome)?,))
        },
    )
}

fn http(store: StoreContextMut<'_, StoreData>) -> Access<'_, StoreData, WasiHttp> {
    Access::<_, WasiHttp>::new(store, StoreData::http)
}

/// Returns a future with the value of `outcome`, or with a short form of its error.
fn bounded<T: Lift + Lower + Send + Sync + 'static>(
    store: &mut StoreContextMut<'_, StoreData>,
    outcome: Outcome<T>,
) -> wasmtime::Result<Outcome<T>> {
    let (sender, receiver) = oneshot::channel();
    outcome.pipe(&mut *store, Forwarder(Some(sender)))?;
    FutureReader::new(store, receiver)
}

/// Sends the value that the guest writes to a future.
struct Forwarder<T>(Option<oneshot::Sender<Result<T, ErrorCode>>>);

impl<T: Lift + Send + 'static> FutureConsumer<StoreData> for Forwarder<T> {
    type Item = Result<T, ErrorCode>;

    fn poll_consume(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        store: StoreContextMut<'_, StoreData>,
        mut source: Source<'_, Self::Item>,
        _: bool,
    ) -> Poll<wasmtime::Result<()>> {
        let budget = store.data().loop_budget.clone();
        let budget = budget.context("the store has no event loop")?;
        ready!(budget.poll_ready(cx));
        let mut value = None;
        source.read(store, &mut value)?;
        if let Some((value, sender)) = value.zip(self.0.take()) {
            let short = value.as_ref().err().and_then(shortened);
            // the engine does not say how much it has copied, and a long error can have megabytes
            budget.spend(if short.is_some() { BUDGET_BYTES } else { 0 });
            drop(sender.send(short.map_or(value, Err))); // the request may have been dropped
        }
        Poll::Ready(Ok(()))
    }
}

/// Returns a short form of an error if its text is long.
fn shortened(code: &ErrorCode) -> Option<ErrorCode> {
    let text = truncated(format_args!("{code:?}"));
    let is_long = text.ends_with("...");
    is_long.then_some(ErrorCode::InternalError(Some(text)))
}
