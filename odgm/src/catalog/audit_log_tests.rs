//! Tests of the audit log in the database.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use oprc_types::catalog::CATALOG_GROUP;

use super::*;
use crate::catalog::records::AuditEntry;
use crate::records::AppliedRecord;
use crate::testing::TestDataDir;

/// The audit log of a catalog.
struct TestLog {
    _dir: TestDataDir,
    state: Arc<ReplicaState>,
}

impl TestLog {
    fn new() -> Self {
        let dir = TestDataDir::new();
        Self {
            state: dir.state(CATALOG_GROUP),
            _dir: dir,
        }
    }

    fn append_operation(&self, operation: &AuditedOperation, at_ms: u64) {
        let entry = AuditEntry {
            at_ms,
            ..AuditEntry::new(operation)
        };
        let mut batch = WriteBatch::default();
        let record = StoredAuditRecord {
            entry,
            ..StoredAuditRecord::default()
        };
        AuditLog(&self.state)
            .append(&mut batch, vec![record])
            .unwrap();
        self.state
            .write(
                batch,
                &AppliedRecord {
                    ..AppliedRecord::default()
                },
            )
            .unwrap();
    }

    fn append(&self, class: &str, caller: &str, at_ms: u64) {
        let mut operation = AuditedOperation {
            class: class.into(),
            ..AuditedOperation::default()
        };
        operation.initiator.caller = caller.into();
        self.append_operation(&operation, at_ms);
    }

    /// Appends records of 1 MiB.
    fn append_large(&self, caller: &str, count: usize) {
        let mut operation = AuditedOperation {
            details: "x".repeat(1 << 20),
            ..AuditedOperation::default()
        };
        operation.initiator.caller = caller.into();
        for _ in 0..count {
            self.append_operation(&operation, 1);
        }
    }

    fn read(&self, read: &ReadAuditLog) -> (Vec<u64>, bool) {
        let page = AuditLog(&self.state).read(read).unwrap();
        (
            page.items.iter().map(|item| item.number).collect(),
            page.more,
        )
    }

    /// The numbers of all records.
    fn numbers(&self) -> Vec<u64> {
        let log = AuditLog(&self.state);
        (0..=log.bounds().unwrap().last)
            .filter(|number| log.record(*number).unwrap().is_some())
            .collect()
    }
}

#[test]
fn log_is_full_at_its_maximum_number_and_size() {
    for (records, bytes, is_full) in [
        (AUDIT_RECORDS_MAX, 10, false),
        (AUDIT_RECORDS_MAX + 1, 10, true),
        (2, AUDIT_LOG_BYTES_MAX, false),
        (2, AUDIT_LOG_BYTES_MAX + 1, true),
        (1, AUDIT_LOG_BYTES_MAX + 1, false),
    ] {
        assert_eq!(is_too_large(records, bytes), is_full, "{records} {bytes}");
    }
}

#[test]
fn full_log_deletes_its_oldest_records() {
    let log = TestLog::new();
    log.append("A", "key:ops", 1);
    log.append_large("key:ci", 31);
    assert_eq!(log.numbers(), (1..=32).collect::<Vec<_>>());
    log.append_large("key:ci", 1);
    assert_eq!(log.numbers(), (3..=33).collect::<Vec<_>>());
    let after_deleted = ReadAuditLog {
        after: 1,
        limit: 1,
        ..ReadAuditLog::default()
    };
    assert_eq!(log.read(&after_deleted), (vec![3], true));
}

#[test]
fn records_are_selected_and_read_in_both_directions() {
    let log = TestLog::new();
    let all = ReadAuditLog {
        limit: 10,
        ..ReadAuditLog::default()
    };
    assert_eq!(log.read(&all), (vec![], false));
    for (class, caller, at_ms) in [
        ("A", "x", 10),
        ("B", "x", 20),
        ("A", "y", 15),
        ("B", "y", 30),
    ] {
        log.append(class, caller, at_ms);
    }
    assert_eq!(log.read(&all), (vec![1, 2, 3, 4], false));
    let newest = ReadAuditLog {
        newest_first: true,
        limit: 3,
        ..all.clone()
    };
    assert_eq!(log.read(&newest), (vec![4, 3, 2], true));
    assert_eq!(
        log.read(&ReadAuditLog {
            before: 2,
            ..newest
        }),
        (vec![1], false)
    );
    assert_eq!(
        log.read(&ReadAuditLog {
            after: 1,
            before: 4,
            ..all.clone()
        }),
        (vec![2, 3], false)
    );
    assert_eq!(
        log.read(&ReadAuditLog {
            after: 9,
            ..all.clone()
        }),
        (vec![], false)
    );
    assert_eq!(
        log.read(&ReadAuditLog {
            class: "A".into(),
            ..all.clone()
        }),
        (vec![1, 3], false)
    );
    assert_eq!(
        log.read(&ReadAuditLog {
            caller: "y".into(),
            ..all.clone()
        }),
        (vec![3, 4], false)
    );
    // the third record was written by a leader whose clock was behind
    for (since_ms, expected) in [
        (0, vec![1, 2, 3, 4]),
        (10, vec![1, 2, 3, 4]),
        (20, vec![2, 3, 4]),
        (21, vec![4]),
        (31, vec![]),
    ] {
        assert_eq!(
            log.read(&ReadAuditLog {
                since_ms,
                ..all.clone()
            }),
            (expected, false),
            "{since_ms}"
        );
    }
}

#[test]
fn name_without_a_prefix_selects_keys_and_subjects() {
    let log = TestLog::new();
    for caller in ["key:ci", "jwt:ci", "key:cid", ""] {
        log.append("A", caller, 1);
    }
    for (caller, expected) in [("ci", vec![1, 2]), ("jwt:ci", vec![2]), ("key", vec![])] {
        let read = ReadAuditLog {
            caller: caller.into(),
            limit: 10,
            ..ReadAuditLog::default()
        };
        assert_eq!(log.read(&read), (expected, false), "{caller}");
    }
}

#[test]
fn page_ends_after_its_maximum_of_steps() {
    let log = TestLog::new();
    for _ in 0..=PAGE_STEPS_MAX {
        log.append("A", "x", 1);
    }
    let other = ReadAuditLog {
        class: "B".into(),
        limit: 1,
        ..ReadAuditLog::default()
    };
    let page = AuditLog(&log.state).read(&other).unwrap();
    assert_eq!(
        (page.items.len(), page.position, page.more),
        (0, PAGE_STEPS_MAX as u64, true)
    );
    let rest = ReadAuditLog {
        after: page.position,
        ..other
    };
    assert_eq!(log.read(&rest), (vec![], false));
}
