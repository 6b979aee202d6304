//! The audit log in the catalog's state. It is not part of the catalog's copy in memory: clients read it from the
//! database.

use oprc_types::limits::{AUDIT_LOG_BYTES_MAX, AUDIT_RECORDS_MAX, PAGE_BYTES_MAX};
use oprc_types::wire::{AuditPage, AuditRecord, AuditedOperation, ReadAuditLog};
use prost::Message as _;
use rocksdb::WriteBatch;

use crate::error::OdgmError;
use crate::storage::group_state::{GroupState, decode, get};
use crate::storage::records::{AuditLogBounds, StoredAuditRecord};
use crate::storage::state_db::{StateIterator, total_order};

/// Records that one page examines at most, including those that the request excludes.
const PAGE_STEPS_MAX: usize = 1_000;

const RECORD: &str = "a record of the audit log";

/// Whether a log with this number and size of records must delete one.
///
/// The limits decide what replicas store, so a change of them needs a new cluster version.
fn is_too_large(records: u64, bytes: u64) -> bool {
    records > AUDIT_RECORDS_MAX || (records > 1 && bytes > AUDIT_LOG_BYTES_MAX)
}

impl GroupState {
    /// Bounds and size of the audit log.
    pub(crate) fn audit_log_bounds(&self) -> Result<AuditLogBounds, OdgmError> {
        let stored = get(
            &self.db,
            &self.space().audit_log_bounds(),
            "the bounds of the audit log",
        )?;
        Ok(stored.unwrap_or_default())
    }

    /// Adds a record to the batch of its log entry. If the log is full, the batch also deletes the oldest records.
    pub(crate) fn append_audit_record(
        &self,
        batch: &mut WriteBatch,
        mut record: StoredAuditRecord,
    ) -> Result<(), OdgmError> {
        let space = self.space();
        let mut bounds = self.audit_log_bounds()?;
        // Readers search by time, so times must not decrease, even if the clock of an earlier leader was ahead.
        bounds.last_ms = bounds.last_ms.max(record.entry.at_ms);
        record.entry.at_ms = bounds.last_ms;
        let record = record.encode_to_vec();
        bounds.last += 1;
        bounds.bytes += record.len() as u64;
        batch.put(space.audit_record(bounds.last), record);
        for oldest in self.audit_records(bounds.deleted + 1, bounds.last, false) {
            if !is_too_large(bounds.last - bounds.deleted, bounds.bytes) {
                break;
            }
            let (oldest, _) = oldest?;
            batch.delete(space.audit_record(oldest.number));
            bounds.deleted += 1;
            bounds.bytes -= oldest.bytes;
        }
        batch.put(space.audit_log_bounds(), bounds.encode_to_vec());
        Ok(())
    }

    /// The stored records from number `first` to the one before `end`.
    fn audit_records(&self, first: u64, end: u64, newest_first: bool) -> AuditRecords<'_> {
        let space = self.space();
        let mut options = total_order();
        options.set_iterate_lower_bound(space.audit_record(first));
        options.set_iterate_upper_bound(space.audit_record(end));
        let mut stored = self.db.records(options);
        if newest_first {
            stored.seek_to_last();
        } else {
            stored.seek_to_first();
        }
        AuditRecords {
            stored,
            newest_first,
        }
    }

    /// Returns a page of the audit log.
    pub(crate) fn read_audit_log(&self, read: &ReadAuditLog) -> Result<AuditPage, OdgmError> {
        let end = self.audit_log_bounds()?.last + 1;
        let end = if read.before == 0 {
            end
        } else {
            end.min(read.before)
        };
        let first = read.after.saturating_add(1).min(end);
        let first = self.first_audit_record_since(first, end, read.since_ms)?;
        let mut page = AuditPage::default();
        let mut bytes = 0;
        for (step, stored) in self
            .audit_records(first, end, read.newest_first)
            .enumerate()
        {
            if step == PAGE_STEPS_MAX
                || page.items.len() == read.limit as usize
                || bytes >= PAGE_BYTES_MAX
            {
                page.more = true;
                break;
            }
            let (size, stored) = stored?;
            page.position = size.number;
            let operation: AuditedOperation = decode(&stored.entry.operation, RECORD)?;
            let is_selected = |wanted: &str, actual: &str| wanted.is_empty() || wanted == actual;
            if is_selected(&read.class, &operation.class)
                && is_selected(&read.caller, &operation.initiator.caller)
            {
                bytes += size.bytes as usize;
                page.items.push(AuditRecord {
                    number: size.number,
                    at_ms: stored.entry.at_ms,
                    operation,
                    version: stored.version,
                    digest: stored.digest,
                });
            }
        }
        Ok(page)
    }

    /// The first number between `first` and `end` from which on no record is older than `since_ms`. Times never decrease.
    fn first_audit_record_since(
        &self,
        mut first: u64,
        mut end: u64,
        since_ms: u64,
    ) -> Result<u64, OdgmError> {
        while since_ms > 0 && first < end {
            let middle = first.midpoint(end);
            match self.audit_records(middle, end, false).next().transpose()? {
                Some((size, record)) if record.entry.at_ms < since_ms => first = size.number + 1,
                _ => end = middle,
            }
        }
        Ok(first)
    }
}

/// Number and size of a stored record.
struct RecordSize {
    number: u64,
    bytes: u64,
}

/// Reads records of the audit log in the order of their numbers, or in reverse order.
struct AuditRecords<'d> {
    stored: StateIterator<'d>,
    newest_first: bool,
}

impl Iterator for AuditRecords<'_> {
    type Item = Result<(RecordSize, StoredAuditRecord), OdgmError>;

    fn next(&mut self) -> Option<Self::Item> {
        let Some((key, value)) = self.stored.item() else {
            let end = self
                .stored
                .status()
                .map_err(OdgmError::database("read the audit log"));
            return end.err().map(Err);
        };
        let number = key
            .last_chunk()
            .map_or(0, |number| u64::from_be_bytes(*number));
        let size = RecordSize {
            number,
            bytes: value.len() as u64,
        };
        let record = decode(value, RECORD);
        if self.newest_first {
            self.stored.prev();
        } else {
            self.stored.next();
        }
        Some(record.map(|record| (size, record)))
    }
}

#[cfg(test)]
#[path = "audit_log_tests.rs"]
mod tests;
