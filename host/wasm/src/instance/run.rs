//! The run of one turn in an instance: its permit, its store, and its result.

use std::sync::Arc;
use std::time::Duration;

use oprc_types::catalog::MethodKind;
use oprc_types::error::{Code, Problem};
use tokio::time::Instant;
use wasmtime::component::Instance;
use wasmtime::{Engine, Store};

use super::idle::{IdleInstance, IdleInstances};
use super::refusal::{is_refusal, report_failure};
use super::stdio;
use super::store_data::{StoreData, begin_call, new_store};
use super::trap::to_problem;
use crate::call::{CallContext, ObjectAccess};
use crate::http::{HttpClient, OpenRequest};
use crate::journal::without_secrets;
use crate::limits::{
    CallPermit, CallPermits, EpochTicker, ExecutionTime, Scheduler, TickerGuard, queued_time,
};
use crate::value::too_large;

/// A late run is not at fault if it was queued for more than this part of its time. The extra time
/// of a replay covers a shorter wait.
const QUEUED_TIME_DIVISOR: u32 = 10;
/// The detail of the problem of such a run.
const QUEUE_TIMEOUT: &str =
    "the call has waited too long for a processor, behind other calls of its class";
/// When such a call should be tried again.
const RETRY_AFTER_MS: u64 = 1_000;

/// Limits and services that the turns of all components share.
#[derive(Clone)]
pub(crate) struct RunResources {
    pub(crate) ticker: Arc<EpochTicker>,
    pub(crate) scheduler: Arc<Scheduler>,
    pub(crate) permits: CallPermits,
    pub(crate) idle: Arc<IdleInstances>,
    pub(crate) http_client: HttpClient,
}

impl RunResources {
    /// The data of a turn that begins now.
    pub(crate) fn turn_data(
        &self,
        call: &Arc<CallContext>,
        access: Box<dyn ObjectAccess>,
    ) -> StoreData {
        StoreData::new(
            &self.http_client,
            &self.scheduler,
            Arc::clone(call),
            access,
            Instant::now() + call.wall_time(),
            Arc::new(ExecutionTime::new()),
        )
    }
}

/// One run. The caller polls its work with [`crate::limits::run_metered`] until `deadline`, and
/// then calls [`Self::end`].
pub(crate) struct InstanceRun<'p> {
    _ticker_guard: TickerGuard<'p>,
    pub(crate) store: Store<StoreData>,
    pub(crate) execution_time: Arc<ExecutionTime>,
    /// The earlier of [`StoreData::deadline`] and the caller's deadline. The guest never sees it.
    pub(crate) deadline: Instant,
}

/// The result of a run, and the access that it was started with.
pub(crate) type RunResult<T> = (Result<T, Problem>, Box<dyn ObjectAccess>);

impl<'p> InstanceRun<'p> {
    /// Begins a turn that has its permit, in the store of an `idle` instance or in a new one.
    pub(crate) fn begin(
        limits: &'p RunResources,
        permit: CallPermit,
        engine: &Engine,
        idle: Option<Store<StoreData>>,
        call: &Arc<CallContext>,
        access: Box<dyn ObjectAccess>,
    ) -> Self {
        let ticker_guard = limits.ticker.begin_turn();
        let data = limits.turn_data(call, access);
        let deadline = data.deadline.min(call.deadline);
        let execution_time = Arc::clone(&data.execution_time);
        let mut store = match idle {
            Some(mut store) => {
                store.data_mut().replace_turn(data);
                store
            }
            None => new_store(engine, data),
        };
        begin_call(&mut store, permit);
        Self {
            _ticker_guard: ticker_guard,
            store,
            execution_time,
            deadline,
        }
    }

    /// See [`end_run`].
    pub(crate) fn end<T>(self, output: Option<wasmtime::Result<T>>) -> RunResult<T> {
        end_run(self.store, output)
    }

    /// Ends a successful run, and keeps its instance. [`StoreData::is_reusable`] must be true.
    pub(crate) fn suspend(mut self, instance: Instance) -> (IdleInstance, Box<dyn ObjectAccess>) {
        let idle = self.store.data().without_turn();
        let StoreData {
            mut access, call, ..
        } = self.store.data_mut().replace_turn(idle);
        self.store.data_mut().memory.end_call();
        access.record_memory(&call.class, self.store.data().memory.bytes());
        access.record_processor_time(self.execution_time.used());
        (IdleInstance::new(self.store, instance), access)
    }
}

/// Ends a run. `output` is what the guest returned, or `None` if the deadline passed first.
pub(crate) fn end_run<T>(
    mut store: Store<StoreData>,
    output: Option<wasmtime::Result<T>>,
) -> RunResult<T> {
    let data = store.data_mut();
    let result = match (data.take_http_misuse(), output) {
        (Some(misuse), _) => Err(misuse),
        (None, Some(Ok(value))) => Ok(value),
        (None, Some(Err(error))) => Err(limit_error_size(to_problem(&error, data), &data.call)),
        (None, None) => {
            let callee = data.pending_callee.as_ref().map(ToString::to_string);
            let problem = timeout_problem(
                &data.call,
                data.deadline,
                callee.as_deref(),
                data.has_waited(),
                queued_time() + data.primitives.queued_time(),
            );
            Err(match data.open_request() {
                Some(request) => name_request(problem, &request, &data.call),
                None => problem,
            })
        }
    };
    let result = result.map_err(|problem| name_refusal(problem, data.socket_refusal()));
    let result = result.map_err(|problem| uncaught_refusal(problem, data));
    // The system can refuse memory to one run only, and the guest can go on without it.
    if data.memory.exceeded().is_some() {
        data.access.note_impure();
    }
    let memory_bytes = data.memory.bytes();
    let is_deciding = data.is_authorizing && !data.call.is_replay;
    let StoreData {
        mut access,
        call,
        execution_time,
        ..
    } = store.into_data();
    let result = result.map_err(|problem| {
        if is_deciding {
            return report_failure(problem, &call, &*access);
        }
        stdio::log_failure(&problem, &call, &*access);
        problem
    });
    // a call with wrong arguments has no instance
    if memory_bytes > 0 {
        access.record_memory(&call.class, memory_bytes);
        access.record_processor_time(execution_time.used());
    }
    (result, access)
}

/// Returns the limit on the request and, separately, on the result.
pub(crate) fn payload_bytes_max(call: &CallContext) -> usize {
    (call.limits.payload_kib as usize).saturating_mul(1024)
}

/// Checks a request before it runs.
///
/// # Errors
/// `payload-too-large` past the class's limit, `deadline` if the caller's deadline has passed.
pub(crate) fn check_request(call: &CallContext, request_bytes: usize) -> Result<(), Problem> {
    let bytes_max = payload_bytes_max(call);
    if request_bytes > bytes_max {
        let detail =
            format!("the request has {request_bytes} bytes; the limit of the class is {bytes_max}");
        return Err(Problem::new(Code::PayloadTooLarge, detail).public());
    }
    if call.deadline <= Instant::now() {
        return Err(Problem::new(
            Code::Deadline,
            "the deadline passed before the method started",
        ));
    }
    Ok(())
}

/// Applies the limit on results to the function's own error.
fn limit_error_size(problem: Problem, call: &CallContext) -> Problem {
    let checked = check_result_size("the method's error", problem.error.len(), call);
    checked.err().unwrap_or(problem)
}

/// Checks the size of what a function has returned. `what` names it in the problem.
///
/// # Errors
/// `payload-too-large` past the class's limit.
pub fn check_result_size(what: &str, bytes: usize, call: &CallContext) -> Result<(), Problem> {
    let bytes_max = payload_bytes_max(call);
    if bytes <= bytes_max {
        return Ok(());
    }
    Err(too_large(&format!("{what} has {bytes} bytes"), bytes_max))
}

/// The problem of a run that reached its deadline. `pending_callee` is the nested call that it
/// waited for. See [`StoreData::has_waited`] for `has_waited`.
fn timeout_problem(
    call: &CallContext,
    wall_deadline: Instant,
    pending_callee: Option<&str>,
    has_waited: bool,
    queued: Duration,
) -> Problem {
    let prefix = call.limit_prefix();
    let wall_ms = call.limits.wall_ms;
    if let Some(callee) = pending_callee {
        let limit = if wall_deadline <= call.deadline {
            format!("{prefix}wall_ms = {wall_ms}")
        } else {
            "the caller's deadline".to_owned()
        };
        return Problem::new(
            Code::CallTimeout,
            format!("{callee} did not respond within {limit}"),
        );
    }
    // `wall-limit` uses an attempt of a replay, and the last attempt drops the turn's writes. Load
    // must not cause that. A guest that waits for no timer or server is only late because of load,
    // since `cpu_ms` limits its own work.
    if call.is_replay && !has_waited {
        let detail = "the replay has waited too long for a processor or for other objects";
        return Problem::new(Code::CallTimeout, detail);
    }
    if wall_deadline <= call.deadline {
        if queued > call.wall_time() / QUEUED_TIME_DIVISOR {
            if call.is_replay {
                return Problem::new(Code::CallTimeout, QUEUE_TIMEOUT);
            }
            return Problem::not_run(Code::Overloaded, QUEUE_TIMEOUT)
                .retry_after_ms(RETRY_AFTER_MS);
        }
        let detail = format!("the method took longer than {prefix}wall_ms = {wall_ms}");
        Problem::new(Code::WallLimit, detail).hint(format!(
            "raise {prefix}wall_ms in the manifest, or do less in one call"
        ))
    } else {
        Problem::new(
            Code::Deadline,
            "the caller's deadline passed while the method ran",
        )
    }
}

/// Adds the request that a late run has waited for to its problem.
fn name_request(mut problem: Problem, request: &OpenRequest, call: &CallContext) -> Problem {
    let remedy = match problem.kind() {
        Code::WallLimit => "raise wall_ms in the manifest",
        Code::Deadline => "give the call a later deadline",
        _ => return problem,
    };
    let target = without_secrets(&request.target);
    problem.detail = format!("{}: the response to {target} had not ended", problem.detail);
    if call.kind == MethodKind::Task {
        return problem;
    }
    // A request that began late, such as after the failover of a callee, may well end in a replay.
    let wall = Duration::from_millis(call.limits.wall_ms);
    let is_slow = request.since.elapsed() >= if call.is_replay { wall } else { wall / 2 };
    problem.counts_as_attempt = problem.kind() == Code::WallLimit && is_slow && request.may_change;
    problem.hint(format!(
        "send the request in a task, which can wait for minutes; or {remedy}"
    ))
}

/// Adds the reason of a refused socket to the problem of its run. The guest gets only an error
/// code, which a driver may replace with its own error, or retry until the time is up.
fn name_refusal(mut problem: Problem, refusal: Option<String>) -> Problem {
    if let Some(refusal) = refusal
        && matches!(
            problem.kind(),
            Code::FunctionError | Code::Trap | Code::WallLimit | Code::CpuLimit | Code::Deadline
        )
        && !problem.detail.contains(&refusal)
        && !problem.error.contains(&refusal)
    {
        problem.detail = format!("a socket was refused ({refusal}), and {}", problem.detail);
    }
    problem
}

/// Gives a client the refusal of a call that the guest has made in its name or to an impossible id,
/// and has not caught. Otherwise the client would get a failure of the server.
fn uncaught_refusal(problem: Problem, data: &mut StoreData) -> Problem {
    let is_cause = |refusal: &Problem| {
        problem.kind() == Code::Trap
            && problem.detail.contains(&refusal.detail)
            && (refusal.kind() == Code::Invalid
                || data.access.object().is_none()
                || (data.call.is_for_client && is_refusal(refusal)))
    };
    match data.refusal_of_client.take() {
        Some(refusal) if is_cause(&refusal) => Problem::new(refusal.kind(), refusal.detail)
            .hint(refusal.hint)
            .public(),
        _ => problem,
    }
}

/// Whether a run exceeded `wall_ms` during an HTTP request with side effects. A retry would repeat
/// the request.
pub fn is_slow_request(problem: &Problem) -> bool {
    problem.kind() == Code::WallLimit && problem.counts_as_attempt
}

/// Whether a first run was late because it was queued.
pub fn is_queue_timeout(problem: &Problem) -> bool {
    problem.kind() == Code::Overloaded && problem.detail == QUEUE_TIMEOUT
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::tests::call;

    #[test]
    fn run_that_was_queued_for_long_does_not_exceed_its_wall_limit() {
        let late = |is_replay, queued_ms| {
            let mut call = call("C", "m").unwrap().replay_if(is_replay);
            call.limits.wall_ms = 5_000;
            timeout_problem(
                &call,
                call.deadline,
                None,
                true,
                Duration::from_millis(queued_ms),
            )
        };
        assert!(is_queue_timeout(&late(false, 1_000)));
        assert_eq!(late(true, 1_000).kind(), Code::CallTimeout);
        assert_eq!(late(false, 100).kind(), Code::WallLimit);
        assert_eq!(late(true, 100).kind(), Code::WallLimit);
    }
}
