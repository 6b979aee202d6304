//! The compiler of a host: compiles each component once at a time, stores the code, and remembers what it cannot compile.
//!
//! A compilation is a task of its own. If its caller leaves, it goes on, and the next caller waits for the same one.

use std::collections::{HashMap, HashSet};
use std::path::PathBuf;
use std::sync::Arc;

use oprc_telemetry::metrics::Counter;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, Digest};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use wasmtime::Engine;

use super::compile_component::{CompileRequest, machine_code};
use super::compile_error::CompileError;
use super::config::{CompileLimits, CompilerConfig, CompilerProgram, LoadPurpose, process_count};
use super::failure_cache::Refusals;
use super::invalid_component::does_not_compile;
use super::process;
use crate::compiler::compiled_cache::{CompiledCache, CompiledCode};
use crate::compiler::component_store::ComponentStore;
use crate::compiler::new_code::NewCode;
use crate::engine_config;
use crate::error_mapping::error_chain;
use crate::exports::interface::check_header;
use crate::limits::ClassPool;

/// Components that are being compiled or wait for it; half of them can be of one class. The host rejects further ones with
/// `overloaded`.
pub(crate) const COMPILATIONS_MAX: usize = 64;
/// When a rejected caller may retry.
const RETRY_AFTER_MS: u64 = 1_000;

/// Compiles components. Clones share everything.
#[derive(Clone)]
pub struct Compiler(Arc<Shared>);

/// The parts of the runtime that the compiler works with.
pub(crate) struct CompilerParts {
    pub(crate) engine: Engine,
    pub(crate) components: ComponentStore,
    pub(crate) compiled: Arc<CompiledCache>,
    /// The file with the refused components.
    pub(crate) refusals: PathBuf,
    /// The memory for all compilations together.
    pub(crate) total_mib: u64,
}

struct Shared {
    config: CompilerConfig,
    engine: Engine,
    components: ComponentStore,
    compiled: Arc<CompiledCache>,
    refusals: Mutex<Refusals>,
    /// One slot for each compiler process. If there are two, a class gets only one, so that its slow components block no other class.
    slots: ClassPool,
    /// The components that have got a slot, until their code is stored.
    running: Mutex<HashSet<Digest>>,
    /// The compilations that run or wait.
    compilations: Mutex<HashMap<Digest, CompileResult>>,
    /// One entry for each of them.
    queue: ClassPool,
    refused: Counter,
    tasks: TaskTracker,
    stop: CancellationToken,
}

/// Removes a component from the running ones when it is dropped.
struct RunningGuard<'s>(&'s Shared, Digest);

impl Drop for RunningGuard<'_> {
    fn drop(&mut self) {
        self.0.running.lock().remove(&self.1);
    }
}

/// The result of a compilation. `None` while it is in progress.
type CompileResult = watch::Receiver<Option<Result<CompiledCode, Problem>>>;

impl Compiler {
    /// Creates a compiler. Blocks on the file system.
    pub(crate) fn new(config: &CompilerConfig, parts: CompilerParts) -> Self {
        let total_mib = parts.total_mib;
        let processes = process_count(total_mib);
        let memory_mib = config.memory_mib.min(total_mib / processes);
        let refusals = Refusals::open(parts.refusals, engine_config::code_version(&parts.engine));
        Self(Arc::new(Shared {
            config: CompilerConfig {
                memory_mib,
                ..config.clone()
            },
            engine: parts.engine,
            components: parts.components,
            compiled: parts.compiled,
            refusals: Mutex::new(refusals),
            slots: ClassPool::new(processes as usize),
            running: Mutex::default(),
            compilations: Mutex::default(),
            queue: ClassPool::new(COMPILATIONS_MAX),
            refused: Counter::default(),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
        }))
    }

    /// Compiles a component that this host stores, and stores the code. Concurrent calls share the
    /// compilation, which counts for the class of the first one. It goes on if the future is dropped.
    ///
    /// # Errors
    /// `not-found` if the host does not store the component; `invalid-component` if it does not compile within its limits;
    /// `overloaded` if the class has its quota of [`COMPILATIONS_MAX`], or if the machine was too busy; `unavailable` if the host
    /// is stopping, or cannot write the code.
    pub(crate) async fn compile(
        &self,
        digest: &Digest,
        class: &ClassName,
        purpose: LoadPurpose,
    ) -> Result<CompiledCode, Problem> {
        let mut result = self.start_or_join(*digest, class, purpose)?;
        match result.wait_for(Option::is_some).await {
            Ok(result) => result.clone().unwrap_or_else(|| Err(stopping())),
            Err(_) => Err(stopping()),
        }
    }

    /// Returns the compilation in progress, or starts one.
    fn start_or_join(
        &self,
        digest: Digest,
        class: &ClassName,
        purpose: LoadPurpose,
    ) -> Result<CompileResult, Problem> {
        let mut compilations = self.0.compilations.lock();
        if let Some(result) = compilations.get(&digest) {
            return Ok(result.clone());
        }
        if self.0.stop.is_cancelled() {
            return Err(stopping());
        }
        let entry = self.0.queue.take(class);
        let entry = entry.map_err(|reached| {
            reached
                .problem("compiling components")
                .retry_after_ms(RETRY_AFTER_MS)
        })?;
        let (sender, result) = watch::channel(None);
        compilations.insert(digest, result.clone());
        let shared = self.0.clone();
        let compilation = async move {
            let code = shared.compile(digest, entry.class(), purpose).await;
            shared.compilations.lock().remove(&digest);
            drop(entry);
            let _ = sender.send(Some(code)); // fails if every caller was dropped
        };
        self.0
            .tasks
            .spawn(self.0.stop.clone().run_until_cancelled_owned(compilation));
        Ok(result)
    }

    /// Forgets that the host refused a component, so that it is compiled again.
    pub(crate) async fn forget_refusal(&self, digest: Digest) {
        let shared = self.0.clone();
        // a panic leaves the refusal
        let _ = tokio::task::spawn_blocking(move || shared.refusals.lock().forget(&digest)).await;
    }

    /// Ends all compilations, and starts no more.
    pub(crate) async fn stop(&self) {
        self.0.stop.cancel();
        self.0.tasks.close();
        self.0.tasks.wait().await;
    }

    /// The number of components that are being compiled or wait for it.
    pub(crate) fn compilations(&self) -> usize {
        self.0.compilations.lock().len()
    }

    /// Returns whether a component waits for a slot.
    pub fn is_queued(&self, digest: &Digest) -> bool {
        let is_begun = self.0.compilations.lock().contains_key(digest);
        is_begun && !self.0.running.lock().contains(digest)
    }

    /// The number of compilations since the start that ended at a limit, or in a crash.
    pub(crate) fn refused(&self) -> u64 {
        self.0.refused.get()
    }

    /// Stops the start of compilations until the returned slots are dropped.
    #[cfg(test)]
    pub(crate) fn pause(&self) -> Vec<crate::limits::Reservation> {
        let classes = (0..usize::MAX).map(|n| crate::limits::test_class(&format!("Other{n}")));
        classes
            .map_while(|class| self.0.slots.take(&class).ok())
            .collect()
    }
}

impl Shared {
    async fn compile(
        self: &Arc<Self>,
        digest: Digest,
        class: &ClassName,
        purpose: LoadPurpose,
    ) -> Result<CompiledCode, Problem> {
        let component_bytes = self.components.size(&digest)?;
        let limits = self.config.limits(component_bytes, purpose);
        if let Some(problem) = self.refusals.lock().find(&digest, &limits) {
            return Err(problem);
        }
        let _slot = self.slots.wait(class).await;
        self.running.lock().insert(digest);
        let _running = RunningGuard(self, digest);
        let start = Instant::now();
        let code = self.run_compiler(digest, limits).await;
        let ms = start.elapsed().as_millis();
        let shared = self.clone();
        let finish = move || match code {
            Ok(code) => {
                let footprint = code
                    .footprint()
                    .ok_or_else(|| Problem::new(Code::Internal, "the compiler returned no code"))?;
                let code_bytes = code.size();
                tracing::info!(%digest, component_bytes, code_bytes, ms, "compiled a component");
                shared.compiled.put(&digest, code, footprint)
            }
            Err(CompileError::Problem(problem)) => Err(problem),
            Err(CompileError::GivenUp(reason)) => {
                shared.refused.increment();
                let problem = shared.refusals.lock().add(&digest, reason, limits);
                tracing::warn!(%digest, component_bytes, ms, %problem, "refused a component");
                Err(problem)
            }
        };
        blocking(finish).await?
    }

    /// Reads and compiles a component.
    async fn run_compiler(
        self: &Arc<Self>,
        digest: Digest,
        limits: CompileLimits,
    ) -> Result<NewCode, CompileError> {
        let components = self.components.clone();
        let component = blocking(move || components.read(&digest)).await??;
        check_header(&component)?;
        // Otherwise each call would repeat a whole compilation, only to fail at its first output.
        let compiled = self.compiled.clone();
        blocking(move || compiled.begin(&digest).check_disk()).await??;
        let code = self.compiled.begin(&digest);
        match &self.config.program {
            CompilerProgram::ChildProcess { program, args } => {
                let request = CompileRequest {
                    digest: digest.to_string(),
                    component_bytes: component.len(),
                    code_version: engine_config::code_version(&self.engine),
                    limits,
                };
                process::compile(program, args, &request, component, code).await
            }
            CompilerProgram::ThisProcess => {
                let engine = engine_config::new_compiler_engine(component.len())
                    .map_err(|error| Problem::new(Code::Internal, error_chain(&error)))?;
                let output = blocking(move || machine_code(&engine, &component)).await?;
                let output = output.map_err(|reason| does_not_compile(&reason))?;
                Ok(code.append(output.into()).await?)
            }
        }
    }
}

/// Runs `work` on a thread that may block.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|error| {
        Problem::new(
            Code::Internal,
            format!("compiling a component failed: {error}"),
        )
    })
}

fn stopping() -> Problem {
    Problem::new(Code::Unavailable, "the host is stopping").with_execution(Execution::NotRun)
}
