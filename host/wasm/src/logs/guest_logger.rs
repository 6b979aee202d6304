//! Writes the log lines of one turn to the host's memory and to the span of the run.

use std::sync::Arc;

use oprc_telemetry::trace::{KeyValue, Span};
use oprc_types::wire::LogStream;

use super::guest_logs::{GuestLogs, now_us};
use super::log_line::{GuestLogLine, LogSource};

/// Where the log lines of a turn go.
#[derive(Clone, Default)]
pub struct GuestLogContext {
    /// The host's memory. `None` in tests and benchmarks.
    pub logs: Option<Arc<GuestLogs>>,
    /// The number of the class.
    pub class_id: u64,
    /// The span of the run.
    pub span: Span,
}

impl GuestLogContext {
    /// Whether the log of the process may get a line with `bytes` of text that the code of a class has caused.
    pub(crate) fn admit_to_process_log(&self, class: &str, bytes: usize) -> bool {
        self.logs
            .as_ref()
            .is_none_or(|logs| logs.process_log.admit(class, bytes))
    }
}

impl std::fmt::Debug for GuestLogContext {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("GuestLogContext").field(&self.span).finish()
    }
}

/// Logs the output of one turn.
#[derive(Debug, Clone)]
pub(crate) struct GuestLogger {
    /// The turn.
    pub source: Arc<LogSource>,
    /// Where its lines go.
    pub context: GuestLogContext,
}

impl GuestLogger {
    /// Stores a line for readers of the class's logs.
    pub(crate) fn store(&self, stream: LogStream, text: &str) {
        if let Some(logs) = &self.context.logs {
            let source = self.source.clone();
            logs.append(GuestLogLine {
                time_us: now_us(),
                source,
                stream,
                text: text.to_owned(),
            });
        }
    }

    /// Adds a line as an event to the span of the run.
    pub(crate) fn add_span_event(&self, stream: LogStream, text: &str) {
        self.context.span.event("log", || {
            [
                KeyValue::new("log.iostream", stream.as_str()),
                KeyValue::new("message", text.to_owned()),
            ]
        });
    }
}
