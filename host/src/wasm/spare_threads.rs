//! Lets a turn move to spare threads before it takes a long step.
//!
//! The turn asks the [gate](super::long_steps) that polls it. The request passes through the thread, because the engine is between them.

use std::cell::Cell;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::{block_in_place, yield_now};

use super::thread_flag::FlagGuard;

thread_local! {
    /// The current step has called [`request`].
    static IS_REQUESTED: Cell<bool> = const { Cell::new(false) };
    /// The thread is in [`run`].
    static IS_SPARE: Cell<bool> = const { Cell::new(false) };
}

/// Continues on a spare thread. All further steps of the turn get one too.
pub(super) async fn move_turn() {
    request();
    if !is_current() {
        yield_now().await;
    }
}

/// Asks the innermost gate for spare threads, from its next step on.
pub(super) fn request() {
    IS_REQUESTED.set(true);
}

/// Runs `step`. Also returns whether it has asked for spare threads, and the runtime has some.
pub(super) fn take_request<T>(step: impl FnOnce() -> T) -> (T, bool) {
    let outer = IS_REQUESTED.replace(false);
    let output = step();
    (output, IS_REQUESTED.replace(outer) && are_available())
}

/// Whether the runtime can give the tasks of this thread to another one.
pub(super) fn are_available() -> bool {
    Handle::try_current()
        .is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread)
}

/// Whether this thread is a spare one.
pub(super) fn is_current() -> bool {
    IS_SPARE.get()
}

/// Makes this thread a spare one during `step`. Another thread takes over its tasks.
pub(super) fn run<T>(step: impl FnOnce() -> T) -> T {
    let _spare = FlagGuard::set(&IS_SPARE);
    block_in_place(step)
}
