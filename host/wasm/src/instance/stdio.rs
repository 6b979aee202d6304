//! The standard output and error of guests, split into lines.
//!
//! Each line goes to the log of the process with the name of its turn, and to [`crate::logs`]. The
//! log of the process has a limit for each turn, and a budget for each class. [`crate::logs`]
//! accepts every line and stores the newest ones.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use oprc_types::error::{Code, Problem};
use oprc_types::printable::printable;
use oprc_types::wire::LogStream;
use parking_lot::Mutex;
use tokio::io::AsyncWrite;
use wasmtime_wasi::cli::{IsTerminal, StdoutStream};
use wasmtime_wasi::p2::{OutputStream, Pollable, StreamError, StreamResult};

use super::panic_report::PanicReport;
use crate::call::{CallContext, ObjectAccess};
use crate::error::misuse;
use crate::journal::WorkflowEnvironment;
use crate::logs::{GuestLogger, LogSource};

/// Longer lines are split.
const LINE_BYTES_MAX: usize = 4 * 1024;
/// Bytes of each stream of a turn in the log of the process. A last line reports that the rest is
/// dropped.
const TURN_BYTES_MAX: usize = 64 * 1024;
/// Lines of each stream of a turn in the log of the process. A line costs far more than its bytes.
const TURN_LINES_MAX: usize = 500;
/// Bytes that a guest may write at once. Nothing interrupts the host while it splits them into
/// lines.
const WRITE_BYTES_MAX: usize = 64 * 1024;

/// Returns the logger of a turn.
pub(crate) fn guest_logger(call: &CallContext, access: &dyn ObjectAccess) -> GuestLogger {
    let source = LogSource {
        class: call.class.to_string(),
        class_id: call.class_id,
        object: access
            .object()
            .map(|(_, id)| id.to_string())
            .or_else(|| Some(access.task()?.owner.to_string()))
            .unwrap_or_default(),
        method: call.method.to_string(),
        invocation: call.invocation.to_string(),
        trace_id: call.log.span.trace_id().unwrap_or_default(),
    };
    GuestLogger {
        source: Arc::new(source),
        context: call.log.clone(),
    }
}

/// Stores why a run has failed, for readers of the class's logs. Ignores problems that neither the
/// guest nor its arguments have caused, such as a conflict after which the host retries the turn.
pub fn log_failure(problem: &Problem, call: &CallContext, access: &dyn ObjectAccess) {
    let text = match problem.kind() {
        Code::FunctionError => &format!(
            "the method returned the error {:.LINE_BYTES_MAX$}",
            problem.error
        ),
        Code::Trap
        | Code::CpuLimit
        | Code::MemoryLimit
        | Code::WallLimit
        | Code::WriteLimit
        | Code::WorkerLost
        | Code::CallTimeout
        | Code::Denied
        | Code::Invalid
        | Code::MissingIndex
        | Code::NondeterministicReplay
        | Code::PayloadTooLarge => &problem.detail,
        _ => return,
    };
    let logger = guest_logger(call, access);
    // An end user gets no hint, so the developer must find the remedy for a misuse here.
    let text = if matches!(problem.kind(), Code::Invalid | Code::MissingIndex)
        && !problem.hint.is_empty()
    {
        &format!("{text}; {}", problem.hint)
    } else {
        text
    };
    logger.store(LogStream::Host, text, &problem.backtrace);

    // A method's own error and a refused request are answers, and no faults of the class.
    if problem.kind() != Code::FunctionError && !problem.is_public {
        log_fault(problem, text, &logger);
    }
}

/// Stores why a step of a workflow has failed, for readers of the class's logs. The log of the
/// process has the fault already, from the run that had it.
pub fn log_step_failure(text: &str, call: &CallContext, access: &dyn ObjectAccess) {
    let text = format!("{text:.LINE_BYTES_MAX$}");
    guest_logger(call, access).store(LogStream::Host, &text, "");
}

/// Writes a fault of a class to the log of the process, within the quota of the class.
fn log_fault(problem: &Problem, detail: &str, logger: &GuestLogger) {
    let LogSource {
        class,
        object,
        method,
        invocation,
        ..
    } = &*logger.source;
    let bytes = detail.len() + problem.backtrace.len() + object.len() + invocation.len();
    if tracing::event_enabled!(target: "guest", tracing::Level::WARN)
        && logger.context.admit_to_process_log(class, bytes)
    {
        tracing::warn!(
            target: "guest",
            class,
            object,
            method,
            invocation,
            trace_id = logger.context.span.trace_id(),
            code = problem.kind().as_str(),
            detail,
            stack = Some(problem.backtrace.as_str()).filter(|stack| !stack.is_empty()),
            "a call failed"
        );
    }
}

/// One output stream of one turn. Clones share it.
#[derive(Clone)]
pub struct GuestOutput(Arc<Mutex<LineWriter>>);

struct LineWriter {
    logger: GuestLogger,
    stream: LogStream,
    /// The unfinished line.
    line: Vec<u8>,
    /// Bytes left for the log of the process.
    bytes_left: usize,
    /// Lines left for the log of the process.
    lines_left: usize,
    /// The log of the process already reports that the rest is dropped.
    is_truncated: bool,
    panic: PanicReport,
    /// The lines that a workflow repeats are dropped.
    workflow: Option<WorkflowEnvironment>,
}

impl GuestOutput {
    /// Creates a stream without output.
    pub(crate) fn new(
        logger: GuestLogger,
        stream: LogStream,
        workflow: Option<WorkflowEnvironment>,
    ) -> Self {
        Self(Arc::new(Mutex::new(LineWriter::new(
            logger, stream, workflow,
        ))))
    }

    /// Creates a stream for a run that has no instance.
    pub fn of_run(call: &CallContext, access: &dyn ObjectAccess, stream: LogStream) -> Self {
        Self::new(guest_logger(call, access), stream, None)
    }

    /// Logs a text, and ends its last line.
    pub fn write_line(&self, text: &str) {
        let mut writer = self.0.lock();
        writer.append(text.as_bytes());
        writer.end_line();
    }

    /// Logs the unfinished line, and gives the stream to the turn of `logger`.
    pub(crate) fn begin_turn(&self, logger: GuestLogger) {
        let mut writer = self.0.lock();
        *writer = LineWriter::new(logger, writer.stream, None);
    }

    /// Returns the message and location of the Rust panic that this turn has printed, if any.
    pub(super) fn panic(&self) -> Option<String> {
        self.0.lock().panic.headline()
    }

    fn append(&self, bytes: &[u8]) {
        self.0.lock().append(bytes);
    }
}

impl LineWriter {
    fn new(logger: GuestLogger, stream: LogStream, workflow: Option<WorkflowEnvironment>) -> Self {
        Self {
            logger,
            stream,
            line: Vec::new(),
            bytes_left: TURN_BYTES_MAX,
            lines_left: TURN_LINES_MAX,
            is_truncated: false,
            panic: PanicReport::default(),
            workflow,
        }
    }

    fn append(&mut self, bytes: &[u8]) {
        for line in bytes.split_inclusive(|byte| *byte == b'\n') {
            let content = line.strip_suffix(b"\n").unwrap_or(line);
            for part in content.chunks(LINE_BYTES_MAX) {
                if self.line.len() + part.len() > LINE_BYTES_MAX {
                    self.end_line();
                }
                self.line.extend_from_slice(part);
            }
            if line.ends_with(b"\n") {
                self.end_line();
            }
        }
    }

    fn end_line(&mut self) {
        if self.line.is_empty() {
            return;
        }
        let line = std::mem::take(&mut self.line);
        let text = String::from_utf8_lossy(&line);
        self.panic.read_line(&text);
        if self
            .workflow
            .as_ref()
            .is_some_and(WorkflowEnvironment::is_replaying)
        {
            return;
        }

        self.logger.store(self.stream, &text, "");
        if self.lines_left > 0 && line.len() <= self.bytes_left {
            self.lines_left -= 1;
            self.bytes_left -= line.len();
            self.logger.add_span_event(self.stream, &text);
            self.write_to_process_log(&text);
        } else if !std::mem::replace(&mut self.is_truncated, true) {
            self.lines_left = 0;
            self.bytes_left = 0;
            self.write_to_process_log("(the turn wrote more; the rest is dropped)");
        }
    }

    fn write_to_process_log(&self, line: &str) {
        let line = printable(line); // the log may be on a terminal
        let LogSource {
            class,
            object,
            method,
            invocation,
            ..
        } = &*self.logger.source;
        let context = &self.logger.context;
        let is_enabled = if self.stream == LogStream::Stderr {
            tracing::event_enabled!(target: "guest", tracing::Level::WARN)
        } else {
            tracing::event_enabled!(target: "guest", tracing::Level::INFO)
        };
        let bytes = line.len() + object.len() + invocation.len();
        if !is_enabled || !context.admit_to_process_log(class, bytes) {
            return;
        }
        let span = &context.span;
        // `None` writes no field
        let trace_id = span.trace_id();
        let span_id = span.span_id();
        let stream = self.stream.as_str();
        if self.stream == LogStream::Stderr {
            tracing::warn!(target: "guest", class, object, method, invocation, stream, trace_id, span_id, "{line}");
        } else {
            tracing::info!(target: "guest", class, object, method, invocation, stream, trace_id, span_id, "{line}");
        }
    }
}

/// Logs the last line, which may lack its line break.
impl Drop for LineWriter {
    fn drop(&mut self) {
        self.end_line();
    }
}

impl IsTerminal for GuestOutput {
    fn is_terminal(&self) -> bool {
        false
    }
}

impl StdoutStream for GuestOutput {
    fn async_stream(&self) -> Box<dyn AsyncWrite + Send + Sync> {
        Box::new(self.clone())
    }

    fn p2_stream(&self) -> Box<dyn OutputStream> {
        Box::new(self.clone())
    }
}

#[wasmtime_wasi::async_trait]
impl Pollable for GuestOutput {
    async fn ready(&mut self) {}
}

impl OutputStream for GuestOutput {
    fn write(&mut self, bytes: Bytes) -> StreamResult<()> {
        if bytes.len() > WRITE_BYTES_MAX {
            let size = bytes.len();
            let what = format!("{size} bytes of output at once; allowed are {WRITE_BYTES_MAX}");
            let problem = misuse("output-stream.write", what);
            return Err(StreamError::Trap(problem.into()));
        }
        self.append(&bytes);
        Ok(())
    }

    fn flush(&mut self) -> StreamResult<()> {
        Ok(())
    }

    fn check_write(&mut self) -> StreamResult<usize> {
        Ok(WRITE_BYTES_MAX)
    }
}

impl AsyncWrite for GuestOutput {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<std::io::Result<usize>> {
        let bytes = &bytes[..bytes.len().min(WRITE_BYTES_MAX)];
        self.append(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::logs::{GuestLogContext, GuestLogs};
    use oprc_types::limits::{LOG_PAGE_BYTES_MAX, LOG_TAIL_MAX};
    use oprc_types::wire::ReadLogs;
    use tokio::time::Instant;
    use tokio_util::sync::CancellationToken;

    #[tokio::test]
    async fn newest_lines_of_a_hundred_megabytes_are_stored() {
        let logs = Arc::new(GuestLogs::default());
        let context = GuestLogContext {
            logs: Some(logs.clone()),
            ..GuestLogContext::default()
        };
        let source = Arc::new(LogSource {
            class: "C".into(),
            ..LogSource::default()
        });
        let output = GuestOutput::new(GuestLogger { source, context }, LogStream::Stdout, None);
        let lines = b"0123456789012345678901234567890123456789012345678\n".repeat(20_000);
        for _ in 0..100 {
            output.append(&lines);
        }
        output.append(b"last\nwithout a line break");
        drop(output);
        let read = ReadLogs {
            class: "C".into(),
            tail: LOG_TAIL_MAX as u32,
            ..ReadLogs::default()
        };
        let page = logs
            .read(&read, Instant::now(), &CancellationToken::new())
            .await
            .unwrap();
        let newest: Vec<&str> = page
            .items
            .iter()
            .rev()
            .take(2)
            .map(|line| &*line.text)
            .collect();
        assert_eq!(newest, ["without a line break", "last"]);
        let bytes: usize = page.items.iter().map(|line| line.text.len()).sum();
        assert!(
            bytes <= LOG_PAGE_BYTES_MAX && page.items.len() > 500,
            "{bytes} {}",
            page.items.len()
        );
    }

    #[test]
    fn write_past_the_limit_ends_the_turn() {
        let logger = GuestLogger {
            source: Arc::new(LogSource::default()),
            context: GuestLogContext::default(),
        };
        let mut output = GuestOutput::new(logger, LogStream::Stdout, None);
        let allowed = output.check_write().unwrap();
        assert!(output.write(vec![b'\n'; allowed].into()).is_ok());
        let Err(StreamError::Trap(error)) = output.write(vec![b'\n'; allowed + 1].into()) else {
            panic!()
        };
        assert_eq!(
            error.downcast_ref::<Problem>().unwrap().kind(),
            Code::Invalid
        );
    }
}
