//! What a compiler process does: it reads a component from standard input, and writes the machine
//! code to standard output.
//!
//! The host keeps standard input open as long as it wants the code. Its end ends the compiler, also
//! if the host was killed. (The parent-death signal of Linux would follow the thread that started
//! the compiler, and other systems have none.)

use std::ffi::OsString;
use std::io::{Read as _, Write as _};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::{io, thread};

use oprc_types::catalog::Declarations;
use rustix::process::{Resource, Rlimit, Signal, getpid, getrlimit, kill_process, nice, setrlimit};
use serde::{Deserialize, Serialize};
use wasmparser::{Parser, Payload, Validator};
use wasmtime::Engine;

use super::compiled_cache::file_content;
use super::config::CompileLimits;
use super::function_cache::FunctionCache;
use super::pool_limits;
use crate::engine_config::{OnDemand, code_version, compiler_config, new_compiler_engine};
use crate::error::error_chain;
use crate::value::TypeNames;

/// The first argument of a compiler process. The second one is the [`CompileRequest`] in JSON.
pub(super) const COMMAND: &str = "compile-component";
/// The exit code for a component that does not compile. Each failure has its reason on standard
/// error.
pub(super) const EXIT_INVALID: u8 = 65;
/// The exit code if the machine code cannot be written.
pub(super) const EXIT_DISK: u8 = 74;

/// The priority of a compiler, from 0 for other processes to 19 for the lowest. This one leaves it
/// a tenth of a busy processor.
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
    /// The code version of the host's engine; see [`code_version`].
    pub(super) code_version: String,
    /// The setting of the host's engine.
    pub(super) on_demand: Option<OnDemand>,
    /// The directory of the [`FunctionCache`].
    pub(super) cache_dir: String,
    pub(super) limits: CompileLimits,
}

/// Compiles a component if a host started this process for that, and returns the exit code. A
/// program that embeds a host calls this first in `main`: the limits must apply before other
/// threads start.
pub fn run_as_compiler(args: impl IntoIterator<Item = OsString>) -> Option<ExitCode> {
    let mut args = args.into_iter().skip(1);
    if args.next()? != COMMAND {
        return None;
    }
    let request = args.next().unwrap_or_default();
    let Err((status, error)) = compile(&request.to_string_lossy()) else {
        return Some(ExitCode::SUCCESS);
    };
    let _ = write!(io::stderr(), "{}", error_chain(&error)); // the host reads only the start of a long reason
    Some(ExitCode::from(status))
}

/// Does all the work of the process. An error comes with its exit code.
fn compile(request: &str) -> Result<(), (u8, wasmtime::Error)> {
    let request: CompileRequest =
        serde_json::from_str(request).map_err(|error| (1, error.into()))?;
    let component = prepare(&request).map_err(|error| (1, error))?;
    let code = machine_code(&component, request.cache_dir.as_ref(), request.on_demand)
        .map_err(|error| (EXIT_INVALID, error))?;
    let mut stdout = io::stdout().lock();
    let written = stdout.write_all(&code).and_then(|()| stdout.flush());
    written.map_err(|error| (EXIT_DISK, error.into()))
}

/// Applies the limits of the request, and reads the component.
fn prepare(request: &CompileRequest) -> wasmtime::Result<Vec<u8>> {
    apply(&request.limits)?;
    let mut component = vec![0; request.component_bytes];
    io::stdin().read_exact(&mut component)?;
    end_with_standard_input()?;
    let engine = new_compiler_engine(component.len(), false, request.on_demand)?;
    wasmtime::ensure!(
        code_version(&engine) == request.code_version,
        "the program of this host was replaced by another version: restart the host"
    );
    Ok(component)
}

/// Compiles a component to its [`file_content`], on several threads. The code is for the main
/// engine if that can run it.
///
/// # Errors
/// The reason why the component is not valid.
pub(super) fn machine_code(
    component: &[u8],
    cache_dir: &Path,
    on_demand: Option<OnDemand>,
) -> wasmtime::Result<Vec<u8>> {
    let validate = |features| Validator::new_with_features(features).validate_all(component);
    let mut engine = new_compiler_engine(component.len(), false, on_demand)?;
    let version = code_version(&engine);
    let is_async = validate(engine.get_wasm_features()).is_err() || imports_wasi_0_3(component);
    if is_async {
        // the async engine accepts all that the main one does, so its error is the reason
        engine = new_compiler_engine(component.len(), true, on_demand)?;
        validate(engine.get_wasm_features())?;
    }
    if on_demand.is_some() {
        pool_limits::check(component, is_async)?;
    }
    let section = declarations(component)?;
    let type_names = TypeNames::extract(component, engine.get_wasm_features())?;
    let cache = FunctionCache::open(cache_dir, &version, component).map(Arc::new);
    let mut config = compiler_config(component.len(), is_async, on_demand);
    if let Some(cache) = cache.clone() {
        config.enable_incremental_compilation(cache)?;
    }
    let mut code = Engine::new(&config)?.precompile_component(component)?;
    code.reserve_exact(type_names.len() + section.len() + 2 * size_of::<u32>());
    for part in [&type_names[..], section] {
        code.extend(part);
        code.extend((part.len() as u32).to_le_bytes());
    }
    if let Some(cache) = cache {
        let _ = cache.finish(cache_dir); // without its file, the next compilation only takes longer
    }
    Ok(file_content(code, is_async))
}

/// Returns the content of the section `oprc:classes`. Those of nested components describe other
/// exports, and are ignored.
fn declarations(component: &[u8]) -> wasmtime::Result<&[u8]> {
    let mut found = None;
    let mut depth = 0;
    for payload in Parser::new(0).parse_all(component) {
        match payload? {
            Payload::Version { .. } => depth += 1,
            Payload::End(_) => depth -= 1,
            Payload::CustomSection(it) if depth == 1 && it.name() == Declarations::SECTION => {
                wasmtime::ensure!(found.is_none(), "it has several sections {}", it.name());
                found = Some(it.data());
            }
            _ => {}
        }
    }
    Ok(found.unwrap_or(Declarations::IMPLICIT))
}

/// Returns whether a valid component, or one of its parts, imports WASI 0.3. Only the async engine
/// links these interfaces, also those without async functions.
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
    // Both only protect the rest of the machine, and a sandbox may forbid them. The second one
    // makes the kernel end this process, and not the host, if memory runs out.
    let _ = nice(NICENESS);
    oprc_system::linux::prefer_for_oom_kill();
    limit(Resource::Cpu, limits.cpu_s)?;
    // Only Linux applies this limit to mapped memory. macOS rejects a value below the size of the
    // address space in use, which is hundreds of gigabytes.
    if cfg!(target_os = "linux") {
        // The kernel limits allocated memory, and a compiler allocates about half more than becomes
        // resident.
        let resident_bytes = limits.memory_mib.saturating_mul(1024 * 1024);
        limit(
            Resource::Data,
            resident_bytes.saturating_add(resident_bytes / 2),
        )?;
    }
    limit(Resource::Core, 0)
}

/// Sets a limit, unless this process has a lower one. At the soft limit on processor time, the
/// kernel sends a signal that tells the host the reason. If that is ignored, the process ends at
/// the hard one.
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
        let host = crate::engine_config::new_engine(8, crate::limits::TotalMemory::new(None), None)
            .unwrap();
        let component = wat::parse_str("(component (core module (func (export \"f\"))))").unwrap();
        let compiler = new_compiler_engine(component.len(), false, None).unwrap();
        assert_eq!(code_version(&host), code_version(&compiler));
        let dir = tempfile::tempdir().unwrap();
        let cache = CompiledCache::open(dir.path(), &host).unwrap();
        let digest = Digest::of(&component);
        let mut output = cache.begin(&digest).unwrap();
        output
            .write_all(&machine_code(&component, dir.path(), None).unwrap())
            .unwrap();
        let code = cache.put(&digest, output).unwrap();
        assert!(code.load(&host).is_ok());
        assert!(cache.get(&digest).is_some());
        cache.remove(&digest);
        assert!(code.load(&host).is_ok(), "the deleted file is open");
        assert!(machine_code(&component[..20], dir.path(), None).is_err());
    }
}
