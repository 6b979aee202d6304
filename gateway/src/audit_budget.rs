//! Decides which writes of objects get a record of their own in the audit log.
//!
//! A record is a commit of the catalog, and pushes the oldest one out of the log. So an import of a
//! million objects, or a program that writes all day, must not cause one for each write:
//!
//! - All writes of a batch share one record.
//! - A writer gets [`RECORDS_MAX`] records in a [`PERIOD`]. One more stands for all further writes.
//! - After such a period, the next one has only that summary.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quick_cache::sync::Cache;
use tokio::sync::OnceCell;
use tokio::time::Instant;

const PERIOD: Duration = Duration::from_hours(1);
const RECORDS_MAX: usize = 100;
/// A writer that is forgotten begins a new period.
const WRITERS_MAX: usize = 1_024;

/// Whose writes are counted together. Ordinary writes hide neither batches nor forced ones.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Writer {
    pub(crate) caller: String,
    pub(crate) class: String,
    pub(crate) has_batch: bool,
    pub(crate) is_forced: bool,
}

/// The record that a write needs. It is in the log once its cell is set.
pub(crate) enum Record {
    /// That of the write itself, or of its batch.
    Listed(Arc<OnceCell<()>>),
    /// That of all further writes of the period.
    Summary(Arc<OnceCell<()>>),
}

/// The current period of each writer.
pub(crate) struct AuditBudget(Cache<Writer, Arc<Mutex<Period>>>);

struct Period {
    ends: Instant,
    /// The records that were asked for, also beyond the limit.
    wanted: usize,
    follows_busy_one: bool,
    batches: HashMap<String, Arc<OnceCell<()>>>,
    summary: Arc<OnceCell<()>>,
}

impl Default for AuditBudget {
    fn default() -> Self {
        Self(Cache::new(WRITERS_MAX))
    }
}

impl AuditBudget {
    /// Counts a write, and returns the record that it needs.
    pub(crate) fn count(&self, writer: &Writer, batch: Option<&str>, now: Instant) -> Record {
        let first = || Ok::<_, Infallible>(Arc::new(Mutex::new(Period::new(now, false))));
        let Ok(period) = self.0.get_or_insert_with(writer, first);
        let mut period = period.lock();
        if now >= period.ends {
            let was_busy = period.wanted > RECORDS_MAX && now < period.ends + PERIOD;
            *period = Period::new(now, was_busy);
        }
        period.count(batch)
    }
}

impl Period {
    fn new(now: Instant, follows_busy_one: bool) -> Self {
        Self {
            ends: now + PERIOD,
            wanted: 0,
            follows_busy_one,
            batches: HashMap::new(),
            summary: Arc::default(),
        }
    }

    fn count(&mut self, batch: Option<&str>) -> Record {
        if let Some(cell) = batch.and_then(|name| self.batches.get(name)) {
            return Record::Listed(cell.clone());
        }
        self.wanted += 1;
        if self.follows_busy_one || self.wanted > RECORDS_MAX {
            return Record::Summary(self.summary.clone());
        }
        Record::Listed(match batch {
            Some(name) => self.batches.entry(name.to_owned()).or_default().clone(),
            None => Arc::default(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The numbers of listed records and of summaries that `count` writes add to the log.
    fn records(budget: &AuditBudget, batch: Option<&str>, count: usize, at: Instant) -> [u32; 2] {
        let writer = Writer {
            caller: "key:ci".to_owned(),
            class: "Order".to_owned(),
            has_batch: batch.is_some(),
            is_forced: false,
        };
        let mut added = [0; 2];
        for _ in 0..count {
            match budget.count(&writer, batch, at) {
                Record::Listed(cell) => added[0] += u32::from(cell.set(()).is_ok()),
                Record::Summary(cell) => added[1] += u32::from(cell.set(()).is_ok()),
            }
        }
        added
    }

    #[test]
    fn records_do_not_grow_with_the_writes() {
        for writes in [200, 20_000] {
            let budget = AuditBudget::default();
            let start = Instant::now();
            assert_eq!(records(&budget, None, writes, start), [100, 1]);
            assert_eq!(records(&budget, Some("import"), writes, start), [1, 0]);
            assert_eq!(records(&budget, Some("rewind"), writes, start), [1, 0]);
            assert_eq!(records(&budget, None, writes, start + PERIOD), [0, 1]);
        }
    }

    #[test]
    fn writes_are_listed_again_after_a_quiet_period() {
        let budget = AuditBudget::default();
        let start = Instant::now();
        records(&budget, None, 200, start);
        assert_eq!(records(&budget, None, 3, start + PERIOD), [0, 1]);
        assert_eq!(records(&budget, None, 3, start + 2 * PERIOD), [3, 0]);
        records(&budget, None, 200, start + 2 * PERIOD);
        assert_eq!(records(&budget, None, 3, start + 4 * PERIOD), [3, 0]);
    }
}
