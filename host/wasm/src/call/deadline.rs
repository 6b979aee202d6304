//! The deadline of a nested call.

use std::time::Duration;

use oprc_types::limits::NESTED_CALL_MS_MAX;
use tokio::time::Instant;

/// The most time that a turn keeps for itself while it waits for a call.
const RESERVE_MAX: Duration = Duration::from_millis(500);

/// When a call ends that begins now, in a turn with this deadline. The turn keeps some time, to withdraw the call and to go on.
pub fn call_deadline(turn_deadline: Instant) -> Instant {
    let now = Instant::now();
    let left = turn_deadline.saturating_duration_since(now);
    let usable = left.saturating_sub((left / 8).min(RESERVE_MAX));
    now + usable.min(Duration::from_millis(NESTED_CALL_MS_MAX))
}
