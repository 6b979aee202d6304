//! The limits of the gateway as a whole, and the errors of rejected requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use oprc_types::access::{KEY_CALLER_PREFIX, Team};
use oprc_types::error::{Code, Execution};
use oprc_types::rate_limits::RateLimits;
use tokio::time::sleep;

use super::call_shares::CallShares;
use super::caller_share_pool::{CallerPool, CallerShare};
use super::handler_limits::HandlerLimits;
use super::keyed_semaphores::KeyedSemaphores;
use super::latency_monitor::LatencyMonitor;
use super::load_metrics::{AdmissionLoad, RejectionCounters};
use super::tenant_limits::{Capacity, LimitReached, TenantLimits, TenantPermit};
use crate::http::api_error::ApiError;
use crate::response_buffer::BufferMemory;
use crate::subject_shares::{is_subject, subjects_max};

/// Unit in which the memory of bodies is counted, rounded up.
pub(super) const UNIT_BYTES: usize = 1024;
/// Bodies that may arrive at a time, for each possible call.
pub(super) const BODIES_PER_CALL: usize = 4;
/// Requests of [`RequestKind::Admin`] that may be in progress, and as many of [`RequestKind::Management`].
pub(super) const ADMIN_REQUESTS_MAX: usize = 256;
/// Besides the call slots there are reserve slots, 1/16 of their number ...
const RESERVE_DIVISOR: usize = 16;
/// ... for classes with fewer calls than this. A class thus gets a slot even if another one uses all others.
pub(super) const RESERVE_CALLS_PER_CLASS: usize = 4;

/// Limits of a gateway.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AdmissionLimits {
    /// Lower bound of the adaptive limit.
    pub(crate) calls_min: usize,
    pub(crate) calls_max: usize,
    /// The adaptive limit falls if most calls are delayed by more than this.
    pub(crate) queue_delay_us: u64,
    pub(crate) body_bytes_max: usize,
    pub(crate) response_bytes_max: usize,
}

/// Decides which requests the gateway accepts.
pub(crate) struct Admission {
    calls: AtomicUsize,
    calls_max: usize,
    call_shares: CallShares,
    bodies: Arc<CallerPool>,
    management_requests: Arc<CallerPool>,
    admin_requests: Arc<CallerPool>,
    /// In units of [`UNIT_BYTES`].
    body_memory: Arc<CallerPool>,
    rejected: RejectionCounters,
    callers: TenantLimits,
    /// By caller. Only one request watches the rate; otherwise all of them would wake for each permitted call.
    rate_waits: KeyedSemaphores,
    classes: TenantLimits,
    handlers: HandlerLimits,
    /// Measures calls, and adapts the number of call slots.
    pub(crate) latency: Arc<LatencyMonitor>,
    pub(crate) response_memory: Arc<BufferMemory>,
}

/// Which limits apply to a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestKind {
    /// A call, or another operation on objects.
    Call,
    /// An event stream or another wait, which has its own limit.
    Stream,
    /// Any other request, such as a deployment. It succeeds even if all call slots are in use.
    Management,
    /// The same, of a caller with the scope `admin`. It has its own places, because deployers can keep theirs with slow uploads.
    Admin,
}

/// Counts as one as long as it exists.
pub(crate) struct CountGuard<'a>(&'a AtomicUsize);

impl Drop for CountGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl<'a> CountGuard<'a> {
    /// Increments `count`, and also returns its previous value. The caller drops the guard if that was at the
    /// limit; this needs neither a lock nor a loop.
    fn new(count: &'a AtomicUsize) -> (Self, usize) {
        let before = count.fetch_add(1, Ordering::Relaxed);
        (Self(count), before)
    }
}

/// An admitted request.
pub(crate) struct RequestPermit {
    _place: Option<CallerShare>,
    _caller: Option<TenantPermit>,
}

/// An admitted call, which occupies a slot.
pub(crate) struct CallPermit<'a> {
    _caller: Option<CallerShare>,
    _call: CountGuard<'a>,
    _class: TenantPermit,
}

impl Admission {
    pub(crate) fn new(limits: AdmissionLimits) -> Self {
        Self {
            calls: AtomicUsize::new(0),
            calls_max: limits.calls_max,
            call_shares: CallShares::new(),
            bodies: CallerPool::new(limits.calls_max.saturating_mul(BODIES_PER_CALL)),
            management_requests: CallerPool::new(ADMIN_REQUESTS_MAX),
            admin_requests: CallerPool::new(ADMIN_REQUESTS_MAX),
            body_memory: CallerPool::new(limits.body_bytes_max / UNIT_BYTES),
            rejected: RejectionCounters::default(),
            callers: TenantLimits::new(),
            rate_waits: KeyedSemaphores::new(1),
            classes: TenantLimits::new(),
            handlers: HandlerLimits::new(),
            latency: Arc::new(LatencyMonitor::new(
                limits.calls_max,
                limits.calls_min,
                limits.queue_delay_us,
            )),
            response_memory: BufferMemory::new(limits.response_bytes_max),
        }
    }

    /// Admits a request of `caller`, which is empty for anonymous callers.
    ///
    /// # Errors
    /// `overloaded` if the caller exceeds its limits or its fair share, or if all call slots are in use.
    pub(crate) fn admit_request(
        &self,
        kind: RequestKind,
        caller: &str,
        rates: RateLimits,
    ) -> Result<RequestPermit, ApiError> {
        self.try_admit_request(kind, caller, rates)
            .inspect_err(|_| self.rejected.calls.increment())
    }

    fn try_admit_request(
        &self,
        kind: RequestKind,
        caller: &str,
        rates: RateLimits,
    ) -> Result<RequestPermit, ApiError> {
        let calls = self.calls.load(Ordering::Relaxed);
        let limit = self.latency.limit();
        let now_ms = self.latency.now_ms();
        let is_call = kind == RequestKind::Call;
        if is_call && self.calls_against(caller, calls, limit) >= with_reserve(limit) {
            if !caller.is_empty() {
                self.callers.record_rejection(caller, None, now_ms);
            }
            return Err(self.all_slots_in_use(limit));
        }
        let places = match kind {
            RequestKind::Call | RequestKind::Stream => None,
            RequestKind::Management => Some(&self.management_requests),
            RequestKind::Admin => Some(&self.admin_requests),
        };
        let place = places.map(|places| places.take(caller, 1)).transpose();
        let place =
            place.map_err(|reached| reached.error("administrative requests in progress"))?;
        // other requests occupy no slot, so the fair share does not limit them
        let capacity = Capacity {
            in_use: if is_call { calls } else { 0 },
            total: limit,
        };
        let admit_caller = || self.callers.admit(caller, None, &rates, capacity, now_ms);
        let (tenant, owner) = if caller.starts_with(KEY_CALLER_PREFIX) {
            ("this API key", "key")
        } else {
            ("the subject of this JWT", "subject")
        };
        let caller = (!caller.is_empty()).then(admit_caller).transpose();
        let caller = caller.map_err(|reached| limit_error(&reached, &rates, tenant, owner))?;
        Ok(RequestPermit {
            _place: place,
            _caller: caller,
        })
    }

    /// Waits until the rate of `caller` permits a call, and counts one. For further pages of a stream, which a rejection would end.
    pub(crate) async fn wait_for_rate(&self, caller: &str, rates: RateLimits) {
        if caller.is_empty() || rates.calls_per_s == 0 {
            return;
        }
        let _first_in_line = self.rate_waits.get(caller).acquire_owned().await;
        // Leaves the next permitted call to other requests for one interval. Only once, so that they cannot starve the stream.
        let mut pause = Duration::from_nanos(1_000_000_000 / rates.calls_per_s);
        while let Err(wait) = self
            .callers
            .check_rate(caller, &rates, self.latency.now_ms())
        {
            sleep(wait + pause).await;
            pause = Duration::ZERO;
        }
    }

    /// Checks that there is memory for the response to an HTTP request of `caller`; see [`BufferMemory::admit`].
    ///
    /// # Errors
    /// `overloaded` if clients have left too many responses unread.
    pub(crate) fn check_response_memory(
        &self,
        kind: RequestKind,
        caller: &str,
    ) -> Result<(), ApiError> {
        let is_admin = matches!(kind, RequestKind::Management | RequestKind::Admin);
        self.response_memory
            .admit(caller, is_admin)
            .map_err(|full| {
                self.rejected.responses.increment();
                overloaded(full.to_string())
            })
    }

    /// Admits a call of `class`, and counts its slot for `caller`, which is empty for anonymous callers.
    /// The classes of a `team` count as one in the fair shares of other classes.
    ///
    /// # Errors
    /// `overloaded` if the class exceeds its limits, the class or the caller its fair share, or if all call slots are in use.
    pub(crate) fn admit_call(
        &self,
        caller: &str,
        class: &str,
        team: Option<Team>,
        rates: RateLimits,
    ) -> Result<CallPermit<'_>, ApiError> {
        self.try_admit_call(caller, class, team, rates)
            .inspect_err(|_| self.rejected.calls.increment())
    }

    fn try_admit_call(
        &self,
        caller: &str,
        class: &str,
        team: Option<Team>,
        rates: RateLimits,
    ) -> Result<CallPermit<'_>, ApiError> {
        let (call, calls) = CountGuard::new(&self.calls);
        let limit = self.latency.limit();
        let now_ms = self.latency.now_ms();
        let in_use = self.calls_against(caller, calls, limit);
        let slots = with_reserve(limit);
        let class_calls = || self.classes.in_progress(class);
        if in_use >= limit {
            let has_reserve = in_use < slots;
            if !has_reserve || class_calls() >= RESERVE_CALLS_PER_CLASS {
                drop(call);
                self.classes.record_rejection(class, team, now_ms);
                return Err(self.all_slots_in_use(limit));
            }
        }
        // no rejection is recorded for the class: a caller could otherwise claim shares for classes that it does not use
        let share = self
            .call_shares
            .take(caller, in_use, calls - in_use, slots, class_calls);
        let share = share.map_err(|reached| reached.error("calls in progress"))?;
        let capacity = Capacity {
            in_use: calls,
            total: limit,
        };
        let permit = self.classes.admit(class, team, &rates, capacity, now_ms);
        let permit = permit
            .map_err(|reached| limit_error(&reached, &rates, &format!("class {class}"), "class"))?;
        self.latency.record_concurrency(calls + 1, now_ms);
        Ok(CallPermit {
            _caller: share,
            _call: call,
            _class: permit,
        })
    }

    /// How many of the `calls` in progress count against a new one of `caller`; see [`CallShares::excess_of_others`].
    fn calls_against(&self, caller: &str, calls: usize, limit: usize) -> usize {
        let excess_from = if is_subject(caller) {
            subjects_max(limit)
        } else {
            limit
        };
        if calls < excess_from || limit >= self.calls_max {
            return calls;
        }
        let excess = self
            .call_shares
            .excess_of_others(caller, with_reserve(limit));
        calls.saturating_sub(excess)
    }

    /// Reserves memory for `bytes` of a request body of `caller`, until the share is dropped.
    ///
    /// # Errors
    /// `overloaded` if other bodies use the memory, or the caller its fair share.
    pub(crate) fn reserve_body_memory(
        &self,
        caller: &str,
        bytes: usize,
    ) -> Result<CallerShare, ApiError> {
        let memory = self.body_memory.take(caller, bytes.div_ceil(UNIT_BYTES));
        memory.map_err(|reached| {
            self.rejected.bodies.increment();
            reached.error("KiB of request bodies")
        })
    }

    /// Admits a request body of `caller` that is about to be received.
    ///
    /// # Errors
    /// `overloaded` if too many other bodies are being received.
    pub(crate) fn admit_body(&self, caller: &str) -> Result<CallerShare, ApiError> {
        self.bodies.take(caller, 1).map_err(|reached| {
            self.rejected.bodies.increment();
            reached.error("requests that are sending their bodies")
        })
    }

    /// Admits an HTTP handler of `caller`; see [`HandlerLimits::admit`].
    ///
    /// # Errors
    /// `overloaded` if the caller has too many.
    pub(crate) fn admit_handler(
        &self,
        caller: &str,
        rates: RateLimits,
        is_admin: bool,
    ) -> Result<CallerShare, ApiError> {
        self.handlers
            .admit(caller, rates, is_admin)
            .inspect_err(|_| self.rejected.calls.increment())
    }

    fn all_slots_in_use(&self, limit: usize) -> ApiError {
        overloaded(if limit >= self.calls_max {
            format!("{limit} calls are in progress, the maximum of this gateway")
        } else {
            format!("{limit} calls are in progress, the maximum at the present latency")
        })
    }

    /// The present load, for metrics.
    pub(crate) fn load(&self) -> AdmissionLoad {
        AdmissionLoad {
            calls: self.calls.load(Ordering::Relaxed),
            calls_max: self.latency.limit(),
            calls_rejected: self.rejected.calls.get(),
            body_bytes: self.body_memory.in_use() * UNIT_BYTES,
            body_bytes_max: self.body_memory.units_max() * UNIT_BYTES,
            bodies_rejected: self.rejected.bodies.get(),
            responses_rejected: self.rejected.responses.get(),
        }
    }
}

/// The number of call slots including the reserve.
const fn with_reserve(limit: usize) -> usize {
    limit + limit / RESERVE_DIVISOR
}

/// The error of a tenant that has reached a limit. `tenant` identifies it in the message; `kind` says where
/// its limits are configured.
fn limit_error(reached: &LimitReached, rates: &RateLimits, tenant: &str, kind: &str) -> ApiError {
    match reached {
        LimitReached::Rate(wait) => {
            let detail = format!(
                "{tenant} exceeds {} calls per second at this gateway, the {kind}'s limit calls_per_s",
                rates.calls_per_s
            );
            // 0 would mean that there is no time to wait for
            overloaded(detail).retry_after_ms((wait.as_micros() as u64).div_ceil(1_000).max(1))
        }
        LimitReached::Concurrency => overloaded(format!(
            "{tenant} has {} calls in progress at this gateway, the {kind}'s limit concurrency",
            rates.concurrency
        )),
        LimitReached::Share(share) => overloaded(format!(
            "{tenant} uses its fair share of {share} concurrent calls at this gateway"
        )),
    }
}

fn overloaded(detail: impl Into<String>) -> ApiError {
    ApiError::new(Code::Overloaded, detail).execution(Execution::NotRun)
}
