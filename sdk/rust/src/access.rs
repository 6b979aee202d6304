//! Tells the host on which line a workflow reads the configuration or other objects outside a
//! step. The host notices that by itself, but knows no lines.

use std::cell::Cell;
use std::panic::Location;

use crate::bindings::odgm::workflows;

thread_local! {
    /// Set while a workflow runs outside its local steps. It is a pointer, so that the linker drops
    /// the import from classes without workflows.
    static REPORT: Cell<Option<fn(&str)>> = const { Cell::new(None) };
}

/// Sets whether the code that follows is that of a workflow, outside its local steps.
pub(crate) fn set_outside_step(is_outside: bool) {
    REPORT.set(is_outside.then_some(workflows::note_access));
}

/// Returns what [`set_outside_step`] has set.
pub(crate) fn is_outside_step() -> bool {
    REPORT.get().is_some()
}

/// Precedes the use of a `kind` of state. All functions between the code of the class and this one
/// need `#[track_caller]`.
#[track_caller]
pub(crate) fn note(kind: &str, name: &str) {
    if let Some(report) = REPORT.get() {
        let caller = Location::caller();
        let line = format!("{}:{}", caller.file(), caller.line());
        report(&format!("the {kind} `{name}` ({line})"));
    }
}
