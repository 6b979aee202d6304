//! Sets a flag of a thread for the duration of a scope.

use std::cell::Cell;
use std::thread::LocalKey;

/// Restores the flag when it is dropped, also after a panic.
pub(super) struct FlagGuard {
    flag: &'static LocalKey<Cell<bool>>,
    was_set: bool,
}

impl FlagGuard {
    pub(super) fn set(flag: &'static LocalKey<Cell<bool>>) -> Self {
        let was_set = flag.replace(true);
        Self { flag, was_set }
    }
}

impl Drop for FlagGuard {
    fn drop(&mut self) {
        self.flag.set(self.was_set);
    }
}
