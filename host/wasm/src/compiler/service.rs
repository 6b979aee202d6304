//! The compiler of a host: compiles each component once at a time, stores the code, and remembers
//! what it cannot compile.
//!
//! A compilation is *queued* until its class gets a slot, and then *running*. It ends with stored
//! code, an error, or a *refusal*, which answers further requests for some time. It is a task of
//! its own: if its caller leaves, it goes on, and the next caller waits for the same one.

use std::collections::HashMap;
use std::io::Write as _;
use std::sync::Arc;

use futures::future::{BoxFuture, FutureExt as _, Shared};
use oprc_pool::Pool;
use oprc_telemetry::metrics::Counter;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, Digest};
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::compile_component::{CompileRequest, machine_code};
use super::compiled_cache::{CompiledCache, CompiledCode};
use super::component_store::ComponentStore;
use super::config::{CompileLimits, CompilerConfig, CompilerProgram, LoadPurpose, process_count};
use super::invalid_component::{check_header, does_not_compile};
use super::process::{self, CompileError, disk_problem};
use crate::assets::without_assets;
use crate::engine_config::OnDemand;
use crate::error::{blocking, error_chain};

/// Components that are being compiled or wait for it; half of them can be of one class. The host
/// rejects further ones with `overloaded`.
pub(crate) const COMPILATIONS_MAX: usize = 64;
/// When a rejected caller may retry.
const RETRY_AFTER_MS: u64 = 1_000;

/// Compiles the components of a store into a cache.
pub struct Compiler {
    config: CompilerConfig,
    /// The setting of the engines that run the code.
    on_demand: Option<OnDemand>,
    pub(crate) components: ComponentStore,
    pub(crate) cache: CompiledCache,
    /// The compilations that are queued or running.
    compilations: Mutex<HashMap<Digest, Compilation>>,
    /// One entry for each of them.
    queue: Pool,
    /// One slot for each compiler process. If there are two, a class gets only one, so that its
    /// slow components block no other class.
    slots: Pool,
    refusals: Mutex<HashMap<Digest, Refusal>>,
    /// The latest component with assets for each digest of a component without them.
    latest_with_code: Mutex<HashMap<Digest, Digest>>,
    /// The number of refusals since the start.
    pub(crate) refused: Counter,
    tasks: TaskTracker,
    stop: CancellationToken,
}

/// The result of a compilation, for any number of callers.
type SharedResult = Shared<BoxFuture<'static, Result<CompiledCode, Problem>>>;

struct Compilation {
    result: SharedResult,
    is_queued: bool,
}

/// What a compilation starts from.
enum Input {
    /// The component without its assets.
    Component(Vec<u8>),
    /// The code of an earlier component that differs only in its assets.
    Compiled(CompiledCode),
}

/// The failure of a compilation that the host does not repeat.
struct Refusal {
    problem: Problem,
    /// The processor time that it had. One with more time may succeed, so it is not refused.
    cpu_s: u64,
    until: Instant,
}

impl Compiler {
    /// Creates a compiler whose processes may use `total_mib` together.
    pub(crate) fn new(
        mut config: CompilerConfig,
        total_mib: u64,
        on_demand: Option<OnDemand>,
        components: ComponentStore,
        cache: CompiledCache,
    ) -> Arc<Self> {
        let processes = process_count(total_mib);
        config.memory_mib = config.memory_mib.min(total_mib / processes);
        Arc::new(Self {
            config,
            on_demand,
            components,
            cache,
            compilations: Mutex::default(),
            queue: Pool::new(COMPILATIONS_MAX),
            slots: Pool::new(processes as usize),
            refusals: Mutex::default(),
            latest_with_code: Mutex::default(),
            refused: Counter::default(),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
        })
    }

    /// Starts to compile a stored component, or joins its compilation. That counts for the class of
    /// its first caller.
    ///
    /// # Errors
    /// `not-found` if the host does not store the component; `invalid-component` if it does not
    /// compile within its limits; `overloaded` if the class has its quota of [`COMPILATIONS_MAX`],
    /// or if the machine was too busy; `unavailable` if the host is stopping, or cannot write the
    /// code.
    pub(crate) fn start(
        self: &Arc<Self>,
        digest: Digest,
        class: &ClassName,
        purpose: LoadPurpose,
    ) -> Result<SharedResult, Problem> {
        let limits = self.config.limits(self.components.size(&digest)?, purpose);
        let mut compilations = self.compilations.lock();
        if let Some(compilation) = compilations.get(&digest) {
            return Ok(compilation.result.clone());
        }
        self.check_refusal(&digest, limits)?;
        let entry = self.queue.take(class).map_err(|reached| {
            let problem = reached.problem("compiling components");
            problem.retry_after_ms(RETRY_AFTER_MS)
        })?;
        let (this, class) = (Arc::clone(self), class.clone());
        let task = self.tasks.spawn(async move {
            let _entry = entry;
            let compilation = this.compile(digest, &class, limits);
            let result = this.stop.run_until_cancelled(compilation).await;
            this.compilations.lock().remove(&digest);
            result
        });
        let result = async { task.await.ok().flatten().ok_or_else(stopping)? };
        let result = result.boxed().shared();
        let compilation = Compilation {
            result: result.clone(),
            is_queued: true,
        };
        compilations.insert(digest, compilation);
        Ok(result)
    }

    fn check_refusal(&self, digest: &Digest, limits: CompileLimits) -> Result<(), Problem> {
        let mut refusals = self.refusals.lock();
        refusals.retain(|_, refusal| Instant::now() < refusal.until);
        match refusals.get(digest) {
            Some(refusal) if limits.cpu_s <= refusal.cpu_s => Err(refusal.problem.clone()),
            _ => Ok(()),
        }
    }

    async fn compile(
        self: &Arc<Self>,
        digest: Digest,
        class: &ClassName,
        limits: CompileLimits,
    ) -> Result<CompiledCode, Problem> {
        let _slot = self.slots.wait(class).await;
        if let Some(compilation) = self.compilations.lock().get_mut(&digest) {
            compilation.is_queued = false;
        }
        let start = Instant::now();
        let result = self.run_program(digest, limits).await;
        let ms = start.elapsed().as_millis();
        match result {
            Ok(code) => {
                tracing::info!(%digest, code_bytes = code.bytes, ms, "compiled a component");
                Ok(code)
            }
            Err(CompileError::Failed(problem)) => Err(problem),
            Err(CompileError::Refused(problem, time)) => {
                tracing::warn!(%digest, ms, %problem, "refused a component");
                self.refused.increment();
                let refusal = Refusal {
                    problem: problem.clone(),
                    cpu_s: limits.cpu_s,
                    until: Instant::now() + time,
                };
                self.refusals.lock().insert(digest, refusal);
                Err(problem)
            }
        }
    }

    /// Reads a component, compiles it, and stores the code.
    async fn run_program(
        self: &Arc<Self>,
        digest: Digest,
        limits: CompileLimits,
    ) -> Result<CompiledCode, CompileError> {
        let this = Arc::clone(self);
        let component = match blocking(move || this.read_input(digest)).await? {
            Input::Component(component) => component,
            Input::Compiled(code) => return Ok(code),
        };

        let this = Arc::clone(self);
        let output = blocking(move || this.cache.begin(&digest).map_err(disk_problem)).await?;
        let mut file = output.as_file().try_clone().map_err(disk_problem)?;
        if let CompilerProgram::ChildProcess { program, args } = &self.config.program {
            let request = CompileRequest {
                digest: digest.to_string(),
                component_bytes: component.len(),
                code_version: self.cache.code_version.clone(),
                on_demand: self.on_demand,
                cache_dir: self.cache.dir.display().to_string(),
                limits,
            };
            process::compile(program, args, &request, component, file).await?;
        } else {
            let (cache_dir, on_demand) = (self.cache.dir.clone(), self.on_demand);
            blocking(
                move || match machine_code(&component, &cache_dir, on_demand) {
                    Ok(code) => file.write_all(&code).map_err(disk_problem),
                    Err(error) => Err(does_not_compile(&error_chain(&error))),
                },
            )
            .await?;
        }
        let this = Arc::clone(self);
        Ok(blocking(move || this.cache.put(&digest, output).map_err(disk_problem)).await?)
    }

    /// Reads what a compilation starts from. Blocks on the file system.
    fn read_input(&self, digest: Digest) -> Result<Input, Problem> {
        let mut component = self.components.read(&digest)?;
        check_header(&component)?;
        let code_bytes = without_assets(&component).len();
        if code_bytes == component.len() {
            return Ok(Input::Component(component));
        }

        component.truncate(code_bytes);
        let code_digest = Digest::of(&component);
        let mut latest = self.latest_with_code.lock();
        latest.retain(|_, whole| self.components.contains(whole));
        let earlier = latest.insert(code_digest, digest).unwrap_or(code_digest);
        drop(latest);

        let shared = self.cache.share(&earlier, &digest);
        Ok(shared.map_or(Input::Component(component), Input::Compiled))
    }

    /// Forgets that the host refused a component, so that the next load compiles it again.
    pub fn forget_refusal(&self, digest: &Digest) {
        self.refusals.lock().remove(digest);
    }

    /// Returns whether a component waits for a slot.
    pub fn is_queued(&self, digest: &Digest) -> bool {
        let compilations = self.compilations.lock();
        compilations.get(digest).is_some_and(|it| it.is_queued)
    }

    /// Ends all compilations, and starts no more.
    pub async fn stop(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }

    /// The number of components that are being compiled or wait for it.
    pub(crate) fn compilations(&self) -> usize {
        self.compilations.lock().len()
    }

    /// Stops the start of compilations until the returned slots are dropped.
    #[cfg(test)]
    pub(crate) fn pause(&self) -> Vec<oprc_pool::Reservation> {
        let classes = (0..usize::MAX).map(|n| crate::limits::test_class(&format!("Other{n}")));
        classes
            .map_while(|class| self.slots.take(&class).ok())
            .collect()
    }
}

fn stopping() -> Problem {
    Problem::not_run(Code::Unavailable, "the host is stopping")
}
