//! The admission check: whether the disk and the limits of a class permit a commit.
//!
//! The leader compares the class's limits with what the class stores in all partitions on this
//! host. Commits in flight are not counted yet, so a class can pass a limit by these.
//!
//! | limit | refuses | error |
//! | --- | --- | --- |
//! | stored bytes | larger objects, messages, outcomes that count | `disk-full` |
//! | backlog | messages and asynchronous calls | `overloaded` |
//! | stored outcomes | calls under a new key of a client | `overloaded` |
//!
//! No limit of a class refuses a commit that makes its object smaller, or the outcome of a call
//! that was accepted before. Nor does one refuse a turn that has locked its object, because that
//! turn may have had effects. The limits apply when its lock begins.
//!
//! Messages must be able to drain. So a turn is credited with the message that it consumes. What a
//! durable turn will add is not known at its start: that of a message begins up to twice the quota
//! of bytes, and at a low rate with any backlog.

use std::time::Instant;

use oprc_types::catalog::ClassLimits;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ClassId;
use oprc_types::limits::{BACKLOG_DEFAULT, MIB_U64, OUTCOMES_DEFAULT};
use oprc_types::wire::{ClassStorage, Quota, StorageLimit};

use super::commit_growth::{Growth, growth, omit_details};
use super::handle::Partition;
use crate::catalog::SharedCatalog;
use crate::error::OdgmError;
use crate::events::OLD_VALUES_BYTES_MAX;
use crate::idempotency::{is_under_client_key, outcome_usage};
use crate::objects::CommittedState as _;
use crate::records::{ClassUsage, Commit, LockChange};
use crate::state_machine::sizes_after;
use crate::storage::StateDb;
use crate::{ReadyKey, SettleAction};

/// A class may store this many times the space that is still available. So one class can fill 4/5
/// of the disk, two classes 4/9 each, and some space always remains for smaller ones. (Choudhury
/// and Hahne, "Dynamic queue length thresholds for shared-memory packet switches", 1998.)
pub(crate) const AVAILABLE_SPACE_FACTOR: u64 = 4;
/// The turns of messages and nested calls can send until the backlog is this many times its limit.
/// Otherwise clients could fill the backlog with messages that never run, because each of them
/// sends others.
const MESSAGE_BACKLOG_FACTOR: u64 = 2;
/// The turn of a message can begin a lock until its class stores this many times its quota.
const MESSAGE_BYTES_FACTOR: u64 = 2;
/// When a refused call or message should be tried again.
const RETRY_AFTER_MS: u64 = 5_000;

/// What a class stores on this host, with its limits.
pub(crate) fn class_storage(db: &StateDb, catalog: &SharedCatalog, class: ClassId) -> ClassStorage {
    with_limits(
        db.usage.of(class),
        &catalog.limits_of(class),
        db.disk.available_bytes(),
    )
}

fn with_limits(usage: ClassUsage, limits: &ClassLimits, available_bytes: u64) -> ClassStorage {
    let or_default = |limit, default| if limit == 0 { default } else { limit };
    let of_disk = available_bytes.saturating_mul(AVAILABLE_SPACE_FACTOR);
    ClassStorage {
        bytes: Quota {
            used: usage.bytes(),
            limit: or_default(limits.storage_mib.saturating_mul(MIB_U64), of_disk).min(of_disk),
        },
        backlog: Quota {
            used: usage.backlog.max(0).unsigned_abs(),
            limit: or_default(limits.backlog_max, BACKLOG_DEFAULT),
        },
        outcomes: Quota {
            used: usage.outcomes.max(0).unsigned_abs(),
            limit: or_default(limits.outcomes_max, OUTCOMES_DEFAULT),
        },
    }
}

impl Partition {
    /// Checks a commit to this partition. On a full disk, this first removes what it can do
    /// without.
    ///
    /// # Errors
    /// `disk-full` or `overloaded`. The database cannot be read.
    pub(super) fn admit(&self, commit: &mut Commit) -> Result<(), Problem> {
        match self.check_disk(commit) {
            Err(_) if omit_details(commit) => self.check_disk(commit)?,
            checked => checked?,
        }
        // The decision of a transaction, and a message that is settled without a turn, have no
        // class.
        if commit.class != ClassId::NONE {
            let storage = self.storage_of(commit.class);
            for limit in storage.reached() {
                if self.is_refused(commit, limit, &storage)? {
                    return Err(self.refusal(commit.class, limit, &storage));
                }
            }
        }
        Ok(())
    }

    /// Checks an asynchronous call of a class. It counts for all limits, because its outcome cannot
    /// be refused later.
    pub(crate) fn admit_call(&self, class: ClassId) -> Result<(), Problem> {
        self.check_space()?;
        let storage = self.storage_of(class);
        match storage.reached().next() {
            Some(limit) => Err(self.refusal(class, limit, &storage)),
            None => Ok(()),
        }
    }

    /// Checks that background work may store more for a class.
    ///
    /// # Errors
    /// `disk-full`
    pub fn check_class_space(&self, class: ClassId) -> Result<(), Problem> {
        self.check_space()?;
        let storage = self.storage_of(class);
        if storage.bytes.is_reached() {
            return Err(self.refusal(class, StorageLimit::Bytes, &storage));
        }
        Ok(())
    }

    pub(crate) fn storage_of(&self, class: ClassId) -> ClassStorage {
        class_storage(self.state().db(), &self.log.catalog, class)
    }

    fn check_disk(&self, commit: &Commit) -> Result<(), Problem> {
        match growth(commit) {
            None => Ok(()),
            Some(Growth::Deletion) if self.state().db().disk.has_space_for_replication() => Ok(()),
            Some(Growth::Deletion | Growth::Data) => self.check_space(),
        }
    }

    /// Whether a limit that the class has reached applies to a commit.
    fn is_refused(
        &self,
        commit: &Commit,
        limit: StorageLimit,
        storage: &ClassStorage,
    ) -> Result<bool, OdgmError> {
        let Quota {
            used: backlog,
            limit: backlog_max,
        } = storage.backlog;
        let messages_may_send = backlog < MESSAGE_BACKLOG_FACTOR * backlog_max;
        if let Some(LockChange::Begin(begin)) = &commit.lock_change {
            let is_of_client =
                begin.message.is_none() && begin.outcome.is_some_and(|planned| !planned.is_nested);
            let has_key = begin.outcome.is_some_and(|planned| {
                is_under_client_key(planned.retention_ms, planned.is_nested)
            });
            return Ok(match limit {
                StorageLimit::Bytes => {
                    self.freed_bytes(commit.class, begin.message)?
                        .is_none_or(|freed| {
                            storage.bytes.used.saturating_sub(freed) / MESSAGE_BYTES_FACTOR
                                >= storage.bytes.limit
                        })
                }
                StorageLimit::Backlog => {
                    let throttles = &self.state().db().throttles;
                    is_of_client
                        || !(messages_may_send
                            || throttles.admit_lock(commit.class, Instant::now()))
                }
                StorageLimit::Outcomes => is_of_client && has_key,
            });
        }
        // A commit that ignores the version of its object cancels a call or a timer, or ends an
        // asynchronous call.
        if commit.lock_change.is_some() || commit.ignores_version {
            return Ok(false);
        }
        let state = self.state().as_ref();
        let head = state.head(commit.class, &commit.object)?;
        let before = head.map_or(0, |head| head.bytes);
        let mut bytes_left = OLD_VALUES_BYTES_MAX;
        let after = sizes_after(state, commit, head, &mut bytes_left)?.object_bytes;
        if after < before {
            return Ok(false);
        }
        let calls = || commit.sends.iter().filter(|sent| sent.message.is_call());
        let sends = calls().count();
        let is_nested = commit
            .outcome
            .as_ref()
            .is_some_and(|outcome| outcome.is_nested);
        let outcome = outcome_usage(commit).filter(|_| commit.settle.is_none());
        Ok(match (limit, &commit.settle) {
            (StorageLimit::Bytes, settle) => {
                let consumed = settle
                    .as_ref()
                    .filter(|settle| settle.action() == SettleAction::Consumed);
                let freed = self.freed_bytes(commit.class, consumed.map(|settle| settle.key))?;
                let sent_bytes: usize = calls().map(|sent| sent.message.bytes()).sum();
                outcome.is_some() || after + sent_bytes as u64 > before + freed.unwrap_or(0)
            }
            (StorageLimit::Outcomes, _) => outcome.is_some_and(|usage| usage.outcomes > 0),
            (StorageLimit::Backlog, settle)
                if messages_may_send && (settle.is_some() || is_nested) =>
            {
                false
            }
            (StorageLimit::Backlog, None) => sends > 0,
            // A turn can always replace a message of its class by another one, so that chains of
            // messages end. A reply is one.
            (StorageLimit::Backlog, Some(settle)) => {
                let is_own = self.freed_bytes(commit.class, Some(settle.key))?.is_some();
                sends > usize::from(is_own && settle.outcome.is_none())
            }
        })
    }

    /// The size of the message of a turn. `None` if there is none, or it counts for another class.
    fn freed_bytes(&self, class: ClassId, key: Option<ReadyKey>) -> Result<Option<u64>, OdgmError> {
        let Some(key) = key else {
            return Ok(None);
        };
        let own = self
            .messages()
            .ready_message(key)?
            .filter(|ready| ready.message.owner() == class);
        Ok(own.map(|ready| ready.message.bytes() as u64))
    }

    fn refusal(&self, class: ClassId, limit: StorageLimit, storage: &ClassStorage) -> Problem {
        self.state().db().counters.refused.increment();
        let name = self
            .log
            .catalog
            .name_of(class)
            .unwrap_or_else(|| class.to_string());
        let detail = format!("class {name} {}", storage.describe(limit));
        let problem = match limit {
            StorageLimit::Bytes => Problem::new(Code::DiskFull, detail),
            StorageLimit::Backlog | StorageLimit::Outcomes => {
                Problem::new(Code::Overloaded, detail).retry_after_ms(RETRY_AFTER_MS)
            }
        };
        problem
            .with_execution(Execution::NotRun)
            .hint(limit.remedy())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn class_can_fill_four_fifths_of_the_disk_and_a_manifest_can_only_lower_that() {
        let is_full = |used_mib: u64, available_mib: u64, storage_mib| {
            let usage = ClassUsage {
                object_bytes: (used_mib * MIB_U64).cast_signed(),
                ..ClassUsage::default()
            };
            let limits = ClassLimits {
                storage_mib,
                ..ClassLimits::default()
            };
            with_limits(usage, &limits, available_mib * MIB_U64)
                .bytes
                .is_reached()
        };
        assert!(!is_full(79, 21, 0) && is_full(80, 20, 0));
        assert!(!is_full(5, 15, 0), "a small class beside the full one");
        assert!(is_full(80, 20, 1_000));
        assert!(!is_full(9, 91, 10) && is_full(10, 90, 10));
    }

    #[test]
    fn class_without_settings_has_the_default_limits() {
        let storage = with_limits(ClassUsage::default(), &ClassLimits::default(), 1);
        assert_eq!(storage.backlog.limit, BACKLOG_DEFAULT);
        assert_eq!(storage.outcomes.limit, OUTCOMES_DEFAULT);
    }
}
