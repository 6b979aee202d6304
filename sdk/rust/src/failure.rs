//! Ends a call that cannot go on. Unlike a panic, it names no line of the SDK in its message.

use crate::bindings::odgm::context::AbortKind;
use crate::host::context;

/// The caller gets the problem `trap`.
pub(crate) fn abort(message: &str) -> ! {
    end(AbortKind::Trap, message)
}

/// The caller gets the problem `invalid`, with the message.
pub(crate) fn invalid_argument(message: &str) -> ! {
    end(AbortKind::InvalidArgument, message)
}

/// The caller gets this JSON as the method's own error.
pub(crate) fn propagate(error: &str) -> ! {
    context::propagate(error);
    unreachable!("`propagate` ends the turn")
}

fn end(kind: AbortKind, message: &str) -> ! {
    context::abort(kind, message, "");
    unreachable!("`abort` ends the turn")
}
