//! What the SDK asks of its host: the imports of a component, or their imitation in a unit test.

#[cfg(target_family = "wasm")]
pub(crate) use crate::bindings::odgm::{
    connections, context, events, fields, messages, objects, tasks, workflows,
};
#[cfg(not(target_family = "wasm"))]
pub(crate) use crate::memory::imports::{
    connections, context, events, fields, messages, objects, tasks, workflows,
};

/// Ends a unit test that is about to do `what`, which only a server can.
#[track_caller]
pub(crate) fn require_server(what: &str) {
    #[cfg(not(target_family = "wasm"))]
    crate::memory::refuse(what);
    #[cfg(target_family = "wasm")]
    let _ = what;
}
