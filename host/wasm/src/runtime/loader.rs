//! Loads components: from memory, from compiled code on disk, or by compilation. Lives as long as the process.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use oprc_telemetry::metrics::Counter;
use oprc_types::access::Team;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, Digest};
use wasmtime::component::{Component, Linker};

use crate::call::context::ClassRevision;
use crate::compiler::compiled_cache::{CompiledCache, CompiledCode};
use crate::compiler::component_store::{COMPONENTS_DIR, ComponentStore};
use crate::compiler::{Compiler, CompilerParts, LoadPurpose};
use crate::engine_config;
use crate::error::{RuntimeError, invalid};
use crate::error_mapping;
use crate::exports::interface::check_names;
use crate::http::HttpClient;
use crate::imports::linkers::Linkers;
use crate::instance::idle::{IdleInstance, IdleInstances};
use crate::instance::run::RuntimeLimits;
use crate::instance::store_data::StoreData;
use crate::limits::epoch_ticker::EpochTicker;
use crate::limits::overload::no_memory_to_load;
use crate::limits::scheduler::Scheduler;
use crate::limits::{CallPermits, Reservation};
use crate::runtime::component::LoadedComponent;
use crate::runtime::config::RuntimeConfig;
use crate::runtime::loaded_components::LoadedComponents;
use crate::runtime::usage::RuntimeUsage;

/// Loads components. Clones share everything.
#[derive(Clone)]
pub struct Runtime(Arc<Shared>);

struct Shared {
    linkers: Linkers,
    limits: RuntimeLimits,
    scheduler: Scheduler,
    components: ComponentStore,
    compiled: Arc<CompiledCache>,
    compiler: Compiler,
    loaded: LoadedComponents,
    loads: LoadCounts,
    allow_team_async: bool,
}

/// The number of loads, by source.
#[derive(Default)]
struct LoadCounts {
    memory: Counter,
    disk: Counter,
    compiled: Counter,
}

impl Runtime {
    /// Starts the engine and opens the stores. Blocks on the file system.
    ///
    /// # Errors
    /// [`RuntimeError`] if the engine does not start or a directory cannot be opened.
    pub fn new(config: &RuntimeConfig) -> Result<Self, RuntimeError> {
        let engine_error =
            |error: wasmtime::Error| RuntimeError::Engine(error_mapping::error_chain(&error));
        let permits = CallPermits::new(config.turns_max, config.memory.call_bytes());
        let all_slots = permits.slot_usage().max as u32;
        let engine = engine_config::new_engine(all_slots).map_err(engine_error)?;
        let linkers = Linkers::new(&engine, all_slots).map_err(engine_error)?;
        let ticker =
            EpochTicker::start(&engine).map_err(|error| RuntimeError::Engine(error.to_string()))?;
        let scheduler =
            Scheduler::start().map_err(|error| RuntimeError::Engine(error.to_string()))?;
        let limits = RuntimeLimits {
            ticker: Arc::new(ticker),
            idle: Arc::new(IdleInstances::new(permits.clone())),
            permits,
            http_client: HttpClient::new(),
        };
        let components = ComponentStore::open(&config.data_dir.join(COMPONENTS_DIR))?;
        let compiled = Arc::new(CompiledCache::open(
            &config.data_dir.join("aot"),
            &engine,
            config.undeployed_code_bytes_max,
        )?);
        let parts = CompilerParts {
            engine,
            components: components.clone(),
            compiled: compiled.clone(),
            refusals: config.data_dir.join("refused-components.json"),
            total_mib: config.memory.compiler_mib(),
        };
        Ok(Self(Arc::new(Shared {
            linkers,
            scheduler,
            limits,
            components,
            compiled,
            compiler: Compiler::new(&config.compiler, parts),
            loaded: LoadedComponents::new(config.code_bytes_max, config.components_max),
            loads: LoadCounts::default(),
            allow_team_async: config.allow_team_async,
        })))
    }

    /// The components on this host's disk.
    pub fn components(&self) -> &ComponentStore {
        &self.0.components
    }

    /// Decides on which threads guests run.
    pub fn scheduler(&self) -> &Scheduler {
        &self.0.scheduler
    }

    /// The compiler of this host.
    pub fn compiler(&self) -> &Compiler {
        &self.0.compiler
    }

    /// Returns the resources in use.
    pub fn usage(&self) -> RuntimeUsage {
        let Shared {
            limits,
            loads,
            compiler,
            ..
        } = &*self.0;
        let slots = limits.permits.slot_usage();
        let memory = limits.permits.memory_usage();
        let code = self.0.loaded.usage();
        let loads = [
            ("memory", &loads.memory),
            ("disk", &loads.disk),
            ("compiled", &loads.compiled),
        ]
        .map(|(source, count)| (source, count.get()));
        RuntimeUsage {
            instances: slots.in_use,
            instances_max: slots.max,
            memory_bytes: memory.in_use,
            memory_bytes_max: memory.max,
            code_bytes: code.in_use,
            code_bytes_max: code.max,
            loads,
            compilations: compiler.compilations(),
            refused: compiler.refused(),
        }
    }

    /// Returns a component if it is in memory. It stays there until the caller drops it, so only calls may keep it.
    pub fn loaded(&self, digest: &Digest) -> Option<Arc<LoadedComponent>> {
        self.0.loaded.get(digest)
    }

    /// Loads a component that this host stores: from memory, from compiled code on disk, or by compilation. Concurrent calls
    /// for one digest share one load. The compilation, the thread and the memory count for `class`.
    ///
    /// # Errors
    /// `not-found` if the host does not store the component, `invalid-component` if it cannot run, `overloaded` if
    /// components with calls leave too little memory, `denied` if its `team` may not use the async engine, and the errors of
    /// [`Compiler::compile`].
    pub async fn load(
        &self,
        digest: &Digest,
        class: &ClassName,
        team: Option<Team>,
        purpose: LoadPurpose,
    ) -> Result<Arc<LoadedComponent>, Problem> {
        let loaded = self.load_once(*digest, class, team, purpose).await;
        loaded.map_err(|problem| problem.on("load", digest))
    }

    async fn load_once(
        &self,
        digest: Digest,
        class: &ClassName,
        team: Option<Team>,
        purpose: LoadPurpose,
    ) -> Result<Arc<LoadedComponent>, Problem> {
        // The blocking tasks go on if this future is dropped. So they keep the lock too.
        let lock = Arc::new(self.0.loaded.begin_load(digest).await);
        if let Some(component) = self.loaded(&digest) {
            self.0
                .check_engine(team, component.engine.get_concurrency_support())?;
            self.0.loads.memory.increment();
            return Ok(component);
        }
        let slot = self.0.loaded.disk_loads.wait(class).await;
        let task_lock = Arc::clone(&lock);
        let reservation = self.0.loaded.reservation(class);
        let stored = self.blocking(digest, move |shared, digest| {
            let _held = (task_lock, slot);
            shared.load_stored(digest, reservation, team, purpose)
        });
        if let Some(component) = stored.await? {
            return Ok(component);
        }
        let code = self.0.compiler.compile(&digest, class, purpose).await?;
        self.0.loads.compiled.increment();
        self.0.check_engine(team, code.footprint.is_async)?;
        let slot = self.0.loaded.new_loads.wait(class).await;
        let reservation = self.0.loaded.reservation(class);
        let new = self.blocking(digest, move |shared, digest| {
            let _held = (lock, slot);
            shared.load_new(digest, &code, reservation, purpose)
        });
        new.await
    }

    /// Returns whether components may be loaded before their first call. Half of the memory is left for those with calls.
    pub fn has_room_to_preload(&self) -> bool {
        let code = self.0.loaded.usage();
        code.in_use < code.max / 2
    }

    /// Compiles the component of a deployed class without loading it, unless its code is on disk.
    ///
    /// # Errors
    /// Those of [`Compiler::compile`].
    pub async fn compile(&self, digest: &Digest, class: &ClassName) -> Result<(), Problem> {
        if self.0.compiled.contains(digest) {
            return Ok(());
        }
        let code = self.0.compiler.compile(digest, class, LoadPurpose::Calls);
        code.await.map(drop)
    }

    /// Sets the components of the deployed classes. The compiled code of all others has a limit on disk.
    pub fn set_deployed(&self, deployed: BTreeSet<Digest>) {
        self.0.compiled.set_deployed(deployed);
    }

    /// Takes the idle instances that have expired at `now`, and those of revisions that are not deployed. Dropping them blocks.
    pub fn take_expired_instances(
        &self,
        now: Instant,
        is_deployed: impl Fn(&ClassRevision) -> bool,
    ) -> Vec<IdleInstance> {
        let idle = &self.0.limits.idle;
        idle.take_expired(now, |key| !is_deployed(&key.class))
    }

    /// Forgets that the host refused to compile a component, so that the next load tries it again.
    pub async fn forget_refusal(&self, digest: Digest) {
        self.0.compiler.forget_refusal(digest).await;
    }

    /// Ends all compilations, and starts no more.
    pub async fn stop_compiler(&self) {
        self.0.compiler.stop().await;
    }

    /// Stops the start of compilations until the returned slots are dropped.
    #[cfg(test)]
    pub(crate) fn pause_compiler(&self) -> Vec<crate::limits::Reservation> {
        self.0.compiler.pause()
    }

    /// The slots for loads from disk.
    #[cfg(test)]
    pub(crate) fn disk_loads(&self) -> &crate::limits::ClassPool {
        &self.0.loaded.disk_loads
    }

    async fn blocking<T: Send + 'static>(
        &self,
        digest: Digest,
        work: impl FnOnce(&Shared, &Digest) -> Result<T, Problem> + Send + 'static,
    ) -> Result<T, Problem> {
        let shared = Arc::clone(&self.0);
        let result = tokio::task::spawn_blocking(move || work(&shared, &digest)).await;
        result.map_err(|error| internal(&format!("loading a component failed: {error}")))?
    }

    /// Removes components that no class has used for some time, with their compiled code; see
    /// [`ComponentStore::remove_unused`]. Returns them.
    pub async fn remove_unused(&self, used: BTreeSet<Digest>, as_of: Instant) -> Vec<Digest> {
        let shared = Arc::clone(&self.0);
        let remove = move || {
            let removed = shared
                .components
                .remove_unused(&used, Instant::now(), as_of);
            for digest in &removed {
                shared.compiled.remove(digest);
            }
            removed
        };
        // a panic only delays the removal
        let removed = tokio::task::spawn_blocking(remove)
            .await
            .unwrap_or_default();
        for digest in &removed {
            self.0.loaded.remove(digest);
        }
        removed
    }

    /// Removes a component and its compiled code. The caller checks that no class refers to it.
    pub async fn remove(&self, digest: Digest) {
        self.0.loaded.remove(&digest);
        let removed = self.blocking(digest, |shared, digest| {
            shared.compiled.remove(digest);
            shared.components.remove(digest)
        });
        if let Err(problem) = removed.await {
            tracing::warn!(%digest, %problem, "cannot remove an unused component");
        }
    }
}

impl Shared {
    /// Loads compiled code from disk. Returns `None` if there is none that the engine accepts.
    fn load_stored(
        &self,
        digest: &Digest,
        mut reservation: Reservation,
        team: Option<Team>,
        purpose: LoadPurpose,
    ) -> Result<Option<Arc<LoadedComponent>>, Problem> {
        // Callers retry a rejected load, which must not read the whole file each time.
        if let Some(footprint) = self.compiled.known_footprint(digest) {
            self.check_engine(team, footprint.is_async)?;
            self.reserve(&mut reservation, footprint.loaded_bytes)?;
        }
        let Some(code) = self.compiled.get(digest) else {
            return Ok(None);
        };
        self.check_engine(team, code.footprint.is_async)?;
        let missing = code
            .footprint
            .loaded_bytes
            .saturating_sub(reservation.units());
        if missing > 0 {
            self.reserve(&mut reservation, missing)?;
        }
        let linker = self
            .linkers
            .select(code.footprint.is_async, &self.limits.ticker)?;
        match code.load(linker.engine()) {
            Ok(component) => {
                self.loads.disk.increment();
                self.link(digest, &component, linker, reservation, purpose)
                    .map(Some)
            }
            Err(error) => {
                let reason = error_mapping::error_chain(&error);
                self.compiled.remove_unusable(digest, &reason);
                Ok(None)
            }
        }
    }

    /// Loads code that was just compiled.
    fn load_new(
        &self,
        digest: &Digest,
        code: &CompiledCode,
        mut reservation: Reservation,
        purpose: LoadPurpose,
    ) -> Result<Arc<LoadedComponent>, Problem> {
        self.reserve(&mut reservation, code.footprint.loaded_bytes)?;
        let linker = self
            .linkers
            .select(code.footprint.is_async, &self.limits.ticker)?;
        let component = code.load(linker.engine()).map_err(|error| {
            self.compiled.remove(digest);
            invalid(format!(
                "the component exceeds a limit of this host: {}",
                error_mapping::error_chain(&error)
            ))
        })?;
        self.link(digest, &component, linker, reservation, purpose)
    }

    /// Keeps the code of teams out of the async engine, which gets no security fixes. Called before the engine sees the code.
    ///
    /// # Errors
    /// `denied`
    fn check_engine(&self, team: Option<Team>, is_async: bool) -> Result<(), Problem> {
        if !is_async || self.allow_team_async || team.is_none() {
            return Ok(());
        }
        let detail = "the component uses async functions or WASI 0.3, which this host does not allow for the classes of teams";
        let hint = "build it for WASI 0.2, deploy it with a key for all classes, or start all hosts with --allow-team-async";
        let problem = Problem::new(Code::Denied, detail).hint(hint);
        Err(problem.with_execution(Execution::NotRun))
    }

    /// Links a component, and adds it to the cache.
    fn link(
        &self,
        digest: &Digest,
        component: &Component,
        linker: &Linker<StoreData>,
        mut reservation: Reservation,
        purpose: LoadPurpose,
    ) -> Result<Arc<LoadedComponent>, Problem> {
        if purpose == LoadPurpose::Deployment {
            check_names(component)?;
        }
        let loaded = LoadedComponent::new(component, linker, self.limits.clone())?;
        let component = Arc::new(loaded);
        self.reserve(&mut reservation, component.signature_bytes())?;
        self.loaded
            .insert(*digest, Arc::clone(&component), reservation);
        Ok(component)
    }

    fn reserve(&self, reservation: &mut Reservation, bytes: usize) -> Result<(), Problem> {
        let reserved = self.loaded.reserve(reservation, bytes);
        reserved.map_err(|reached| no_memory_to_load(&reached, reservation.units() + bytes))
    }
}

fn internal(detail: &str) -> Problem {
    Problem::new(Code::Internal, detail)
}
