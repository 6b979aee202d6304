//! The transactions whose atomic methods run on this host. While one is listed, it may still commit.

use std::collections::HashSet;
use std::sync::Arc;

use parking_lot::Mutex;

/// The ids of the running transactions.
#[derive(Default)]
pub(crate) struct RunningTransactions(Mutex<HashSet<String>>);

/// Keeps a transaction in the list until it is dropped.
pub(crate) struct RunningTransaction {
    all: Arc<RunningTransactions>,
    id: String,
}

impl RunningTransactions {
    /// Adds a transaction. To be called before anything of it leaves the host.
    pub(super) fn begin(self: &Arc<Self>, id: &str) -> Arc<RunningTransaction> {
        self.0.lock().insert(id.to_owned());
        Arc::new(RunningTransaction {
            all: self.clone(),
            id: id.to_owned(),
        })
    }

    pub(super) fn contains(&self, id: &str) -> bool {
        self.0.lock().contains(id)
    }
}

impl Drop for RunningTransaction {
    fn drop(&mut self) {
        self.all.0.lock().remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transaction_runs_until_its_last_guard_is_dropped() {
        let all = Arc::<RunningTransactions>::default();
        let method = all.begin("t");
        let commit = method.clone();
        drop(method);
        assert!(all.contains("t"));
        drop(commit);
        assert!(!all.contains("t"));
    }
}
