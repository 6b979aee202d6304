//! Logs go to standard error; standard output is for results.
//!
//! A thread writes the lines, so that a slow reader of standard error does not block the server. When the
//! queue is full, lines are dropped; the next line that is written says how many.
//!
//! Fields can contain text of clients and components. Their control characters are escaped, so that they can neither forge
//! lines nor control a terminal.

use std::fmt::{self, Write as _};
use std::io::{self, IsTerminal as _, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use oprc_types::printable::is_printable;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::args::{Cli, Command, LogFormat};
use crate::failure::Failure;
use crate::zenoh_log::{self, HiddenEventFilter};

/// Zenoh's `info` and openraft's `warn` are about their internals, and appear at every start.
const SERVER_FILTER: &str = "info,zenoh=warn,zenoh_transport=warn,zenoh_link=warn,openraft=error";
/// For `oprc up` on a terminal, where routine messages would disturb the prompt.
const TERMINAL_FILTER: &str = "warn,guest=info,openraft=error";
/// `oprc dev` runs a server, too, and reads the output of guests from the API. The output of tests is not for routine messages.
const DEV_FILTER: &str = "warn,openraft=error";
const CLIENT_FILTER: &str = "warn";
/// Precedes every filter, which can name these libraries again. They warn about each bad message of a stranger or a guest, without
/// a limit, and can repeat it in full.
const PROTOCOL_FILTER: &str =
    "rustls=off,h2=off,tungstenite=off,wasmtime_wasi=off,wasmtime_wasi_http=off";

/// Capacity of the queue.
const LINES_MAX: usize = 8_192;
/// Time to write the queued lines when the process ends.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);

/// Guard of the logging thread. Dropping it writes the queued lines, for up to [`FLUSH_TIMEOUT`].
pub(crate) struct Logging {
    lines: Option<SyncSender<Vec<u8>>>,
    thread: Option<JoinHandle<()>>,
}

/// Formats the fields of events and spans, including the message. The default escapes nothing in `%` fields.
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

/// Escapes what JSON permits in its strings, but a terminal would execute. The values stay the same.
fn escape_json(line: &[u8]) -> Vec<u8> {
    let mut escaped = Escaper(String::with_capacity(line.len()));
    let _ = escaped.write_str(String::from_utf8_lossy(line).trim_end()); // writing to a String cannot fail
    (escaped.0 + "\n").into_bytes()
}

/// Puts each line into the queue, or drops it if the queue is full.
#[derive(Clone)]
struct LineWriter {
    lines: SyncSender<Vec<u8>>,
    dropped: Arc<AtomicU64>,
}

impl io::Write for LineWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if self.lines.try_send(line.to_vec()).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes lines until the queue is closed or an empty line arrives. Errors are ignored: standard error is the
/// place to report them.
fn write_lines(lines: &Receiver<Vec<u8>>, dropped: &AtomicU64, is_json: bool) {
    while let Ok(line) = lines.recv() {
        if line.is_empty() {
            return;
        }
        let line = if is_json { escape_json(&line) } else { line };
        let mut stderr = io::stderr().lock();
        let missing = dropped.swap(0, Ordering::Relaxed);
        if missing > 0 {
            let _ = writeln!(
                stderr,
                "({missing} log lines were dropped: standard error is read too slowly)"
            );
        }
        let _ = stderr.write_all(&zenoh_log::explain(line));
    }
}

impl Drop for Logging {
    fn drop(&mut self) {
        let until = Instant::now() + FLUSH_TIMEOUT;
        if let Some(lines) = self.lines.take() {
            while lines.try_send(Vec::new()).is_err() && Instant::now() < until {
                std::thread::sleep(Duration::from_millis(5));
            }
        }
        while self
            .thread
            .as_ref()
            .is_some_and(|thread| !thread.is_finished())
            && Instant::now() < until
        {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

/// Starts logging with the filter of `--log`, of `RUST_LOG`, or the default of the command.
pub(crate) fn init(cli: &Cli) -> Result<Logging, Failure> {
    let common = &cli.common;
    let given = common
        .log
        .clone()
        .or_else(|| std::env::var(EnvFilter::DEFAULT_ENV).ok());
    let is_terminal = io::stderr().is_terminal();
    let default = match &cli.command {
        Command::Up(_) if is_terminal => TERMINAL_FILTER,
        Command::Dev(_) | Command::TestServerProcess(_) => DEV_FILTER,
        command if command.is_server() => SERVER_FILTER,
        _ => CLIENT_FILTER,
    };
    let directives = given
        .as_deref()
        .filter(|filter| !filter.trim().is_empty())
        .unwrap_or(default);
    let filter = EnvFilter::try_new(format!("{PROTOCOL_FILTER},{directives}"))
        .map_err(|error| Failure::Usage(format!("{directives:?} is not a log filter: {error}")))?;
    let (lines, queue) = sync_channel(LINES_MAX);
    let dropped = Arc::new(AtomicU64::new(0));
    let writer = LineWriter {
        lines: lines.clone(),
        dropped: dropped.clone(),
    };
    let is_json = matches!(common.log_format, LogFormat::Json);
    let thread = std::thread::Builder::new()
        .name("oprc-log".into())
        .spawn(move || write_lines(&queue, &dropped, is_json))
        .map_err(|error| Failure::operation("starting the log thread", error))?;
    let subscriber = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(move || writer.clone());
    match common.log_format {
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
    Ok(Logging {
        lines: Some(lines),
        thread: Some(thread),
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const HARMFUL: &str = "a\u{1b}[2J\r\nERROR forged\u{9b}\u{202e}ü";

    #[test]
    fn fields_cannot_forge_lines_or_control_a_terminal() {
        let (lines, queue) = sync_channel(1);
        let writer = LineWriter {
            lines,
            dropped: Arc::default(),
        };
        let subscriber = tracing_subscriber::fmt()
            .with_writer(move || writer.clone())
            .with_ansi(false)
            .fmt_fields(EscapedFields);
        tracing::subscriber::with_default(subscriber.finish(), || {
            let _span = tracing::info_span!("call", class = %HARMFUL).entered();
            tracing::info!(problem = %HARMFUL, "{HARMFUL}");
        });
        let line = String::from_utf8(queue.try_recv().unwrap()).unwrap();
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
