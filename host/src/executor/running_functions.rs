//! Lets the retry of a function's call wait for the request that is running that call.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::invocations::InvocationKey;

/// The calls that run on this host, each with a semaphore that is closed when the run has ended.
#[derive(Default)]
pub(super) struct RunningFunctions(Mutex<HashMap<InvocationKey, Arc<Semaphore>>>);

/// Keeps other requests with the same key waiting until it is dropped.
pub(super) struct Running<'a> {
    functions: &'a RunningFunctions,
    key: &'a InvocationKey,
}

impl RunningFunctions {
    /// Waits until no other request runs this call.
    pub(super) async fn begin<'a>(&'a self, key: &'a InvocationKey) -> Running<'a> {
        loop {
            let earlier = {
                let mut running = self.0.lock();
                let Some(earlier) = running.get(key) else {
                    running.insert(key.clone(), Arc::new(Semaphore::new(0)));
                    return Running {
                        functions: self,
                        key,
                    };
                };
                earlier.clone()
            };
            drop(earlier.acquire().await);
        }
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        if let Some(ended) = self.functions.0.lock().remove(self.key) {
            ended.close();
        }
    }
}
