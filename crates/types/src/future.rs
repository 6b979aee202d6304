//! Puts large futures on the heap.

use std::pin::Pin;

/// Like `Box::pin(create())`, but allocates first, so that the compiler can build the future in
/// its place. `Box::pin` copies all of it from the stack, although a new future consists almost
/// only of space for its later states.
#[inline]
pub fn pin_in_place<F: Future>(create: impl FnOnce() -> F) -> Pin<Box<F>> {
    let memory = Box::new_uninit();
    Box::into_pin(Box::write(memory, create()))
}
