//! Retains the audit records of callers without the scope `admin` for a minimum time, so that they cannot delete their own.
//!
//! Retained records count for a quota of their caller, and not for the size of the log. So a caller can neither push out the
//! records of others with them, nor use up the space for the operations of others. All of this follows from the stored records
//! and the time of the newest one, so a replica that restarts has the same state as the others.

use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};

use oprc_types::limits::{AUDIT_QUOTA_BYTES_MAX, AUDIT_RETAINED_BYTES_MAX, AUDIT_RETENTION_MS};
use oprc_types::wire::Initiator;

use super::audit_shares::{AuditShares, RecordSize};

/// Smaller records count as much, which limits their number.
const COUNTED_BYTES_MIN: u64 = 256;

/// The stored records of the audit log, by their callers.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct AuditUsage {
    /// The records that can be deleted.
    pub(super) shares: AuditShares,
    /// The retained records, by [`Initiator::quota`].
    quotas: HashMap<String, Quota>,
    /// Number of all retained records.
    pub(super) retained_records: u64,
    /// Their stored size.
    pub(super) retained_bytes: u64,
}

/// The retained records of one quota; never empty.
#[derive(Debug, Default, PartialEq)]
struct Quota {
    /// The total of their counted sizes.
    bytes: u64,
    /// Oldest first.
    records: VecDeque<RetainedRecord>,
}

#[derive(Debug, PartialEq)]
struct RetainedRecord {
    size: RecordSize,
    until_ms: u64,
    caller: String,
}

fn counted(bytes: u64) -> u64 {
    bytes.max(COUNTED_BYTES_MIN)
}

impl Quota {
    fn oldest(&self) -> Option<u64> {
        self.records.front().map(|record| record.size.number)
    }

    /// The records whose retention has ended at this time.
    fn expired(&self, now_ms: u64) -> impl Iterator<Item = &RetainedRecord> {
        let records = self.records.iter();
        records.take_while(move |record| record.until_ms <= now_ms)
    }
}

impl AuditUsage {
    /// Adds the newest record.
    pub(super) fn add(&mut self, initiator: Initiator, size: RecordSize, at_ms: u64) {
        if initiator.quota.is_empty() {
            return self.shares.add(initiator.caller, size);
        }
        self.retained_records += 1;
        self.retained_bytes += size.bytes;
        let quota = self.quotas.entry(initiator.quota).or_default();
        quota.bytes += counted(size.bytes);
        quota.records.push_back(RetainedRecord {
            size,
            until_ms: at_ms.saturating_add(AUDIT_RETENTION_MS),
            caller: initiator.caller,
        });
    }

    /// Whether a quota has space for another record of `bytes` at this time.
    pub(super) fn has_space(&self, quota: &str, bytes: u64, now_ms: u64) -> bool {
        self.quotas.get(quota).is_none_or(|quota| {
            let expired = quota.expired(now_ms);
            let freed: u64 = expired.map(|record| counted(record.size.bytes)).sum();
            quota.bytes - freed + counted(bytes) <= AUDIT_QUOTA_BYTES_MAX
        })
    }

    /// Moves the records whose retention has ended to [`Self::shares`].
    pub(super) fn end_retention(&mut self, now_ms: u64) {
        let expired = |(name, quota): (&String, &Quota)| {
            let count = quota.expired(now_ms).count();
            (count > 0).then(|| (name.clone(), count))
        };
        let expired: Vec<_> = self.quotas.iter().filter_map(expired).collect();
        for (name, count) in expired {
            for _ in 0..count {
                if let Some(record) = self.remove_oldest_of(&name) {
                    self.shares.add(record.caller, record.size);
                }
            }
        }
    }

    /// Removes the oldest record of the largest quota if all quotas together are too large. To reject the operation instead
    /// would let some teams stop the deployments of all others.
    pub(super) fn remove_excess(&mut self) -> Option<RecordSize> {
        let bytes: u64 = self.quotas.values().map(|quota| quota.bytes).sum();
        if bytes <= AUDIT_RETAINED_BYTES_MAX {
            return None;
        }
        // the numbers of records differ, so all replicas choose the same quota
        let quotas = self.quotas.iter();
        let (largest, _) =
            quotas.max_by_key(|(_, quota)| (quota.bytes, Reverse(quota.oldest())))?;
        Some(self.remove_oldest_of(&largest.clone())?.size)
    }

    /// Removes the oldest record of all, as hosts before log version 8 do. `None` if there is no record.
    pub(super) fn remove_oldest(&mut self) -> Option<RecordSize> {
        let other = self.shares.oldest();
        let oldest = self.quotas.iter().min_by_key(|(_, quota)| quota.oldest());
        match oldest.filter(|(_, quota)| other.is_none() || quota.oldest() < other) {
            Some((name, _)) => Some(self.remove_oldest_of(&name.clone())?.size),
            None => self.shares.remove_oldest(),
        }
    }

    fn remove_oldest_of(&mut self, name: &str) -> Option<RetainedRecord> {
        let quota = self.quotas.get_mut(name)?;
        let record = quota.records.pop_front()?;
        quota.bytes -= counted(record.size.bytes);
        if quota.records.is_empty() {
            self.quotas.remove(name);
        }
        self.retained_records -= 1;
        self.retained_bytes -= record.size.bytes;
        Some(record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds a record of the caller `key:ci` at the time 10.
    fn add(usage: &mut AuditUsage, quota: &str, number: u64, bytes: u64) {
        let initiator = Initiator {
            caller: "key:ci".into(),
            quota: quota.into(),
            ..Initiator::default()
        };
        usage.add(initiator, RecordSize { number, bytes }, 10);
    }

    #[test]
    fn full_quota_has_no_space_until_its_retention_ends() {
        let mut usage = AuditUsage::default();
        add(&mut usage, "a", 1, AUDIT_QUOTA_BYTES_MAX - 1_000);
        assert!(usage.has_space("a", 1_000, 10) && !usage.has_space("a", 1_001, 10));
        add(&mut usage, "a", 2, 1_000 - COUNTED_BYTES_MIN + 1);
        let end = 10 + AUDIT_RETENTION_MS;
        assert!(
            !usage.has_space("a", 1, end - 1),
            "a small record counts as more"
        );
        assert!(usage.has_space("a", 1, end));
        assert!(usage.has_space("b", 1, 10) && usage.has_space("", 1, 10));
    }

    #[test]
    fn record_can_be_deleted_after_its_retention() {
        let mut usage = AuditUsage::default();
        add(&mut usage, "a", 1, 100);
        add(&mut usage, "", 2, 100);
        usage.end_retention(10 + AUDIT_RETENTION_MS - 1);
        assert_eq!(usage.shares.oldest(), Some(2));
        usage.end_retention(10 + AUDIT_RETENTION_MS);
        let mut never_retained = AuditUsage::default();
        add(&mut never_retained, "", 1, 100);
        add(&mut never_retained, "", 2, 100);
        assert_eq!(usage, never_retained);
    }

    #[test]
    fn all_quotas_together_are_limited() {
        let mut usage = AuditUsage::default();
        add(&mut usage, "a", 1, 1_000);
        add(&mut usage, "b", 2, AUDIT_RETAINED_BYTES_MAX - 1_000);
        assert_eq!(usage.remove_excess(), None);
        add(&mut usage, "a", 3, 1);
        assert_eq!(usage.remove_excess().map(|size| size.number), Some(2));
        assert_eq!(usage.remove_excess(), None);
    }

    #[test]
    fn earlier_log_versions_retain_nothing() {
        let mut usage = AuditUsage::default();
        for (number, quota) in (1..).zip(["a", "", "b", "a"]) {
            add(&mut usage, quota, number, 100);
        }
        let removed = std::iter::from_fn(|| usage.remove_oldest());
        assert!(removed.map(|size| size.number).eq(1..=4));
        assert_eq!(usage, AuditUsage::default());
    }
}
