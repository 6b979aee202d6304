//! Links WASI 0.3. It shares its contexts with WASI 0.2: the same clocks, random numbers and
//! output, and no files.

use wasmtime::component::{Accessor, HasSelf, Linker};
use wasmtime_wasi::clocks::{WasiClocks, WasiClocksView as _};
use wasmtime_wasi::p3::bindings::cli::environment;
use wasmtime_wasi::p3::bindings::clocks::monotonic_clock::HostWithStore as _;
use wasmtime_wasi::p3::bindings::random::random;
use wasmtime_wasi_http::WasiHttp;
use wasmtime_wasi_http::p3::bindings::http::client;

use super::sockets;
use crate::instance::StoreData;
use crate::journal::EventOrder;

/// The interface in the version that `wasmtime_wasi` implements.
const MONOTONIC_CLOCK: &str = "wasi:clocks/monotonic-clock@0.3.0";

/// Adds the interfaces of WASI 0.3.
///
/// # Errors
/// If the linker's engine is not the async one.
pub(crate) fn add_to_linker(linker: &mut Linker<StoreData>) -> wasmtime::Result<()> {
    wasmtime_wasi::p3::add_to_linker(linker)?;
    wasmtime_wasi_http::p3::add_to_linker(linker)?;
    // replaces implementations of `wasmtime_wasi` and `wasmtime_wasi_http`
    linker.allow_shadowing(true);
    environment::add_to_linker::<StoreData, HasSelf<StoreData>>(linker, |data| data)?;
    random::add_to_linker::<StoreData, HasSelf<StoreData>>(linker, |data| data)?;
    client::add_to_linker::<StoreData, WasiHttp>(linker, StoreData::async_http)?;
    sockets::add_p3_to_linker(linker)?;
    let mut clock = linker.instance(MONOTONIC_CLOCK)?;
    clock.func_wrap_concurrent("wait-for", |accessor, (nanos,): (u64,)| {
        Box::pin(async move {
            let clocks = accessor.with_getter::<WasiClocks>(StoreData::clocks);
            in_order(accessor, WasiClocks::wait_for(&clocks, nanos)).await
        })
    })?;
    clock.func_wrap_concurrent("wait-until", |accessor, (mark,): (u64,)| {
        Box::pin(async move {
            let clocks = accessor.with_getter::<WasiClocks>(StoreData::clocks);
            in_order(accessor, WasiClocks::wait_until(&clocks, mark)).await
        })
    })?;
    linker.allow_shadowing(false);
    Ok(())
}

/// Waits for a timer. A turn that may run again gets it in the recorded order.
async fn in_order<F: Future>(accessor: &Accessor<StoreData>, timer: F) -> F::Output {
    accessor.with(|mut store| store.get().has_polled = true);
    let event = accessor.with(|mut store| store.get().event_order.as_ref().map(EventOrder::event));
    match event {
        Some(event) => event.after(timer).await,
        None => timer.await,
    }
}
