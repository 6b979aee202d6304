//! The audit log of the fake host.

use oprc_types::wire::{AuditPage, AuditRecord, AuditedOperation, Op, ReadAuditLog};

use super::host::FakeHost;

/// Records in the log. Those with an odd number match every request.
const RECORDS: u64 = 5;

impl FakeHost {
    /// The descriptions of all operations that were to be recorded, in order.
    pub(crate) fn audited(&self) -> Vec<AuditedOperation> {
        let description = |op: &Op| match op {
            Op::Audited(request) => request.descriptions.first().cloned(),
            Op::RecordOperation(operation) => Some(operation.clone()),
            _ => None,
        };
        self.received
            .lock()
            .unwrap()
            .iter()
            .filter_map(description)
            .collect()
    }
}

/// Examines one record, like a host that stops early because most records do not match.
pub(super) fn read(read: &ReadAuditLog) -> AuditPage {
    let (position, more) = match (read.newest_first, read.before) {
        (false, _) => (read.after + 1, read.after + 1 < RECORDS),
        (true, 0) => (RECORDS, true),
        (true, before) => (before - 1, before > 2),
    };
    let record = AuditRecord {
        number: position,
        ..AuditRecord::default()
    };
    AuditPage {
        items: (position % 2 == 1).then_some(record).into_iter().collect(),
        position,
        more,
    }
}
