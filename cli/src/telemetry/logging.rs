//! Logs go to standard error; standard output is for results.
//!
//! The thread of `tracing-appender` writes the lines, so that a slow reader of standard error does
//! not block the server. When its queue is full, lines are dropped.
//!
//! Fields can contain text of clients and components. Their control characters are escaped, so that
//! they can neither forge lines nor control a terminal.

use std::fmt::{self, Write as _};
use std::io::{self, IsTerminal as _};

use clap::ValueEnum;
use oprc_types::printable::is_printable;
use tracing_appender::non_blocking::{NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use super::zenoh_log::{self, HiddenEventFilter};
use crate::failure::{Failure, Result};

/// Zenoh's `info` and openraft's `warn` are about their internals, and appear at every start.
pub(crate) const SERVER_FILTER: &str =
    "info,zenoh=warn,zenoh_transport=warn,zenoh_link=warn,openraft=error";
/// For `oprc up` on a terminal, where routine messages would disturb the prompt.
pub(crate) const TERMINAL_FILTER: &str = "warn,guest=info,openraft=error";
/// `oprc dev` runs a server, too, and reads the output of guests from the API.
pub(crate) const DEV_FILTER: &str = "warn,guest=off,openraft=error";
/// The output of tests is not for routine messages.
pub(crate) const TEST_FILTER: &str = "warn,openraft=error";
/// The classes of unit tests have no components, which the maintenance would report as missing.
pub(crate) const UNIT_TEST_FILTER: &str =
    "warn,openraft=error,oprc_host::components::maintenance=error";
pub(crate) const CLIENT_FILTER: &str = "warn";
/// Precedes every filter, which can name these libraries again. They warn about each bad message of
/// a stranger or a guest, without a limit, and can repeat it in full.
const PROTOCOL_FILTER: &str =
    "rustls=off,h2=off,rmcp=off,tungstenite=off,wasmtime_wasi=off,wasmtime_wasi_http=off";

/// Capacity of the queue.
const LINES_MAX: usize = 8_192;

/// Format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    /// Text
    Human,
    /// One JSON object per line
    Json,
}

/// Formats the fields of events and spans, including the message. The default escapes nothing in
/// `%` fields.
struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'w>, fields: R) -> fmt::Result {
        DefaultFields::new().format_fields(Writer::new(&mut Escaper(writer)), fields)
    }
}

/// Writes line breaks and characters that are not printable as the escape sequences of JSON.
struct Escaper<W>(W);

impl<W: fmt::Write> fmt::Write for Escaper<W> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        text.chars().try_for_each(|c| match c {
            '\n' => self.0.write_str("\\n"),
            c if is_printable(c) => self.0.write_char(c),
            c => write!(self.0, "\\u{:04x}", u32::from(c)),
        })
    }
}

/// Escapes what JSON permits in its strings, but a terminal would execute. The values stay the
/// same.
fn escape_json(line: &[u8]) -> Vec<u8> {
    let mut escaped = Escaper(String::with_capacity(line.len()));
    let _ = escaped.write_str(String::from_utf8_lossy(line).trim_end()); // writing to a String cannot fail
    (escaped.0 + "\n").into_bytes()
}

/// Standard error, for the logging thread. Each call of `write` gets one whole line.
struct LineWriter {
    is_json: bool,
}

impl io::Write for LineWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let escaped = if self.is_json {
            escape_json(line)
        } else {
            line.to_vec()
        };
        io::stderr().write_all(&zenoh_log::explain(escaped))?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Starts logging with the filter of `--log`, of `RUST_LOG`, or the default of the command.
/// Dropping the guard writes the queued lines, for about a second at most.
pub(crate) fn init(given: Option<String>, default: &str, format: LogFormat) -> Result<WorkerGuard> {
    let given = given.or_else(|| std::env::var(EnvFilter::DEFAULT_ENV).ok());
    let is_terminal = io::stderr().is_terminal();

    let directives = given
        .as_deref()
        .filter(|filter| !filter.trim().is_empty())
        .unwrap_or(default);
    let filter = EnvFilter::try_new(format!("{PROTOCOL_FILTER},{directives}"))
        .map_err(|error| Failure::Usage(format!("{directives:?} is not a log filter: {error}")))?;
    let is_json = matches!(format, LogFormat::Json);
    let (writer, guard) = NonBlockingBuilder::default()
        .buffered_lines_limit(LINES_MAX)
        .lossy(true)
        .thread_name("oprc-log")
        .finish(LineWriter { is_json });
    let subscriber = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(writer);
    match format {
        LogFormat::Human => {
            let subscriber = subscriber
                .with_ansi(is_terminal)
                .fmt_fields(EscapedFields)
                .finish();
            subscriber.with(HiddenEventFilter).init();
        }
        LogFormat::Json => {
            let subscriber = subscriber.json().flatten_event(true).finish();
            subscriber.with(HiddenEventFilter).init();
        }
    }
    Ok(guard)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const HARMFUL: &str = "a\u{1b}[2J\r\nERROR forged\u{9b}\u{202e}ü";

    #[test]
    fn fields_cannot_forge_lines_or_control_a_terminal() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let subscriber = tracing_subscriber::fmt()
            .with_writer(log.reopen().unwrap())
            .with_ansi(false)
            .fmt_fields(EscapedFields);
        tracing::subscriber::with_default(subscriber.finish(), || {
            let _span = tracing::info_span!("call", class = %HARMFUL).entered();
            tracing::info!(problem = %HARMFUL, "{HARMFUL}");
        });
        let line = std::fs::read_to_string(log.path()).unwrap();
        let line = line.strip_suffix('\n').unwrap();
        assert!(!line.contains(char::is_control), "{line:?}");
        let field = r"=a\u001b[2J\u000d\nERROR forged\u009b\u202eü";
        assert_eq!(line.matches(field).count(), 2, "{line}");
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let line = serde_json::to_string(HARMFUL).unwrap() + "\n";
        let line = String::from_utf8(escape_json(line.as_bytes())).unwrap();
        assert!(line.chars().all(is_printable) && line.ends_with("\"\n"));
        assert_eq!(serde_json::from_str::<String>(&line).unwrap(), HARMFUL);
    }
}
