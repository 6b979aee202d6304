//! The linkers of the three engines, with all that guests may import. Those for teams and for async components start at their first use.
//!
//! Engines without a pool replace these two if page tables or mappings exceed their limit; see `kernel_resources.rs`.

use std::sync::OnceLock;

use oprc_types::error::{Code, Execution, Problem};
use parking_lot::Mutex;
use wasmtime::component::{HasSelf, Linker, Resource};
use wasmtime::{Engine, StoreContextMut};
use wasmtime_wasi::p2::bindings::cli::environment;
use wasmtime_wasi::p2::bindings::io::poll;

use super::backtrace::truncated;
use super::bindings::Generic;
use super::epoch_ticker::EpochTicker;
use super::error_mapping::error_chain;
use super::http::{add_head_responses, add_request_setters};
use super::recorded_poll::HasRecordedPoll;
use super::store_data::StoreData;
use super::{async_imports, config_imports, engine_config, keyvalue, logging_imports};
use crate::fairness::Shareholder;

/// The engines that a shareholder may load its components into.
#[derive(Clone, Copy)]
pub(super) struct EngineRights {
    allows_main: bool,
    allows_async: bool,
}

impl EngineRights {
    pub(super) const TEAM_ENGINE_ONLY: Self = Self {
        allows_main: false,
        allows_async: false,
    };

    pub(super) const fn of(holder: &Shareholder, allow_team_async: bool) -> Self {
        Self {
            allows_main: matches!(holder, Shareholder::Class(_)),
            allows_async: allow_team_async || !matches!(holder, Shareholder::Team(_)),
        }
    }

    /// Keeps the code of teams out of the async engine, which gets no security fixes. Called before the engine sees the code.
    ///
    /// # Errors
    /// `denied`
    pub(super) fn check(self, is_async: bool) -> Result<(), Problem> {
        if self.allows_async || !is_async {
            return Ok(());
        }
        let detail = "the component uses async functions or WASI 0.3, which this host does not allow for the classes of teams";
        let hint = "build it for WASI 0.2, deploy it with a key for all classes, or start all hosts with --allow-team-async";
        let problem = Problem::new(Code::Denied, detail).hint(hint);
        Err(problem.with_execution(Execution::NotRun))
    }
}

/// The linkers of a runtime. Each one has its engine.
pub(super) struct Linkers {
    /// For components of classes without a team, without async functions and without WASI 0.3.
    main: Linker<StoreData>,
    for_teams: OnceLock<Linker<StoreData>>,
    for_async: OnceLock<Linker<StoreData>>,
    for_teams_without_pool: OnceLock<Linker<StoreData>>,
    for_async_without_pool: OnceLock<Linker<StoreData>>,
    /// Held while an engine starts, which can fail.
    start: Mutex<()>,
    places: u32,
}

impl Linkers {
    /// `engine` is the main engine, whose pool has these `places`.
    ///
    /// # Errors
    /// If an interface is defined twice.
    pub(super) fn new(engine: &Engine, places: u32) -> wasmtime::Result<Self> {
        Ok(Self {
            main: linker(engine)?,
            for_teams: OnceLock::new(),
            for_async: OnceLock::new(),
            for_teams_without_pool: OnceLock::new(),
            for_async_without_pool: OnceLock::new(),
            start: Mutex::default(),
            places,
        })
    }

    /// Returns the linker for a component. The first call for an engine starts it, and blocks meanwhile.
    ///
    /// # Errors
    /// `internal` if the address space is too small for another engine. The next call tries again.
    pub(super) fn select(
        &self,
        is_async: bool,
        rights: EngineRights,
        ticker: &EpochTicker,
    ) -> Result<&Linker<StoreData>, Problem> {
        match (is_async, rights.allows_main) {
            (false, true) => Ok(&self.main),
            (false, false) => self.get_or_start(&self.for_teams, ticker, || {
                engine_config::new_team_engine(self.places)
            }),
            (true, _) => self.get_or_start(&self.for_async, ticker, || {
                engine_config::new_async_engine(self.places)
            }),
        }
    }

    /// Like [`Self::select`], for a component that an engine with a retired pool has accepted.
    pub(super) fn select_without_pool(
        &self,
        is_async: bool,
        ticker: &EpochTicker,
    ) -> Result<&Linker<StoreData>, Problem> {
        let cell = if is_async {
            &self.for_async_without_pool
        } else {
            &self.for_teams_without_pool
        };
        self.get_or_start(cell, ticker, || {
            engine_config::new_engine_without_pool(is_async)
        })
    }

    fn get_or_start<'a>(
        &self,
        cell: &'a OnceLock<Linker<StoreData>>,
        ticker: &EpochTicker,
        new_engine: impl FnOnce() -> wasmtime::Result<Engine>,
    ) -> Result<&'a Linker<StoreData>, Problem> {
        let _start = self.start.lock();
        if let Some(linker) = cell.get() {
            return Ok(linker);
        }
        let started = new_engine().and_then(|engine| linker(&engine));
        let linker = started.map_err(|error| {
            let reason = error_chain(&error);
            let detail = format!("the engine for the component does not start: {reason}");
            Problem::new(Code::Internal, detail)
        })?;
        ticker.add_engine(linker.engine());
        Ok(cell.get_or_init(|| linker))
    }
}

/// Returns a linker with the interfaces that the guests of `engine` may import.
fn linker(engine: &Engine) -> wasmtime::Result<Linker<StoreData>> {
    let mut linker = Linker::new(engine);
    wasmtime_wasi::p2::add_to_linker_async(&mut linker)?;
    wasmtime_wasi_http::p2::add_only_http_to_linker_async(&mut linker)?;
    Generic::add_to_linker::<StoreData, HasSelf<StoreData>>(&mut linker, |data| data)?;
    config_imports::add_to_linker(&mut linker)?;
    logging_imports::add_to_linker(&mut linker)?;
    keyvalue::add_to_linker(&mut linker)?;
    // replaces implementations of `wasmtime_wasi` and `wasmtime_wasi_http`
    linker.allow_shadowing(true);
    poll::add_to_linker::<StoreData, HasRecordedPoll>(&mut linker, StoreData::recorded_poll)?;
    environment::add_to_linker::<StoreData, HasSelf<StoreData>>(&mut linker, |data| data)?;
    add_head_responses(&mut linker)?;
    add_request_setters(&mut linker)?;
    linker
        .instance("wasi:io/error@0.2.12")?
        .func_wrap("[method]error.to-debug-string", describe_error)?;
    linker.allow_shadowing(false);
    if engine.get_concurrency_support() {
        async_imports::add_to_linker(&mut linker)?;
    }
    Ok(linker)
}

/// Returns the messages of a stream's error. Its debug form would contain a backtrace of the host if `RUST_BACKTRACE` is set.
#[allow(
    clippy::needless_pass_by_value,
    reason = "the signature of a host function"
)]
fn describe_error(
    store: StoreContextMut<'_, StoreData>,
    (error,): (Resource<wasmtime::Error>,),
) -> wasmtime::Result<(String,)> {
    let error = store.data().table.get(&error)?;
    Ok((messages(error),))
}

fn messages(error: &wasmtime::Error) -> String {
    truncated(format_args!("{error:#}"))
}

#[cfg(test)]
mod tests {
    use oprc_types::catalog::ClassSettings;

    use super::*;

    #[test]
    fn only_a_class_without_a_team_gets_the_main_engine() {
        let main = engine_config::new_engine(1, false).unwrap();
        let ticker = EpochTicker::start(&main).unwrap();
        let linkers = Linkers::new(&main, 1).unwrap();
        let is_main = |holder| {
            let linker = linkers.select(false, EngineRights::of(&holder, true), &ticker);
            Engine::same(linker.unwrap().engine(), &main)
        };
        let team = ClassSettings::of_team("Shop*").team().unwrap();
        assert!(is_main(Shareholder::class("A")));
        assert!(!is_main(Shareholder::Team(team)));
        assert!(!is_main(Shareholder::Undeployed));
    }

    #[test]
    fn guest_gets_only_the_messages_of_an_error() {
        let error = wasmtime::Error::msg("reset").context("read");
        assert_eq!(messages(&error), "read: reset");
        assert!(messages(&wasmtime::Error::msg("x".repeat(1_000))).ends_with("x..."));
    }
}
