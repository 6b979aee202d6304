//! The newest log lines of one class, numbered in order. Pure: it reads no clock.

use std::collections::VecDeque;
use std::sync::Arc;

use oprc_types::id::ClassId;
use oprc_types::limits::{LOG_BYTES_MAX, LOG_LINES_MAX};
use oprc_types::wire::{LogLine, LogPage, LogStream};

/// Memory that a line takes besides its text and the names that a caller chooses: its record, and
/// the rest of its [`LogSource`].
const OVERHEAD_BYTES: usize = 256;

/// The turn that wrote a line. All lines of a turn share one value.
///
/// It outlives the turn and the class, so it must refer to nothing that [`GuestLogLine::bytes`]
/// does not count.
#[derive(Debug, Clone, Default)]
pub(crate) struct LogSource {
    /// The class.
    pub class: String,
    /// Its number. A class that is deployed after a purge has the same name and a higher number.
    pub class_id: ClassId,
    /// The object, or the owner of a task; empty for another function.
    pub object: String,
    /// The method or function.
    pub method: String,
    /// The id of the invocation.
    pub invocation: String,
    /// The id of the trace; empty if the turn is not traced.
    pub(crate) trace_id: String,
}

/// A stored line.
#[derive(Debug, Clone)]
pub(super) struct GuestLogLine {
    /// When the guest wrote it, in microseconds since the Unix epoch.
    pub(super) time_us: u64,
    pub(super) source: Arc<LogSource>,
    pub(super) stream: LogStream,
    pub(super) text: String,
    /// The stack, if the line reports a trap.
    pub(super) backtrace: String,
}

impl GuestLogLine {
    /// Memory that the line takes, in bytes. Each line counts its source, because it may be the
    /// only line of its turn.
    fn bytes(&self) -> usize {
        let source = &self.source;
        let names = source.object.len() + source.method.len() + source.invocation.len();
        self.text.len() + self.backtrace.len() + names + OVERHEAD_BYTES
    }

    /// Returns whether the line comes from `object`. `None` matches every line.
    fn matches_object(&self, object: Option<&str>) -> bool {
        object.is_none_or(|object| self.source.object == object)
    }

    /// Converts the line to its wire format.
    fn to_wire(&self) -> LogLine {
        LogLine {
            time_us: self.time_us,
            object: self.source.object.clone(),
            method: self.source.method.clone(),
            invocation: self.source.invocation.clone(),
            stream: self.stream as i32,
            trace: self.source.trace_id.clone(),
            text: self.text.clone(),
            backtrace: self.backtrace.clone(),
        }
    }
}

/// A ring buffer of lines, bounded by [`LOG_LINES_MAX`] and [`LOG_BYTES_MAX`].
///
/// The first number derives from the host's start time in microseconds, so numbers also grow across
/// a restart. A reader that returns with a number from before the restart gets a gap, never the
/// wrong lines.
#[derive(Debug)]
pub(super) struct LogRing {
    lines: VecDeque<GuestLogLine>,
    bytes: usize,
    /// The number of the next line.
    next: u64,
}

impl LogRing {
    /// Creates a ring without lines. `first` is the number of the first one, at least 1.
    pub(super) fn new(first: u64) -> Self {
        Self {
            lines: VecDeque::new(),
            bytes: 0,
            next: first,
        }
    }

    /// The id of the class that wrote the newest line.
    pub(super) fn class_id(&self) -> ClassId {
        self.lines
            .back()
            .map_or(ClassId::NONE, |line| line.source.class_id)
    }

    /// The time of the newest line.
    pub(super) fn last_us(&self) -> u64 {
        self.lines.back().map_or(0, |line| line.time_us)
    }

    /// The number of the next line.
    pub(super) fn next_number(&self) -> u64 {
        self.next
    }

    /// Appends a line, and drops the oldest lines beyond the bounds. The newest line always stays.
    pub(super) fn push(&mut self, line: GuestLogLine) {
        self.bytes += line.bytes();
        self.lines.push_back(line);
        self.next += 1;
        while self.lines.len() > LOG_LINES_MAX
            || (self.bytes > LOG_BYTES_MAX && self.lines.len() > 1)
        {
            let Some(oldest) = self.lines.pop_front() else {
                break;
            };
            self.bytes -= oldest.bytes();
        }
    }

    /// Returns the newest lines: up to `count` lines and `bytes_max` bytes, but at least one line
    /// if there is any.
    pub(super) fn newest(&self, count: usize, object: Option<&str>, bytes_max: usize) -> LogPage {
        let mut items = VecDeque::new();
        let mut bytes = 0;
        let matching = self.lines.iter().filter(|line| line.matches_object(object));
        for line in matching.rev().take(count) {
            bytes += line.bytes();
            if bytes > bytes_max && !items.is_empty() {
                break;
            }
            items.push_front(line.to_wire());
        }
        LogPage {
            items: items.into(),
            read_up_to: self.next - 1,
            gap: false,
        }
    }

    /// Returns the lines after number `after`: up to `bytes_max` bytes, but at least one line if
    /// there is any.
    pub(super) fn page_after(&self, after: u64, object: Option<&str>, bytes_max: usize) -> LogPage {
        let first = self.next - self.lines.len() as u64;
        // a number beyond the newest one comes from an earlier run of this host whose clock was
        // ahead
        let is_known = after < self.next;
        let gap = !is_known || after + 1 < first;
        let skip = if gap { 0 } else { (after + 1 - first) as usize };
        let mut page = LogPage {
            items: Vec::new(),
            read_up_to: first + skip as u64 - 1,
            gap,
        };
        let mut bytes = 0;
        for line in self.lines.range(skip..) {
            if line.matches_object(object) {
                bytes += line.bytes();
                if bytes > bytes_max && !page.items.is_empty() {
                    break;
                }
                page.items.push(line.to_wire());
            }
            page.read_up_to += 1;
        }
        page
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const ALL: usize = usize::MAX;

    fn line(object: &str, text: &str) -> GuestLogLine {
        let source = Arc::new(LogSource {
            object: object.into(),
            ..LogSource::default()
        });
        GuestLogLine {
            time_us: 7,
            source,
            stream: LogStream::Stdout,
            text: text.into(),
            backtrace: String::new(),
        }
    }

    fn texts(page: &LogPage) -> Vec<&str> {
        page.items.iter().map(|line| line.text.as_str()).collect()
    }

    #[test]
    fn newest_lines_are_in_order_and_filtered_by_object() {
        let mut ring = LogRing::new(100);
        assert_eq!(
            ring.newest(5, None, ALL),
            LogPage {
                read_up_to: 99,
                ..LogPage::default()
            }
        );
        for (object, text) in [("a", "1"), ("b", "2"), ("a", "3")] {
            ring.push(line(object, text));
        }
        assert_eq!(texts(&ring.newest(2, None, ALL)), ["2", "3"]);
        assert_eq!(texts(&ring.newest(9, Some("a"), ALL)), ["1", "3"]);
        assert_eq!(
            texts(&ring.newest(9, None, 1)),
            ["3"],
            "one line is returned whatever its length"
        );
        assert!(ring.newest(0, None, ALL).items.is_empty());
    }

    #[test]
    fn next_page_continues_after_the_last_one_or_reports_a_gap() {
        let mut ring = LogRing::new(100);
        for text in ["1", "2", "3"] {
            ring.push(line("a", text));
        }
        let page = ring.page_after(100, None, ALL);
        assert_eq!(
            (texts(&page), page.read_up_to, page.gap),
            (vec!["2", "3"], 102, false)
        );
        let page = ring.page_after(99, None, 1);
        assert_eq!(
            (texts(&page), page.read_up_to),
            (vec!["1"], 100),
            "a short page reports where it ends"
        );
        assert_eq!(
            ring.page_after(102, None, ALL),
            LogPage {
                read_up_to: 102,
                ..LogPage::default()
            }
        );
        let none = ring.page_after(99, Some("b"), ALL);
        assert_eq!(
            (none.items.len(), none.read_up_to, none.gap),
            (0, 102, false)
        );
        // from before a restart, and from a clock that was ahead
        for unknown in [5, 5_000] {
            let page = ring.page_after(unknown, None, ALL);
            assert_eq!(
                (texts(&page), page.gap, page.read_up_to),
                (vec!["1", "2", "3"], true, 102),
                "{unknown}"
            );
        }
    }

    #[test]
    fn oldest_lines_are_dropped_beyond_the_bounds() {
        let mut ring = LogRing::new(1);
        for number in 0..=LOG_LINES_MAX {
            ring.push(line("", &number.to_string()));
        }
        // the overhead of a line counts too, so the bound in bytes applies first
        assert!(ring.bytes <= LOG_BYTES_MAX && ring.lines.len() <= LOG_LINES_MAX);
        assert_eq!(
            texts(&ring.newest(1, None, ALL)),
            [LOG_LINES_MAX.to_string()]
        );
        let fits = LOG_BYTES_MAX / (OVERHEAD_BYTES + 256);
        let mut ring = LogRing::new(1);
        for _ in 0..fits {
            ring.push(line("", &"x".repeat(256)));
        }
        assert_eq!((ring.lines.len(), ring.bytes), (fits, LOG_BYTES_MAX));
        ring.push(line("", "y"));
        assert_eq!(ring.lines.len(), fits, "one more line drops the oldest");
        assert!(ring.page_after(0, None, ALL).gap && !ring.page_after(1, None, ALL).gap);
        ring.push(line("", &"z".repeat(LOG_BYTES_MAX)));
        assert_eq!(
            ring.lines.len(),
            1,
            "the newest line stays whatever its size"
        );
    }

    #[test]
    fn names_of_the_turn_count_for_the_bound() {
        let named = GuestLogLine {
            source: Arc::new(LogSource {
                object: "o".repeat(128),
                method: "m".repeat(64),
                invocation: "i".repeat(63),
                ..LogSource::default()
            }),
            ..line("", "x")
        };
        let fits = LOG_BYTES_MAX / (OVERHEAD_BYTES + 256);
        let mut ring = LogRing::new(1);
        for _ in 0..fits {
            ring.push(named.clone());
        }
        assert_eq!((ring.lines.len(), ring.bytes), (fits, LOG_BYTES_MAX));
        ring.push(named);
        assert_eq!(ring.lines.len(), fits);
    }

    proptest! {
        /// A reader gets every line once and in order, or a page with a gap.
        #[test]
        fn pages_hold_every_line_or_report_a_gap(steps in proptest::collection::vec((0..40usize, 1..20_000usize, 1..50_000usize), 1..60)) {
            let mut ring = LogRing::new(1_000);
            let mut after = 999;
            let mut written = 0;
            let mut next = 0;
            for (count, length, bytes_max) in steps {
                for _ in 0..count {
                    ring.push(line("", &format!("{written} {}", "x".repeat(length))));
                    written += 1;
                }
                prop_assert!(ring.bytes <= LOG_BYTES_MAX);
                let page = ring.page_after(after, None, bytes_max);
                for item in &page.items {
                    let number: usize = item.text.split(' ').next().unwrap_or_default().parse().map_err(|_| TestCaseError::fail("a number"))?;
                    prop_assert!(number == next || page.gap && number > next);
                    next = number + 1;
                }
                after = page.read_up_to;
            }
        }
    }
}
