//! Ends the crash loop of a message whose run kills its host.
//!
//! A dead host cannot count an attempt, so the count must be in the log before the run. Only a
//! message that a leader has inherited from an earlier one pays for this entry. Each end of a run
//! resets the count, whatever its result.
//!
//! | Lost runs | The leader |
//! | --- | --- |
//! | none, and the message became ready in this term | runs it |
//! | below [`ISOLATED_FROM`] | counts the run, and runs it |
//! | below [`LOST_RUNS_MAX`] | does the same, but for one such message at a time, so that a crash counts only for its cause |
//! | [`LOST_RUNS_MAX`] | makes it a dead letter, or pauses its workflow |
//!
//! Lost runs are counted apart from failed attempts. A new attempt gives nested calls new ids, and
//! a class with a single attempt must not lose messages in an ordinary crash.

use oprc_odgm::{ReadyKey, ReadyMessage, SettleAction, SettleMessage};
use oprc_pool::ClassSemaphores;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ClassName;
use tokio::sync::Mutex;

use crate::turn::retry_policy::settle;

/// A message with this many lost runs does not run beside another such message.
pub(super) const ISOLATED_FROM: u32 = 2;
/// A message with this many lost runs does not run again.
pub(super) const LOST_RUNS_MAX: u32 = 5;

/// Lets one message with many lost runs run at a time on this host. The classes take turns.
pub(super) struct Isolation {
    classes: ClassSemaphores,
    host: Mutex<()>,
}

impl Isolation {
    pub(super) fn new() -> Self {
        Self {
            classes: ClassSemaphores::new(1),
            host: Mutex::default(),
        }
    }

    /// Waits behind at most one message of each other class, once it is the first of its own.
    /// Returns a guard.
    pub(super) async fn enter(&self, class: &ClassName) -> impl Send {
        let permit = self.classes.of(class).acquire_owned().await;
        (self.host.lock().await, permit)
    }
}

/// Whether an earlier leader may have died of this message. An expiry or a cancellation runs no
/// guest, so it is never a suspect.
pub(super) fn is_suspect(ready: &ReadyMessage, leading_since_ms: u64) -> bool {
    let is_inherited = ready.lost_runs > 0 || ready.key.at_ms <= leading_since_ms;
    is_inherited && ready.message.is_call()
}

/// The log entry that sets the count of a message.
pub(super) fn set_count(key: ReadyKey, lost_runs: u32) -> SettleMessage {
    SettleMessage {
        lost_runs,
        ..settle(key, SettleAction::SetLostRuns)
    }
}

/// The problem of the dead letter.
pub(super) fn too_many() -> Problem {
    let detail = format!(
        "the host stopped or lost its leadership during the last {LOST_RUNS_MAX} runs of the message"
    );
    Problem::new(Code::Internal, detail)
        .with_execution(Execution::Unknown)
        .hint("the message may crash its host: check the hosts' logs before you retry it by its id")
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt as _;

    use super::*;
    use crate::tests::test_class;

    #[tokio::test]
    async fn suspect_passes_the_waiting_suspects_of_another_class() {
        let isolation = Isolation::new();
        let [busy, other] = ["A", "B"].map(test_class);
        let running = isolation.enter(&busy).await;
        let mut of_busy = pin!(isolation.enter(&busy));
        let mut of_other = pin!(isolation.enter(&other));
        assert!(of_busy.as_mut().now_or_never().is_none());
        assert!(of_other.as_mut().now_or_never().is_none());
        drop(running);
        assert!(of_busy.now_or_never().is_none());
        assert!(of_other.now_or_never().is_some());
    }
}
