//! Ends a validation when its call has used up its processor time. No interrupt reaches the code of
//! the host, so the validation itself asks [`is_over`].

use std::cell::Cell;
use std::time::Duration;

use oprc_system::thread_time;

thread_local! {
    /// The [`thread_time`] at which the validations of this thread fail.
    static END: Cell<Option<Duration>> = const { Cell::new(None) };
}

/// Removes the limit, also after a panic: other calls use the thread next.
struct LimitGuard;

impl Drop for LimitGuard {
    fn drop(&mut self) {
        END.set(None);
    }
}

/// Runs `work`, whose validations fail once it has used `time`. Their error does not tell that
/// reason, so the caller must check the time before it uses the output.
pub(crate) fn validate_within<T>(time: Duration, work: impl FnOnce() -> T) -> T {
    END.set(Some(thread_time() + time));
    let _guard = LimitGuard;
    work()
}

/// Whether the time of [`validate_within`] is used up. Within a limit, this is a system call.
pub(super) fn is_over() -> bool {
    END.get().is_some_and(|end| thread_time() > end)
}
