//! What a compiler process does: it reads a component from standard input, and writes the machine code to standard output.
//!
//! The host keeps standard input open as long as it wants the code. Its end ends the compiler, also if the host was killed.
//! (The parent-death signal of Linux would follow the thread that started the compiler, and other systems have none.)

use std::ffi::OsString;
use std::fmt::Display;
use std::io::{Read as _, Write as _};
use std::process::ExitCode;
use std::{fs, io, thread};

use rustix::process::{Resource, Rlimit, Signal, getpid, getrlimit, kill_process, nice, setrlimit};
use serde::{Deserialize, Serialize};
use wasmparser::{BinaryReaderError, Parser, Payload, Validator};
use wasmtime::Engine;

use super::config::CompileLimits;
use crate::engine_config;
use crate::error_mapping::error_chain;
use crate::limits::memory_footprint::Footprint;

/// The first argument of a compiler process. The second one is the [`CompileRequest`] in JSON.
pub(super) const COMMAND: &str = "compile-component";
/// The exit code for a component that does not compile. The reason is on standard output.
pub(super) const EXIT_INVALID: u8 = 65;

/// The priority of a compiler, from 0 for other processes to 19 for the lowest. This one leaves it a tenth of a busy processor.
const NICENESS: i32 = 10;
/// Difference between the hard and the soft limit of a resource.
const HARD_LIMIT_MARGIN: u64 = 5;
/// The stack of the thread that waits for the end of standard input.
const WATCH_STACK_BYTES: usize = 64 * 1024;

/// What to compile, and with which limits.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct CompileRequest {
    /// For operators who list the processes.
    pub(super) digest: String,
    pub(super) component_bytes: usize,
    /// The code version of the host's engine; see [`engine_config::code_version`].
    pub(super) code_version: String,
    pub(super) limits: CompileLimits,
}

/// Why there is no machine code.
enum CommandError {
    /// The component is not valid, for this reason.
    Invalid(String),
    /// The compiler does not work, for this reason.
    Failed(String),
}

impl CommandError {
    fn failed(reason: impl Display) -> Self {
        Self::Failed(reason.to_string())
    }
}

/// Compiles a component if a host started this process for that, and returns the exit code. A program that embeds a host calls
/// this first in `main`: the limits must apply before other threads start.
pub fn run_as_compiler(args: impl IntoIterator<Item = OsString>) -> Option<ExitCode> {
    let mut args = args.into_iter().skip(1);
    if args.next()? != COMMAND {
        return None;
    }
    let request = args.next().unwrap_or_default();
    let (output, code) = match compile(&request.to_string_lossy()) {
        Ok(code) => (code, ExitCode::SUCCESS),
        Err(CommandError::Invalid(reason)) => (reason.into_bytes(), ExitCode::from(EXIT_INVALID)),
        Err(CommandError::Failed(reason)) => {
            eprintln!("{reason}");
            return Some(ExitCode::FAILURE);
        }
    };
    let mut stdout = io::stdout().lock();
    let written = stdout.write_all(&output).and_then(|()| stdout.flush());
    Some(if written.is_ok() {
        code
    } else {
        ExitCode::FAILURE
    })
}

fn compile(request: &str) -> Result<Vec<u8>, CommandError> {
    let request: CompileRequest = serde_json::from_str(request).map_err(CommandError::failed)?;
    apply(&request.limits).map_err(CommandError::failed)?;
    let mut component = vec![0; request.component_bytes];
    io::stdin()
        .read_exact(&mut component)
        .map_err(CommandError::failed)?;
    end_with_standard_input().map_err(CommandError::failed)?;
    let engine = engine_config::new_compiler_engine(component.len())
        .map_err(|error| CommandError::Failed(error_chain(&error)))?;
    if engine_config::code_version(&engine) != request.code_version {
        let reason = "the program of this host was replaced by another version: restart the host";
        return Err(CommandError::failed(reason));
    }
    machine_code(&engine, &component).map_err(CommandError::Invalid)
}

/// Compiles a component for `engine`, and appends its [`Footprint`] to the code. Uses several threads. A component
/// with async functions or WASI 0.3 is compiled for the async engine instead.
///
/// # Errors
/// The reason why it is not valid.
pub(super) fn machine_code(engine: &Engine, component: &[u8]) -> Result<Vec<u8>, String> {
    let reason = |error| error_chain(&error);
    let engine = if validate(engine, component).is_ok() && !imports_wasi_0_3(component) {
        engine.clone()
    } else {
        // the async engine accepts all that the other one does, so its error is the reason
        let engine = engine_config::new_async_compiler_engine(component.len()).map_err(reason)?;
        validate(&engine, component).map_err(|error| error.to_string())?;
        engine
    };
    let mut code = engine.precompile_component(component).map_err(reason)?;
    let footprint = Footprint {
        loaded_bytes: code.len(),
        is_async: engine.get_concurrency_support(),
    };
    code.extend(footprint.to_bytes());
    Ok(code)
}

/// Checks that a component is valid with the features of `engine`.
fn validate(engine: &Engine, component: &[u8]) -> Result<(), BinaryReaderError> {
    Validator::new_with_features(engine.get_wasm_features())
        .validate_all(component)
        .map(drop)
}

/// Returns whether a valid component, or one of its parts, imports WASI 0.3. Only the async engine links these interfaces, also
/// those without async functions.
fn imports_wasi_0_3(component: &[u8]) -> bool {
    Parser::new(0).parse_all(component).any(|payload| {
        let Ok(Payload::ComponentImportSection(imports)) = payload else {
            return false;
        };
        let mut names = imports.into_iter().flatten().map(|import| import.name.name);
        names.any(|name| name.starts_with("wasi:") && name.contains("@0.3."))
    })
}

/// Applies the limits to this process, and gives it a low priority.
fn apply(limits: &CompileLimits) -> io::Result<()> {
    // Both only protect the rest of the machine, and a sandbox may forbid them. The second one makes the kernel end this
    // process, and not the host, if memory runs out.
    let _ = nice(NICENESS);
    let _ = fs::write("/proc/self/oom_score_adj", "1000");
    limit(Resource::Cpu, limits.cpu_s)?;
    // The kernel limits allocated memory, and a compiler allocates about half more than becomes resident.
    let resident_bytes = limits.memory_mib.saturating_mul(1024 * 1024);
    limit(
        Resource::Data,
        resident_bytes.saturating_add(resident_bytes / 2),
    )?;
    limit(Resource::Core, 0)?;
    limit(Resource::Fsize, 0)
}

/// Sets a limit, unless this process has a lower one. At the soft limit on processor time, the kernel sends a signal that tells
/// the host the reason. If that is ignored, the process ends at the hard one.
fn limit(resource: Resource, value: u64) -> io::Result<()> {
    let inherited = getrlimit(resource).maximum.unwrap_or(u64::MAX);
    let current = Some(value.min(inherited));
    let maximum = Some(value.saturating_add(HARD_LIMIT_MARGIN).min(inherited));
    Ok(setrlimit(resource, Rlimit { current, maximum })?)
}

/// Starts a thread that kills this process at the end of standard input.
fn end_with_standard_input() -> io::Result<()> {
    let watch = || {
        // an error means the same as the end
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        let _ = kill_process(getpid(), Signal::KILL);
    };
    thread::Builder::new()
        .stack_size(WATCH_STACK_BYTES)
        .spawn(watch)
        .map(drop)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use oprc_types::id::Digest;

    use super::*;
    use crate::compiler::compiled_cache::CompiledCache;

    #[test]
    fn other_commands_are_left_to_the_program() {
        for args in [
            &["oprc"][..],
            &["oprc", "up"],
            &["compile-component"],
            &["oprc", "up", "compile-component"],
        ] {
            assert!(
                run_as_compiler(args.iter().map(OsString::from)).is_none(),
                "{args:?}"
            );
        }
    }

    #[test]
    fn code_of_the_compiler_runs_in_the_engine_of_the_host() {
        let host = engine_config::new_engine(8).unwrap();
        let component = wat::parse_str("(component (core module (func (export \"f\"))))").unwrap();
        let compiler = engine_config::new_compiler_engine(component.len()).unwrap();
        assert_eq!(
            engine_config::code_version(&host),
            engine_config::code_version(&compiler)
        );
        let output = machine_code(&compiler, &component).unwrap();
        let footprint = Footprint::from_end(&output).unwrap();
        let dir = tempfile::tempdir().unwrap();
        let cache = CompiledCache::open(dir.path(), &host, 0).unwrap();
        let digest = Digest::of(&component);
        let mut code = cache.begin(&digest);
        code.write(&output).unwrap();
        let code = cache.put(&digest, code, footprint).unwrap();
        assert!(code.load(&host).is_ok());
        assert!(cache.get(&digest).is_some());
        cache.remove(&digest);
        assert!(code.load(&host).is_ok(), "the deleted file is open");
        assert!(machine_code(&compiler, &component[..20]).is_err());
    }
}
