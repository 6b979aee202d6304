//! Runs one compilation in a child process, and finds out how it ended.

use std::ffi::OsString;
use std::io;
use std::num::NonZeroUsize;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::thread::available_parallelism;
use std::time::Duration;

use bytes::Bytes;
use oprc_types::error::{Code, Execution, Problem};
use rustix::process::Signal;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, ChildStdin, Command};
use tokio::time::timeout;

use super::compile_component::{COMMAND, CompileRequest, EXIT_INVALID};
use super::compile_error::{CompileError, GiveUpReason};
use super::config::code_bytes_max;
use super::invalid_component::does_not_compile;
use crate::compiler::new_code::NewCode;

/// The host reads this much of a compiler's output at a time.
const CHUNK_BYTES: usize = 1024 * 1024;
/// Bytes of a compiler's standard error that the host's log gets.
const LOG_BYTES_MAX: usize = 4 * 1024;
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
/// Makes the allocator of the compiler take memory from the system as it needs it, and not a gigabyte at a time: the limit
/// counts what it takes.
const ALLOCATOR_SETTING: (&str, &str) = ("MIMALLOC_ARENA_EAGER_COMMIT", "0");
/// The variable with the number of threads that compile.
const THREADS_VARIABLE: &str = "RAYON_NUM_THREADS";
/// A compiler gets one thread for this much of its memory. Each thread allocates about 40 MiB for a Python component, which would
/// otherwise exceed its limit on a machine with many processors.
const MIB_PER_THREAD: u64 = 256;

/// What a compiler process left behind.
struct Ended {
    status: ExitStatus,
    output: Output,
    log: Vec<u8>,
}

/// The standard output of a compiler process.
struct Output {
    code: NewCode,
    /// It has the reason if the component is not valid.
    first_chunk: Bytes,
}

/// Compiles a component in a child process, and appends the output to `code`. Dropping the future kills the process.
///
/// # Errors
/// [`CompileError::GivenUp`] past a limit or after a crash; `invalid-component`;
/// `internal` if the program does not start; `unavailable` if the disk fails.
pub(super) async fn compile(
    program: &Path,
    args: &[OsString],
    request: &CompileRequest,
    component: Vec<u8>,
    code: NewCode,
) -> Result<NewCode, CompileError> {
    let code_bytes_max = code_bytes_max(component.len());
    let mut child = start(program, args, request).map_err(|error| not_started(program, &error))?;
    let wall_time = Duration::from_secs(request.limits.wall_s);
    let finished = finish(program, &mut child, component, code, code_bytes_max);
    if let Ok(ended) = timeout(wall_time, finished).await {
        return ended?.machine_code(code_bytes_max);
    }
    let _ = child.kill().await; // fails if it ended just now
    Err(CompileError::GivenUp(GiveUpReason::Interrupted))
}

/// The child has no environment, no files and sockets of the host, and a process group of its own: Ctrl-C on the host's
/// terminal does not reach it, because the host may still finish a deployment.
fn start(program: &Path, args: &[OsString], request: &CompileRequest) -> io::Result<Child> {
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
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .process_group(0)
        .kill_on_drop(true)
        .spawn()
}

/// The threads of a compiler that may use `memory_mib`.
fn thread_count(memory_mib: u64, processors: u64) -> u64 {
    (memory_mib / MIB_PER_THREAD).min(processors).max(1)
}

/// Sends the component, and waits for the end of the child.
async fn finish(
    program: &Path,
    child: &mut Child,
    component: Vec<u8>,
    code: NewCode,
    code_bytes_max: usize,
) -> Result<Ended, CompileError> {
    let failed = |error: io::Error| not_started(program, &error);
    let pipes = child
        .stdin
        .take()
        .zip(child.stdout.take())
        .zip(child.stderr.take());
    let Some(((mut input, output), log)) = pipes else {
        return Err(failed(io::ErrorKind::BrokenPipe.into()));
    };
    let ((), output, log) = tokio::join!(
        send(&mut input, component),
        read_output(program, output, code, code_bytes_max + 1), // one more shows that there is too much
        read(log, LOG_BYTES_MAX)
    );
    let ended = Ended {
        status: child.wait().await.map_err(failed)?,
        output: output?,
        log: log.map_err(failed)?,
    };
    drop(input); // only now: its end kills the child
    Ok(ended)
}

/// Frees the component as soon as the child has read it.
async fn send(input: &mut ChildStdin, component: Vec<u8>) {
    // fails if the child has ended, and its status says why
    let _ = input.write_all(&component).await;
}

/// Appends up to `bytes_max` bytes of the pipe to `code`. A slow disk makes the child wait.
async fn read_output(
    program: &Path,
    mut pipe: impl AsyncRead + Unpin,
    mut code: NewCode,
    bytes_max: usize,
) -> Result<Output, CompileError> {
    let mut first_chunk = Bytes::new();
    loop {
        let chunk = read(&mut pipe, CHUNK_BYTES.min(bytes_max - code.size())).await;
        let chunk = Bytes::from(chunk.map_err(|error| not_started(program, &error))?);
        if chunk.is_empty() {
            return Ok(Output { code, first_chunk });
        }
        if first_chunk.is_empty() {
            first_chunk = chunk.clone();
        }
        code = code.append(chunk).await?;
    }
}

async fn read(pipe: impl AsyncRead + Unpin, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    pipe.take(bytes_max as u64).read_to_end(&mut bytes).await?;
    Ok(bytes)
}

impl Ended {
    fn machine_code(self, code_bytes_max: usize) -> Result<NewCode, CompileError> {
        if self.output.code.size() > code_bytes_max {
            return Err(CompileError::GivenUp(GiveUpReason::CodeSize));
        }
        if self.status.success() {
            return Ok(self.output.code);
        }
        if self.status.code() == Some(i32::from(EXIT_INVALID)) {
            let reason = String::from_utf8_lossy(&self.output.first_chunk);
            return Err(does_not_compile(&reason).into());
        }
        let log = String::from_utf8_lossy(&self.log);
        tracing::warn!(status = %self.status, ?log, "a compiler ended without a result");
        Err(match give_up_reason(self.status, &log) {
            Some(reason) => CompileError::GivenUp(reason),
            None => internal(format!("the compiler failed: {}", log.trim())).into(),
        })
    }
}

/// Why a compiler ended that has neither machine code nor an error of its own. `None` if it could not begin.
fn give_up_reason(status: ExitStatus, log: &str) -> Option<GiveUpReason> {
    let Some(signal) = status.signal() else {
        return (status.code() == Some(EXIT_PANIC)).then_some(GiveUpReason::Crash);
    };
    Some(if signal == Signal::XCPU.as_raw() {
        GiveUpReason::CpuTime
    } else if signal == Signal::ABORT.as_raw() && log.contains(ALLOCATION_FAILED) {
        GiveUpReason::Memory
    } else if CRASHES.iter().any(|crash| signal == crash.as_raw()) {
        GiveUpReason::Crash
    } else {
        GiveUpReason::Interrupted
    })
}

fn not_started(program: &Path, error: &io::Error) -> CompileError {
    internal(format!(
        "the compiler {} does not run: {error}",
        program.display()
    ))
    .into()
}

fn internal(detail: String) -> Problem {
    Problem::new(Code::Internal, detail).with_execution(Execution::NotRun)
}

#[cfg(test)]
#[path = "process_tests.rs"]
mod tests;
