//! The latches that stop a host after a storage failure, or one group that cannot apply its next
//! entry.
//!
//! After a failed write or fsync the content of the disk is unknown. A later success proves
//! nothing, because the kernel may have dropped the dirty pages. So every operation after the first
//! failure fails with the same reason. Only a restart, which reads what is really on the disk,
//! clears the latch. A damaged file that a read finds is only recorded: all other data is still
//! valid.
//!
//! An entry that this build cannot decode or apply says nothing about the disk. So only its group
//! halts, and all others go on. The entry is not skipped, because other replicas may apply it:
//! after a restart with a build that can apply it, the group continues with this entry.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use oprc_types::id::GroupId;
use tokio::sync::watch;

use crate::error::{OdgmError, StorageFault};

/// The latch of one host, or of one of its groups. Clones share it.
#[derive(Clone)]
pub(crate) struct Poison {
    host: Arc<HostLatch>,
    /// `None` if an entry that cannot be applied stops the host.
    group: Option<Arc<GroupLatch>>,
}

struct HostLatch {
    // avoids the lock of `reason` while the host is healthy
    set: AtomicBool,
    /// See [`OdgmError::Poisoned`].
    can_others_write: AtomicBool,
    reason: watch::Sender<Option<String>>,
    /// The first error that has shown a damaged file.
    damage: OnceLock<String>,
    halted: watch::Sender<BTreeMap<GroupId, String>>,
}

struct GroupLatch {
    group: GroupId,
    reason: OnceLock<String>,
}

impl Poison {
    pub(crate) fn new() -> Self {
        let host = HostLatch {
            set: AtomicBool::new(false),
            can_others_write: AtomicBool::new(false),
            reason: watch::Sender::new(None),
            damage: OnceLock::new(),
            halted: watch::Sender::new(BTreeMap::new()),
        };
        Self {
            host: Arc::new(host),
            group: None,
        }
    }

    /// Returns the latch of a partition's group, which is set when the group [halts](Self::halt) or
    /// the host's latch is set.
    pub(crate) fn for_group(&self, group: GroupId) -> Self {
        let latch = GroupLatch {
            group,
            reason: OnceLock::new(),
        };
        Self {
            host: self.host.clone(),
            group: Some(Arc::new(latch)),
        }
    }

    /// Returns [`OdgmError::Poisoned`] with the first failure's reason if the host's latch is set,
    /// and [`OdgmError::Halted`] if the group has halted.
    pub(crate) fn check(&self) -> Result<(), OdgmError> {
        if self.host.set.load(Ordering::Acquire) {
            let reason = self.host.reason.borrow().clone().unwrap_or_default();
            return Err(self.error(reason));
        }
        match &self.group {
            Some(latch) => latch
                .reason
                .get()
                .map_or(Ok(()), |reason| Err(latch.error(reason))),
            None => Ok(()),
        }
    }

    fn error(&self, reason: String) -> OdgmError {
        OdgmError::Poisoned {
            reason,
            can_others_write: self.host.can_others_write.load(Ordering::Relaxed),
        }
    }

    pub(crate) fn set_others_can_write(&self, can_write: bool) {
        self.host
            .can_others_write
            .store(can_write, Ordering::Relaxed);
    }

    /// Whether the group has halted.
    pub(crate) fn is_halted(&self) -> bool {
        self.group
            .as_ref()
            .is_some_and(|latch| latch.reason.get().is_some())
    }

    /// Sets the host's latch, unless an earlier failure has set it. Returns the error for the
    /// caller of the failed operation.
    pub(crate) fn latch(&self, error: &dyn Display) -> OdgmError {
        let reason = error.to_string();
        let is_first = self.host.reason.send_if_modified(|first| {
            let is_first = first.is_none();
            if is_first {
                *first = Some(reason.clone());
            }
            is_first
        });
        self.host.set.store(true, Ordering::Release);
        if is_first {
            tracing::error!(%reason, "storage failed: this host serves no more requests");
        }
        self.record_damage(self.error(reason))
    }

    /// Records the error if it shows a damaged file, and returns it.
    pub(crate) fn record_damage(&self, error: OdgmError) -> OdgmError {
        if error.fault() == Some(StorageFault::Damage)
            && self.host.damage.set(error.to_string()).is_ok()
        {
            tracing::error!(%error, "a file of this host is damaged");
        }
        error
    }

    /// The first error that has shown a damaged file.
    pub(crate) fn damage(&self) -> Option<&str> {
        self.host.damage.get().map(String::as_str)
    }

    /// Halts the group, because it cannot decode or apply the entry at `index`. A group without a
    /// latch of its own, such as the catalog's, stops the host. Returns the error for the caller of
    /// the failed operation.
    pub(crate) fn halt(&self, index: u64, error: &dyn Display) -> OdgmError {
        let Some(latch) = &self.group else {
            return self.latch(error);
        };
        let mut is_first = false;
        let reason = latch.reason.get_or_init(|| {
            is_first = true;
            format!("entry {index} cannot be applied: {error}")
        });
        if is_first {
            tracing::error!(
                group = latch.group.0,
                %reason,
                "a partition has halted on this host; it continues after a restart with a version that can apply the entry"
            );
            self.host
                .halted
                .send_modify(|halted| drop(halted.insert(latch.group, reason.clone())));
        }
        latch.error(reason)
    }

    /// Removes a group from the [halted](Self::watch_halted) ones, because this host no longer
    /// holds it.
    pub(crate) fn forget_halted(&self, group: GroupId) {
        self.host
            .halted
            .send_if_modified(|halted| halted.remove(&group).is_some());
    }

    /// Follows the reason of the host's first failure; `None` while the host is healthy.
    pub(crate) fn watch(&self) -> watch::Receiver<Option<String>> {
        self.host.reason.subscribe()
    }

    /// Follows the groups that have halted on this host, with the reasons.
    pub(crate) fn watch_halted(&self) -> watch::Receiver<BTreeMap<GroupId, String>> {
        self.host.halted.subscribe()
    }
}

impl GroupLatch {
    fn error(&self, reason: &str) -> OdgmError {
        OdgmError::Halted {
            group: self.group,
            reason: reason.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn first_reason_is_kept() {
        let poison = Poison::new();
        assert!(poison.check().is_ok());
        poison.latch(&"disk full");
        poison.latch(&"something later");
        assert!(
            poison
                .check()
                .unwrap_err()
                .to_string()
                .ends_with("disk full")
        );
        assert_eq!(poison.watch().borrow().as_deref(), Some("disk full"));
    }

    #[test]
    fn halted_group_does_not_stop_the_host_or_other_groups() {
        let host = Poison::new();
        let group = host.for_group(GroupId(5));
        let other = host.for_group(GroupId(6));
        group.halt(17, &"kind 99 is unknown");
        group.halt(18, &"something later");
        let error = group.check().unwrap_err().to_string();
        assert!(
            error.contains("group 5") && error.contains("entry 17") && error.contains("kind 99"),
            "{error}"
        );
        assert!(group.is_halted() && !other.is_halted() && !host.is_halted());
        assert!(host.check().is_ok() && other.check().is_ok());
        assert_eq!(
            host.watch_halted()
                .borrow()
                .keys()
                .copied()
                .collect::<Vec<_>>(),
            [GroupId(5)]
        );
        host.forget_halted(GroupId(5));
        assert!(host.watch_halted().borrow().is_empty());
    }

    #[test]
    fn group_without_its_own_latch_stops_the_host() {
        let host = Poison::new();
        let partition = host.for_group(GroupId(5));
        assert!(matches!(
            host.halt(3, &"unknown command"),
            OdgmError::Poisoned { .. }
        ));
        assert!(matches!(partition.check(), Err(OdgmError::Poisoned { .. })));
    }
}
