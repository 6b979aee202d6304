//! Lets a task, a message or an asynchronous call wait for a worker before its delivery begins.
//!
//! So the wait costs no log entry, no attempt and no wall time, and delays no handover of the
//! partition.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use oprc_mesh::ExternalFunction;
use oprc_odgm::{Message, MessageKind, Partition, ReadyKey, ReadyMessage};
use oprc_types::error::Problem;
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::delivery::{is_decided, receiver_settings};
use super::purged_receivers::is_for_purged_class;
use crate::executor::TurnExecutor;
use crate::invocations::InvocationKey;

/// How often waiting work looks whether it still needs a worker.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// A ready message whose function is external.
pub(super) struct ExternalWork {
    pub(super) function: ExternalFunction,
    key: ReadyKey,
    /// Without its payload, which waits on the disk.
    message: Message,
}

/// The function of a message, if workers run it.
pub(crate) fn external_function(
    turns: &TurnExecutor,
    message: &Message,
) -> Option<ExternalFunction> {
    if !message.object.is_empty() || !message.is_call() {
        return None;
    }
    let catalog = turns.locator.catalog();
    let is_external = receiver_settings(&catalog, message)?.is_external(&message.method);
    if !is_external || is_for_purged_class(turns, message) {
        return None;
    }
    Some((message.class.parse().ok()?, message.method.parse().ok()?))
}

impl ExternalWork {
    /// `None` if the delivery of the message needs no worker.
    pub(super) fn of(
        turns: &TurnExecutor,
        partition: &Partition,
        ready: &ReadyMessage,
    ) -> Option<Self> {
        let work = Self {
            function: external_function(turns, &ready.message)?,
            key: ready.key,
            message: Message {
                payload: Bytes::new(),
                ..ready.message.clone()
            },
        };
        (work.has_ended(partition) != Ok(true)).then_some(work)
    }

    pub(super) fn is_task(&self) -> bool {
        self.message.kind() == MessageKind::Task
    }

    /// Waits for a permit of `limit` and for a free worker, and returns the guard of both. `None`
    /// if the delivery must begin again, such as after a cancellation or a deployment.
    pub(super) async fn wait<'a>(
        &self,
        turns: &'a TurnExecutor,
        partition: &Partition,
        limit: &'a Semaphore,
    ) -> Option<impl Send + use<'a>> {
        let reserve = async {
            let permit = limit.acquire().await;
            drop(partition.admit_task().await);
            let invocation = self.message.invocation_id();
            let worker = turns.guests.workers.reserve(&self.function, invocation);
            (permit, worker.await)
        };
        let until_obsolete = async {
            sleep(CHECK_INTERVAL).await;
            while self.needs_worker(turns, partition) {
                sleep(CHECK_INTERVAL).await;
            }
        };
        let reserved = tokio::select! {
            biased;
            reserved = reserve => reserved,
            () = until_obsolete => return None,
        };

        // The worker waits for its reply, so it is not kept during a handover.
        let running = partition.admit_task().now_or_never()?;
        let guard = (reserved, running);
        self.needs_worker(turns, partition).then_some(guard)
    }

    fn needs_worker(&self, turns: &TurnExecutor, partition: &Partition) -> bool {
        let (class, _) = &self.function;
        self.has_ended(partition) == Ok(false)
            && partition.leader_term().is_ok()
            && external_function(turns, &self.message).is_some()
            && turns.locator.catalog().check_writable(class).is_ok()
    }

    /// Whether the work was cancelled, or has an outcome.
    fn has_ended(&self, partition: &Partition) -> Result<bool, Problem> {
        if !partition.messages().is_ready(self.key)? {
            return Ok(true);
        }
        match &self.message.async_invocation {
            Some(call) => is_decided(partition, &InvocationKey::of(&self.message, call)),
            None => Ok(false),
        }
    }
}
