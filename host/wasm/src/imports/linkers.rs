//! The linkers of the two engines, with all that guests may import. The async engine starts at its
//! first use.

use std::sync::OnceLock;

use oprc_types::error::{Code, Problem};
use parking_lot::Mutex;
use wasmtime::Engine;
use wasmtime::component::{HasSelf, Linker};
use wasmtime_wasi::p2::bindings::cli::environment;
use wasmtime_wasi::p2::bindings::io::poll;
use wasmtime_wasi::p2::bindings::random::random;

use super::bindings::{Generic, primitives};
use super::poll::HasRecordedPoll;
use super::{config, head_response, keyvalue, logging, request_headers, sockets, tls, wasi_p3};
use crate::engine_config::{OnDemand, new_async_engine};
use crate::error::error_chain;
use crate::instance::StoreData;
use crate::limits::{EpochTicker, TotalMemory};

/// The linkers of a runtime. Each one has its engine.
pub(crate) struct Linkers {
    /// For components without async functions and without WASI 0.3.
    main: Linker<StoreData>,
    for_async: OnceLock<Linker<StoreData>>,
    /// Held while the async engine starts, which can fail.
    start: Mutex<()>,
    slots: u32,
    memory: TotalMemory,
    on_demand: Option<OnDemand>,
}

impl Linkers {
    /// `engine` is the main engine, which was created with the other arguments.
    ///
    /// # Errors
    /// If an interface is defined twice.
    pub(crate) fn new(
        engine: &Engine,
        slots: u32,
        memory: TotalMemory,
        on_demand: Option<OnDemand>,
    ) -> wasmtime::Result<Self> {
        Ok(Self {
            main: linker(engine)?,
            for_async: OnceLock::new(),
            start: Mutex::default(),
            slots,
            memory,
            on_demand,
        })
    }

    /// Returns the linker for a component. The first call for the async engine starts it, and
    /// blocks meanwhile.
    ///
    /// # Errors
    /// `internal` if the address space is too small for another engine. The next call tries again.
    pub(crate) fn select(
        &self,
        is_async: bool,
        ticker: &EpochTicker,
    ) -> Result<&Linker<StoreData>, Problem> {
        if !is_async {
            return Ok(&self.main);
        }
        let _start = self.start.lock();
        if let Some(linker) = self.for_async.get() {
            return Ok(linker);
        }
        let engine = new_async_engine(self.slots, self.memory, self.on_demand);
        let started = engine.and_then(|engine| linker(&engine));
        let linker = started.map_err(|error| {
            let reason = error_chain(&error);
            let detail = format!("the async engine does not start: {reason}");
            Problem::new(Code::Internal, detail)
        })?;
        ticker.set_async_engine(linker.engine());
        Ok(self.for_async.get_or_init(|| linker))
    }
}

/// Returns a linker with the interfaces that the guests of `engine` may import.
fn linker(engine: &Engine) -> wasmtime::Result<Linker<StoreData>> {
    let mut linker = Linker::new(engine);
    wasmtime_wasi::p2::add_to_linker_async(&mut linker)?;
    wasmtime_wasi_http::p2::add_only_http_to_linker_async(&mut linker)?;
    Generic::add_to_linker::<StoreData, HasSelf<StoreData>>(&mut linker, |data| data)?;
    primitives::Imports::add_to_linker::<_, HasSelf<StoreData>>(&mut linker, |data| data)?;
    config::add_to_linker(&mut linker)?;
    logging::add_to_linker(&mut linker)?;
    tls::add_to_linker(&mut linker)?;
    keyvalue::add_to_linker(&mut linker)?;
    // replaces implementations of `wasmtime_wasi` and `wasmtime_wasi_http`
    linker.allow_shadowing(true);
    poll::add_to_linker::<StoreData, HasRecordedPoll>(&mut linker, StoreData::recorded_poll)?;
    environment::add_to_linker::<StoreData, HasSelf<StoreData>>(&mut linker, |data| data)?;
    random::add_to_linker::<StoreData, HasSelf<StoreData>>(&mut linker, |data| data)?;
    head_response::add_to_linker(&mut linker)?;
    request_headers::add_to_linker(&mut linker)?;
    sockets::add_to_linker(&mut linker)?;
    linker.allow_shadowing(false);
    if engine.get_concurrency_support() {
        wasi_p3::add_to_linker(&mut linker)?;
    }
    Ok(linker)
}
