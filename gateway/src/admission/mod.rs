//! Admission control: which requests the gateway accepts, and which it rejects with `overloaded` (429).
//!
//! A request is checked twice. [`Admission::admit_request`] applies the limits of the caller before the body
//! is read. [`Admission::admit_call`] applies the limits of the class when the request is forwarded to the
//! cluster, and only then occupies one of the gateway's call slots. A slow upload therefore occupies none,
//! and requests that need none (health, cluster state, keys, deployments) succeed however many calls are in
//! progress.
//!
//! The number of slots adapts to the latency of the cluster ([`adaptive_limit`], [`latency_monitor`]). Once
//! more than half are in use, each caller and class gets a fair share ([`crate::fair_share`], [`tenant_limits`]).
//! Places for other requests, and the memory of bodies, are shared by another rule ([`caller_share_pool`]).
//! That rule also applies to a caller when it takes a slot ([`call_shares`]), because the first check can be long ago.
//! An HTTP handler can outlive its call, so each caller has a limit for these ([`handler_limits`]).
//! Rejections are immediate: the gateway itself queues no call.
//!
//! Long computations wait for a thread ([`cpu_work_queue`], [`response_encoder`]). Waits that need no credentials are bounded by
//! [`unauthenticated_waits`]. A full gateway evicts [`unauthenticated_connections`] first.
//! Waits for asynchronous calls have no slot, so they queue for their results ([`invocation_waits`]).

mod adaptive_limit;
#[cfg(test)]
mod adaptive_limit_tests;
mod call_shares;
mod caller_share_pool;
mod cpu_work_queue;
mod handler_limits;
mod invocation_waits;
mod keyed_semaphores;
mod latency_monitor;
mod load_metrics;
mod load_shedding;
#[cfg(test)]
mod load_shedding_tests;
mod measured_sender;
mod rate_limiter;
mod response_encoder;
mod stream_buffer;
mod tenant_limits;
mod unauthenticated_connections;
mod unauthenticated_waits;

pub(crate) use self::caller_share_pool::{CallerPool, CallerShare, NoUnits};
pub(crate) use self::cpu_work_queue::BlockingQueue;
pub(crate) use self::invocation_waits::{InvocationWait, InvocationWaits};
pub(crate) use self::load_shedding::{
    Admission, AdmissionLimits, CallPermit, RequestKind, RequestPermit,
};
pub(crate) use self::measured_sender::MeasuredSender;
pub(crate) use self::response_encoder::ResponseEncoder;
pub(crate) use self::stream_buffer::StreamBuffer;
pub(crate) use self::unauthenticated_connections::UnauthenticatedConnections;
pub(crate) use self::unauthenticated_waits::WaitingRoom;
