//! Lets one request at a time use an idempotency key. A server rejects a key that is in use, often with 409.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use hyper::header::HeaderValue;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// The keys of this host's requests that have no response yet. The token of a key is cancelled when its lock is dropped.
#[derive(Clone, Default)]
pub(super) struct KeyLocks(Arc<Mutex<HashMap<HeaderValue, CancellationToken>>>);

/// Dropping it frees its key.
pub(crate) struct KeyLock {
    locks: KeyLocks,
    key: HeaderValue,
}

impl KeyLocks {
    /// Waits until `key` is free, and locks it.
    pub(super) async fn lock(self, key: HeaderValue) -> KeyLock {
        while let Err(freed) = self.try_lock(key.clone()) {
            freed.cancelled().await;
        }
        KeyLock { locks: self, key }
    }

    fn try_lock(&self, key: HeaderValue) -> Result<(), CancellationToken> {
        match self.0.lock().entry(key) {
            Entry::Occupied(locked) => Err(locked.get().clone()),
            Entry::Vacant(free) => {
                free.insert(CancellationToken::new());
                Ok(())
            }
        }
    }
}

impl Drop for KeyLock {
    fn drop(&mut self) {
        let freed = self.locks.0.lock().remove(&self.key);
        if let Some(freed) = freed {
            freed.cancel();
        }
    }
}
