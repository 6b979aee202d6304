//! The hubs of a gateway: one for each class that has subscribers, and for each content that they
//! want.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::hub::{Hub, HubKey};

/// All hubs of a gateway.
#[derive(Default)]
pub(crate) struct Hubs {
    leases: Mutex<HashMap<HubKey, Weak<HubLease>>>,
}

/// The subscribers of a hub share this, and the hub stops with the last of them. Its own tasks hold
/// only the hub.
pub(super) struct HubLease {
    pub(super) hub: Arc<Hub>,
}

impl Drop for HubLease {
    fn drop(&mut self) {
        self.hub.stop.cancel();
    }
}

impl Hubs {
    /// Leases the hub for `key`. If there is none, or it has ended, this creates one and passes it
    /// to `start`.
    pub(super) fn lease(&self, key: HubKey, start: impl FnOnce(Arc<Hub>)) -> Arc<HubLease> {
        let mut leases = self.leases.lock();
        let existing = leases.get(&key).and_then(Weak::upgrade);
        if let Some(lease) = existing.filter(|lease| lease.hub.ended().is_none()) {
            return lease;
        }
        leases.retain(|_, lease| lease.strong_count() > 0);
        let hub = Arc::new(Hub::new(key.clone()));
        start(hub.clone());
        let lease = Arc::new(HubLease { hub });
        leases.insert(key, Arc::downgrade(&lease));
        lease
    }
}
