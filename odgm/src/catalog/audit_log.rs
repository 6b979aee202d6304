//! The audit log in the catalog's state. It is not part of the catalog's copy in memory: clients
//! read it from the database.

use oprc_types::limits::{AUDIT_LOG_BYTES_MAX, AUDIT_RECORDS_MAX, PAGE_BYTES_MAX};
use oprc_types::wire::{AuditPage, AuditRecord, AuditedOperation, ReadAuditLog};
use prost::Message as _;
use rocksdb::WriteBatch;

use crate::catalog::records::{AuditLogBounds, StoredAuditRecord};
use crate::error::OdgmError;
use crate::storage::ReplicaState;
use crate::storage::scan::decode;

/// Records that one page examines at most, including those that the request excludes.
const PAGE_STEPS_MAX: usize = 1_000;

/// Whether a log with this number and size of records must delete one.
///
/// The limits decide what replicas store, so a change of them needs a new cluster version.
fn is_too_large(records: u64, bytes: u64) -> bool {
    records > AUDIT_RECORDS_MAX || (records > 1 && bytes > AUDIT_LOG_BYTES_MAX)
}

/// The audit log in the state of the catalog's group. The numbers of its records have no gaps.
#[derive(Clone, Copy)]
pub(crate) struct AuditLog<'s>(pub(crate) &'s ReplicaState);

impl AuditLog<'_> {
    /// Bounds and size of the log.
    pub(crate) fn bounds(self) -> Result<AuditLogBounds, OdgmError> {
        let key = self.0.space().audit_log_bounds();
        Ok(self.0.db.newest().get(&key)?.unwrap_or_default())
    }

    /// The record with this number, unless it was deleted.
    fn record(self, number: u64) -> Result<Option<StoredAuditRecord>, OdgmError> {
        self.0.db.newest().get(&self.0.space().audit_record(number))
    }

    /// Adds records to the batch of their log entry. If the log is full, the batch also deletes the
    /// oldest records.
    pub(crate) fn append(
        self,
        batch: &mut WriteBatch,
        records: Vec<StoredAuditRecord>,
    ) -> Result<(), OdgmError> {
        if records.is_empty() {
            return Ok(());
        }
        let space = self.0.space();
        let mut bounds = self.bounds()?;
        for mut record in records {
            // Readers search by time, so times must not decrease, even if the clock of an earlier
            // leader was ahead.
            bounds.last_ms = bounds.last_ms.max(record.entry.at_ms);
            record.entry.at_ms = bounds.last_ms;
            bounds.last += 1;
            bounds.bytes += record.encoded_len() as u64;
            batch.put(space.audit_record(bounds.last), record.encode_to_vec());
        }
        while is_too_large(bounds.last - bounds.deleted, bounds.bytes)
            && let Some(oldest) = self.record(bounds.deleted + 1)?
        {
            bounds.deleted += 1;
            bounds.bytes -= oldest.encoded_len() as u64;
            batch.delete(space.audit_record(bounds.deleted));
        }
        batch.put(space.audit_log_bounds(), bounds.encode_to_vec());
        Ok(())
    }

    /// Returns a page of the log.
    pub(crate) fn read(self, read: &ReadAuditLog) -> Result<AuditPage, OdgmError> {
        let bounds = self.bounds()?;
        let end = match read.before {
            0 => bounds.last + 1,
            before => before.min(bounds.last + 1),
        };
        let first = read.after.max(bounds.deleted).saturating_add(1).min(end);
        let first = self.first_since(first, end, read.since_ms)?;
        let mut page = AuditPage::default();
        let mut bytes = 0;
        for (step, (oldest, newest)) in (first..end).zip((first..end).rev()).enumerate() {
            let is_full = page.items.len() == read.limit as usize || bytes >= PAGE_BYTES_MAX;
            if is_full || step == PAGE_STEPS_MAX {
                page.more = true;
                break;
            }
            page.position = if read.newest_first { newest } else { oldest };
            let Some(stored) = self.record(page.position)? else {
                continue;
            };
            let operation: AuditedOperation = decode(&stored.entry.operation)?;
            let is_selected = |wanted: &str, actual: &str| wanted.is_empty() || wanted == actual;
            // A name without its prefix, such as `ci`, selects both `key:ci` and `jwt:ci`.
            let caller = &operation.initiator.caller;
            let name = caller.split_once(':').map_or("", |(_, name)| name);
            if is_selected(&read.class, &operation.class)
                && (is_selected(&read.caller, caller) || read.caller == name)
            {
                bytes += stored.encoded_len();
                page.items.push(AuditRecord {
                    number: page.position,
                    at_ms: stored.entry.at_ms,
                    operation,
                    version: stored.version,
                    digest: stored.digest,
                });
            }
        }
        Ok(page)
    }

    /// The first number between `first` and `end` from which on no record is older than `since_ms`.
    /// Times never decrease.
    fn first_since(self, mut first: u64, mut end: u64, since_ms: u64) -> Result<u64, OdgmError> {
        while since_ms > 0 && first < end {
            let middle = first.midpoint(end);
            match self.record(middle)? {
                Some(record) if record.entry.at_ms >= since_ms => end = middle,
                _ => first = middle + 1,
            }
        }
        Ok(first)
    }
}

#[cfg(test)]
#[path = "audit_log_tests.rs"]
mod tests;
