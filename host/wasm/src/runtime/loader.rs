//! Loads components: from memory, from compiled code on disk, or by compilation. Lives as long as
//! the process.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use oprc_pool::{KeyedSemaphores, PoolUsage};
use oprc_telemetry::metrics::Counter;
use oprc_types::access::Team;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, Digest};
use oprc_types::limits::ASSET_FILES_MAX;
use quick_cache::sync::Cache;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::capacity::Capacity;
use super::component::LoadedComponent;
use super::config::RuntimeConfig;
use super::loaded_components::LoadedComponents;
use crate::assets::Assets;
use crate::call::ClassRevision;
use crate::compiler::{
    COMPONENTS_DIR, CompiledCache, CompiledCode, Compiler, ComponentStore, EXCEEDS_A_LIMIT,
    LoadPurpose,
};
use crate::engine_config::new_engine;
use crate::error::{RuntimeError, blocking, error_chain, invalid};
use crate::fair_queue::FairQueue;
use crate::http::HttpClient;
use crate::imports::Linkers;
use crate::instance::{IdleInstance, IdleInstances, RunResources};
use crate::limits::{EpochTicker, Scheduler, runtime_threads};

/// The components whose lists of static files stay in memory.
const ASSET_LISTS_MAX: usize = 256;

/// Loads components. Clones share everything.
#[derive(Clone)]
pub struct Runtime(Arc<Shared>);

struct Shared {
    linkers: Linkers,
    limits: RunResources,
    compiler: Arc<Compiler>,
    loaded: LoadedComponents,
    /// A lock for each component that is being loaded.
    loading: KeyedSemaphores<Digest>,
    /// A permit for each thread that verifies code on disk, which keeps a processor busy.
    disk_loads: Arc<Semaphore>,
    loads: LoadCounts,
    /// The lists of the static files of components, also of those that are not loaded.
    assets: Cache<Digest, Arc<Assets>>,
    allow_team_async: bool,
    memo_bytes_max: usize,
}

/// The idle instance of a workflow refers to its component, and that to all idle instances.
impl Drop for Shared {
    fn drop(&mut self) {
        self.limits.idle.remove(|_| true);
    }
}

/// The number of loads, by source.
#[derive(Default)]
struct LoadCounts {
    memory: Counter,
    disk: Counter,
    compiled: Counter,
}

/// The resources in use, for metrics.
pub struct RuntimeUsage {
    /// Slots of the running turns and the idle instances.
    pub slots: PoolUsage,
    /// Bytes of memory of the running turns and the idle instances.
    pub memory: PoolUsage,
    /// Memory of the running tasks.
    pub task_bytes: usize,
    /// Memory of the loaded components.
    pub code_bytes: usize,
    pub code_bytes_max: usize,
    /// Component loads since the start, by source.
    pub loads: [(&'static str, u64); 3],
    /// Components that are being compiled or wait for it.
    pub compilations: usize,
    /// Compilations since the start that ended at a limit, or in a crash.
    pub refused: u64,
}

impl Runtime {
    /// Starts the engine and opens the stores. Blocks on the file system.
    ///
    /// # Errors
    /// [`RuntimeError`] if the engine does not start or a directory cannot be opened.
    pub fn new(config: &RuntimeConfig) -> Result<Self, RuntimeError> {
        let engine_error = |error: wasmtime::Error| RuntimeError::Engine(error_chain(&error));
        let capacity = Capacity::new(config.turns_max, config.memory, config.address_space_bytes)?;
        let (memory, on_demand) = (capacity.memory, capacity.on_demand);
        let mut code_bytes_max = config.code_bytes_max;
        if !capacity.has_pool() {
            tracing::warn!("{capacity}");
            code_bytes_max = code_bytes_max.min(memory.code_bytes());
        }
        let permits = capacity.permits();
        let all_slots = permits.all_slots() as u32;
        let engine = new_engine(all_slots, memory, on_demand).map_err(engine_error)?;
        let linkers = Linkers::new(&engine, all_slots, memory, on_demand).map_err(engine_error)?;
        let ticker = EpochTicker::start(&engine).map_err(|error| engine_error(error.into()))?;
        let scheduler = Scheduler::start().map_err(|error| engine_error(error.into()))?;
        let limits = RunResources {
            ticker: Arc::new(ticker),
            scheduler: Arc::new(scheduler),
            idle: Arc::new(IdleInstances::new(permits.clone())),
            permits,
            http_client: HttpClient::with_memory(memory),
        };
        let path = config.data_dir.join(COMPONENTS_DIR);
        let components =
            ComponentStore::open(&path).map_err(|source| RuntimeError::Io { path, source })?;
        let path = config.data_dir.join("aot");
        let cache = CompiledCache::open(&path, &engine)
            .map_err(|source| RuntimeError::Io { path, source })?;
        // A compiler process has an address space of its own.
        let compiler_mib = config.memory.compiler_mib();
        let compiler = Compiler::new(
            config.compiler.clone(),
            compiler_mib,
            on_demand,
            components,
            cache,
        );
        Ok(Self(Arc::new(Shared {
            linkers,
            limits,
            compiler,
            loading: KeyedSemaphores::new(1),
            assets: Cache::new(ASSET_LISTS_MAX),
            disk_loads: Arc::new(Semaphore::new(runtime_threads())),
            loaded: LoadedComponents::new(code_bytes_max, config.components_max),
            loads: LoadCounts::default(),
            allow_team_async: config.allow_team_async,
            memo_bytes_max: memory.memo_bytes(),
        })))
    }

    /// The host's budget for the memoized results of read-only methods, in bytes.
    pub fn memo_bytes_max(&self) -> usize {
        self.0.memo_bytes_max
    }

    /// The components on this host's disk.
    pub fn components(&self) -> &ComponentStore {
        &self.0.compiler.components
    }

    /// Decides on which threads guests run.
    pub fn scheduler(&self) -> &Scheduler {
        &self.0.limits.scheduler
    }

    /// Orders the work of the classes on this host.
    pub fn fair_queue(&self) -> &FairQueue {
        &self.0.limits.scheduler.queue
    }

    /// The compiler of this host.
    pub fn compiler(&self) -> &Compiler {
        &self.0.compiler
    }

    /// Returns the resources in use.
    pub fn usage(&self) -> RuntimeUsage {
        RuntimeUsage {
            slots: self.0.limits.permits.slot_usage(),
            memory: self.0.limits.permits.memory_usage(),
            task_bytes: self.0.limits.permits.task_bytes(),
            code_bytes: self.0.loaded.bytes(),
            code_bytes_max: self.0.loaded.bytes_max,
            loads: [
                ("memory", self.0.loads.memory.get()),
                ("disk", self.0.loads.disk.get()),
                ("compiled", self.0.loads.compiled.get()),
            ],
            compilations: self.0.compiler.compilations(),
            refused: self.0.compiler.refused.get(),
        }
    }

    /// Returns a component if it is in memory. It stays there until the caller drops it, so only
    /// calls may keep it.
    pub fn loaded(&self, digest: &Digest) -> Option<Arc<LoadedComponent>> {
        self.0.loaded.get(digest)
    }

    /// Loads a component that this host stores: from memory, from compiled code on disk, or by
    /// compilation. Concurrent calls for one digest share one load. The compilation counts for
    /// `class`.
    ///
    /// # Errors
    /// `not-found` if the host does not store the component, `invalid-component` if it cannot run,
    /// `denied` if its `team` may not use the async engine, and the errors of
    /// the compiler.
    pub async fn load(
        &self,
        digest: &Digest,
        class: &ClassName,
        team: Option<Team>,
        purpose: LoadPurpose,
    ) -> Result<Arc<LoadedComponent>, Problem> {
        let digest = *digest;
        let load = async {
            // The blocking threads go on if this future is dropped, so they own the lock and the
            // permit.
            let lock = self.0.loading.of(&digest).acquire_owned().await;
            if let Some(component) = self.loaded(&digest) {
                self.0
                    .check_engine(team, component.engine.get_concurrency_support())?;
                self.0.loads.memory.increment();
                return Ok(component);
            }
            let permit = Arc::clone(&self.0.disk_loads).acquire_owned().await;
            let shared = Arc::clone(&self.0);
            let (stored, lock) = blocking(move || {
                let stored = shared.load_stored(&digest, team, purpose, permit.ok())?;
                Ok((stored, lock))
            })
            .await?;
            if let Some(component) = stored {
                self.0.loads.disk.increment();
                return Ok(component);
            }
            let code = self.0.compiler.start(digest, class, purpose)?.await?;
            self.0.loads.compiled.increment();
            let shared = Arc::clone(&self.0);
            blocking(move || {
                let _lock = lock;
                let linked = shared.link(&digest, &code, team, purpose, None)?;
                linked.map_err(|reason| {
                    shared.compiler.cache.remove(&digest);
                    invalid(format!("{EXCEEDS_A_LIMIT}: {reason}"))
                })
            })
            .await
        };
        load.await.map_err(|problem| problem.on("load", digest))
    }

    /// Returns the static files of `component`, which has this digest. The first call reads and
    /// verifies its file.
    ///
    /// # Errors
    /// Those of [`ComponentStore::read`]; `invalid-component` for a malformed list.
    pub async fn assets(
        &self,
        digest: Digest,
        purpose: LoadPurpose,
    ) -> Result<Arc<Assets>, Problem> {
        let files_max = match purpose {
            LoadPurpose::Deployment => ASSET_FILES_MAX,
            LoadPurpose::Calls => usize::MAX,
        };
        let read = async {
            let permit = Arc::clone(&self.0.disk_loads).acquire_owned().await;
            let store = self.components().clone();
            blocking(move || {
                let _permit = permit;
                Assets::parse(&store.read(&digest)?, files_max).map(Arc::new)
            })
            .await
        };
        self.0.assets.get_or_insert_async(&digest, read).await
    }

    /// Returns whether components may be loaded before their first call. Half of the memory is left
    /// for those with calls.
    pub fn has_capacity_to_preload(&self) -> bool {
        self.0.loaded.bytes() < self.0.loaded.bytes_max / 2
    }

    /// Returns whether the machine code of a component is on disk.
    pub fn is_compiled(&self, digest: &Digest) -> bool {
        self.0.compiler.cache.contains(digest)
    }

    /// Compiles the component of a deployed class without loading it, unless its code is on disk.
    ///
    /// # Errors
    /// Those of the compiler.
    pub async fn compile(&self, digest: &Digest, class: &ClassName) -> Result<(), Problem> {
        if self.is_compiled(digest) {
            return Ok(());
        }
        let code = self.0.compiler.start(*digest, class, LoadPurpose::Calls)?;
        code.await.map(drop)
    }

    /// Takes the idle instances that have expired at `now`, and those of revisions that are not
    /// deployed. Dropping them blocks.
    pub fn take_expired_instances(
        &self,
        now: Instant,
        is_deployed: impl Fn(&ClassRevision) -> bool,
    ) -> Vec<IdleInstance> {
        let idle = &self.0.limits.idle;
        idle.take_expired(now, |key| !is_deployed(&key.class))
    }

    /// Unloads the components that are not `deployed`, and that nothing has used since the last
    /// call of this function.
    pub async fn unload_replaced(&self, deployed: BTreeSet<Digest>) {
        let shared = Arc::clone(&self.0);
        let unloaded = blocking(move || {
            shared.loaded.remove_idle(&deployed);
            Ok(())
        });
        unloaded.await.unwrap_or_default(); // a panic only delays it
    }

    /// Deletes the compiled code of these components. Their next load compiles them again.
    pub async fn remove_compiled_code(&self, digests: BTreeSet<Digest>) {
        let compiler = Arc::clone(&self.0.compiler);
        let removed = blocking(move || {
            for digest in &digests {
                compiler.cache.remove(digest);
            }
            Ok(())
        });
        removed.await.unwrap_or_default(); // a panic only delays it
    }

    /// Removes components that no class has used for some time, with their compiled code; see
    /// [`ComponentStore::remove_unused`]. Returns them.
    pub async fn remove_unused(
        &self,
        used: BTreeSet<Digest>,
        as_of: Instant,
        retention: Duration,
    ) -> Vec<Digest> {
        let shared = Arc::clone(&self.0);
        let removed = blocking(move || {
            let components = &shared.compiler.components;
            let removed = components.remove_unused(&used, Instant::now(), as_of, retention);
            for digest in &removed {
                shared.remove_code(digest);
            }
            Ok(removed)
        });
        removed.await.unwrap_or_default() // a panic only delays the removal
    }

    /// Removes a component and its compiled code. The caller checks that no class refers to it.
    pub async fn remove(&self, digest: Digest) {
        let shared = Arc::clone(&self.0);
        let removed = blocking(move || {
            shared.remove_code(&digest);
            shared.compiler.components.remove(&digest)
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
        team: Option<Team>,
        purpose: LoadPurpose,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Result<Option<Arc<LoadedComponent>>, Problem> {
        let cache = &self.compiler.cache;
        let Some(code) = cache.get(digest) else {
            return Ok(None);
        };
        let linked = self.link(digest, &code, team, purpose, permit)?;
        if let Err(reason) = &linked {
            cache.remove_unusable(digest, reason);
        }
        Ok(linked.ok())
    }

    /// Loads code into its engine, links it, and adds it to the loaded components. The inner error
    /// is why the engine rejects it.
    fn link(
        &self,
        digest: &Digest,
        code: &CompiledCode,
        team: Option<Team>,
        purpose: LoadPurpose,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Result<Result<Arc<LoadedComponent>, String>, Problem> {
        self.check_engine(team, code.is_async)?;
        let linker = self.linkers.select(code.is_async, &self.limits.ticker)?;
        let component = code.load(linker.engine());
        let mut loaded = match component.and_then(|it| Ok((it, code.declarations()?))) {
            Ok((component, (section, type_names))) => {
                let limits = self.limits.clone();
                let mut loaded =
                    LoadedComponent::new(&component, &section, linker, limits, purpose)?;
                loaded.type_names = type_names;
                loaded
            }
            Err(error) => return Ok(Err(error_chain(&error))),
        };

        // The guest may wait until its time is up, which must not delay other loads.
        drop(permit);
        if let Some(export) = loaded.exports.classes {
            // On this thread, so that the load also ends if its caller no longer waits.
            Handle::current().block_on(loaded.describe_classes(export, digest, team, purpose))?;
        }

        let loaded = Arc::new(loaded);
        self.loaded.insert(*digest, Arc::clone(&loaded), code.bytes);
        Ok(Ok(loaded))
    }

    fn remove_code(&self, digest: &Digest) {
        self.loaded.remove(digest);
        self.compiler.cache.remove(digest);
    }

    /// Keeps the code of teams out of the async engine, which gets no security fixes. Called before
    /// the engine sees the code.
    ///
    /// # Errors
    /// `denied`
    fn check_engine(&self, team: Option<Team>, is_async: bool) -> Result<(), Problem> {
        if !is_async || self.allow_team_async || team.is_none() {
            return Ok(());
        }
        let detail = "the component uses async functions or WASI 0.3, which this host does not allow for the classes of teams";
        let hint = "build it for WASI 0.2, deploy it with a key for all classes, or start all hosts with --allow-team-async";
        Err(Problem::not_run(Code::Denied, detail).hint(hint))
    }
}
