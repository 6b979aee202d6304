//! The hubs of a gateway: one for each class that has subscribers, and for each content that they want.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use oprc_telemetry::metrics::Counter;
use parking_lot::Mutex;
use tokio_util::task::TaskTracker;

use super::hub::{Hub, HubKey};
use super::message_pacer::MessagePacer;
use super::queue_memory::QueueMemory;
use super::subscriber_queue::SubscriberQueue;
use crate::admission::{CallerPool, CallerShare, NoUnits};

/// All hubs, and the limit on open streams.
pub(crate) struct HubRegistry {
    hubs: Mutex<HashMap<HubKey, Arc<Hub>>>,
    open_streams: Arc<CallerPool>,
    rejected_streams: Counter,
    memory: Arc<QueueMemory>,
    /// The tasks that supply the hubs and streams.
    pub(crate) tasks: TaskTracker,
}

/// Keeps a hub alive. The hub stops with its last lease.
pub(crate) struct HubLease {
    registry: Arc<HubRegistry>,
    hub: Arc<Hub>,
}

impl HubRegistry {
    pub(crate) fn new(open_streams_max: usize, queue_bytes_max: usize) -> Arc<Self> {
        Arc::new(Self {
            hubs: Mutex::default(),
            open_streams: CallerPool::new(open_streams_max),
            rejected_streams: Counter::default(),
            memory: QueueMemory::new(queue_bytes_max),
            tasks: TaskTracker::new(),
        })
    }

    /// Permits one more stream of `caller`.
    ///
    /// # Errors
    /// [`NoUnits`] if the gateway has the maximum number of streams, or the caller its fair share.
    pub(crate) fn acquire_permit(&self, caller: &str) -> Result<CallerShare, NoUnits> {
        self.open_streams
            .take(caller, 1)
            .inspect_err(|_| self.rejected_streams.increment())
    }

    /// The number of open streams.
    pub(crate) fn open_streams(&self) -> usize {
        self.open_streams.in_use()
    }

    /// The maximum of open streams.
    pub(crate) fn open_streams_max(&self) -> usize {
        self.open_streams.units_max()
    }

    /// The number of streams rejected since the start.
    pub(crate) fn rejected_streams(&self) -> u64 {
        self.rejected_streams.get()
    }

    /// A queue for a stream of `caller`; see [`SubscriberQueue::new`]. It is paced unless the caller is
    /// anonymous: a gateway without authentication has no other callers to protect.
    pub(crate) fn queue(&self, caller: &str, replaying: bool) -> Arc<SubscriberQueue> {
        let queue = SubscriberQueue::new(&self.memory, caller, replaying);
        if !caller.is_empty() {
            queue.pace(&self.tasks);
        }
        queue
    }

    /// The pacer for the messages that a WebSocket of `caller` receives. As in [`Self::queue`], those of an anonymous
    /// caller pass at once.
    pub(crate) fn message_pacer(&self, caller: &str) -> MessagePacer {
        MessagePacer::new((!caller.is_empty()).then(|| self.memory.account(caller)))
    }

    /// Leases the hub of a class with objects in the partitions `groups`, and returns whether the hub is new.
    /// A hub that has ended, or that belongs to an earlier class with this name, is replaced; its present
    /// leases remain valid.
    pub(crate) fn lease(
        self: &Arc<Self>,
        key: &HubKey,
        class_id: u64,
        groups: &[u64],
    ) -> (HubLease, bool) {
        let mut hubs = self.hubs.lock();
        let existing = hubs
            .get(key)
            .filter(|hub| hub.is_usable(class_id, groups))
            .cloned();
        let is_new = existing.is_none();
        let hub = existing.unwrap_or_else(|| {
            let hub = Arc::new(Hub::new(
                key.clone(),
                class_id,
                groups.to_vec(),
                self.memory.clone(),
            ));
            hubs.insert(key.clone(), hub.clone());
            hub
        });
        hub.leases.fetch_add(1, Ordering::Relaxed);
        (
            HubLease {
                registry: self.clone(),
                hub,
            },
            is_new,
        )
    }
}

impl HubLease {
    pub(crate) fn hub(&self) -> &Arc<Hub> {
        &self.hub
    }
}

impl Drop for HubLease {
    fn drop(&mut self) {
        // locked before the decrement, so that `lease` cannot return a hub that is about to stop
        let mut hubs = self.registry.hubs.lock();
        if self.hub.leases.fetch_sub(1, Ordering::Relaxed) > 1 {
            return;
        }
        self.hub.stop.cancel();
        if let Entry::Occupied(entry) = hubs.entry(self.hub.key().clone())
            && Arc::ptr_eq(entry.get(), &self.hub)
        {
            entry.remove();
        }
    }
}
