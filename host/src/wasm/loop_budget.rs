//! Bounds the host's work in one poll of the engine's event loop.
//!
//! A guest can queue a thousand writes to streams and futures, or connect a body to its output. The loop then copies them in a row.
//! No code of the guest runs meanwhile, so nothing interrupts the turn. So the readers of such writes share a budget. When it is
//! spent, they wait for the next poll of the turn.
//!
//! The budget counts bytes and not time. So small writes end in the same order in each run of a turn.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;

use super::cpu_time_and_deadline::ExecutionTime;

/// The bytes after which readers wait. The last write can exceed them.
pub(super) const BUDGET_BYTES: usize = 64 * 1024;
/// A shorter write counts as this many bytes.
const WRITE_BYTES_MIN: usize = 256;

/// The budget of one run in the async engine.
pub(super) struct LoopBudget {
    execution_time: Arc<ExecutionTime>,
    spent: Mutex<Spent>,
}

#[derive(Default)]
struct Spent {
    /// [`ExecutionTime::of_finished_polls`], which changes after each poll that took time.
    earlier_polls: Duration,
    bytes: usize,
}

impl LoopBudget {
    pub(super) fn new(execution_time: Arc<ExecutionTime>) -> Self {
        Self {
            execution_time,
            spent: Mutex::default(),
        }
    }

    /// Returns `Ready` if some of the budget is left. Otherwise wakes the task, whose next poll has a new budget.
    pub(super) fn poll_ready(&self, cx: &Context<'_>) -> Poll<()> {
        let earlier_polls = self.execution_time.of_finished_polls();
        let mut spent = self.spent.lock();
        if spent.earlier_polls != earlier_polls {
            spent.earlier_polls = earlier_polls;
            spent.bytes = 0;
        }
        if spent.bytes < BUDGET_BYTES {
            return Poll::Ready(());
        }
        drop(spent);
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Counts a write that [`Self::poll_ready`] has allowed.
    pub(super) fn spend(&self, bytes: usize) {
        self.spent.lock().bytes += bytes.max(WRITE_BYTES_MIN);
    }

    /// Starts a new budget, because the guest calls the host. That checks the time, so a write in the call need not wait.
    pub(super) fn renew(&self) {
        self.spent.lock().bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[test]
    fn readers_wait_when_the_budget_is_spent() {
        let budget = LoopBudget::new(Arc::new(ExecutionTime::new()));
        let is_left = || {
            let cx = Context::from_waker(Waker::noop());
            budget.poll_ready(&cx).is_ready()
        };
        budget.spend(BUDGET_BYTES - 1);
        assert!(is_left());
        budget.renew();
        budget.spend(BUDGET_BYTES - WRITE_BYTES_MIN);
        assert!(is_left());
        budget.spend(1);
        assert!(!is_left());
    }
}
