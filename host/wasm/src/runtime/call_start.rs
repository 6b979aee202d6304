//! What a call waits for before its instance is created: a processor, and then its permit.
//!
//! A call that waits here has cost nearly nothing yet, so its client can leave and its class can
//! shed it without loss. Only the call of a client waits; see [`crate::admission`].

use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;

use oprc_types::error::Problem;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until};

use crate::admission::{ClientCall, MethodProfile};
use crate::call::CallContext;
use crate::fair_queue::{Call, Step, Work, flow_key};
use crate::instance::RunResources;
use crate::limits::{CallPermit, ExecutionTime};

/// A call waits for as long as it may run, or for this time if that is longer.
const WAIT_MIN: Duration = Duration::from_secs(5);
/// It does not wait in this part of its client's time, so the client learns that it has not run.
const REPLY_DIVISOR: u32 = 8;

/// The part of a run before its first wait. A guest that waits needs no processor, and may wait for
/// a call that does.
pub(crate) struct Computing<'c> {
    profile: &'c MethodProfile,
    since: Instant,
    /// `None` if the call has bypassed the fair queue.
    step: Option<Step>,
}

impl Drop for Computing<'_> {
    fn drop(&mut self) {
        self.profile.record_computing(self.since.elapsed());
    }
}

/// Returns the permit of a call with these `slots`. The caller passes the other value to
/// [`compute`].
///
/// # Errors
/// `overloaded` if the call is shed, or gets no permit in time.
pub(crate) async fn admit<'c>(
    limits: &RunResources,
    call: &'c CallContext,
    slots: u32,
) -> Result<(CallPermit, Option<Computing<'c>>), Problem> {
    let Some(client) = call.client.as_deref() else {
        return Ok((limits.permits.acquire(call, slots)?, None));
    };

    let mut since = Instant::now();
    client.check_delay(since)?;

    let profile = &*client.profile;
    let at_once = if profile.is_costly() {
        None
    } else {
        limits.permits.acquire_expected(call, slots)
    };
    let (permit, step) = if let Some(permit) = at_once {
        (permit, None)
    } else {
        // boxed, so that the futures of other calls stay small
        let admitted = Box::pin(wait(limits, call, client, slots)).await?;
        since = Instant::now();
        admitted
    };

    client.start(since);
    profile.decay_bytes();
    let computing = Computing {
        profile,
        since,
        step,
    };
    Ok((permit, Some(computing)))
}

async fn wait(
    limits: &RunResources,
    call: &CallContext,
    client: &ClientCall,
    slots: u32,
) -> Result<(CallPermit, Option<Step>), Problem> {
    let now = Instant::now();
    let in_order = async {
        let place = Call {
            caller: flow_key(&call.caller),
            object: call.object_key,
            running_max: client.profile.processors_max,
        };
        let work = Work::Start(&call.method, place);
        let flow = limits.scheduler.queue.flow(&call.class, work);
        // The thread first serves other requests. Otherwise a call that ends within one poll would
        // always find a processor, and the queue would form in the sockets, where it is not seen.
        if client.profile.is_costly() {
            yield_now().await;
        }
        let step = flow.step().await;
        // This is the last check. The head of a shedding queue is always near the limit, so a later
        // one would reject most of the calls that have occupied a processor.
        client.check_delay(Instant::now())?;

        let permit = limits
            .permits
            .wait(call, slots, |class| limits.idle.evict(class));
        Ok((permit.await?, Some(step)))
    };
    let left = client.deadline.saturating_duration_since(now);
    let usable = left.saturating_sub(left / REPLY_DIVISOR);
    let until = now + usable.min(call.wall_time().max(WAIT_MIN));
    tokio::select! {
        biased;
        admitted = in_order => admitted,
        () = client.urgent() => Ok((limits.permits.acquire(call, slots)?, None)),
        () = sleep_until(until) => {
            // An estimate that is too high must not keep the method out for good.
            client.profile.decay_bytes();
            Err(client.time_out())
        }
    }
}

/// Drives `run`, and drops `computing` when that first waits.
pub(crate) async fn compute<F: Future>(
    mut computing: Option<Computing<'_>>,
    time: &ExecutionTime,
    mut run: Pin<&mut F>,
) -> F::Output {
    poll_fn(|cx| {
        let polled = run.as_mut().poll(cx);
        if let Some(step) = computing.as_mut().and_then(|it| it.step.as_mut()) {
            step.cost = time.used();
        }
        if polled.is_ready() || !time.is_interrupted() {
            drop(computing.take());
        }
        polled
    })
    .await
}
