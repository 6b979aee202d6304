//! Frees the arguments, results and instances of unfinished turns on one thread of its own.
//!
//! Freeing them can take seconds, and one deadline or disconnect can end all turns of a team at once. A destructor cannot wait for
//! a spare thread. A new thread for each turn is no solution either: a team could start hundreds.
//!
//! The thread works in order. So a share of memory that is sent after its values counts them until they are freed.

use std::cell::Cell;
use std::hint::black_box;
use std::mem;
use std::sync::LazyLock;
use std::sync::mpsc::{Sender, channel};

use super::thread_flag::FlagGuard;

thread_local! {
    /// The thread is in [`abandon`].
    static IS_ABANDONING: Cell<bool> = const { Cell::new(false) };
}

static QUEUE: LazyLock<Sender<Box<dyn Send>>> = LazyLock::new(|| {
    let (sender, values) = channel();
    let thread = std::thread::Builder::new().name("oprc-free".into());
    let free = move || {
        // mimalloc reuses the blocks that a thread frees only if that thread has allocated once (its issue 1364).
        drop(black_box(Box::new(0_u8)));
        values.into_iter().for_each(drop);
    };
    if let Err(error) = thread.spawn(free) {
        tracing::warn!(%error, "cannot start the thread that frees the values of unfinished turns");
    }
    sender
});

/// Values of a turn. If they are dropped within [`abandon`], the thread frees them.
pub(super) struct TurnValues<T: Default + Send + 'static>(pub(super) T);

impl<T: Default + Send + 'static> TurnValues<T> {
    pub(super) fn into_inner(mut self) -> T {
        mem::take(&mut self.0)
    }
}

impl<T: Default + Send + 'static> Drop for TurnValues<T> {
    fn drop(&mut self) {
        if IS_ABANDONING.get() {
            free_later(mem::take(&mut self.0));
        }
    }
}

/// Runs `drop_turn`, which drops the future of an unfinished turn.
pub(super) fn abandon(drop_turn: impl FnOnce()) {
    let _abandoning = FlagGuard::set(&IS_ABANDONING);
    drop_turn();
}

/// Drops `value` after all earlier ones. Without the thread, that is at once.
pub(super) fn free_later(value: impl Send + 'static) {
    drop(QUEUE.send(Box::new(value)));
}
