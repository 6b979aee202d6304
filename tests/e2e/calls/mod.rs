//! One call of a method: its arguments, its turn, its deadline and its retries.

mod arguments;
mod cancellation;
mod concurrent_increments;
mod deadlines;
mod failed_turns;
mod idempotency_keys;
mod linearizable;
pub(crate) mod memoization;
mod memoized_results;
mod readonly_methods;
mod stored_outcomes;
mod turns;
