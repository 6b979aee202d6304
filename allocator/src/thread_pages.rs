//! The pages of mimalloc that belong to one thread.
//!
//! A block that another thread frees stays in its page until the owner allocates again. So an idle thread can keep hundreds of MB.
#![allow(unsafe_code, reason = "it calls mimalloc")]

use libmimalloc_sys::{mi_thread_done, mi_thread_init};

/// Gives up the pages of this thread, which takes about 15 µs. Call it before a thread becomes idle. It has an effect only on Linux,
/// and only in a thread with a name other than `main`.
pub fn release_thread_pages() {
    let thread = std::thread::current();
    let may_be_main = thread.name().is_none_or(|name| name == "main");
    if may_be_main || !cfg!(target_os = "linux") {
        return;
    }
    // SAFETY: to mimalloc, this is the end of a thread and the start of another, and live blocks stay valid. Only the main thread
    // cannot start again, because its state is static.
    unsafe {
        mi_thread_done();
        mi_thread_init();
    }
}

/// Prepares a thread that frees memory without allocating any. Otherwise others do not reuse its blocks (mimalloc issue 1364).
pub fn register_thread() {
    // SAFETY: the function has no preconditions.
    unsafe { mi_thread_init() }
}
