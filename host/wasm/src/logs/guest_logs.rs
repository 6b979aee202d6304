//! Where the log lines of guests go: to the host's memory, to the span of their run, and within a
//! quota to the log of the process.
//!
//! Appending a line costs a turn one lock and one copy. A reader that has read every line waits for
//! the next one. A reader that is too slow gets a page with a gap, so it never slows down a guest.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use oprc_telemetry::trace::{KeyValue, Span};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ClassName};
use oprc_types::limits::{KIB, LOG_CLASSES_MAX, LOG_PAGE_BYTES_MAX, LOG_TAIL_MAX, LOG_WAIT_MS_MAX};
use oprc_types::wire::{LogPage, LogStream, ReadLogs};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::ring_buffer::{GuestLogLine, LogRing, LogSource};

/// A waiting reader gets the lines of this period in one page.
const BATCH_DELAY: Duration = Duration::from_millis(20);
/// When a reader retries after the host closed its request because it drains.
const RETRY_AFTER_MS: u64 = 100;
/// The period of a [`ProcessLogQuota`].
const PERIOD: Duration = Duration::from_secs(10);
/// Lines of one class in a period: about a quarter of the log's queue, and the output of two turns
/// at their limit.
const PERIOD_LINES_MAX: usize = 2_048;
/// A line counts once more for each multiple of this size.
const LINE_BYTES: usize = KIB / 2;

/// Where the log lines of a turn go.
#[derive(Clone, Default)]
pub struct GuestLogContext {
    /// The host's memory. `None` in tests and benchmarks.
    pub logs: Option<Arc<GuestLogs>>,
    /// The span of the run.
    pub span: Span,
}

impl GuestLogContext {
    /// Whether the log of the process may get a line with `bytes` of text that the code of a class
    /// has caused.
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
    pub(crate) fn store(&self, stream: LogStream, text: &str, backtrace: &str) {
        if let Some(logs) = &self.context.logs {
            let source = self.source.clone();
            logs.append(GuestLogLine {
                time_us: now_us(),
                source,
                stream,
                text: text.to_owned(),
                backtrace: backtrace.to_owned(),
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

/// The newest log lines of up to [`LOG_CLASSES_MAX`] classes. Only lines add a class, never
/// readers.
#[derive(Default)]
pub struct GuestLogs {
    classes: Mutex<LoggedClasses>,
    /// Wakes the waiting readers of all classes. Each of them looks for lines at most once in
    /// [`BATCH_DELAY`].
    appended: Notify,
    /// Limits the lines of classes in the log of the process.
    pub process_log: ProcessLogQuota,
}

struct LoggedClasses {
    /// Each ring has at least one line, and all its lines have the same class id.
    by_name: HashMap<String, LogRing>,
    /// The number of the first line of the next class: the host's start time in microseconds, or
    /// more. Removed lines have lower numbers, so that readers who missed them get a gap.
    first_number: u64,
}

impl Default for LoggedClasses {
    fn default() -> Self {
        Self {
            by_name: HashMap::new(),
            first_number: now_us().max(1),
        }
    }
}

impl LoggedClasses {
    /// Returns the lines of a class. Removes those of a class before `class_id`: it was purged, and
    /// may have had another owner.
    fn find(&mut self, class: &str, class_id: ClassId) -> Option<&mut LogRing> {
        if self.by_name.get(class)?.class_id() < class_id {
            self.remove(class);
        }
        self.by_name.get_mut(class)
    }

    fn remove(&mut self, class: &str) {
        if let Some(ring) = self.by_name.remove(class) {
            self.first_number = self.first_number.max(ring.next_number());
        }
    }

    /// Appends a line. At [`LOG_CLASSES_MAX`], a new class replaces the one with the oldest last
    /// line.
    fn append(&mut self, line: GuestLogLine) {
        if let Some(ring) = self.find(&line.source.class, line.source.class_id) {
            // a turn can outlive the purge of its class
            if ring.class_id() == line.source.class_id {
                ring.push(line);
            }
            return;
        }
        if self.by_name.len() >= LOG_CLASSES_MAX
            && let Some((oldest, _)) = self.by_name.iter().min_by_key(|(_, ring)| ring.last_us())
        {
            self.remove(&oldest.clone());
        }
        let entry = self.by_name.entry(line.source.class.clone());
        entry.or_insert(LogRing::new(self.first_number)).push(line);
    }

    /// Returns the lines after number `after`, or without it the newest ones.
    fn page(&mut self, read: &ReadLogs, after: Option<u64>) -> LogPage {
        let object = read.object.as_deref();
        match (self.find(&read.class, read.class_id), after) {
            (Some(ring), Some(after)) => ring.page_after(after, object, LOG_PAGE_BYTES_MAX),
            (Some(ring), None) => ring.newest(read.tail as usize, object, LOG_PAGE_BYTES_MAX),
            (None, _) => LogPage {
                read_up_to: after.unwrap_or(self.first_number - 1),
                ..LogPage::default()
            },
        }
    }
}

impl GuestLogs {
    /// Appends a line to the logs of its class, and wakes the readers.
    fn append(&self, line: GuestLogLine) {
        self.classes.lock().append(line);
        self.appended.notify_waiters();
    }

    /// Returns a page of a class's lines: the newest, or those after `read.after`. If there are
    /// none after it, waits up to `read.wait_ms` for the next one.
    ///
    /// # Errors
    /// `invalid` for a bad class name or for more than [`LOG_TAIL_MAX`] lines, `unavailable` once
    /// `draining` is cancelled.
    pub async fn read(
        &self,
        read: &ReadLogs,
        deadline: Instant,
        draining: &CancellationToken,
    ) -> Result<LogPage, Problem> {
        ClassName::parse(&read.class)?;
        let tail = read.tail as usize;
        if tail > LOG_TAIL_MAX {
            let detail = format!("{tail} lines were requested; the limit is {LOG_TAIL_MAX}");
            return Err(Problem::not_run(Code::Invalid, detail));
        }
        let mut after = read.after;
        let wait = Duration::from_millis(read.wait_ms.min(LOG_WAIT_MS_MAX));
        let until = deadline.min(Instant::now() + wait);
        loop {
            let appended = self.appended.notified(); // before the read, so that no line is missed
            let page = self.classes.lock().page(read, after);
            if after.is_none() || !page.items.is_empty() || page.gap || Instant::now() >= until {
                return Ok(page);
            }
            after = Some(page.read_up_to);
            tokio::select! {
                () = draining.cancelled() => return Err(stopping()),
                () = appended => sleep(BATCH_DELAY).await,
                () = sleep_until(until) => {}
            }
        }
    }
}

/// Limits the lines that guests cause in the log of the process.
///
/// All classes and Raft use the same queue and disk for this log, so each class has a quota for
/// each [`PERIOD`]. The lines that are stored for `oprc logs` do not count.
#[derive(Default)]
pub struct ProcessLogQuota(Mutex<Period>);

#[derive(Default)]
struct Period {
    /// `None` before the first line.
    end: Option<Instant>,
    classes: HashMap<String, Usage>,
}

#[derive(Default)]
struct Usage {
    lines: usize,
    dropped: u64,
}

impl ProcessLogQuota {
    /// Whether the log may get a line of a class with `bytes` of text. The first call after a
    /// period logs how many lines were dropped in it.
    pub fn admit(&self, class: &str, bytes: usize) -> bool {
        let mut period = self.0.lock();
        let ended = period.renew(Instant::now());
        let is_admitted = period.admit(class, bytes);
        drop(period);
        for (class, Usage { dropped, .. }) in ended {
            tracing::warn!(
                class,
                dropped,
                "dropped log lines of a class; `oprc logs` shows the output of guests"
            );
        }
        is_admitted
    }
}

impl Period {
    /// Begins a new period if this one has ended. Returns the usages of the old one that have
    /// dropped lines.
    fn renew(&mut self, now: Instant) -> Vec<(String, Usage)> {
        if self.end.is_some_and(|end| now < end) {
            return Vec::new();
        }
        let ended = std::mem::take(self);
        self.end = Some(now + PERIOD);
        let usages = ended.classes.into_iter();
        usages.filter(|(_, usage)| usage.dropped > 0).collect()
    }

    fn admit(&mut self, class: &str, bytes: usize) -> bool {
        let usage = self.classes.entry(class.to_owned()).or_default();
        let lines = usage.lines + 1 + bytes / LINE_BYTES;
        if lines <= PERIOD_LINES_MAX {
            usage.lines = lines;
            return true;
        }
        usage.dropped += 1;
        false
    }
}

/// The time in microseconds since the Unix epoch.
fn now_us() -> u64 {
    let elapsed = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    elapsed.map_or(0, |elapsed| elapsed.as_micros() as u64)
}

fn stopping() -> Problem {
    Problem::not_run(Code::Unavailable, "the host is stopping").retry_after_ms(RETRY_AFTER_MS)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    fn append(logs: &GuestLogs, class: &str, text: &str) {
        let source = LogSource {
            class: class.into(),
            ..LogSource::default()
        };
        append_from(logs, source, text);
    }

    fn append_from(logs: &GuestLogs, source: LogSource, text: &str) {
        logs.append(GuestLogLine {
            time_us: now_us(),
            source: Arc::new(source),
            stream: LogStream::Stdout,
            text: text.to_owned(),
            backtrace: String::new(),
        });
    }

    fn texts(page: &LogPage) -> Vec<&str> {
        page.items.iter().map(|line| line.text.as_str()).collect()
    }

    fn request(class: &str, after: Option<u64>, wait_ms: u64) -> ReadLogs {
        ReadLogs {
            class: class.into(),
            after,
            tail: 10,
            wait_ms,
            ..ReadLogs::default()
        }
    }

    #[tokio::test]
    async fn reader_at_the_end_waits_for_the_next_line_of_its_class() {
        let logs = GuestLogs::default();
        let draining = CancellationToken::new();
        let deadline = Instant::now() + Duration::from_mins(1);
        append(&logs, "A", "one");
        let newest = logs
            .read(&request("A", None, 0), deadline, &draining)
            .await
            .unwrap();
        assert_eq!(texts(&newest), ["one"]);
        let next = request("A", Some(newest.read_up_to), LOG_WAIT_MS_MAX);
        let mut waiting = Box::pin(logs.read(&next, deadline, &draining));
        assert!((&mut waiting).now_or_never().is_none());
        append(&logs, "B", "of another class");
        assert!((&mut waiting).now_or_never().is_none());
        append(&logs, "A", "two");
        let page = waiting.await.unwrap();
        assert_eq!((texts(&page), page.gap), (vec!["two"], false));
        // the host drains while a reader waits
        let next = request("A", Some(page.read_up_to), LOG_WAIT_MS_MAX);
        let mut waiting = Box::pin(logs.read(&next, deadline, &draining));
        assert!((&mut waiting).now_or_never().is_none());
        draining.cancel();
        assert_eq!(waiting.await.unwrap_err().kind(), Code::Unavailable);
        let too_many = ReadLogs {
            tail: LOG_TAIL_MAX as u32 + 1,
            ..request("A", None, 0)
        };
        assert_eq!(
            logs.read(&too_many, deadline, &draining)
                .await
                .unwrap_err()
                .kind(),
            Code::Invalid
        );
    }

    #[tokio::test]
    async fn reader_of_a_class_without_lines_waits_for_the_first_one() {
        let logs = GuestLogs::default();
        let draining = CancellationToken::new();
        let deadline = Instant::now() + Duration::from_mins(1);
        let newest = logs
            .read(&request("A", None, 0), deadline, &draining)
            .await
            .unwrap();
        assert!(newest.items.is_empty() && !newest.gap);
        let next = request("A", Some(newest.read_up_to), LOG_WAIT_MS_MAX);
        let mut waiting = Box::pin(logs.read(&next, deadline, &draining));
        assert!((&mut waiting).now_or_never().is_none());
        assert!(
            logs.classes.lock().by_name.is_empty(),
            "readers add no class"
        );
        append(&logs, "B", "of another class");
        assert!((&mut waiting).now_or_never().is_none());
        append(&logs, "A", "one");
        let page = waiting.await.unwrap();
        assert_eq!((texts(&page), page.gap), (vec!["one"], false));
    }

    #[tokio::test]
    async fn lines_of_a_purged_class_are_not_read_for_the_next_one() {
        let logs = GuestLogs::default();
        let append = |class_id, text| {
            let source = LogSource {
                class: "A".into(),
                class_id,
                ..LogSource::default()
            };
            append_from(&logs, source, text);
        };
        for after in [None, Some(0)] {
            let read = ReadLogs {
                class_id: ClassId(2),
                ..request("A", after, 0)
            };
            let draining = CancellationToken::new();
            let page = async || logs.read(&read, Instant::now(), &draining).await.unwrap();
            append(ClassId(1), "old");
            assert!(page().await.items.is_empty());
            append(ClassId(1), "late");
            append(ClassId(2), "new");
            append(ClassId(1), "later");
            assert_eq!(texts(&page().await), ["new"]);
            logs.classes.lock().remove("A");
        }
    }

    #[tokio::test]
    async fn new_class_past_the_limit_replaces_the_one_with_the_oldest_last_line() {
        let logs = GuestLogs::default();
        let draining = CancellationToken::new();
        let deadline = Instant::now() + Duration::from_mins(1);
        for number in 0..LOG_CLASSES_MAX {
            append(&logs, &format!("C{number}"), "x");
            if number < 2 {
                std::thread::sleep(Duration::from_millis(1)); // times are in microseconds
            }
        }
        assert_eq!(logs.classes.lock().by_name.len(), LOG_CLASSES_MAX);
        std::thread::sleep(Duration::from_millis(1));
        append(&logs, "C0", "again");
        let unread = logs
            .read(&request("C1", None, 0), deadline, &draining)
            .await
            .unwrap()
            .read_up_to
            - 1;
        append(&logs, "Another", "x");
        assert_eq!(logs.classes.lock().by_name.len(), LOG_CLASSES_MAX);
        let lines = async |class: &str| {
            logs.read(&request(class, None, 0), deadline, &draining)
                .await
                .unwrap()
                .items
                .len()
        };
        assert_eq!((lines("C0").await, lines("Another").await), (2, 1));
        assert!(!logs.classes.lock().by_name.contains_key("C1"));
        append(&logs, "C1", "new");
        for (after, gap) in [(unread, true), (unread + 1, false)] {
            let page = logs
                .read(&request("C1", Some(after), 0), deadline, &draining)
                .await
                .unwrap();
            assert_eq!((texts(&page), page.gap), (vec!["new"], gap));
        }
    }

    fn admitted(period: &mut Period, class: &str, bytes: usize) -> usize {
        (0..=PERIOD_LINES_MAX)
            .filter(|_| period.admit(class, bytes))
            .count()
    }

    #[test]
    fn each_class_has_a_quota() {
        let period = &mut Period::default();
        assert_eq!(admitted(period, "RedA", LINE_BYTES - 1), PERIOD_LINES_MAX);
        assert_eq!(admitted(period, "Blue", LINE_BYTES), PERIOD_LINES_MAX / 2);
        assert_eq!(admitted(period, "A", 0), PERIOD_LINES_MAX);
        assert_eq!(admitted(period, "B", 0), PERIOD_LINES_MAX);
    }

    #[test]
    fn next_period_reports_dropped_lines_and_has_a_new_quota() {
        let start = Instant::now();
        let period = &mut Period::default();
        period.renew(start);
        admitted(period, "A", 0);
        assert!(period.admit("B", 0));
        assert!(period.renew(start + PERIOD / 2).is_empty());
        assert!(!period.admit("A", 0));
        let ended = period.renew(start + PERIOD);
        let dropped: Vec<_> = ended
            .iter()
            .map(|(class, usage)| (class.as_str(), usage.dropped))
            .collect();
        assert_eq!(dropped, [("A", 2)]);
        assert!(period.admit("A", 0));
    }
}
