//! Puts large futures on the heap, and lets tasks take turns.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

/// Like `Box::pin(create())`, but allocates first, so that the compiler can build the future in
/// its place. `Box::pin` copies all of it from the stack, although a new future consists almost
/// only of space for its later states.
#[inline]
pub fn pin_in_place<F: Future>(create: impl FnOnce() -> F) -> Pin<Box<F>> {
    let memory = Box::new_uninit();
    Box::into_pin(Box::write(memory, create()))
}

/// Moves the task to the end of its thread's queue, so tasks go on in the order in which they have
/// yielded. Tokio's `yield_now` reverses that order, and also waits for tasks that become ready
/// later.
pub async fn yield_to_ready_tasks() {
    let mut has_yielded = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
