//! The newest log lines of each class on this host, in bounded memory.
//!
//! Appending a line costs a turn one lock and one copy, and never waits for readers. A reader that has read every line waits
//! for the next one. A reader that is too slow gets a page with a gap.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ClassName;
use oprc_types::limits::{LOG_CLASSES_MAX, LOG_PAGE_BYTES_MAX, LOG_TAIL_MAX, LOG_WAIT_MS_MAX};
use oprc_types::wire::{LogPage, ReadLogs};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::log_line::GuestLogLine;
use super::process_log_budget::ProcessLogBudget;
use super::ring_buffer::LogRing;

/// A waiting reader gets the lines of this period in one page.
const BATCH_DELAY: Duration = Duration::from_millis(20);
/// When a reader retries after the host closed its request because it drains.
const RETRY_AFTER_MS: u64 = 100;

/// The newest log lines of up to [`LOG_CLASSES_MAX`] classes. Only lines add a class, never readers.
pub struct GuestLogs {
    classes: Mutex<LoggedClasses>,
    /// Wakes all waiting readers if a class without lines gets one.
    class_added: Notify,
    /// Limits the lines of classes in the log of the process.
    pub process_log: ProcessLogBudget,
}

struct LoggedClasses {
    /// Each class has at least one line.
    by_name: HashMap<String, Arc<ClassLogs>>,
    /// The number of the first line of the next class: the host's start time in microseconds, or more. Removed lines have lower
    /// numbers, so that readers who missed them get a gap.
    first_number: u64,
}

struct ClassLogs {
    /// The number of the class that wrote all these lines.
    class_id: u64,
    ring: Mutex<LogRing>,
    /// Wakes the readers that wait for the next line.
    appended: Notify,
}

impl Default for GuestLogs {
    fn default() -> Self {
        let classes = LoggedClasses {
            by_name: HashMap::new(),
            first_number: now_us().max(1),
        };
        Self {
            classes: Mutex::new(classes),
            class_added: Notify::new(),
            process_log: ProcessLogBudget::default(),
        }
    }
}

impl LoggedClasses {
    /// Returns the logs with this name. Removes those of a class before `class_id`: it was purged, and may have had another owner.
    fn find(&mut self, class: &str, class_id: u64) -> Option<Arc<ClassLogs>> {
        let log = self.by_name.get(class)?;
        if log.class_id >= class_id {
            return Some(log.clone());
        }
        self.remove(class);
        None
    }

    fn remove(&mut self, class: &str) {
        if let Some(log) = self.by_name.remove(class) {
            self.first_number = self.first_number.max(log.ring.lock().next_number());
        }
    }

    /// Adds the class of `line`, which is its first one. At [`LOG_CLASSES_MAX`], it replaces another class.
    fn add(&mut self, line: GuestLogLine) {
        if self.by_name.len() >= LOG_CLASSES_MAX
            && let Some(class) = self.replaced_class()
        {
            self.remove(&class);
        }
        let class = line.source.class.clone();
        let class_id = line.source.class_id;
        let mut ring = LogRing::new(self.first_number);
        ring.push(line);
        self.by_name.insert(
            class,
            Arc::new(ClassLogs {
                class_id,
                ring: Mutex::new(ring),
                appended: Notify::new(),
            }),
        );
    }

    /// Returns the class with the oldest last line.
    fn replaced_class(&self) -> Option<String> {
        let last_time = |log: &ClassLogs| log.ring.lock().last_line().map(|line| line.time_us);
        let oldest = self.by_name.iter().min_by_key(|(_, log)| last_time(log));
        oldest.map(|(class, _)| class.clone())
    }
}

impl GuestLogs {
    /// Appends a line to the logs of its class, and wakes their readers.
    pub(super) fn append(&self, line: GuestLogLine) {
        let mut classes = self.classes.lock();
        let Some(log) = classes.find(&line.source.class, line.source.class_id) else {
            classes.add(line);
            drop(classes);
            self.class_added.notify_waiters();
            return;
        };
        drop(classes);
        if line.source.class_id < log.class_id {
            return; // a turn can outlive the purge of its class
        }
        log.ring.lock().push(line);
        log.appended.notify_waiters();
    }

    /// Returns the newest lines of a class.
    fn newest(&self, read: &ReadLogs) -> LogPage {
        let mut classes = self.classes.lock();
        let Some(log) = classes.find(&read.class, read.class_id) else {
            return LogPage {
                read_up_to: classes.first_number - 1,
                ..LogPage::default()
            };
        };
        drop(classes);
        let ring = log.ring.lock();
        ring.newest(
            read.tail as usize,
            read.object.as_deref(),
            LOG_PAGE_BYTES_MAX,
        )
    }

    /// Returns a page of a class's lines: the newest, or those after `read.after`. If there are none after it, waits up to
    /// `read.wait_ms` for the next one.
    ///
    /// # Errors
    /// `invalid` for a bad class name or for more than [`LOG_TAIL_MAX`] lines, `unavailable` once `draining` is cancelled.
    pub async fn read(
        &self,
        read: &ReadLogs,
        deadline: Instant,
        draining: &CancellationToken,
    ) -> Result<LogPage, Problem> {
        let class = ClassName::parse(&read.class)?;
        let tail = read.tail as usize;
        if tail > LOG_TAIL_MAX {
            let detail = format!("{tail} lines were requested; the limit is {LOG_TAIL_MAX}");
            return Err(Problem::new(Code::Invalid, detail).with_execution(Execution::NotRun));
        }
        let object = read.object.as_deref();
        let Some(mut after) = read.after else {
            return Ok(self.newest(read));
        };
        let wait = Duration::from_millis(read.wait_ms.min(LOG_WAIT_MS_MAX));
        let until = deadline.min(Instant::now() + wait);
        loop {
            // both notifications are enabled before what they announce is read, so that no line is missed
            let class_added = self.class_added.notified();
            tokio::pin!(class_added);
            class_added.as_mut().enable();
            let log = self.classes.lock().find(class.as_str(), read.class_id);
            let appended = log
                .as_ref()
                .map_or(&self.class_added, |log| &log.appended)
                .notified();
            tokio::pin!(appended);
            appended.as_mut().enable();
            let page = match &log {
                Some(log) => log
                    .ring
                    .lock()
                    .page_after(after, object, LOG_PAGE_BYTES_MAX),
                None => LogPage {
                    read_up_to: after,
                    ..LogPage::default()
                },
            };
            if !page.items.is_empty() || page.gap || Instant::now() >= until {
                return Ok(page);
            }
            after = page.read_up_to;
            tokio::select! {
                () = draining.cancelled() => return Err(stopping()),
                () = appended => sleep(BATCH_DELAY).await,
                () = class_added => sleep(BATCH_DELAY).await,
                () = sleep_until(until) => {}
            }
        }
    }
}

/// The time in microseconds since the Unix epoch.
pub(super) fn now_us() -> u64 {
    let elapsed = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    elapsed.map_or(0, |elapsed| elapsed.as_micros() as u64)
}

fn stopping() -> Problem {
    Problem::new(Code::Unavailable, "the host is stopping")
        .with_execution(Execution::NotRun)
        .retry_after_ms(RETRY_AFTER_MS)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::logs::log_line::LogSource;
    use futures::FutureExt as _;
    use oprc_types::wire::LogStream;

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
                class_id: 2,
                ..request("A", after, 0)
            };
            let draining = CancellationToken::new();
            let page = async || logs.read(&read, Instant::now(), &draining).await.unwrap();
            append(1, "old");
            assert!(page().await.items.is_empty());
            append(1, "late");
            append(2, "new");
            append(1, "later");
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
}
