//! Runs one compilation in a child process, and finds out how it ended.

use std::ffi::OsString;
use std::fmt::Display;
use std::fs::File;
use std::io;
use std::num::NonZeroUsize;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::thread::available_parallelism;
use std::time::Duration;

use oprc_system::linux::is_group_memory_short;
use oprc_types::error::{Code, Execution, Problem};
use rustix::process::Signal;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

use super::compile_component::{COMMAND, CompileRequest, EXIT_DISK, EXIT_INVALID};
use super::config::CompileLimits;
use super::invalid_component::does_not_compile;
use crate::error::{busy, internal, invalid};

/// How long the host refuses a component whose compilation exceeded a limit or crashed.
const REFUSAL_TIME: Duration = Duration::from_hours(1);
/// The same after an interrupted compilation. The machine may have been busy, or short of memory.
const INTERRUPTION_TIME: Duration = Duration::from_mins(5);
/// How often the host checks the memory of its container while a compiler runs. A compiler cannot
/// fill the last sixteenth of that memory in this time, because the memory limits its threads.
const MEMORY_CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// Bytes of a compiler's standard error that the host's log gets.
const LOG_BYTES_MAX: u64 = 4 * 1024;
/// The exit code of a Rust program after a panic.
const EXIT_PANIC: i32 = 101;
/// What a Rust program prints before it aborts for lack of memory.
const ALLOCATION_FAILED: &str = "memory allocation of";
/// Signals that a process gets for its own faults. Others come from outside.
const CRASHES: [Signal; 6] = [
    Signal::ABORT,
    Signal::BUS,
    Signal::FPE,
    Signal::ILL,
    Signal::SEGV,
    Signal::TRAP,
];
/// Makes the allocator of the compiler take memory from the system as it needs it, and not a
/// gigabyte at a time: the limit counts what it takes.
const ALLOCATOR_SETTING: (&str, &str) = ("MIMALLOC_ARENA_EAGER_COMMIT", "0");
/// The variable with the number of threads that compile.
const THREADS_VARIABLE: &str = "RAYON_NUM_THREADS";
/// A compiler gets one thread for this much of its memory. Each thread allocates about 40 MiB for a
/// Python component, which would otherwise exceed its limit on a machine with many processors.
const MIB_PER_THREAD: u64 = 256;

/// Why there is no machine code.
#[derive(Debug, PartialEq)]
pub(super) enum CompileError {
    /// The compilation was expensive, and the next one would probably end the same way. The host
    /// starts none for this time.
    Refused(Problem, Duration),
    /// Any other problem.
    Failed(Problem),
}

impl From<Problem> for CompileError {
    fn from(problem: Problem) -> Self {
        Self::Failed(problem)
    }
}

/// Compiles a component in a child process, which writes the code to `output`. Dropping the future
/// kills the process.
///
/// The process is also killed if the memory of its container gets short. That cannot be left to
/// the kernel, which kills all processes of a Kubernetes container together, including the host.
///
/// # Errors
/// [`CompileError::Refused`] past a limit, after a crash, or if memory is short;
/// `invalid-component`; `internal` if the program does not start; `unavailable` if the disk fails.
pub(super) async fn compile(
    program: &Path,
    args: &[OsString],
    request: &CompileRequest,
    component: Vec<u8>,
    output: File,
) -> Result<(), CompileError> {
    compile_unless(
        program,
        args,
        request,
        component,
        output,
        is_group_memory_short,
    )
    .await
}

/// Like [`compile`], with the check of the memory as a parameter.
async fn compile_unless(
    program: &Path,
    args: &[OsString],
    request: &CompileRequest,
    component: Vec<u8>,
    output: File,
    is_memory_short: impl Fn() -> bool,
) -> Result<(), CompileError> {
    let run = async { finish(start(program, args, request, output)?, component).await };
    let shortage = async move {
        while !is_memory_short() {
            sleep(MEMORY_CHECK_INTERVAL).await;
        }
    };
    let ended = tokio::select! {
        biased;
        () = shortage => {
            tracing::warn!("stopped a compiler, because the container has nearly no memory left");
            return Err(interrupted());
        }
        ended = timeout(Duration::from_secs(request.limits.wall_s), run) => ended,
    };
    match ended {
        Ok(Ok((status, _))) if status.success() => Ok(()),
        Ok(Ok((status, log))) => Err(explain(status, log.trim(), request.limits)),
        Ok(Err(error)) => Err(broken(format!("{}: {error}", program.display()))),
        Err(_elapsed) => Err(interrupted()),
    }
}

/// The child has no environment, no other files and no sockets of the host, and a process group of
/// its own: Ctrl-C on the host's terminal does not reach it, because the host may still finish a
/// deployment.
fn start(
    program: &Path,
    args: &[OsString],
    request: &CompileRequest,
    output: File,
) -> io::Result<Child> {
    let processors = available_parallelism().map_or(1, NonZeroUsize::get);
    let threads = thread_count(request.limits.memory_mib, processors as u64);
    Command::new(program)
        .arg0("oprc")
        .args(args)
        .args([COMMAND, &serde_json::to_string(request)?])
        .env_clear()
        .env(ALLOCATOR_SETTING.0, ALLOCATOR_SETTING.1)
        .env(THREADS_VARIABLE, threads.to_string())
        .current_dir("/")
        .stdin(Stdio::piped())
        .stdout(output)
        .stderr(Stdio::piped())
        .process_group(0)
        .kill_on_drop(true)
        .spawn()
}

/// The threads of a compiler that may use `memory_mib`.
fn thread_count(memory_mib: u64, processors: u64) -> u64 {
    (memory_mib / MIB_PER_THREAD).min(processors).max(1)
}

/// Sends the component, and waits for the end of the child. Returns its status and its standard
/// error.
async fn finish(mut child: Child, component: Vec<u8>) -> io::Result<(ExitStatus, String)> {
    // `input` stays open until the child has ended, because its end kills the child
    let pipes = child.stdin.take().zip(child.stderr.take());
    let (mut input, errors) = pipes.ok_or(io::ErrorKind::BrokenPipe)?;
    let _ = input.write_all(&component).await; // fails if the child has ended, and its status says why
    drop(component);
    let mut log = Vec::new();
    errors.take(LOG_BYTES_MAX).read_to_end(&mut log).await?;
    Ok((child.wait().await?, String::from_utf8_lossy(&log).into()))
}

/// Returns why a compiler ended without machine code.
fn explain(status: ExitStatus, log: &str, limits: CompileLimits) -> CompileError {
    if status.code() == Some(EXIT_INVALID.into()) {
        return does_not_compile(log).into();
    }
    tracing::warn!(%status, ?log, "a compiler ended without a result");
    let ended_by = |signal: Signal| status.signal() == Some(signal.as_raw());
    let exceeded = |limit| refused(format!("compiling the component takes more than {limit}"));
    if ended_by(Signal::XCPU) {
        exceeded(format!("{} s of processor time", limits.cpu_s))
    } else if ended_by(Signal::ABORT) && log.contains(ALLOCATION_FAILED) {
        exceeded(format!("{} MiB of memory", limits.memory_mib))
    } else if status.code() == Some(EXIT_PANIC) || CRASHES.into_iter().any(ended_by) {
        refused("the compiler crashes on the component; the host's log has details")
    } else if status.signal().is_some() {
        interrupted()
    } else if status.code() == Some(EXIT_DISK.into()) {
        disk_problem(log).into()
    } else {
        broken(log)
    }
}

fn refused(detail: impl Into<String>) -> CompileError {
    let hint = "the host remembers this; `oprc deploy --accept CLASS:recompile` \
                (accept=CLASS:recompile) tries again, or --force before `oprc cluster finalize`. \
                The limits are compile-cpu-time and compile-memory-mib in [tuning] of the host's \
                settings file";
    let problem = invalid(detail).with_execution(Execution::NotRun);
    CompileError::Refused(problem.hint(hint), REFUSAL_TIME)
}

fn interrupted() -> CompileError {
    let problem =
        busy("the machine was too busy or had too little memory to compile the component")
            .retry_after_ms(INTERRUPTION_TIME.as_millis() as u64);
    CompileError::Refused(problem, INTERRUPTION_TIME)
}

/// The compiler does not work, whatever the component is.
fn broken(reason: impl Display) -> CompileError {
    let problem = internal(format!("the compiler failed: {reason}"));
    problem.with_execution(Execution::NotRun).into()
}

pub(super) fn disk_problem(error: impl Display) -> Problem {
    let detail = format!("this host cannot write compiled code to its disk: {error}");
    Problem::not_run(Code::Unavailable, detail)
}

#[cfg(test)]
#[path = "process_tests.rs"]
mod tests;
