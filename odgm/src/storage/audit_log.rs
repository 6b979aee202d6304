//! The audit log in the catalog's state. It is not part of the catalog's copy in memory: clients read it from the
//! database.

use oprc_types::error::{Code, Problem};
use oprc_types::limits::{
    AUDIT_LOG_BYTES_MAX, AUDIT_QUOTA_BYTES_MAX, AUDIT_RECORDS_MAX, AUDIT_RETENTION_MS,
    PAGE_BYTES_MAX,
};
use oprc_types::wire::{AuditPage, AuditRecord, AuditedOperation, Initiator, ReadAuditLog};
use prost::Message as _;
use rocksdb::WriteBatch;

use super::audit_retention::AuditUsage;
use super::audit_shares::RecordSize;
use super::group_state::{GroupState, decode, get};
use super::guard_records::StateIterator;
use super::records::{AuditEntry, AuditLogBounds, StoredAuditRecord};
use super::state_db::total_order;
use crate::error::OdgmError;

/// Records that one page examines at most, including those that the request excludes.
const PAGE_STEPS_MAX: usize = 1_000;

/// Records that one new record deletes at most from a full log. The retention of very many can end at once, and their
/// deletion must not stall the catalog.
const DELETIONS_MAX: usize = 256;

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

    /// What each caller uses of the audit log, for [`Self::append_audit_record`].
    pub(crate) fn audit_usage(&self) -> Result<AuditUsage, OdgmError> {
        let bounds = self.audit_log_bounds()?;
        let mut usage = AuditUsage::default();
        for stored in self.audit_records(1, bounds.last + 1, false) {
            let (size, record) = stored?;
            usage.add(record.entry.initiator(), size, record.entry.at_ms);
        }
        usage.end_retention(bounds.last_ms);
        Ok(usage)
    }

    /// Adds a record to the batch of its log entry, and updates `usage`. If the log is full, it deletes the oldest records
    /// of the caller with the largest share, except for retained ones. Without `by_caller` it deletes the oldest of all, and
    /// there are no quotas, as before log version 8.
    ///
    /// If the quota of the caller is full, it changes nothing and returns the problem with which to reject the operation.
    pub(crate) fn append_audit_record(
        &self,
        batch: &mut WriteBatch,
        usage: &mut AuditUsage,
        record: StoredAuditRecord,
        by_caller: bool,
    ) -> Result<Option<Problem>, OdgmError> {
        let space = self.space();
        let mut bounds = self.audit_log_bounds()?;
        // an earlier leader may have been ahead
        bounds.last_ms = bounds.last_ms.max(record.entry.at_ms);
        let initiator = record.entry.initiator();
        let entry = AuditEntry {
            at_ms: bounds.last_ms,
            ..record.entry
        };
        let record = StoredAuditRecord { entry, ..record }.encode_to_vec();
        let size = RecordSize {
            number: bounds.last + 1,
            bytes: record.len() as u64,
        };
        if by_caller && !usage.has_space(&initiator.quota, size.bytes, bounds.last_ms) {
            return Ok(Some(quota_is_full(&initiator)));
        }
        bounds.last = size.number;
        bounds.bytes += size.bytes;
        batch.put(space.audit_record(size.number), record);
        usage.add(initiator, size, bounds.last_ms);
        usage.end_retention(bounds.last_ms);
        let mut deletions = 0;
        while let Some(deleted) = next_deletion(usage, &bounds, by_caller, deletions) {
            batch.delete(space.audit_record(deleted.number));
            bounds.deleted += 1;
            bounds.bytes -= deleted.bytes;
            deletions += 1;
        }
        batch.put(space.audit_log_bounds(), bounds.encode_to_vec());
        Ok(None)
    }

    /// The stored records from number `first` to the one before `end`. There are gaps between their numbers.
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

/// Removes the next record to delete from `usage`, after `deletions` others. `None` if the log is small enough.
fn next_deletion(
    usage: &mut AuditUsage,
    bounds: &AuditLogBounds,
    by_caller: bool,
    deletions: usize,
) -> Option<RecordSize> {
    let records = bounds.last - bounds.deleted;
    if !by_caller {
        return is_too_large(records, bounds.bytes).then(|| usage.remove_oldest())?;
    }
    let is_full = is_too_large(
        records - usage.retained_records,
        bounds.bytes - usage.retained_bytes,
    );
    if is_full && deletions < DELETIONS_MAX {
        return usage.shares.remove_from_largest();
    }
    usage.remove_excess()
}

/// It has no execution: the router of commands would repeat a command that has not run.
fn quota_is_full(initiator: &Initiator) -> Problem {
    let detail = format!(
        "the audit log cannot record this operation: {} has used its quota of {} MiB for the records of {} days",
        initiator.caller,
        AUDIT_QUOTA_BYTES_MAX >> 20,
        AUDIT_RETENTION_MS / (24 * 3_600_000),
    );
    Problem::new(Code::Overloaded, detail).hint(
        "an administrator can see these operations with `oprc audit`, and create an API key with another name",
    )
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
