//! Logs go to standard error; standard output is for results.
//!
//! A thread writes the lines, so that a slow reader of standard error does not block the server. When the
//! queue is full, lines are dropped; the next line that is written says how many.

use std::io::{self, IsTerminal as _, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::args::{Cli, Command, LogFormat};
use crate::failure::Failure;
use crate::zenoh_log::{self, HarmlessEventFilter};

/// Zenoh's `info` and openraft's `warn` are about their internals, and appear at every start.
const SERVER_FILTER: &str = "info,zenoh=warn,zenoh_transport=warn,zenoh_link=warn,openraft=error";
/// For `oprc up` on a terminal, where routine messages would disturb the prompt.
const TERMINAL_FILTER: &str = "warn,guest=info,openraft=error";
/// `oprc dev` runs a server, too, and reads the output of guests from the API. The output of tests is not for routine messages.
const DEV_FILTER: &str = "warn,openraft=error";
const CLIENT_FILTER: &str = "warn";

/// Capacity of the queue.
const LINES_MAX: usize = 8_192;
/// Time to write the queued lines when the process ends.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);

/// Guard of the logging thread. Dropping it writes the queued lines, for up to [`FLUSH_TIMEOUT`].
pub(crate) struct Logging {
    lines: Option<SyncSender<Vec<u8>>>,
    thread: Option<JoinHandle<()>>,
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
fn write_lines(lines: &Receiver<Vec<u8>>, dropped: &AtomicU64) {
    while let Ok(line) = lines.recv() {
        if line.is_empty() {
            return;
        }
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
    let filter = EnvFilter::try_new(directives)
        .map_err(|error| Failure::Usage(format!("{directives:?} is not a log filter: {error}")))?;
    let (lines, queue) = sync_channel(LINES_MAX);
    let dropped = Arc::new(AtomicU64::new(0));
    let writer = LineWriter {
        lines: lines.clone(),
        dropped: dropped.clone(),
    };
    let thread = std::thread::Builder::new()
        .name("oprc-log".into())
        .spawn(move || write_lines(&queue, &dropped))
        .map_err(|error| Failure::operation("starting the log thread", error))?;
    let subscriber = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(move || writer.clone());
    match common.log_format {
        LogFormat::Human => {
            let subscriber = subscriber.with_ansi(is_terminal).finish();
            subscriber.with(HarmlessEventFilter).init();
        }
        LogFormat::Json => {
            let subscriber = subscriber.json().flatten_event(true).finish();
            subscriber.with(HarmlessEventFilter).init();
        }
    }
    Ok(Logging {
        lines: Some(lines),
        thread: Some(thread),
    })
}
