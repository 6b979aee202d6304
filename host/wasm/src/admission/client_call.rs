//! Follows the call of a client from its arrival at the host to its end.

use std::collections::HashMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use oprc_types::error::{Code, Problem};
use oprc_types::future::yield_to_ready_tasks;
use oprc_types::id::{ClassName, MethodName};
use parking_lot::Mutex;
use tokio::sync::SetOnce;
use tokio::time::Instant;

use super::load_shedder::{DELAY_MIN, LoadShedder, Outcome};
use super::method_profile::MethodProfile;

/// The profiles of one class. A generic handler has any number of methods.
const PROFILES_MAX: usize = 1_024;
/// A call counts as late, however patient its client is, if this many others waited both at its
/// arrival and at its start, and it has waited for [`STANDING_DELAY`]. Such a queue would outlast
/// the overload by many seconds. A single burst of twice as many calls does not meet this.
const STANDING_CALLS: usize = 512;
const STANDING_DELAY: Duration = Duration::from_secs(1);
/// When a rejected call should be tried again.
const RETRY_AFTER_MS: u64 = 1_000;

/// Registers the calls of the classes of one component.
pub(crate) struct Arrivals {
    processors: usize,
    initial_bytes: usize,
    classes: Mutex<HashMap<ClassName, ClassEntry>>,
}

#[derive(Default)]
struct ClassEntry {
    load: Arc<ClassLoad>,
    profiles: HashMap<MethodName, Arc<MethodProfile>>,
}

#[derive(Debug, Default)]
struct ClassLoad {
    /// The calls that have neither started nor ended.
    waiting: AtomicUsize,
    /// The calls that have not ended.
    in_progress: AtomicUsize,
    shedder: Mutex<LoadShedder>,
}

/// A call for which a client waits, and no guest.
#[derive(Debug)]
pub struct ClientCall {
    pub(crate) profile: Arc<MethodProfile>,
    pub(crate) deadline: Instant,
    load: Arc<ClassLoad>,
    arrived: Instant,
    waiting_at_arrival: usize,
    /// The delay of the call and its outcome so far, once it has left the queues.
    dequeued: OnceLock<(Duration, Outcome)>,
    urgent: SetOnce<()>,
}

/// Reports the end of a call. If it is dropped without [`Self::finish`], the client has left.
pub struct ClientGuard {
    call: Arc<ClientCall>,
    is_answered: bool,
}

impl Arrivals {
    /// Up to `processors` calls of a costly method compute together. A method that has not run yet
    /// is expected to need `initial_bytes`.
    pub(crate) fn new(processors: usize, initial_bytes: usize) -> Self {
        Self {
            processors,
            initial_bytes,
            classes: Mutex::default(),
        }
    }

    /// Registers a call that arrives now.
    pub(crate) fn add(
        &self,
        class: &ClassName,
        method: &MethodName,
        deadline: Instant,
    ) -> ClientGuard {
        let mut classes = self.classes.lock();
        let ClassEntry { load, profiles } = classes.entry(class.clone()).or_default();
        if profiles.len() >= PROFILES_MAX {
            profiles.retain(|_, profile| Arc::strong_count(profile) > 1);
        }
        let new = || Arc::new(MethodProfile::new(self.processors, self.initial_bytes));
        let profile = Arc::clone(profiles.entry(method.clone()).or_insert_with(new));
        let load = Arc::clone(load);
        drop(classes);

        load.in_progress.fetch_add(1, Relaxed);
        let call = ClientCall {
            waiting_at_arrival: load.waiting.fetch_add(1, Relaxed),
            profile,
            deadline,
            load,
            arrived: Instant::now(),
            dequeued: OnceLock::new(),
            urgent: SetOnce::new(),
        };
        ClientGuard {
            call: Arc::new(call),
            is_answered: false,
        }
    }
}

impl ClientCall {
    /// Ends the wait for a processor and for memory: the call starts at once, or fails.
    pub fn make_urgent(&self) {
        let _already_set = self.urgent.set(());
    }

    /// Lets the other ready tasks of the thread run first, so that concurrent calls pass each stage
    /// back to back, while its code is in the caches of the processor. The call must not have its
    /// object, because others would wait for that.
    ///
    /// The only call of a class goes on at once, since the pause would just add latency. All others
    /// pause, so they keep their order.
    pub async fn yield_to_other_calls(&self) {
        if self.load.in_progress.load(Relaxed) > 1 {
            yield_to_ready_tasks().await;
        }
    }

    /// Waits for [`Self::make_urgent`].
    pub(crate) async fn urgent(&self) {
        self.urgent.wait().await;
    }

    /// The time since the arrival of the call.
    fn delay(&self, now: Instant) -> Duration {
        now - self.arrived
    }

    /// Checks the delay so far. A call that has started before always passes.
    ///
    /// # Errors
    /// `overloaded` if its class sheds the call.
    pub(crate) fn check_delay(&self, now: Instant) -> Result<(), Problem> {
        let delay = self.delay(now);
        if delay < DELAY_MIN
            || self.dequeued.get().is_some()
            || !self.load.shedder.lock().sheds(delay, now)
        {
            return Ok(());
        }
        self.dequeue(delay, Outcome::Shed);
        Err(rejection(
            "the class gets more calls than this host can run in time",
        ))
    }

    /// Notes that a run of the call starts.
    pub(crate) fn start(&self, now: Instant) {
        let delay = self.delay(now);
        let is_standing = delay >= STANDING_DELAY
            && self.waiting_at_arrival >= STANDING_CALLS
            && self.load.waiting.load(Relaxed) > STANDING_CALLS;
        let outcome = if is_standing {
            Outcome::Late(delay)
        } else {
            Outcome::Served
        };
        self.dequeue(delay, outcome);
    }

    /// Notes that the call cannot wait any longer, and returns its problem.
    pub(crate) fn time_out(&self) -> Problem {
        let delay = self.arrived.elapsed();
        self.dequeue(delay, Outcome::Late(delay));
        rejection(&format!(
            "the call has waited for {} ms, and its class still lacks a processor, slot or memory",
            delay.as_millis()
        ))
    }

    /// Only the first use has an effect. Returns the arguments of that one.
    fn dequeue(&self, delay: Duration, outcome: Outcome) -> (Duration, Outcome) {
        *self.dequeued.get_or_init(|| {
            self.load.waiting.fetch_sub(1, Relaxed);
            (delay, outcome)
        })
    }
}

impl ClientGuard {
    /// The call, for the contexts of its runs.
    pub fn call(&self) -> &Arc<ClientCall> {
        &self.call
    }

    /// Notes that the client gets this result.
    pub fn finish<T>(mut self, result: &Result<T, Problem>) {
        self.is_answered = !matches!(result, Err(problem) if problem.kind() == Code::Deadline);
    }
}

impl Drop for ClientGuard {
    fn drop(&mut self) {
        self.call.load.in_progress.fetch_sub(1, Relaxed);

        let now = Instant::now();
        let total = now - self.call.arrived;
        let (delay, mut outcome) = self.call.dequeue(total, Outcome::Served);
        // If the run took most of the time, a shorter queue would not have kept the client.
        let has_left = !self.is_answered && matches!(outcome, Outcome::Served);
        if has_left && delay >= DELAY_MIN.max(total / 2) {
            outcome = Outcome::Late(delay);
        }
        self.call.load.shedder.lock().record(outcome, now);
    }
}

fn rejection(detail: &str) -> Problem {
    Problem {
        is_shed: true,
        ..Problem::not_run(Code::Overloaded, detail).retry_after_ms(RETRY_AFTER_MS)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::task::JoinSet;
    use tokio::time::{sleep, timeout};

    use super::*;
    use crate::fair_queue::{Call, FairQueue, Work};

    thread_local! {
        static QUEUE: FairQueue = FairQueue::new(1);
    }

    /// The time of a call in these tests, in which one runs at a time.
    const RUN: Duration = Duration::from_millis(12);
    const PATIENT: Duration = Duration::from_secs(30);

    /// Returns the latency of a call, if it succeeds.
    async fn call(arrivals: Arc<Arrivals>, patience: Duration) -> Option<Duration> {
        let begun = Instant::now();
        let class = ClassName::parse("A").unwrap();
        let method = &MethodName::parse("m").unwrap();
        let guard = arrivals.add(&class, method, begun + PATIENT);
        let place = Call {
            caller: 0,
            object: 0,
            running_max: 1,
        };
        let work = Work::Start(method, place);
        let flow = QUEUE.with(|queue| queue.flow(&class, work));
        let run = async {
            let _step = flow.step().await;
            guard.call().check_delay(Instant::now())?;
            guard.call().start(Instant::now());
            sleep(RUN).await;
            Ok(begun.elapsed())
        };
        let result = timeout(patience, run).await.ok()?;
        guard.finish(&result);
        result.ok()
    }

    #[tokio::test(start_paused = true)]
    async fn overloaded_class_keeps_its_goodput_and_recovers_with_any_timeout() {
        for patience in [RUN * 20, RUN * 200, PATIENT] {
            let arrivals = Arc::new(Arrivals::new(1, 0));
            let mut overload = JoinSet::new();
            for _ in 0..4_500 {
                overload.spawn(call(arrivals.clone(), patience));
                sleep(RUN / 3).await;
            }

            sleep(Duration::from_secs(1)).await;
            assert_eq!(call(arrivals, patience).await, Some(RUN), "{patience:?}");
            let served = overload.join_all().await.into_iter().flatten().count();
            assert!(served > 1_200, "{patience:?}: {served} of 1,500");
        }
    }

    fn add(arrivals: &Arrivals, class: &str) -> ClientGuard {
        let class = ClassName::parse(class).unwrap();
        let method = MethodName::parse("m").unwrap();
        let deadline = Instant::now() + PATIENT;
        arrivals.add(&class, &method, deadline)
    }

    #[tokio::test(start_paused = true)]
    async fn call_yields_only_while_its_class_has_another() {
        let arrivals = Arrivals::new(1, 0);
        let [call, other, _of_other_class] = ["A", "A", "B"].map(|class| add(&arrivals, class));
        let yields = || call.call().yield_to_other_calls().now_or_never().is_none();
        assert!(yields());

        drop(other);
        assert!(!yields());
    }

    #[tokio::test(start_paused = true)]
    async fn calls_that_yield_keep_their_order() {
        let arrivals = Arrivals::new(1, 0);
        let order = Arc::new(Mutex::new(Vec::new()));
        let mut calls = JoinSet::new();
        for number in 0..10 {
            let guard = add(&arrivals, "A");
            let order = Arc::clone(&order);
            calls.spawn(async move {
                guard.call().yield_to_other_calls().await;
                order.lock().push(number);
            });
        }

        calls.join_all().await;
        assert_eq!(*order.lock(), (0..10).collect::<Vec<_>>());
    }

    #[tokio::test(start_paused = true)]
    async fn burst_and_patient_clients_are_not_shed() {
        for (clients, calls) in [(1_024, 1), (256, 8)] {
            let arrivals = Arc::new(Arrivals::new(1, 0));
            let client = |arrivals: Arc<Arrivals>| async move {
                for _ in 0..calls {
                    assert!(call(arrivals.clone(), PATIENT).await.is_some());
                }
            };
            let running: JoinSet<_> = (0..clients).map(|_| client(arrivals.clone())).collect();
            running.join_all().await;
        }
    }
}
